/** The program's commands, flags and values, in the form that the completion scripts need. */
import type { Command, Option } from "commander";

export interface CompletionCommand {
  readonly name: string;
  readonly summary: string;
  readonly flags: readonly CompletionFlag[];
  /** The words that can follow: its subcommands, or the choices of its operand. */
  readonly words: readonly string[];
  /** Whether the command has a `FILE` operand, or takes a program to run. */
  readonly takesFiles: boolean;
  readonly commands: readonly CompletionCommand[];
}

export interface CompletionFlag {
  /** The long name, then the short name if there is one: `--follow`, `-f`. */
  readonly names: readonly string[];
  /** The help text, without the default and environment variable. */
  readonly help: string;
  readonly takes: "nothing" | "words" | "directory" | "anything";
  /** The choices, if `takes` is "words". */
  readonly words: readonly string[];
}

export function readCompletionTree(program: Command): CompletionCommand {
  return readCommand(program, []);
}

/** `inherited` holds the flags of parent commands, which subcommands accept too. */
function readCommand(command: Command, inherited: readonly CompletionFlag[]): CompletionCommand {
  const help = command.createHelp();
  const own = help.visibleOptions(command).map(readFlag);
  const flags = [...own, ...inherited.filter(({ names: [name] }) => own.every((flag) => !flag.names.includes(name ?? "")))];
  const visible = help.visibleCommands(command);
  const shared = flags.filter(({ names }) => !names.includes("--version") && !names.includes("--help"));
  const words =
    visible.length > 0 ? visible.map((one) => one.name()) : command.registeredArguments.flatMap(({ argChoices }) => argChoices ?? []);
  const commands = visible.map((one) => (one.name() === "help" ? { ...readCommand(one, []), words } : readCommand(one, shared)));
  const takesFiles = command.registeredArguments.some((operand) => operand.name() === "FILE" || operand.variadic);
  return { name: command.name(), summary: command.summary() || command.description(), flags, words, takesFiles, commands };
}

/** Returns every command with its full path, such as `pico admin nodes`, starting with the root. */
export function withPaths(command: CompletionCommand, path = command.name): readonly (readonly [string, CompletionCommand])[] {
  return [[path, command], ...command.commands.flatMap((one) => withPaths(one, `${path} ${one.name}`))];
}

function readFlag(option: Option): CompletionFlag {
  const value = /<([^>]*)>/.exec(option.flags)?.[1];
  const words = value?.includes("|") ? value.split("|") : [];
  const takes = value === undefined ? "nothing" : words.length > 0 ? "words" : value === "DIR" ? "directory" : "anything";
  const names = [option.long, option.short].flatMap((name) => name ?? []);
  return { names, help: option.description.replace(/ \((default|env): .*$/, ""), takes, words };
}
