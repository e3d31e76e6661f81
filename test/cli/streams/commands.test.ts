/** The start, format, key and retention flags of the stream commands, against a real node. */

import { afterAll, beforeAll, describe, expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { LIST_LIMIT_DEFAULT } from "../../../src/domain/limits.ts";
import { mapConcurrently } from "../../../src/lib/async/map-concurrently.ts";
import { type ServingNode, serveNode } from "../../support/command.ts";
import { OPTION_DEFAULTS } from "../../support/option-defaults.ts";
import { makeTemporaryFolder, type TemporaryFolder } from "../../support/temporary-folder.ts";
import { FakeProcess, type FakeProcessOptions } from "../fake-process.ts";

let folder: TemporaryFolder;
let node: ServingNode;
let client: PicoClient;

beforeAll(async () => {
  folder = await makeTemporaryFolder();
  node = await serveNode(join(folder.path, "data"));
  client = new PicoClient({ url: node.picoUrl });
}, 180_000);

afterAll(async () => {
  await node.stop();
  await folder[Symbol.asyncDispose]();
}, 180_000);

/** Runs a command in this process. `onOutput` is called after each write to stdout. */
async function pico(line: string | readonly string[], options: FakeProcessOptions = {}, onOutput = async () => {}) {
  const words = typeof line === "string" ? line.split(" ") : line;
  const self = new FakeProcess({
    ...options,
    environment: { PICO_ENDPOINT: words.includes("ds") ? node.durableStreamsUrl : node.picoUrl },
  });
  const chunks: Uint8Array[] = [];
  self.output.write = async (chunk) => {
    chunks.push(chunk);
    await onOutput();
  };
  const exitCode = await runProgram(words, self);
  const bytes = Buffer.concat(chunks);
  return { exitCode, bytes, output: bytes.toString(), errors: self.errorText };
}

async function outputOf(line: string, options: FakeProcessOptions = {}): Promise<string> {
  const { exitCode, output, errors } = await pico(line, options);
  expect({ exitCode, errors }).toEqual({ exitCode: 0, errors: "" });
  return output;
}

function parseLines(text: string): unknown[] {
  return text
    .split("\n")
    .slice(0, -1)
    .map((line) => JSON.parse(line));
}

describe("formats", () => {
  const BINARY = Uint8Array.of(0xff, 0x1b, 0x41, 0x5c, 0x0a);
  let timestamp = 0;

  beforeAll(async () => {
    const stream = client.stream("/formats");
    await stream.create();
    const headers = [{ name: "kind", value: "a\tb" }, { name: "flag" }, { name: "raw", value: Uint8Array.of(0xfe) }];
    const records = [{ key: "ké", headers, body: "x\n\u001b]0;title\u0007\u009b" }, { key: Uint8Array.of(0x80), body: BINARY }, {}];
    timestamp = (await stream.append(records)).timestampMs ?? 0;
  });

  test("without a flag, keys, headers and binary bodies are not shown", async () => {
    expect(await outputOf("read /formats")).toBe("0\tx\n\u001b]0;title\u0007\u009b\n1\t<5 bytes>\n2\t\n");
  });

  test("--long prints each record on one line", async () => {
    const time = new Date(timestamp).toISOString();
    expect((await outputOf("read /formats -l")).split("\n")).toEqual([
      `0\t${time}\tké\tkind=a\\tb,flag,raw=\\xfe\tx\\n\\x1b]0;title\\x07\\u009b`,
      `1\t${time}\t\\x80\t-\t\\xff\\x1bA\\\\\\n`,
      `2\t${time}\t-\t-\t<null>`,
      "",
    ]);
  });

  test("--json prints what the protocol's JSON format has, also on a terminal", async () => {
    const served = await (await fetch(`${node.picoUrl}/formats`)).json();
    expect(served).toHaveLength(3);
    for (const isOutputTerminal of [false, true]) {
      expect<unknown>(parseLines(await outputOf("read /formats --json", { isOutputTerminal }))).toEqual(served);
    }
  });

  test.each([
    ["", [...BINARY, 10, 10]],
    [" --delimiter nul", [...BINARY, 0, 0]],
    [" --delimiter none", [...BINARY]],
    [" --protocol ds", [...BINARY]],
  ])("--raw%s prints exact bytes", async (flags, bytes) => {
    expect([...(await pico(`read /formats --last 2 --raw${flags}`)).bytes]).toEqual(bytes);
  });

  test.each(["--long", "--json", "--raw", "--raw --delimiter nul", "--raw --protocol ds", "--json --protocol ds"])(
    "%s sends no control bytes to a terminal",
    async (flags) => {
      const output = await outputOf(`read /formats ${flags}`, { isOutputTerminal: true });
      expect(output).not.toBe("");
      expect(output.replace(/[\t\n]/g, "")).not.toMatch(/[\p{Cc}\ufffd]/u);
    },
  );

  test("over Durable Streams, --raw prints each JSON value unchanged and --json each response", async () => {
    const input = '{"id":9007199254740993,"text":"a,\\"]\\\\"}\n{"list":[1,[2]]}\n"x"\n';
    await pico("create /values --content-type application/json");
    await pico("append /values", { input });
    expect(await outputOf("read /values --raw --protocol ds")).toBe(input);
    expect(parseLines(await outputOf("read /values --last 1 --json --protocol ds"))).toEqual([
      { next: "3".padStart(20, "0"), body: '["x"]' },
    ]);
  });
});

describe("where a read starts", () => {
  test("--last and --since print up to the tail and exit", async () => {
    const stream = client.stream("/starts");
    await stream.create();
    const ms = (await stream.append(["a", "b", "c"])).timestampMs ?? 0;
    const withOffset = (at: number) => new Date(at + 3_600_000).toISOString().replace("Z", "+01:00");
    for (const command of ["read", "tail"]) {
      expect(await outputOf(`${command} /starts --last 2`)).toBe("1\tb\n2\tc\n");
      expect(await outputOf(`${command} /starts --last 0`)).toBe("");
      for (const since of ["1h", "9999w", "0", "2001-01-01", ms, withOffset(ms), withOffset(ms).replace("+01:00", "+0100")]) {
        expect(await outputOf(`${command} /starts --raw --since ${since}`)).toBe("a\nb\nc\n");
      }
      for (const since of [ms + 1, withOffset(ms + 1)]) expect(await outputOf(`${command} /starts --since ${since}`)).toBe("");
    }
  });

  test.each([
    ["read -f", "abcd"],
    ["read --from 2 -f", "cd"],
    ["tail -n 2 -f", "bcd"],
    ["tail --since 1h -f", "abcd"],
    ["tail -n 2 -f --protocol ds", "bcd"],
  ])("%s replays, then follows until the stream is closed", async (line, output) => {
    const stream = client.stream(`/follow/${line.replaceAll(" ", "_")}`);
    await stream.create();
    await stream.append(["a", "b", "c"]);
    let closing: Promise<unknown> | undefined;
    const result = await pico(`${line} ${stream.name} --raw --delimiter none`, {}, async () => {
      closing ??= stream.append("d", { close: true });
      await closing;
    });
    expect(result).toMatchObject({ exitCode: 0, output, errors: "" });
  });
});

describe("append", () => {
  test("--key and repeated --header apply to every record", async () => {
    await pico("create /keyed");
    await pico(["append", "-H", "a=b=c", "-H", "url: http://h", "--header", "a=", "/keyed", "-k", "ké"], { input: "x\ny\n" });
    const headers = [
      { name: "a", value: "b=c" },
      { name: "url", value: "http://h" },
      { name: "a", value: "" },
    ];
    expect(parseLines(await outputOf("read /keyed --json"))).toMatchObject(["x", "y"].map((body) => ({ key: "ké", headers, body })));
  });

  test("--event-time and --event-time-field give records their times, which --long and --json show", async () => {
    await pico("create /timed");
    await pico("append /timed --event-time 2024-03-01T14:00:00+02:00", { input: "fixed\n" });
    const input = '{"at":1709294400001}\n{"at":20240301}\n';
    const { errors } = await pico("append /timed --event-time-field at", { input });
    expect(errors).toContain('line 2 has "20240301" in field "at", which looks like a date');
    expect(errors).toContain("--from-line 3 --event-time-field at");
    await pico("append /timed --tombstone --key k --event-time 1709294400002");
    const lines = async (flag: string) => (await pico(`read /timed ${flag}`)).output.trimEnd().split("\n");
    expect((await lines("--json")).map((line) => JSON.parse(line).event_time)).toEqual([1709294400000, 1709294400001, 1709294400002]);
    expect((await lines("--long"))[0]).toEndWith("\tfixed\tevent_time=2024-03-01T12:00:00.000Z");
    expect((await pico("append /timed --event-time 2024-03-01T12:00:00", { input: "a\n" })).errors).toContain("has no time zone");
  });

  test("--key-field stops at a value without the field, and the suggested command keeps the flags", async () => {
    await pico("create /fields");
    const input = '\ufeff{"id":1}\r\n\n{\n"name":2\n}\n{\n "id": "b"\n}\n';
    const { exitCode, errors } = await pico("append /fields --key-field id -H a=1 -H b=2", { input });
    expect(exitCode).toBe(1);
    expect(errors).toContain(
      'pico: the value on lines 3 to 5 has no field "id" (its fields: "name"); if it may be absent, write "id?"; 1 value is durable',
    );
    const resume = /with: pico (.*) < FILE\n$/.exec(errors)?.[1] ?? "";
    expect(resume).toBe(`append /fields --from-line 6 --key-field id --header a=1 --header b=2 --endpoint ${node.picoUrl}`);
    expect((await pico(resume, { input })).exitCode).toBe(0);
    expect(parseLines(await outputOf("read /fields --json"))).toMatchObject([
      { key: "1", body: '{"id":1}', headers: [{ name: "a" }, { name: "b" }] },
      { key: "b", body: '{"id":"b"}', headers: [{ name: "a" }, { name: "b" }] },
    ]);
  });

  test("the suggested command quotes the key and headers", async () => {
    await pico("create /quoted --content-type application/json");
    const { errors } = await pico(["append", "/quoted", "--key", "a b", "-H", "c: $d"], { input: "1\noops\n" });
    expect(errors).toContain("pico append /quoted --from-line 3 --key 'a b' --header 'c: $d' --endpoint");
  });
});

describe("settings", () => {
  test.each(["pico", "ds"])("over %s, create sets retention, topic set changes it, and head shows it", async (protocol) => {
    const name = `/kept/${protocol}`;
    const run = (command: string) => outputOf(`${command} ${name} --protocol ${protocol}`);
    expect((await pico(`create ${name} --retention 7d --protocol ${protocol}`)).errors).toBe(
      `pico: retention deletes the records of ${name} that are older than 7 days\ncreated=true\n`,
    );
    expect(await run("head")).toEndWith(" type=application/octet-stream retention=7d retention-bytes=none\n");
    expect(await pico(`topic set --retention-bytes 10GiB ${name} --protocol ${protocol}`)).toMatchObject({
      exitCode: 0,
      output: `name=${name} partitions=1 retention=7d retention-bytes=10GiB\n`,
      errors: expect.stringContaining("older than 7 days, or beyond the newest 10GiB"),
    });
    expect(JSON.parse(await run("head --json"))).toMatchObject({ name, retentionMs: 604_800_000, retentionBytes: 10 * 2 ** 30 });
    await run("topic set --retention none");
    expect(JSON.parse(await run("topic describe --json"))).toEqual({
      name,
      contentType: "application/octet-stream",
      partitions: 1,
      retentionMs: null,
      retentionBytes: 10 * 2 ** 30,
      ...OPTION_DEFAULTS,
    });
    await run("topic set --retention-bytes none");
    expect(await run("head")).toEndWith(" type=application/octet-stream\n");
    const missing = await pico(`topic describe /missing --protocol ${protocol}`);
    expect([missing.exitCode, missing.errors]).toEqual([1, expect.stringContaining("there is no stream /missing")]);
  });

  test("--compact and its settings are set by create, shown while in use, and undone by topic set", async () => {
    await pico("create /compacted --compact --compact-dirty-ratio 0.25 --tombstone-retention 1h");
    expect(await outputOf("head /compacted")).toEndWith(" compact=true\n");
    expect(await outputOf("topic describe /compacted")).toMatch(/ compact=true tombstone-retention=1h .* compact-dirty-ratio=0.25 /);
    const reset = "--no-compact --compact-dirty-ratio default --tombstone-retention default";
    expect(await outputOf(`topic set /compacted ${reset}`)).toBe("name=/compacted partitions=1 retention=none retention-bytes=none\n");
    expect(await outputOf("topic set /compacted --compact")).toContain(" compact=true ");
  });

  test("ls takes a prefix, and --json prints what head --json does", async () => {
    await pico("create /listed/a --ttl 1h30m");
    await pico("create /listed/b --ttl 90 --retention-bytes 1000");
    await pico("create /listed-not");
    const heads = (await outputOf("head listed/a --json")) + (await outputOf("head listed/b --json"));
    const common = {
      start: 0,
      next: 0,
      closed: false,
      contentType: "application/octet-stream",
      expiresAt: null,
      retentionMs: null,
      compact: false,
      valueFormat: null,
      keyFormat: null,
      protected: false,
    };
    expect(parseLines(heads)).toEqual([
      { ...common, name: "/listed/a", ttlSeconds: 5400, retentionBytes: null },
      { ...common, name: "/listed/b", ttlSeconds: 90, retentionBytes: 1000 },
    ]);
    expect(await outputOf("ls listed/ --json")).toBe(heads);
    expect(await outputOf("ls /listed/")).toBe(await outputOf("ls --prefix /listed/"));
  });
});

test.each([
  ["read /formats --json --raw", 2, "--json cannot be combined with --raw"],
  ["read /formats --from 1 --last 1", 2, "--from cannot be combined with --last"],
  ["read /formats --delimiter nul", 2, "--delimiter applies only to --raw"],
  ["tail /formats --last -1", 2, '--last "-1" is not an integer'],
  ["read /formats --since 2030-01-31T09:00:00", 2, "a time with its zone"],
  ["read /formats --since 203001311230", 2, "write 2030-01-31T12:30:00Z"],
  ["read /formats --since 2592000000", 2, "is 30 days in milliseconds; write 30d"],
  ["read /formats --since 300", 2, "add a unit"],
  ["append /formats --key a --key-field b", 2, "--key cannot be combined with --key-field"],
  ["append /formats --header novalue", 2, '--header "novalue" is not a header'],
  [`append /formats${" -H a=b".repeat(257)}`, 2, "at most 256 headers"],
  ["create /never --retention 3600", 2, '--retention "3600" is not a duration'],
  ["create /never --retention 6min", 2, "m (minutes)"],
  ...[
    "create /never --retention",
    "create /never --ttl",
    "topic set /never --tombstone-retention",
    "queue create never --output-ttl",
    "queue schedule never tick --every",
    "admin tokens issue never --admin-read --expires-in",
    "admin gc hold --for",
    "read /never --since",
  ].map((line) => [`${line} 6mo`, 2, "m is minutes; write 180d"]),
  ["create /never --retention 10GiB", 2, "use --retention-bytes"],
  ["create /never --retention-bytes 7d", 2, '--retention-bytes "7d" is not a size'],
  ["create /never --ttl 1500ms", 2, "whole seconds"],
  ["topic set /formats", 2, "nothing to change"],
  ["ls /a --prefix /b", 2, "PREFIX cannot be combined with --prefix"],
  ["ls http://127.0.0.1:1/a", 2, "is a URL"],
  ["read /formats --long --protocol ds", 1, "unsupported: --long: Durable Streams"],
  ["read /formats --raw --delimiter nul --protocol ds", 1, "unsupported: --delimiter nul: Durable Streams"],
  ["append /formats --key a --protocol ds", 1, "unsupported: --key: Durable Streams"],
  ["append /formats --key-field a --protocol ds", 1, "unsupported: --key-field: Durable Streams"],
  ["append /formats -H a=b --protocol ds", 1, "unsupported: --header: Durable Streams"],
])("invalid command %# fails with its reason", async (line, exitCode, message) => {
  await client.stream("/formats").create({ body: "a" });
  expect(await pico(line, { input: "{}\n" })).toMatchObject({ exitCode, output: "", errors: expect.stringContaining(message) });
});

test("ls lists the outputs of jobs only on request", async () => {
  const queue = client.queue("paged-jobs");
  await queue.create();
  await Promise.all(Array.from({ length: 6 }, (_, at) => queue.send(at, { output: true })));
  await queue.work(() => 7, { untilEmpty: true, concurrency: 6 });
  await pico("create /paged-orders");
  const namesOf = async (line: string) => (await outputOf(line)).match(/^\S+/gm);
  expect(await namesOf("ls /paged-* --limit 2")).toEqual(["/paged-jobs", "/paged-orders"]);
  const outputs = await namesOf("ls /paged-jobs/output");
  expect(outputs).toHaveLength(6);
  expect(await namesOf("ls /paged-* --outputs")).toEqual(["/paged-jobs", ...outputs, "/paged-orders"]);
  expect(await outputOf("ls /paged-jobs/output --no-outputs")).toBe("");
});

test("ls keeps a stream whose name only resembles that of an output", async () => {
  await pico("create /builds/output/run-1-2-1790000000000");
  expect(await outputOf("ls /builds")).toStartWith("/builds/output/run-1-2-1790000000000 ");
});

test("ls lists more streams than a page holds", async () => {
  const names = Array.from({ length: LIST_LIMIT_DEFAULT + 1 }, (_, at) => `/many/${String(at).padStart(4, "0")}`);
  await mapConcurrently(names, 50, (name) => client.stream(name).create());
  const { exitCode, output, errors } = await pico("ls /many/");
  expect([exitCode, errors, output.match(/^\S+/gm)]).toEqual([0, "", names]);
}, 180_000);

test("ls goes on after a page that is empty", async () => {
  await pico("create /after-empty");
  using _pages = spyOn(PicoClient.prototype, "listPage").mockResolvedValueOnce({
    items: [],
    next: Buffer.from("/a").toString("base64url"),
  });
  expect(await outputOf("ls /after-empty")).toStartWith("/after-empty ");
});
