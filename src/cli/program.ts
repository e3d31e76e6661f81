/**
 * The `pico` program: its commands and exit codes. It exits with 0 on success, 2 for an invalid command line or setting, and 1 for
 * any other failure. A failure prints one line on stderr.
 */
import { Argument, Command, CommanderError, Help } from "commander";
import { utf8Encoder } from "../lib/bytes.ts";
import { isPicoError, PicoError } from "../lib/errors.ts";
import { hidePostgresUrl } from "../node/config/postgres-uri.ts";
import { TOP_COMMANDS } from "./commands.ts";
import { COMPLETION_NAME, completionCommand } from "./completion/completion.ts";
import { GLOBAL_FLAGS } from "./connection/client-flags.ts";
import type { CommandDefinition } from "./framework/command-definition.ts";
import type { CommandGroup } from "./framework/command-group.ts";
import { type FlagDefinition, toOption, variablesOf } from "./framework/flag-definition.ts";
import { type Environment, FlagValues } from "./framework/flag-values.ts";
import { formatError } from "./framework/format-error.ts";
import { hideTokens } from "./framework/hide-tokens.ts";
import { OutputClosed, type ProgramProcess } from "./framework/program-process.ts";
import { hasColors, paint } from "./framework/terminal-text.ts";
import { MEMORY_LIMIT_FLAG, passMemoryLimit } from "./server/serve-memory.ts";
import { PROGRAM_COMMIT, PROGRAM_VERSION } from "./version.ts";

const EXIT_CODE_FAILURE = 1;
const EXIT_CODE_USAGE = 2;

/** The state of one invocation. */
interface ProgramRun {
  readonly self: ProgramProcess;
  /** Requested help or version text. It is written at the end, where a write error is handled like any other failure. */
  helpText: string;
  exitCode: number;
}

/** Runs one command line, without the program name. Resolves with the exit code. */
export async function runProgram(words: readonly string[], self: ProgramProcess): Promise<number> {
  const run: ProgramRun = { self, helpText: "", exitCode: 0 };
  try {
    await parse(await createProgram(commandNameIn(words), run), words, run);
    if (run.helpText !== "") await self.output.write(utf8Encoder.encode(run.helpText));
    return run.exitCode;
  } catch (error) {
    if (error instanceof OutputClosed) return 0;
    const line = formatError(error);
    const isColored = hasColors(self.environment, self.isErrorsTerminal);
    self.errors.write(`${line.replace(/^pico:/, (name) => paint("red", name, isColored))}\n`);
    return exitCodeOf(error);
  }
}

async function parse(program: Command, words: readonly string[], run: ProgramRun): Promise<void> {
  try {
    await program.parseAsync(words, { from: "user" });
  } catch (error) {
    if (!(error instanceof CommanderError)) throw error;
    // commander has already printed the help, the version or a usage error.
    run.exitCode = error.exitCode === 0 ? 0 : EXIT_CODE_USAGE;
  }
}

/**
 * Returns the first word that names a command and is not the value of a global flag, or null if there is none. That is the only command
 * which commander can run or describe, whether or not `help` or `--` comes before it.
 */
function commandNameIn(words: readonly string[]): string | null {
  let isFlagValue = false;
  for (const word of words) {
    if (isFlagValue) isFlagValue = false;
    else if (word === COMPLETION_NAME || TOP_COMMANDS.some(({ name }) => name === word)) return word;
    else isFlagValue = GLOBAL_FLAGS.some((global) => global.flag === word && toOption(global).required);
  }
  return null;
}

/** Loads the command named `wanted`, and only lists the others. A completion script needs them all. */
async function createProgram(wanted: string | null, run: ProgramRun): Promise<Command> {
  const program = new Command("pico")
    .description("Event streams and job queues for HTTP, Kafka and SQS clients, in one executable.")
    .usage("COMMAND [FLAGS]")
    .version(`pico ${PROGRAM_VERSION} (${PROGRAM_COMMIT})`, "-V, --version", "print version and commit")
    .helpOption("-h, --help", "print help")
    .helpCommand("help [COMMAND]", "print help for a command")
    .exitOverride();
  configure(program, run, "pico");
  program.configureHelp({ ...helpStyle(run.self), subcommandTerm: topCommandTerm });
  for (const definition of GLOBAL_FLAGS) program.addOption(toOption(definition));
  for (const { name, summary, load } of TOP_COMMANDS) {
    if (wanted === name || wanted === COMPLETION_NAME) add(program, { name, summary, ...(await load()) }, [], run);
    else program.command(name).summary(summary);
  }
  add(program, completionCommand(program), [], run);
  program.addHelpText("after", "\nRun pico COMMAND --help for details and examples.");
  program.addHelpText("after", "The manual is docs/README.md, in the npm package picomq and the Python package picomq_server.");
  return program;
}

/** Returns the left column of the list of commands. commander cannot derive it for a command that is not loaded. */
function topCommandTerm(command: Command): string {
  const listed = TOP_COMMANDS.find(({ name }) => name === command.name());
  return listed?.usage === undefined ? new Help().subcommandTerm(command) : `${listed.name} ${listed.usage}`;
}

/** `inherited` holds the flags of the enclosing groups. */
function add(parent: Command, definition: CommandDefinition | CommandGroup, inherited: readonly FlagDefinition[], run: ProgramRun): void {
  if ("commands" in definition) addGroup(parent, definition, inherited, run);
  else addCommand(parent, definition, inherited, run);
}

function addGroup(parent: Command, group: CommandGroup, inherited: readonly FlagDefinition[], run: ProgramRun): void {
  const { name, summary, description, flags, commands } = group;
  const command = parent
    .command(name)
    .summary(summary)
    .description([summary, ...description].join("\n\n"))
    .usage("[FLAGS] COMMAND [FLAGS]")
    .helpOption("-h, --help", "print this help")
    .helpCommand("help [COMMAND]", "print help for a command");
  const path = pathOf(command);
  configure(command, run, path);
  for (const [tried, advice] of group.misplaced ?? []) {
    command
      .command(tried, { hidden: true })
      .helpOption(false)
      .allowUnknownOption()
      .allowExcessArguments()
      .action(() => {
        throw new PicoError("settings", `unknown command '${path} ${tried}'; ${advice}`, { flag: tried });
      });
  }
  for (const flag of flags) command.addOption(toOption(flag));
  for (const definition of commands) add(command, definition, [...inherited, ...flags], run);
  command.addHelpText("after", `\nRun ${path} COMMAND --help for details and examples.`);
}

function addCommand(parent: Command, definition: CommandDefinition, groupFlags: readonly FlagDefinition[], run: ProgramRun): void {
  // These flags are also accepted before the command. Its help lists them as global options.
  const shared = definition.isClient ? [...GLOBAL_FLAGS, ...groupFlags] : groupFlags;
  const { self } = run;
  const { name, summary, description, operands, flags, examples } = definition;
  const command = parent
    .command(name)
    .summary(summary)
    .description([summary, ...description].join("\n\n"))
    .helpOption("-h, --help", "print this help");
  configure(command, run, pathOf(command));
  const style = { ...helpStyle(self), showGlobalOptions: shared.length > 0 };
  command.configureHelp({ ...style, visibleGlobalOptions: () => shared.map(toOption) });
  for (const operand of operands) {
    const placeholder = operand.isVariadic === true ? `${operand.name}...` : operand.name;
    const argument = new Argument(operand.isOptional === true ? `[${placeholder}]` : `<${placeholder}>`, operand.help);
    command.addArgument(operand.words === undefined ? argument : argument.choices(operand.words));
  }
  const order: string[] = [];
  for (const flag of flags) {
    const option = toOption(flag);
    command.addOption(option).on(`option:${option.name()}`, () => order.push(flag.flag));
  }
  command.addHelpText("after", () => `\n${exampleText(examples, hasColors(self.environment, self.isOutputTerminal))}`);
  command.action(async () => {
    const known = [...GLOBAL_FLAGS, ...shared, ...flags];
    const given = new Map([...ancestorsOf(command), command].flatMap((one) => [...givenFlags(one, known)]));
    const values = new FlagValues(given, pickVariables(known, self.environment), self.environment, order);
    if (flags.some(({ flag }) => flag === MEMORY_LIMIT_FLAG.flag)) passMemoryLimit(values, self);
    run.exitCode = await definition.run({ operands: command.args, values, self });
  });
}

/** Returns the ancestors, starting with the root. */
function ancestorsOf({ parent }: Command): readonly Command[] {
  return parent === null ? [] : [...ancestorsOf(parent), parent];
}

/** Returns the full name of a command, such as `pico admin nodes`. */
function pathOf(command: Command): string {
  return [...ancestorsOf(command), command].map((one) => one.name()).join(" ");
}

/** Sets up a command's output and help style. `path` is its full name. */
function configure(command: Command, run: ProgramRun, path: string): void {
  const { self } = run;
  command
    .configureOutput({
      writeOut: (text) => {
        run.helpText += text;
      },
      writeErr: (text) => self.errors.write(text),
      outputError: (text, write) =>
        write(`${usageLine(text.startsWith("error: too many") ? describeExtraArgument(command, path) : text, `${path} --help`)}\n`),
      getOutHasColors: () => hasColors(self.environment, self.isOutputTerminal),
      getErrHasColors: () => hasColors(self.environment, self.isErrorsTerminal),
    })
    .configureHelp(helpStyle(self));
}

function helpStyle(self: ProgramProcess): Partial<Help> {
  const isColored = hasColors(self.environment, self.isOutputTerminal || self.isErrorsTerminal);
  return {
    styleTitle: (title) => paint("bold", title, isColored),
    // A long list of choices would leave the descriptions too little width to wrap, so such a flag lists them in its description.
    optionTerm: ({ flags }) => flags.replace(/<[^>]{20,}>/, "<NAME>"),
  };
}

function exampleText(examples: CommandDefinition["examples"], isColored: boolean): string {
  const lines = examples.map(({ line, description }) => `  # ${description}\n  ${line}`);
  return [paint("bold", "Examples:", isColored), ...lines].join("\n");
}

function givenFlags(command: Command, definitions: readonly FlagDefinition[]): Map<string, readonly string[]> {
  const given = new Map<string, readonly string[]>();
  for (const definition of definitions) {
    // `--x` and `--no-x` share an attribute, so only the command's own options count. If it has both, the last one wins.
    const option = command.options.find(({ long }) => long === definition.flag);
    if (option === undefined || command.getOptionValueSource(option.attributeName()) !== "cli") continue;
    const value: unknown = command.getOptionValue(option.attributeName());
    if (option.negate !== (value === false)) continue;
    given.set(definition.flag, Array.isArray(value) ? value.map(String) : [String(value)]);
  }
  return given;
}

/** Returns the environment variables that belong to the given flags. */
function pickVariables(definitions: readonly FlagDefinition[], environment: Environment): Environment {
  const names = definitions.flatMap(variablesOf);
  return Object.fromEntries(names.map((name) => [name, environment[name]]));
}

/** Names the first extra argument. commander's own message only gives the count. */
function describeExtraArgument({ registeredArguments: wanted, args }: Command, path: string): string {
  const operands = wanted.map((argument) => argument.name()).join(" ") || "no arguments";
  return `unexpected argument ${JSON.stringify(hidePostgresUrl(args[wanted.length] ?? ""))}: ${path} takes ${operands}`;
}

/** Formats a usage error from commander as one line that points to the help. */
function usageLine(text: string, help: string): string {
  const what = text
    .trim()
    .replace(/^error: /, "")
    .replace(/\.$/, "")
    .replace(/\s*\n\s*/g, " ")
    // If a flag is misspelled, the quoted argument may be a database URL with a password.
    .replace(/'[^']*(?:postgres(?:ql)?:|password\s*=).*'/is, (quoted) => `${hidePostgresUrl(quoted)}'`);
  return `pico: ${hideTokens(what)}; see ${help}`;
}

/** An unusable location is a startup failure. Any other invalid setting is a usage error. */
function exitCodeOf(error: unknown): number {
  if (!isPicoError(error, "settings")) return EXIT_CODE_FAILURE;
  return error instanceof PicoError && error.details.isStartup === true ? EXIT_CODE_FAILURE : EXIT_CODE_USAGE;
}
