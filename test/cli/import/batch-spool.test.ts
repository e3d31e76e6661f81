import { afterEach, beforeEach, expect, mock, spyOn, test } from "bun:test";
import fs from "node:fs";
import { join } from "node:path";
import { BatchSpool, type Block, spoolBytesFor } from "../../../src/cli/import/batch-spool.ts";
import { RecordScanner } from "../../../src/cli/import/record-scanner.ts";
import { findSources } from "../../../src/cli/import/sources.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { encodePicoBinaryAppend } from "../../../src/wire/pico-binary-batch.ts";
import { makeTemporaryFolder, type TemporaryFolder } from "../../support/temporary-folder.ts";

const RECORDS = [{ key: Uint8Array.of(1), headers: [], body: new Uint8Array(100).fill(2) }];
const BATCH = encodePicoBinaryAppend(RECORDS);
const DETECTED = { format: null, encoding: null, keyColumn: null, delimiter: null, quoting: null, headerLine: null, columns: null };

let folder: TemporaryFolder;
let path: string;
beforeEach(async () => {
  folder = await makeTemporaryFolder();
  path = join(folder.path, "rows.jsonl");
  fs.writeFileSync(path, "1\n");
});
afterEach(async () => {
  mock.restore();
  await folder[Symbol.asyncDispose]();
});

function keepTwoBatches(spool: BatchSpool, meanwhile: () => void = () => {}): readonly Block[] | null {
  const writer = spool.startFile(path);
  writer.add(BATCH);
  meanwhile();
  return writer.finish(BATCH);
}

function failNextWrite(): void {
  spyOn(fs, "writeSync").mockImplementationOnce(() => {
    throw Object.assign(new Error("no space left on device"), { code: "ENOSPC" });
  });
}

test("files are kept up to the size limit, in a private file without a name", () => {
  const open = spyOn(fs, "openSync");
  using spool = new BatchSpool(3 * BATCH.length);
  const blocks = keepTwoBatches(spool) ?? [];
  expect(keepTwoBatches(spool)).toBeNull();
  expect(Array.from(spool.read(blocks) ?? [], (batch) => batch.decode())).toEqual([RECORDS, RECORDS]);
  const { nlink, mode } = fs.fstatSync(Number(open.mock.results[0]?.value));
  expect([nlink, mode & 0o777]).toEqual([0, 0o600]);
});

test.each<[string, () => void]>([
  ["grows", () => fs.appendFileSync(path, "2\n")],
  ["keeps its size but gets another time", () => fs.utimesSync(path, 1, 1)],
  ["is deleted", () => fs.rmSync(path)],
])("a file that %s while it is checked is not kept", (_, change) => {
  using spool = new BatchSpool();
  expect(keepTwoBatches(spool, change)).toBeNull();
});

test("a small container keeps little, because its temporary directory may be in memory", () => {
  const mib = 2 ** 20;
  expect([spoolBytesFor(400 * mib), spoolBytesFor(65_536 * mib), spoolBytesFor()]).toEqual([25 * mib, 512 * mib, 512 * mib]);
});

test("a full directory gets its room back, and is no error", () => {
  using spool = new BatchSpool();
  const blocks = keepTwoBatches(spool) ?? [];
  expect(keepTwoBatches(spool, failNextWrite)).toBeNull();
  expect(spool.read(blocks)).toBeNull();
});

test.each([
  ["compressed", Bun.gzipSync('{"a":1}')],
  ["UTF-16", Buffer.from('\ufeff{"a":1}', "utf16le")],
])("the spool makes room for the temporary copy of a %s file", async (_, content) => {
  using spool = new BatchSpool();
  const blocks = keepTwoBatches(spool) ?? [];
  fs.writeFileSync(path, content);
  const { sources } = await findSources([path], folder.path, () => {});
  const deps = { clock: systemClock, signal: new AbortController().signal, makeRoom: () => spool.release() };
  failNextWrite();
  const files = await Promise.all(sources.map((source) => new RecordScanner(DETECTED, "", deps).open(source)));
  expect(files.flatMap((rows) => [...rows]).map(({ body }) => Buffer.from(body ?? []).toString())).toEqual(['{"a":1}']);
  expect(spool.read(blocks)).toBeNull();
});
