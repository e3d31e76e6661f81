/** Tests the help, typo suggestions and colours. */
import { expect, test } from "bun:test";
import { runProgram } from "../../src/cli/program.ts";
import {
  ADMIN_COMMANDS,
  AUTH_COMMANDS,
  COMMANDS,
  CONFIG_COMMANDS,
  GROUP_COMMANDS,
  OUTBOX_COMMANDS,
  QUEUE_COMMANDS,
  TOKENS_COMMANDS,
  TOPIC_COMMANDS,
} from "./command-names.ts";
import { FakeProcess, type FakeProcessOptions } from "./fake-process.ts";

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
