/** Readers on streams that a real node has compacted. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { PicoClient, type PicoRecord } from "../../../src/client/index.ts";
import { ANY_PORTS } from "../../support/child-server.ts";
import { appendAndCompact, COMPACTED_TAIL, createCompactedStream, QUICK_COMPACTION, SURVIVORS } from "../../support/compacted-history.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { runPico, type Server, startServer, THIS_CHECKOUT } from "./checkout.ts";

setDefaultTimeout(300_000);

const cleanup = new AsyncDisposableStack();
let directory: string;
let server: Server;
let client: PicoClient;

function shown(records: Iterable<PicoRecord>): string[] {
  return Array.from(records, (record) => `${record.seq} ${Buffer.from(record.key ?? [])}=${record.text()}`);
}

async function readAll(url: string): Promise<string[]> {
  return shown(await Array.fromAsync(new PicoClient({ url }).stream("/s").records({ live: "off", recordsMax: 1 })));
}

function pico(words: string) {
  return runPico(THIS_CHECKOUT, words.split(" "), { environment: { PICO_ENDPOINT: server.pico, PICO_ADMIN_ENDPOINT: server.admin } });
}

function sequencesOf(jsonLines: string): number[] {
  return jsonLines
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line).seq);
}

const SEQUENCES = SURVIVORS.map((survivor) => Number.parseInt(survivor, 10));

beforeAll(async () => {
  directory = cleanup.use(await makeTemporaryFolder()).path;
  server = cleanup.use(await startServer(THIS_CHECKOUT, ["--data-dir", join(directory, "data"), ...ANY_PORTS]));
  client = new PicoClient({ url: server.pico });
  const topic = client.topic("/t");
  await topic.create({ partitions: 2 });
  await topic.updateSettings(QUICK_COMPACTION);
  const streams = ["/s", "/trimmed"].map((name) => createCompactedStream(server.pico, name));
  await Promise.all([...streams, appendAndCompact(topic.partition(0)), appendAndCompact(topic.partition(1))]);
});

afterAll(() => cleanup.disposeAsync());

test("the client and Durable Streams read the survivors", async () => {
  expect(await readAll(server.pico)).toEqual([...SURVIVORS]);
  expect(shown((await client.stream("/s").read({ from: { since: 0 } })).records)).toEqual([...SURVIVORS]);
  const topicRecords = await Array.fromAsync(client.topic("/t").records({ live: "off", recordsMax: 1 }));
  expect(shown(topicRecords).sort()).toEqual([...SURVIVORS, ...SURVIVORS].sort());
  const turns = await Array.fromAsync(client.topic("/t").latest({ live: "off" }));
  expect(turns.map(({ values }) => shown(values.values()))).toEqual([[...SURVIVORS]]);
  const response = await fetch(`${server.ds}/s?offset=-1`);
  expect([await response.text(), Number(response.headers.get("stream-next-offset"))]).toEqual(["99910", COMPACTED_TAIL]);
});

test("a trim into a gap starts the stream there", async () => {
  const stream = client.stream("/trimmed");
  expect(await stream.trim(1000)).toEqual({ start: 1000 });
  expect(shown((await stream.read()).records)).toEqual(SURVIVORS.slice(1));
});

test("pico append --tombstone deletes a key, and needs one", async () => {
  const topic = client.topic("/deletions");
  await topic.create({ partitions: 2, compact: true });
  await topic.append(["tea", "coffee"].map((key) => ({ key, body: "1" })));
  expect(await pico("append /deletions --tombstone")).toMatchObject({ stderr: expect.stringContaining("add --key") });
  expect(await pico("append /deletions --key tea --tombstone")).toMatchObject({
    exitCode: 0,
    stderr: expect.stringMatching(/^segment=\d start=/),
  });
  expect(await Array.fromAsync(topic.latest({ live: "off" }), ({ values }) => [...values.keys()])).toEqual([["coffee"]]);
});

test("pico read in a group leaves no lag", async () => {
  expect(sequencesOf((await pico("read /t --group g --json")).stdout)).toHaveLength(2 * SURVIVORS.length);
  expect((await client.group("g").describe()).units).toMatchObject([{ lag: 0 }, { lag: 0 }]);
});

test("pico export, and files that are turned on later, write the survivors", async () => {
  const { stdout, stderr } = await pico(`export /s --format jsonl --output ${join(directory, "lake")}`);
  expect([sequencesOf(readFileSync(stdout.trim(), "utf8")), stderr]).toEqual([SEQUENCES, `records=3 files=1 next=${COMPACTED_TAIL}\n`]);
  await client.stream("/s").updateSettings({ files: "jsonl" });
  expect(await client.stream("/s").flushFiles()).toMatchObject({ fileCount: 1, lagRecords: 0 });
  const paths = [...new Bun.Glob("data/files/s/*/*.jsonl").scanSync({ cwd: directory, absolute: true })];
  expect(paths.map((path) => sequencesOf(readFileSync(path, "utf8")))).toEqual([SEQUENCES]);
});

test("a backup has the survivors, and a scrub finds nothing wrong", async () => {
  const copy = join(directory, "copy");
  expect(await pico(`backup --to ${copy} --data-dir ${join(directory, "data")}`)).toMatchObject({ exitCode: 0 });
  expect(await pico("admin scrub --verify")).toMatchObject({ exitCode: 0 });
  await using restored = await startServer(THIS_CHECKOUT, ["--data-dir", copy, ...ANY_PORTS]);
  expect(await readAll(restored.pico)).toEqual([...SURVIVORS]);
});
