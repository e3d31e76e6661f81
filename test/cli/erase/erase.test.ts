/** `pico erase`: the keys that it sends, its question, and what it prints. */
import { describe, expect, test } from "bun:test";
import { join } from "node:path";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { ErasureReplies, GONE, type Reply, rejection, STARTED, UNREADABLE } from "../../support/erasure-replies.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { FakeProcess, type FakeProcessOptions } from "../fake-process.ts";

async function erase(flags: readonly string[], replies: readonly Reply[] = [GONE], options: FakeProcessOptions = {}) {
  const script = new ErasureReplies(replies);
  await using server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: (request) => script.respond(request) });
  const self = new FakeProcess({ ...options, environment: { ...options.environment, PICO_ENDPOINT: server.url.origin } });
  const exitCode = await runProgram(["erase", "/signups", ...flags], self);
  return { exitCode, output: self.outputText, errors: self.errorText, keys: script.sentKeys.flat(), methods: script.methods };
}

async function eraseFile(content: string | Uint8Array, ...flags: string[]) {
  await using folder = await makeTemporaryFolder();
  await Bun.write(join(folder.path, "keys"), content);
  return await erase(["--file", join(folder.path, "keys"), ...flags]);
}

const refusal = (cause: string) => ({ exitCode: 2, output: "", errors: expect.stringContaining(cause), methods: [] });

test("on a real node, it erases the key's records and leaves the others", async () => {
  await using node = await MemoryNode.start();
  const stream = new PicoClient({ url: node.pico }).stream("/signups");
  await stream.create();
  await stream.append(["c1", "c2", "c3", "c2"].map((key) => ({ key, body: key })));
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico } });
  expect(await runProgram("erase /signups --key c2 --until unreadable".split(" "), self)).toBe(0);
  expect(self.outputText).toMatch(/^started id=\d+ keys=1\nunreadable records=2\n$/);
  expect(self.errorText).toMatch(/not reached: .*backups/);
  expect((await stream.read()).records.map(({ seq }) => seq)).toEqual([0, 2]);
});

describe("its output", () => {
  test("has the milestones on stdout, and each note once on stderr", async () => {
    const failing = { ...UNREADABLE, isFailing: true, note: "the store refused a delete" };
    expect(await erase(["--key", "c2"], [STARTED, failing, failing, GONE])).toMatchObject({
      exitCode: 0,
      output: "started id=40 keys=1\nunreadable records=3\ngone records=3\n",
      errors: "pico: not reached: backups\npico: stage store is failing, and will be tried again: the store refused a delete\n",
    });
  });

  test("has one list of what was reached and what was not, once the records are unreadable", async () => {
    const lists = { recordCount: 0, reached: ["2 dead letters"], unreached: ["schedules", "backups"] };
    const { errors } = await erase(["--key", "c2"], [STARTED, { ...UNREADABLE, ...lists }, { ...GONE, ...lists }]);
    expect(errors).toBe("pico: reached: 2 dead letters\npico: not reached: schedules\npico: not reached: backups\n");
  });

  test("ends at --until", async () => {
    expect(await erase(["-k", "c2", "--until", "started"], [STARTED])).toMatchObject({ exitCode: 0, output: "started id=40 keys=1\n" });
  });

  test("says if no record matched, but not if a later erasure has hidden the count", async () => {
    expect((await erase(["--key", "c2"], [{ ...GONE, recordCount: 0 }])).errors).toMatch(/no record matched.*a job's id is not its key/s);
    expect((await erase(["--key", "c2"], [STARTED, { ...STARTED, id: 41 }])).errors).not.toContain("no record matched");
  });

  test("names the erasure that it waits for", async () => {
    const replies = [rejection(409, "conflict", "erasure_running"), { ...UNREADABLE, id: 30 }, { ...GONE, id: 30 }, GONE];
    const { output, errors } = await erase(["--key", "c2"], replies);
    expect([output, errors]).toEqual([expect.stringMatching(/^started id=40/), expect.stringContaining("waiting for erasure 30")]);
  });

  test("has no gone after a restore", async () => {
    const { exitCode, output } = await erase(["--key", "c2"], [UNREADABLE, { ...GONE, id: 30 }]);
    expect([exitCode, output]).toEqual([1, "started id=40 keys=1\nunreadable records=3\n"]);
  });
});

describe("without a key", () => {
  test("it follows the latest erasure, and takes no key from the environment", async () => {
    const environment = { PICO_KEY: "c2", PICO_FILE: "-", PICO_UNTIL: "started" };
    expect(await erase([], [GONE], { environment })).toMatchObject({
      output: "started id=40 keys=1\nunreadable records=3\ngone records=3\n",
      errors: expect.stringContaining("nothing new is erased; following the erasure of 1 key from 2030-01-02T03:04:05"),
      methods: ["GET"],
    });
  });

  test("it fails if nothing was ever erased", async () => {
    expect(await erase([], [rejection(404, "not_found", "no_erasure")])).toMatchObject({ exitCode: 1, output: "" });
  });

  test("it does not ignore keys on stdin", async () => {
    expect(await erase([], [GONE], { input: "c2\n" })).toMatchObject(refusal("add --file -"));
  });
});

describe("on a terminal", () => {
  const terminal = { isInputTerminal: true, isErrorsTerminal: true };

  test("it shows the stream and the number of different keys, and asks", async () => {
    const { errors, keys } = await erase(["-k", "c2", "-k", "c9", "-k", "c2"], [GONE], { ...terminal, input: "y\n" });
    expect([errors, keys]).toEqual([expect.stringMatching(/^Erase the records of 2 keys from \/signups .*\[y\/N\]/), ["c2", "c9"]]);
  });

  test.each(["n\n", "\n", ""])("the answer %j erases nothing, whatever the environment says", async (input) => {
    const options = { ...terminal, input, environment: { PICO_YES: "1" } };
    expect(await erase(["--key", "c2"], [GONE], options)).toMatchObject({ exitCode: 1, output: "", methods: [] });
  });

  test("a redirected stderr does not skip the question", async () => {
    expect(await erase(["--key", "c2"], [GONE], { isInputTerminal: true })).toMatchObject(refusal("add --yes"));
    expect(await erase(["--file", "-"], [GONE], { isOutputTerminal: true, input: "c2\n" })).toMatchObject(refusal("add --yes"));
  });

  test("--yes skips the question, and is needed if stdin has the keys", async () => {
    expect(await erase(["--key", "c2", "--yes"], [GONE], terminal)).toMatchObject({ exitCode: 0, keys: ["c2"] });
    const piped = { isErrorsTerminal: true, input: "c2\n" };
    expect(await erase(["--file", "-"], [GONE], piped)).toMatchObject(refusal("add --yes"));
    expect(await erase(["--file", "-", "--yes"], [GONE], piped)).toMatchObject({ exitCode: 0, keys: ["c2"] });
  });
});

describe("--key", () => {
  test("is taken literally, or as base64", async () => {
    expect((await erase(["--key", ' {"id":1, "a":2}'])).keys).toEqual([' {"id":1, "a":2}']);
    expect((await erase(["--key", "/wA=", "--base64"])).keys).toEqual(["\xff\0"]);
  });

  test.each([
    ["is empty", [""]],
    ["looks like a flag", ["--yes"]],
    ["has a line break", ["c2\nc9"]],
    ["has a line break", ["c2\r"]],
    ["is not UTF-8", ["\ufffd"]],
    ["is not base64", ["c2", "--base64"]],
    ["unexpected argument", ["c2", "c9"]],
  ])("is refused: %s", async (cause, words) => {
    expect(await erase(["--key", ...words])).toMatchObject(refusal(cause));
  });
});

describe("--file", () => {
  test.each<[string, string | Uint8Array]>([
    ["without a last line feed", "c2\nAnn Lée"],
    ["from Notepad", "\ufeffc2\r\nAnn Lée\r\n\r\n"],
    ["with carriage returns and blank lines", "\rc2\r \rAnn Lée\r"],
    ["from PowerShell", Buffer.from("\ufeffc2\r\nAnn Lée\r\n", "utf16le")],
  ])("reads a file %s", async (_name, content) => {
    expect((await eraseFile(content)).keys).toEqual(["c2", "Ann L\xc3\xa9e"]);
  });

  test("adds to other files and to --key", async () => {
    await using folder = await makeTemporaryFolder();
    await Bun.write(join(folder.path, "keys"), "/w==\r\n");
    const flags = ["--base64", "--key", "YQ==", "--file", join(folder.path, "keys"), "--file", "-"];
    expect((await erase(flags, [GONE], { input: "Yg==\n" })).keys).toEqual(["a", "\xff", "b"]);
  });

  test.each<[string, string | Uint8Array]>([
    ["has no keys", ""],
    ["has no keys", "\ufeff\r\n \r\n"],
    ["UTF-16 with a byte order mark", Buffer.from("c2\n", "utf16le")],
    ["is not UTF-8", Buffer.from("Lée\n", "latin1")],
    ['line 1, "customer_id", looks like the header', "customer_id\nc2\n"],
    ["looks like the header", "userId\nc2\n"],
    ['line 3, "c9 ", has spaces around', "c2\n\nc9 \n"],
    ["has quotes", '"c2"\n'],
    ["has a separator", "c2,Ann\n"],
    ["has a separator", "c2\tAnn\n"],
    ["looks like JSON", "[1]\n"],
    ["has an invisible character", "c2\n\ufeffc9\n"],
    ["an unusual one", "c2\nAnn\u00a0Lee\n"],
    ["full-width", "\uff17\n"],
    ["looks like a comment", "c2\nc9 # asked in May\n"],
    ["a spreadsheet", "1.23457E+15\n"],
    ["a spreadsheet", "7.0\n"],
    ["may be several keys", "c2 c9\n"],
    ["the limit is 10000", Array.from({ length: 10_001 }, (_, index) => `c${index}\n`).join("")],
    ["is too large", "x".repeat(9 << 20)],
  ])("refuses a file: %s", async (cause, content) => {
    expect(await eraseFile(content)).toMatchObject(refusal(cause));
  });

  test("refuses an empty file beside a key, and a missing file", async () => {
    expect(await eraseFile("", "--key", "c2")).toMatchObject(refusal("has no keys"));
    expect(await erase(["--file", "missing"])).toMatchObject(refusal("cannot be read"));
  });
});
