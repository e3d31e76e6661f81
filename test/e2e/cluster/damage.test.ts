/**
 * Runs a real node on corrupt and incompatible files. An error names the affected file, other streams are served, and a
 * truncated stream is never returned with 200. If the state as a whole cannot be trusted, startup fails with one line and exit
 * code 1.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { closeSync, cpSync, openSync, readSync, rmSync, statSync, truncateSync, writeSync } from "node:fs";
import { basename, join } from "node:path";
import { checksum64 } from "../../../src/lib/checksum.ts";
import { eventually } from "../../support/eventually.ts";
import { IS_LONG_RUN, inLongRun } from "../../support/long-run.ts";
import { TestNode } from "./test-node.ts";

const TEST_MS = 60_000;
const RECORDS = 30;
const SQLITE_PAGE_BYTES = 4096;
const record = (number: number) => `${number};`.padEnd(100, ".");
const WHOLE = Array.from({ length: RECORDS }, (_, number) => record(number)).join("");

/**
 * Has two streams, each in its own data object, and `/late`, which is only in the WAL. Each test copies it, because startup
 * changes the files.
 */
let golden: TestNode;
beforeAll(async () => {
  golden = await TestNode.create();
  for (const name of ["/one", "/two"]) {
    await golden.start();
    await fillStream(golden, name);
    expect(await golden.process.stop()).toBe(0);
  }
  await golden.start();
  await fillStream(golden, "/late");
  await golden.process.kill();
}, TEST_MS);
afterAll(() => golden[Symbol.asyncDispose]());

async function fillStream(node: TestNode, name: string): Promise<void> {
  await node.create(name);
  for (let number = 0; number < RECORDS; number++) expect((await node.append(name, record(number))).status).toBe(200);
}

async function copyOfGolden(): Promise<TestNode> {
  const node = await TestNode.create();
  cpSync(golden.dataDirectory, node.dataDirectory, { recursive: true });
  return node;
}

function changeBytes(path: string, at: number, change: (bytes: Buffer) => void, length = 1): void {
  const file = openSync(path, "r+");
  const bytes = Buffer.alloc(length);
  readSync(file, bytes, 0, length, at);
  change(bytes);
  writeSync(file, bytes, 0, length, at);
  closeSync(file);
}

function flipBit(path: string, at: number): void {
  changeBytes(path, at, (bytes) => bytes.writeUInt8(bytes.readUInt8(0) ^ 1));
}

/** Returns the corrupt streams. Each stream must either be complete or fail with an error that names the data object. */
async function corruptStreams(node: TestNode): Promise<string[]> {
  const corrupt: string[] = [];
  for (const name of ["/one", "/two", "/late"]) {
    const response = await node.read(name);
    const overDurableStreams = await node.readDurableStream(`${name}?offset=-1`);
    expect(overDurableStreams.status).toBe(response.status);
    if (response.status === 200) {
      expect(response.body.toString()).toBe(WHOLE);
      expect(overDurableStreams.body.toString()).toBe(WHOLE);
    } else {
      expect(response.status).toBe(500);
      expect(response.body.toString()).toContain("picomq/data/");
      corrupt.push(name);
    }
  }
  return corrupt;
}

/** Relative positions in a data object that hit the magic, a block, the leaf or top index, the filter, tail states and the footer. */
const OBJECT_POSITIONS = [0, 0.3, 0.96, 0.999, ...inLongRun(0.02, 0.6, 0.9, 0.98, 0.99)];

test.each(OBJECT_POSITIONS)(
  "a bit flip at %f of a data object fails at most its own stream, with an error that names the object",
  async (position) => {
    await using node = await copyOfGolden();
    const object = node.files("objects").sort()[0] ?? "";
    flipBit(object, Math.floor(statSync(object).size * position));
    await node.start();
    expect((await corruptStreams(node)).length).toBeLessThanOrEqual(1);
  },
  TEST_MS,
);

test.each(["truncated by half", "empty", "missing"])(
  "if a data object is %s, its stream fails reads and appends but can be deleted, and other streams are served",
  async (corruption) => {
    await using node = await copyOfGolden();
    const object = node.files("objects").sort()[0] ?? "";
    if (corruption === "missing") rmSync(object);
    else truncateSync(object, corruption === "empty" ? 0 : Math.floor(statSync(object).size / 2));
    await node.start();
    const corrupt = await corruptStreams(node);
    expect(corrupt).toHaveLength(1);
    const [name = ""] = corrupt;
    expect((await node.append(name, "more")).status).toBe(500);
    expect((await node.append("/late", "more")).status).toBe(200);
    // Deleting the stream frees its name.
    expect((await node.send({ method: "DELETE", path: name })).status).toBe(204);
    await node.create(name);
    expect((await node.append(name, "new")).status).toBe(200);
    expect((await node.read(name)).body.toString()).toBe("new");
  },
  TEST_MS,
);

const WAL_CORRUPTIONS: readonly [string, (path: string) => void][] = [
  ["a flipped bit in a frame header", (path) => flipBit(path, 4096 + 20)],
  ["a flipped bit in a segment", (path) => flipBit(path, 4096 * 3 + 100)],
  ["a truncated file", (path) => truncateSync(path, 4096 * 4 + 50)],
  ["an empty file", (path) => truncateSync(path, 0)],
  ["a missing file", (path) => rmSync(path)],
];

test.each(WAL_CORRUPTIONS)(
  "with %s in the durable part of the WAL, startup fails, names the segment and changes no WAL file",
  async (_, corruption) => {
    await using node = await copyOfGolden();
    const path = walFile(node);
    corruption(path);
    const before = walSizes(node);
    const { exitCode, errors } = await node.failToStart();
    expect(exitCode).toBe(1);
    expect(errors).toMatch(/^pico: WAL segment \d+ of 1@\d+ in .+\n$/);
    expect(errors).toContain(join(node.dataDirectory, "wal"));
    expect(walSizes(node)).toEqual(before);
  },
  TEST_MS,
);

/** Returns the first WAL file of the last incarnation, ignoring files that earlier ones left. */
function walFile(node: TestNode): string {
  const paths = node.files("wal").filter((file) => file.endsWith("-1.wal"));
  const path = paths.sort((left, right) => epochOf(left) - epochOf(right)).at(-1);
  if (path === undefined) throw new Error("no WAL file");
  return path;
}

/** Parses the epoch from `<node id>-<node epoch>-<file number>.wal`. */
function epochOf(path: string): number {
  return Number(basename(path).split("-")[1]);
}

function walSizes(node: TestNode): string[] {
  return node
    .files("wal")
    .filter((path) => path.endsWith(".wal") || path.endsWith(".end"))
    .map((path) => `${basename(path)} ${statSync(path).size}`);
}

test(
  "a WAL file in a newer format fails startup with its version",
  async () => {
    await using node = await copyOfGolden();
    const path = walFile(node);
    for (const page of [0, 4096]) {
      changeBytes(
        path,
        page,
        (header) => {
          header.writeUInt16BE(2, 12);
          header.writeBigUInt64BE(checksum64(header.subarray(8)), 0);
        },
        48,
      );
    }
    const { exitCode, errors } = await node.failToStart();
    expect(exitCode).toBe(1);
    expect(errors).toMatch(/^pico: .*format version 2.*\n$/);
    expect(errors).toContain(basename(path));
  },
  TEST_MS,
);

test(
  "a database with a newer schema fails startup with its version, before anything is written",
  async () => {
    await using node = await copyOfGolden();
    const { Database } = await import("bun:sqlite");
    const database = new Database(join(node.dataDirectory, "meta.db"));
    database.run("UPDATE pico_schema SET version = version + 1");
    database.close();
    const before = walSizes(node);
    const { exitCode, errors } = await node.failToStart();
    expect(exitCode).toBe(1);
    expect(errors).toMatch(/^pico: .*version 2.*\n$/);
    expect(walSizes(node)).toEqual(before);
  },
  TEST_MS,
);

test(
  "with any one database page overwritten, the node either serves everything or refuses to start and names the file",
  async () => {
    const pages = statSync(join(golden.dataDirectory, "meta.db")).size / SQLITE_PAGE_BYTES;
    expect(pages).toBeGreaterThan(4);
    let rejections = 0;
    for (let page = 1; page < pages; page += IS_LONG_RUN ? 1 : 3) {
      await using node = await copyOfGolden();
      const path = join(node.dataDirectory, "meta.db");
      changeBytes(path, page * SQLITE_PAGE_BYTES, (bytes) => bytes.fill(0xa5), SQLITE_PAGE_BYTES);
      const process = node.spawn();
      const isReady = await Promise.race([
        process.exited.then(() => false),
        process.ready().then(
          () => true,
          () => false,
        ),
      ]);
      if (isReady) {
        expect(await corruptStreams(node)).toEqual([]);
        continue;
      }
      rejections++;
      expect(await process.exited).toMatchObject({ exitCode: 1 });
      expect(process.logTail()).toContain(path);
    }
    expect(rejections).toBeGreaterThan(0);
  },
  5 * TEST_MS,
);

test.each([5, 100])(
  "a bit flip at byte %d of the database fails startup with its path",
  async (at) => {
    await using node = await copyOfGolden();
    flipBit(join(node.dataDirectory, "meta.db"), at);
    const { exitCode, errors } = await node.failToStart();
    expect(exitCode).toBe(1);
    expect(errors).toMatch(/^pico: .+\n$/);
    expect(errors).toContain(join(node.dataDirectory, "meta.db"));
  },
  TEST_MS,
);

const DATABASE_LOSSES: readonly [string, (directory: string) => void][] = [
  ["emptied", (directory) => truncateSync(join(directory, "meta.db"), 0)],
  ["removed", (directory) => rmSync(join(directory, "meta.db"))],
  ["stripped of its last commits", () => {}],
];

test.each(DATABASE_LOSSES)(
  "if the database was %s while objects and a WAL exist, startup fails and deletes nothing",
  async (_, corruption) => {
    await using node = await copyOfGolden();
    corruption(node.dataDirectory);
    // SQLite's log of commits since the last checkpoint is part of the database.
    for (const suffix of ["-wal", "-shm"]) rmSync(join(node.dataDirectory, `meta.db${suffix}`), { force: true });
    const before = [...walSizes(node), ...node.files("objects")];
    const { exitCode, errors } = await node.failToStart();
    expect(exitCode).toBe(1);
    expect(errors).toMatch(/^pico: .+\n$/);
    expect(errors).toContain(node.dataDirectory);
    expect([...walSizes(node), ...node.files("objects")]).toEqual(before);
  },
  TEST_MS,
);

test(
  "corruption that appears while the node runs affects only the reads that need the object",
  async () => {
    await using node = await copyOfGolden();
    await node.start();
    // This loads the stream's tail state, so appends work whichever object is corrupted.
    expect((await node.read("/late", "&seq=now")).status).toBe(200);
    const object = node.files("objects").sort()[0] ?? "";
    truncateSync(object, 0);
    await eventually("at most one stream is corrupt", async () => (await corruptStreams(node)).length <= 1);
    expect((await node.append("/late", "more")).status).toBe(200);
    expect((await node.admin("/ready")).status).toBe(200);
  },
  TEST_MS,
);
