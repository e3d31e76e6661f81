/** `pico append` on files as people save them. Each suggested command is pasted into a shell without any PICO_ variables. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { MemoryNode } from "../../support/memory-node.ts";
import { CURRENT_PROGRAM_IN_SHELL } from "../../support/pico-program.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";

setDefaultTimeout(180_000);
const REQUEST_BYTES_MAX = 4096;
const utf16le = (text: string) => Buffer.from(text, "utf16le");
const utf16be = (text: string) => utf16le(text).swap16();
const latin1 = (text: string) => Buffer.from(text, "latin1");

let node: MemoryNode;
let streamCount = 0;
beforeAll(async () => {
  node = await MemoryNode.start({ requestBytesMax: REQUEST_BYTES_MAX });
});
afterAll(() => node[Symbol.asyncDispose]());

/** Creates a stream whose name needs quoting, and a file named FILE. */
async function prepare(protocol: string, contentType: string, content: string | Uint8Array) {
  const directory = await makeTemporaryFolder();
  const name = `/it's a $file; ${++streamCount}`;
  const url = `${node.pico}${encodeURI(name)}`;
  expect((await fetch(url, { method: "PUT", headers: { "content-type": contentType } })).status).toBe(201);
  const save = (bytes: string | Uint8Array) => writeFileSync(join(directory.path, "FILE"), bytes);
  save(content);
  const shell = async (command: string, variables: Record<string, string> = {}) => {
    const child = Bun.spawn(["bash", "-c", `pico() { ${CURRENT_PROGRAM_IN_SHELL} "$@"; }; ${command}`], {
      cwd: directory.path,
      // A command that forgot its endpoint must not reach a server on the default port.
      env: { PATH: process.env.PATH ?? "", PICO_ENDPOINT: "missing", ...variables },
      stdio: ["ignore", "ignore", "pipe"],
    });
    const [errors, exitCode] = await Promise.all([child.stderr.text(), child.exited]);
    const message = errors.trimEnd().split("\n").at(-1) ?? "";
    return { exitCode, message, hint: message.slice(message.lastIndexOf(": ") + 2) };
  };
  const endpoint = protocol === "pico" ? node.pico : node.durableStreams;
  return {
    save,
    shell,
    append: () => shell('pico append "$NAME" < FILE', { NAME: name, PICO_PROTOCOL: protocol, PICO_ENDPOINT: endpoint }),
    records: async () => ((await (await fetch(url)).json()) as { body: string }[]).map(({ body }) => body),
    [Symbol.asyncDispose]: () => directory[Symbol.asyncDispose](),
  };
}

describe.each(["pico", "ds"])("over %s", (protocol) => {
  test("a JSON stream drops byte order marks, skips blank lines and takes pretty-printed values whole", async () => {
    const content = '\ufeff{"a":1}\r\n\r\n \t\n{\r\n  "b": [1.50, "} x"],\n\n  "c": {}\n}\n\ufeff12345678901234567890\n\n';
    await using file = await prepare(protocol, "application/json; charset=utf-8", content);
    expect((await file.append()).exitCode).toBe(0);
    expect(await file.records()).toEqual(['{"a":1}', '{"b":[1.50,"} x"],"c":{}}', "12345678901234567890"]);
  });

  test("invalid JSON is rejected by line number, and successive hints append each other value once", async () => {
    await using file = await prepare(protocol, "application/json", '{\n"a":1\n}\n\noops\n2\n\n{"a":3},\n4\n');
    const first = await file.append();
    expect(first.message).toStartWith('pico: line 5 is not valid JSON: unexpected "oops" at column 1; 1 value is durable; ');
    const second = await file.shell(first.hint);
    expect(second.message).toStartWith('pico: line 8 is not valid JSON: unexpected "," at column 8');
    expect([first.exitCode, second.exitCode, (await file.shell(second.hint)).exitCode]).toEqual([1, 1, 0]);
    expect(await file.records()).toEqual(['{"a":1}', "2", "4"]);
  });

  test("a truncated JSON value resumes at its first line once it is corrected", async () => {
    await using file = await prepare(protocol, "application/json", '1\n\n{"a":2\n{"a":3}\n');
    const { message, hint } = await file.append();
    expect(message).toContain('the value that starts on line 3 is not valid JSON: unexpected "{" at line 4, column 1');
    file.save('1\n\n{"a":2}\n{"a":3}\n');
    expect((await file.shell(hint)).exitCode).toBe(0);
    expect(await file.records()).toEqual(["1", '{"a":2}', '{"a":3}']);
  });

  test("a Latin-1 byte inside a pretty-printed value resumes at the start of the value", async () => {
    await using file = await prepare(protocol, "application/json", latin1('1\n{\n"a": "caf\xe9"\n}\n'));
    const { message, hint } = await file.append();
    expect(message).toContain("line 3 is not UTF-8");
    expect((await file.shell(`${hint} --encoding windows-1252`)).exitCode).toBe(0);
    expect(await file.records()).toEqual(["1", '{"a":"café"}']);
  });

  test("a line that the server finds too large can be skipped", async () => {
    await using file = await prepare(protocol, "text/plain", `a\n${"x".repeat(2 * REQUEST_BYTES_MAX)}\nb\n`);
    const { message, hint } = await file.append();
    expect(message).toContain("the record that ends on line 2 is too large");
    expect(message).toContain("as a payload");
    expect((await file.shell(hint)).exitCode).toBe(0);
    expect(await file.records()).toEqual(["a", "b"]);
  });
});

test.each([
  ["UTF-8", Buffer.from("\ufeffone\r\ncafé €\r\nnaïve\r\n")],
  ["UTF-16LE", utf16le("\ufeffone\r\ncafé €\r\nnaïve\r\n")],
  ["UTF-16BE", utf16be("\ufeffone\ncafé €\nnaïve\n")],
])("%s with a byte order mark is appended without it", async (_, content) => {
  await using file = await prepare("ds", "text/plain", content);
  expect((await file.append()).exitCode).toBe(0);
  expect(await file.records()).toEqual(["one", "café €", "naïve"]);
});

test("Windows-1252 is refused, and the suggested command appends the text with --encoding", async () => {
  await using file = await prepare("ds", "text/plain", latin1("one\ncaf\xe9 \x80\nna\xefve\n"));
  const { exitCode, message, hint } = await file.append();
  expect([exitCode, message]).toEqual([1, expect.stringContaining("add --encoding")]);
  expect((await file.shell(`${hint} --encoding windows-1252`)).exitCode).toBe(0);
  expect(await file.records()).toEqual(["one", "café €", "naïve"]);
});

test("the suggested command does not garble damaged UTF-8, and appends it once it is corrected", async () => {
  await using file = await prepare("ds", "text/plain", latin1("ok\nCaf\xc3\xa9 \xc3\n"));
  const { hint } = await file.append();
  expect((await file.shell(hint)).exitCode).toBe(1);
  file.save("ok\nCafé é\n");
  expect((await file.shell(hint)).exitCode).toBe(0);
  expect(await file.records()).toEqual(["ok", "Café é"]);
});

test.each([
  ["text/plain", "1\n\n2\n", "line 2 is empty"],
  ["application/json", "1\n[ ]\n2\n", "line 2 has an empty array"],
])("over ds, an empty %s record is rejected by line number and can be skipped", async (contentType, content, reason) => {
  await using file = await prepare("ds", contentType, content);
  const { message, hint } = await file.append();
  expect(message).toContain(reason);
  expect((await file.shell(hint)).exitCode).toBe(0);
  expect(await file.records()).toEqual(["1", "2"]);
});

test("compressed input is named, and the suggested command appends the text", async () => {
  await using file = await prepare("pico", "text/plain", Bun.gzipSync("a\nb\n"));
  const { message, hint } = await file.append();
  expect(message).toContain("the input is compressed with gzip");
  expect((await file.shell(hint)).exitCode).toBe(0);
  expect(await file.records()).toEqual(["a", "b"]);
});

test("a text stream keeps blank lines and unbalanced brackets, and NUL bytes once --encoding is added to the suggested command", async () => {
  await using file = await prepare("pico", "text/plain", "{\n\nfirst\0second\0\n");
  const { message, hint } = await file.append();
  expect(message).toContain("line 3 has a NUL byte");
  expect((await file.shell(hint)).exitCode).toBe(1);
  expect((await file.shell(`${hint} --encoding utf-8`)).exitCode).toBe(0);
  expect(await file.records()).toEqual(["{", "", "first\0second\0"]);
});

test("lines that end in carriage returns alone do not become one record, unless a line feed ends it", async () => {
  await using file = await prepare("pico", "text/plain", "one\rtwo\r");
  expect(await file.append()).toMatchObject({ exitCode: 1, message: expect.stringContaining("has carriage returns but no line feed") });
  file.save("one\rtwo\n");
  expect((await file.append()).exitCode).toBe(0);
  expect(await file.records()).toEqual(["one\rtwo"]);
});
