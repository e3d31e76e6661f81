/** Tests the help, typo suggestions, colours and shell completion. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runProgram } from "../../src/cli/program.ts";
import { FakeProcess, type FakeProcessOptions } from "./fake-process.ts";

const COMMANDS =
  "serve create head append read tail ls close delete trim export import topic group subscription queue outbox auth config admin backup restore doctor bench completion".split(
    " ",
  );
const TOPIC_COMMANDS = ["describe", "split", "merge", "set", "flush"];
const GROUP_COMMANDS = ["ls", "describe", "reset", "delete"];
const QUEUE_COMMANDS =
  "create set ls describe send work pause resume jobs job cancel retry result schedule schedules unschedule dead redrive purge delete".split(
    " ",
  );
const OUTBOX_COMMANDS = ["sql", "status"];
const AUTH_COMMANDS = ["init", "login", "logout", "status", "generate", "sign"];
const CONFIG_COMMANDS = ["set", "get", "ls", "use", "rm", "path"];
const ADMIN_COMMANDS = "cluster nodes stream space transfer set-slots remove-node scrub gc transactions tokens".split(" ");
const TOKENS_COMMANDS = ["ls", "issue", "revoke", "usage"];

async function run(words: string, options: FakeProcessOptions = {}) {
  const self = new FakeProcess(options);
  const exitCode = await runProgram(words === "" ? [] : words.split(" "), self);
  return { exitCode, output: self.outputText, errors: self.errorText };
}

test("the help lists every command", async () => {
  const { exitCode, output } = await run("--help");
  const listed = [...output.matchAll(/^ {2}([a-z]+) .*$/gm)].map(([, name]) => name);
  expect([exitCode, listed]).toEqual([0, [...COMMANDS, "help"]]);
  expect(await run("help")).toMatchObject({ exitCode: 0, output });
});

/** The commands that have their own examples: every command except the groups. */
const LEAVES = [
  ...COMMANDS.filter((name) => !["admin", "topic", "group", "subscription", "queue", "outbox", "auth", "config"].includes(name)),
  ...TOPIC_COMMANDS.map((name) => `topic ${name}`),
  ...GROUP_COMMANDS.map((name) => `group ${name}`),
  ...["ls", "describe", "create", "set", "delete"].map((name) => `subscription ${name}`),
  ...QUEUE_COMMANDS.map((name) => `queue ${name}`),
  ...OUTBOX_COMMANDS.map((name) => `outbox ${name}`),
  ...AUTH_COMMANDS.map((name) => `auth ${name}`),
  ...CONFIG_COMMANDS.map((name) => `config ${name}`),
  ...ADMIN_COMMANDS.filter((name) => name !== "tokens").map((name) => `admin ${name}`),
  ...TOKENS_COMMANDS.map((name) => `admin tokens ${name}`),
];

test("the help of a group lists its commands and flags", async () => {
  const { exitCode, output } = await run("admin --help");
  const listed = [...output.matchAll(/^ {2}([a-z][a-z-]*) .*$/gm)].map(([, name]) => name);
  expect([exitCode, listed]).toEqual([0, [...ADMIN_COMMANDS, "help"]]);
  expect(output.replace(/\s+/g, " ")).toContain("env: PICO_ADMIN_TOKEN, then PICO_TOKEN");
  expect(await run("help admin")).toMatchObject({ exitCode: 0, output });
  expect((await run("admin help nodes")).output).toBe((await run("admin nodes --help")).output);
});

test.each(LEAVES)("%s --help shows its flags and an example, and matches pico help", async (name) => {
  const { exitCode, output, errors } = await run(`${name} --help`);
  expect({ exitCode, errors }).toEqual({ exitCode: 0, errors: "" });
  const examples = output.split("Examples:\n")[1] ?? "";
  expect(examples).toMatch(new RegExp(`^  # .+\n  .*pico ${name}\\b`));
  expect(output).not.toContain("\u001b");
  if (/^(admin|topic|group|queue) /.test(name))
    expect(output).toContain(name.startsWith("admin") ? "--admin-endpoint <URL>" : "--endpoint <URL>");
  else if (!name.includes(" ")) expect((await run(`help ${name}`)).output).toBe(output);
});

test("serve --help groups its flags by subject, with the common ones first", async () => {
  const { output } = await run("serve --help");
  const sections = output.split("\n\n").filter((section) => /^ {2}-/m.test(section));
  expect(sections.map((section) => section.split("\n")[0])).toEqual([
    "Options:",
    "Storage:",
    "Network:",
    "Kafka:",
    "SQS:",
    "Outbox:",
    "TLS:",
    "Access control:",
    "Cluster:",
    "Requests:",
    "Caches and uploads:",
    "Maintenance and shutdown:",
  ]);
  expect(sections[0]).toMatch(/^Options:\n {2}--data-dir .*\n {2}--listen /s);
});

test("the help says that --backlog is ignored", async () => {
  const { output } = await run("serve --help");
  expect(output.replace(/\s+/g, " ")).toMatch(/--backlog <NUMBER> accepted but ignored: the system/);
});

test("an extra argument is named, along with the arguments that the command takes", async () => {
  for (const [words, line] of [
    ["serve # x", 'pico: unexpected argument "#": pico serve takes no arguments; see pico serve --help\n'],
    ["append /a b c", 'pico: unexpected argument "b": pico append takes STREAM; see pico append --help\n'],
  ] as const) {
    expect(await run(words)).toMatchObject({ exitCode: 2, errors: line });
  }
});

test("a misspelled command or flag suggests the closest match", async () => {
  for (const [words, nearest, help] of [
    ["tial x", "tail", "pico --help"],
    ["apend x", "append", "pico --help"],
    ["read x --form 3", "--from", "pico read --help"],
    ["tail x --folow", "--follow", "pico tail --help"],
    ["ls --endpont http://h", "--endpoint", "pico ls --help"],
  ] as const) {
    expect(await run(words)).toMatchObject({
      exitCode: 2,
      output: "",
      errors: expect.stringMatching(new RegExp(`^pico: .+Did you mean ${nearest}\\?\\); see ${help}\n$`)),
    });
  }
  for (const words of ["--http3 ls", "measure", "read a b"]) {
    expect(await run(words)).toMatchObject({ exitCode: 2, errors: expect.stringMatching(/^pico: .+\n$/) });
  }
});

test("colours appear only on a terminal, unless NO_COLOR or TERM=dumb is set", async () => {
  const terminal = { isOutputTerminal: true, isErrorsTerminal: true };
  const words = "--endpoint http://127.0.0.1:1 head /x";
  expect((await run(words, terminal)).errors).toStartWith("\u001b[31mpico:\u001b[39m transport: ");
  expect((await run("read --help", terminal)).output).toContain("\u001b[1mExamples:\u001b[22m");
  for (const options of [{ ...terminal, environment: { NO_COLOR: "1" } }, { ...terminal, environment: { TERM: "dumb" } }, {}]) {
    expect((await run(words, options)).errors).toStartWith("pico: transport: ");
    expect((await run("read --help", options)).output).not.toContain("\u001b");
  }
  expect((await run(words, { ...terminal, environment: { NO_COLOR: "" } })).errors).toContain("\u001b[31m");
});

/** Partial command lines and their expected completions. */
const COMPLETIONS: readonly (readonly [string, readonly string[]])[] = [
  ["pico ", [...COMMANDS, "help"]],
  ["pico ta", ["tail"]],
  ["pico --protocol ", ["pico", "ds"]],
  ["pico --endpoint http://h tail --fol", ["--follow"]],
  ["pico tail --protocol d", ["ds"]],
  ["pico completion ", ["bash", "zsh", "fish"]],
  ["pico help tr", ["trim"]],
  ["pico read --from ", []],
  ["pico ls --endp", ["--endpoint"]],
  ["pico read --delimiter n", ["newline", "nul", "none"]],
  ["pico append --key", ["--key", "--key-field"]],
  ["pico export /s --format ", ["parquet", "jsonl"]],
  ["pico import /s --key", ["--key-column"]],
  ["pico topic ", [...TOPIC_COMMANDS, "help"]],
  ["pico group ", [...GROUP_COMMANDS, "help"]],
  ["pico queue ", [...QUEUE_COMMANDS, "help"]],
  ["pico queue create jobs --start ", ["oldest", "now"]],
  ["pico topic set --ret", ["--retention", "--retention-bytes"]],
  ["pico topic set /s --files ", ["parquet", "jsonl", "iceberg", "off"]],
  ["pico create --seg", ["--segments"]],
  ["pico outbox ", [...OUTBOX_COMMANDS, "help"]],
  ["pico outbox status --ad", ["--admin-endpoint"]],
  ["pico config ", [...CONFIG_COMMANDS, "help"]],
  ["pico auth log", ["login", "logout"]],
  ["pico ls --tls", ["--tls-ca"]],
  ["pico admin ", [...ADMIN_COMMANDS, "help"]],
  ["pico admin tokens ", [...TOKENS_COMMANDS, "help"]],
  ["pico admin tokens issue x --exp", ["--expires-in"]],
  ["pico admin --json st", ["stream"]],
  ["pico admin nodes --admin", ["--admin-endpoint"]],
];

/** Runs the script from `prepare` in `shell`, with the completion script in a temporary directory. Returns its output lines. */
async function inShell(shell: string, prepare: (completion: string) => string): Promise<string[]> {
  const directory = mkdtempSync(join(tmpdir(), "pico-completion-"));
  try {
    const completion = join(directory, "completion");
    writeFileSync(completion, (await run(`completion ${shell}`)).output);
    const child = Bun.spawn([shell, "-c", prepare(completion)], {
      env: { PATH: process.env.PATH ?? "", HOME: directory, TERM: "dumb" },
      stdio: ["ignore", "pipe", "pipe"],
    });
    const [output, errors] = await Promise.all([child.stdout.text(), child.stderr.text()]);
    expect(errors).toBe("");
    return output.split("\n").slice(0, -1);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}

test("bash completes commands, flags and flag values", async () => {
  const calls = COMPLETIONS.map(
    ([line]) =>
      `complete_words ${line
        .split(" ")
        .map((word) => `'${word}'`)
        .join(" ")}`,
  );
  const lines = await inShell(
    "bash",
    (completion) => `source ${completion}
    complete_words() { COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _pico; echo "\${COMPREPLY[*]}"; }
    ${calls.join("\n")}
    complete_words pico tail --protocol = d`,
  );
  expect(lines.map((line) => line.split(" ").filter(Boolean).sort())).toEqual([
    ...COMPLETIONS.map(([, words]) => [...words].sort()),
    ["ds"],
  ]);
});

const hasFish = Bun.which("fish") !== null || process.env.CI !== undefined;
if (!hasFish) console.log("skipping the fish completion test: install fish");
test.skipIf(!hasFish)("fish completes commands, flags and flag values", async () => {
  const calls = COMPLETIONS.map(([line]) => `echo (complete -C '${line}' | string replace -r '\\t.*' '' | string join ' ')`);
  const lines = await inShell("fish", (completion) => `source ${completion}\n${calls.join("\n")}`);
  expect(lines.map((line) => line.split(" ").filter(Boolean).sort())).toEqual(COMPLETIONS.map(([, words]) => [...words].sort()));
});

const hasZsh = Bun.which("zsh") !== null || process.env.CI !== undefined;
if (!hasZsh) console.log("skipping the zsh completion test: install zsh");
test.skipIf(!hasZsh)("zsh completes commands, flags and flag values", async () => {
  // Stub the completion builtins to capture the candidates, and set the words before the cursor as zsh does.
  const calls = COMPLETIONS.map(
    ([line]) =>
      `offer ${line
        .split(" ")
        .map((word) => `'${word}'`)
        .join(" ")}`,
  );
  const lines = await inShell(
    "zsh",
    (completion) => `
    compdef() { :; }
    found=()
    compadd() { shift; local word; for word in "$@"; do [[ $word == "$PREFIX"* ]] && offered+=("$word"); done; }
    _describe() { local name=\${@[-1]} one; for one in "\${(@P)name}"; do [[ \${one%%:*} == "$PREFIX"* ]] && offered+=("\${one%%:*}"); done; }
    _message() { :; }
    source ${completion}
    offer() { local -a words=("$@") offered=(); local CURRENT=$# PREFIX=\${@[-1]}; _pico; print -r -- "$offered"; }
    ${calls.join("\n")}`,
  );
  expect(lines.map((line) => line.split(" ").filter(Boolean).sort())).toEqual(COMPLETIONS.map(([, words]) => [...words].sort()));
});
