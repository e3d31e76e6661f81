import { expect, spyOn, test } from "bun:test";
import fs from "node:fs/promises";
import { LocalDiskWal } from "../../../../src/engine/wal/stores/local.ts";
import { encodeFrameHeader, scanWalFile, WAL_PAGE_BYTES } from "../../../../src/engine/wal/stores/local-file-format.ts";
import { ALL_NUMBERS } from "../../../../src/engine/wal/wal-store.ts";
import { FsWalDirectory } from "../../../../src/io/storage/file/fs-wal-directory.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { eventually } from "../../../support/eventually.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { codeOf, OWNER, seededRandom, segmentBytes, tombstoneBytes, turn } from "../wal-fixtures.ts";
import { MemoryDirectory } from "./memory-directory.ts";
import { describeWalStore } from "./wal-store-contract.ts";

const FIRST_FILE_BYTES = 4 * WAL_PAGE_BYTES;
const FILE_BYTES = 8 * WAL_PAGE_BYTES;
const NEXT_INCARNATION = { nodeId: OWNER.nodeId, nodeEpoch: OWNER.nodeEpoch + 1 };

function open(directory: MemoryDirectory, seed = 1): Promise<LocalDiskWal> {
  return LocalDiskWal.open({ directory, random: seededRandom(seed), firstFileBytes: FIRST_FILE_BYTES, fileBytes: FILE_BYTES });
}

describeWalStore(
  "local WAL over a directory in memory",
  async () => {
    const directory = new MemoryDirectory();
    let seed = 0;
    return { open: () => open(directory, ++seed), dispose: async () => {} };
  },
  FILE_BYTES,
);

describeWalStore(
  "local WAL over a directory on disk",
  async () => {
    const temporary = await makeTemporaryFolder();
    const sizes = { firstFileBytes: FIRST_FILE_BYTES, fileBytes: FILE_BYTES };
    return {
      open: () => LocalDiskWal.open({ directory: new FsWalDirectory(`${temporary.path}/wal`), random: systemRandom, ...sizes }),
      dispose: () => temporary[Symbol.asyncDispose](),
    };
  },
  FILE_BYTES,
);

async function openAndBegin(): Promise<{ directory: MemoryDirectory; wal: LocalDiskWal }> {
  const directory = new MemoryDirectory();
  const wal = await open(directory);
  await wal.begin(OWNER);
  return { directory, wal };
}

function put(wal: LocalDiskWal, number: number, body = `body ${number}`): Promise<"created" | "exists"> {
  return wal.create(OWNER, number, segmentBytes(number, body));
}

async function readNumbers(wal: LocalDiskWal): Promise<number[]> {
  const numbers = await wal.list(OWNER, 0);
  const whole: number[] = [];
  for (const number of numbers) {
    if (Buffer.from((await wal.read(OWNER, number)) ?? []).equals(segmentBytes(number, `body ${number}`))) whole.push(number);
  }
  return whole;
}

const range = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, at) => from + at);

test("opening the WAL and reading a previous incarnation's segments changes no bytes", async () => {
  const { directory, wal } = await openAndBegin();
  for (const number of range(1, 40)) await put(wal, number);
  directory.kill();
  const before = directory.snapshot();
  const changes = directory.changes.length;
  const reopened = await open(directory, 2);
  expect(await readNumbers(reopened)).toEqual(range(1, 40));
  await reopened.close();
  expect(directory.snapshot()).toEqual(before);
  expect(directory.changes.length).toBe(changes);
});

test("every acknowledged segment survives a power cut, across new and recycled files", async () => {
  for (let seed = 1; seed <= 40; seed++) {
    const random = seededRandom(seed);
    const directory = new MemoryDirectory();
    const wal = await open(directory, seed);
    await wal.begin(OWNER);
    const acknowledged = new Set<number>();
    let number = 0;
    let trimmed = 0;
    for (let round = 0; round < 60; round++) {
      const pair = [++number, ++number];
      await Promise.all(pair.map((each) => put(wal, each)));
      for (const each of pair) acknowledged.add(each);
      if (random.fraction() < 0.2) {
        trimmed = number - Math.floor(random.fraction() * 8);
        expect(await wal.trim(OWNER, trimmed)).toEqual([]);
      }
      await turn(1);
    }
    const files = new Set(directory.changes.filter((change) => change.startsWith("create")));
    expect(files.size).toBeGreaterThanOrEqual(4);
    // The last two are written, but their syncs never return.
    directory.onSync = () => new Promise<void>(() => {});
    void put(wal, number + 1);
    void put(wal, number + 2);
    await turn();
    directory.powerCut(random);
    const reopened = await open(directory, seed + 1000);
    const found = new Set(await readNumbers(reopened));
    for (const each of acknowledged) if (each > trimmed) expect([seed, each, found.has(each)]).toEqual([seed, each, true]);
  }
});

test("trimmed full-size files are reused, and their old frames are not listed", async () => {
  for (const last of range(50, 70)) {
    const { directory, wal } = await openAndBegin();
    for (const number of range(1, last)) {
      await put(wal, number);
      await turn(1);
      await wal.trim(OWNER, number - 3);
    }
    // Without reuse, these frames would need 2 initial files and at least 7 full-size ones.
    expect(directory.changes.filter((change) => change.startsWith("create")).length).toBeLessThanOrEqual(7);
    directory.kill();
    const reopened = await open(directory, 2);
    expect(await reopened.list(OWNER, last - 3)).toEqual(range(last - 2, last));
    // Numbers increase within one use of a file, so a leftover frame would be out of order.
    for (const name of directory.files.keys()) {
      const numbers = (await scanWalFile(await directory.open(name), name, OWNER)).map(({ number }) => number);
      expect(numbers).toEqual([...numbers].sort((left, right) => left - right));
    }
  }
});

test("a full trim deletes active, spare and retired files, and the numbers stay taken", async () => {
  const { directory, wal } = await openAndBegin();
  for (const number of range(1, 60)) {
    await put(wal, number);
    if (number % 20 === 0) await wal.trim(OWNER, number - 3);
  }
  expect(directory.files.size).toBeGreaterThan(2);
  expect(await wal.trim(OWNER, ALL_NUMBERS)).toEqual([]);
  expect([...directory.files.keys()]).toEqual([]);
  expect(await put(wal, 61)).toBe("exists");
  expect(await wal.registrationsWithSegments()).toEqual([]);
  await wal.close();
});

test("files that a full trim cannot delete are reported, even if empty, and the next trim deletes them", async () => {
  const { directory, wal } = await openAndBegin();
  directory.onRemove = () => {
    throw new PicoError("storage_failed", "busy");
  };
  expect(await wal.trim(OWNER, ALL_NUMBERS)).toEqual([
    { number: 0, reason: "busy" },
    { number: 0, reason: "busy" },
  ]);
  directory.onRemove = () => {};
  expect(await wal.trim(OWNER, ALL_NUMBERS)).toEqual([]);
  expect([...directory.files.keys()]).toEqual([]);
  await wal.close();
});

test("the next trim deletes an initial file that an oversized frame left unused", async () => {
  const { directory, wal } = await openAndBegin();
  const first = [...directory.files.keys()];
  const large = "x".repeat(FIRST_FILE_BYTES);
  for (const number of range(1, 4)) await put(wal, number, large);
  await wal.trim(OWNER, 0);
  const left = [...directory.files.keys()];
  expect(first.filter((name) => left.includes(name))).toEqual([]);
  expect(await wal.list(OWNER, 0)).toEqual(range(1, 4));
});

test("a power cut during the first frame of a file never makes the file unreadable", async () => {
  for (let seed = 1; seed <= 60; seed++) {
    const { directory, wal } = await openAndBegin();
    let number = 0;
    for (; number < 40 && seed % 2 === 0; number++) {
      await put(wal, number + 1);
      await turn(1);
      await wal.trim(OWNER, number - 3);
    }
    const steady = number;
    // Write frames until both lanes hang in a sync, in new or recycled files.
    directory.onSync = () => (seed % 3 === 0 || number > steady + (seed % 14) ? new Promise<void>(() => {}) : undefined);
    for (let at = 0; at < 16; at++) {
      void put(wal, ++number);
      await turn(1);
    }
    directory.powerCut(seededRandom(seed));
    const reopened = await open(directory, 2);
    const listed = await reopened.list(OWNER, steady - 3);
    expect([seed, listed.slice(0, Math.min(3, steady))]).toEqual([seed, range(steady - 2, steady).filter((each) => each > 0)]);
  }
});

test("a trim keeps a file that receives a segment while another file is being deleted", async () => {
  const { directory, wal } = await openAndBegin();
  // After these, the first file is full and no lane uses it, and the second has space for one frame.
  await put(wal, 1, "x".repeat(2 * WAL_PAGE_BYTES));
  await put(wal, 2);
  await Promise.all([put(wal, 3), put(wal, 4)]);
  directory.onRemove = async () => {
    directory.onRemove = () => {};
    await Promise.all([put(wal, 5), put(wal, 6)]);
    await Promise.all([put(wal, 7), put(wal, 8)]);
  };
  expect(await wal.trim(OWNER, 4)).toEqual([]);
  directory.kill();
  expect(await (await open(directory, 2)).list(OWNER, 4)).toEqual(range(5, 8));
});

test("a concurrent trim keeps the dedicated file of a large segment, whatever the timing", async () => {
  for (const moment of range(0, 40)) {
    const { directory, wal } = await openAndBegin();
    const created = put(wal, 1, "x".repeat(FILE_BYTES));
    for (let at = 0; at < moment; at++) await Promise.resolve();
    await Promise.all([created, wal.trim(OWNER, 0)]);
    directory.kill();
    expect([moment, await (await open(directory, 2)).list(OWNER, 0)]).toEqual([moment, [1]]);
  }
});

test("a trimmed number stays taken", async () => {
  const { wal } = await openAndBegin();
  for (const number of range(1, 20)) await put(wal, number);
  await wal.trim(OWNER, 15);
  for (const number of [1, 15]) {
    expect(await put(wal, number)).toBe("exists");
    expect(await wal.create(OWNER, number, tombstoneBytes(number))).toBe("exists");
  }
});

test("a failed sync stops the store permanently, and no concurrent create is acknowledged", async () => {
  const { directory, wal } = await openAndBegin();
  for (const number of range(1, 12)) await put(wal, number);
  let syncs = 0;
  directory.onSync = () => {
    if (++syncs === 1) throw new PicoError("storage_failed", "EIO");
  };
  const outcomes = await Promise.all([codeOf(put(wal, 13)), codeOf(put(wal, 14))]);
  expect(outcomes).toEqual(["durability", "durability"]);
  const before = directory.snapshot();
  expect(await codeOf(put(wal, 13))).toBe("durability");
  expect(await codeOf(put(wal, 15))).toBe("durability");
  expect(await codeOf(wal.trim(OWNER, 12))).toBe("durability");
  expect(await codeOf(wal.begin(OWNER))).toBe("durability");
  expect(directory.snapshot()).toEqual(before);
  directory.powerCut(seededRandom(3));
  const reopened = await open(directory, 2);
  expect((await readNumbers(reopened)).slice(0, 12)).toEqual(range(1, 12));
});

test("persist makes the segments that are readable after a failed sync survive a power cut", async () => {
  for (const seed of range(1, 20)) {
    const { directory, wal } = await openAndBegin();
    for (const number of range(1, 6)) await put(wal, number);
    directory.onSync = () => {
      throw new PicoError("storage_failed", "EIO");
    };
    expect(await codeOf(put(wal, 7))).toBe("durability");
    directory.kill();
    const next = await open(directory, 2);
    const seen = await readNumbers(next);
    expect(seen).toEqual(range(1, 7));
    const before = directory.snapshot();
    await next.persist(OWNER);
    expect(directory.snapshot()).toEqual(before);
    directory.powerCut(seededRandom(seed));
    expect(await readNumbers(await open(directory, 3))).toEqual(seen);
  }
});

test("a failed write stops the store", async () => {
  const { directory, wal } = await openAndBegin();
  directory.onWrite = () => {
    throw new PicoError("storage_full", "the file system copies on write and is full");
  };
  expect(await codeOf(put(wal, 1))).toBe("durability");
  directory.onWrite = () => {};
  expect(await codeOf(put(wal, 2))).toBe("durability");
});

test("a failed sync of a new file's header stops the store permanently", async () => {
  const { directory, wal } = await openAndBegin();
  const names = new Set(directory.files.keys());
  let failures = 0;
  directory.onSync = (name) => {
    if (!names.has(name) && ++failures === 1) throw new PicoError("storage_failed", "EIO");
  };
  let number = 0;
  let outcome = "none";
  while (outcome === "none" && number < 20) outcome = await codeOf(put(wal, ++number));
  expect([outcome, failures]).toEqual(["durability", 1]);
  expect(await codeOf(put(wal, number))).toBe("durability");
});

test("a failed sync of a tombstone stops the store permanently without confirming it", async () => {
  const { directory, wal } = await openAndBegin();
  await put(wal, 1);
  let syncs = 0;
  directory.onSync = () => {
    if (++syncs === 1) throw new PicoError("storage_failed", "EIO");
  };
  expect(await codeOf(wal.create(OWNER, 2, tombstoneBytes(2)))).toBe("durability");
  expect(await codeOf(wal.create(OWNER, 2, tombstoneBytes(2)))).toBe("durability");
});

test("a full disk fails the create that needs a file, and the same number succeeds once there is space", async () => {
  const { directory, wal } = await openAndBegin();
  directory.capacityBytes = 2 * FIRST_FILE_BYTES;
  let number = 0;
  let outcome = "none";
  while (outcome === "none") outcome = await codeOf(put(wal, ++number));
  expect(outcome).toBe("storage_full");
  expect(await codeOf(put(wal, number))).toBe("storage_full");
  // No partial file is left.
  expect(directory.files.size).toBe(2);
  expect(await readNumbers(wal)).toEqual(range(1, number - 1));
  directory.capacityBytes = Number.POSITIVE_INFINITY;
  for (const each of range(number, number + 20)) expect(await put(wal, each)).toBe("created");
  expect(await readNumbers(wal)).toEqual(range(1, number + 20));
});

test("the last file that fits on the disk is filled completely", async () => {
  const { directory, wal } = await openAndBegin();
  directory.capacityBytes = 2 * FIRST_FILE_BYTES + FILE_BYTES;
  // Each frame takes a page, as does the header of each file.
  const frameCount = directory.capacityBytes / WAL_PAGE_BYTES - 3;
  for (const number of range(1, frameCount)) expect([number, await codeOf(put(wal, number))]).toEqual([number, "none"]);
  expect(await codeOf(put(wal, frameCount + 1))).toBe("storage_full");
  expect(await readNumbers(wal)).toEqual(range(1, frameCount));
});

test("after a spare did not fit on the disk, no file is created until one is needed", async () => {
  const directory = new MemoryDirectory();
  const wal = await LocalDiskWal.open({ directory, random: seededRandom(1), firstFileBytes: FILE_BYTES, fileBytes: FILE_BYTES });
  await wal.begin(OWNER);
  const creates = () => directory.changes.filter((change) => change.startsWith("create")).length - 2;
  directory.capacityBytes = 2 * FILE_BYTES;
  // After these, each file has one page left.
  for (const number of range(1, 12)) {
    await put(wal, number);
    await turn();
  }
  expect(creates()).toBe(1);
  // Space freed by other processes is found once a file is needed.
  directory.capacityBytes = Number.POSITIVE_INFINITY;
  for (const number of range(13, 15)) expect(await put(wal, number)).toBe("created");
  // A spare for the other lane follows.
  await eventually(() => creates() === 3);
});

test("a spare that did not fit is prepared once a trim frees space", async () => {
  const { directory, wal } = await openAndBegin();
  await put(wal, 1);
  directory.kill();
  const reopened = await open(directory, 2);
  await reopened.begin(NEXT_INCARNATION);
  directory.capacityBytes = 4 * FIRST_FILE_BYTES;
  const putNext = async (number: number) => {
    await reopened.create(NEXT_INCARNATION, number, segmentBytes(number, "x", { registration: NEXT_INCARNATION }));
    await turn();
  };
  for (const number of range(1, 4)) await putNext(number);
  expect(directory.files.size).toBe(4);
  expect(await reopened.trim(OWNER, ALL_NUMBERS)).toEqual([]);
  await putNext(5);
  expect(directory.files.size).toBe(3);
});

test("concurrent segments share and fill the last file that fits on the disk", async () => {
  const { directory, wal } = await openAndBegin();
  directory.capacityBytes = 2 * FIRST_FILE_BYTES + FILE_BYTES;
  const frameCount = directory.capacityBytes / WAL_PAGE_BYTES - 3;
  const failed: number[] = [];
  for (let number = 1; number < frameCount; number += 2) {
    const pair = [number, number + 1];
    const outcomes = await Promise.all(pair.map((each) => codeOf(put(wal, each))));
    failed.push(...pair.filter((_, at) => outcomes[at] !== "none"));
  }
  // Only the create that discovers the full disk fails.
  expect(failed).toEqual([8]);
  expect([await codeOf(put(wal, 8)), await codeOf(put(wal, frameCount))]).toEqual(["none", "none"]);
});

test("a disk filled by two files accepts the next segment after a trim", async () => {
  const { directory, wal } = await openAndBegin();
  directory.capacityBytes = 2 * FILE_BYTES + 3 * WAL_PAGE_BYTES;
  let number = 1;
  for (let round = 0; round < 5; round++) {
    while ((await codeOf(put(wal, number))) === "none") number += 1;
    expect(await codeOf(put(wal, number))).toBe("storage_full");
    expect(await wal.trim(OWNER, number - 1)).toEqual([]);
    expect(await put(wal, number)).toBe("created");
    expect(await readNumbers(wal)).toContain(number);
  }
});

test("a disk too small for a full-size file accepts segments after a trim and keeps some space free", async () => {
  const directory = new MemoryDirectory();
  directory.capacityBytes = 3 * FIRST_FILE_BYTES;
  const sizes = { firstFileBytes: FIRST_FILE_BYTES, fileBytes: 4 * FIRST_FILE_BYTES };
  const wal = await LocalDiskWal.open({ directory, random: seededRandom(1), ...sizes });
  await wal.begin(OWNER);
  let number = 1;
  while ((await codeOf(put(wal, number))) === "none") number += 1;
  expect(directory.files.size).toBe(2);
  for (let round = 0; round < 5; round++) {
    expect(await wal.trim(OWNER, number - 1)).toEqual([]);
    expect(await put(wal, number)).toBe("created");
    while ((await codeOf(put(wal, number + 1))) === "none") number += 1;
    number += 1;
  }
});

test("a trim on a full disk keeps one file of the writing incarnation", async () => {
  const { directory, wal } = await openAndBegin();
  directory.capacityBytes = 2 * FIRST_FILE_BYTES;
  let number = 1;
  while ((await codeOf(put(wal, number))) === "none") number += 1;
  // Other processes take all freed space.
  directory.capacityBytes = 0;
  for (let round = 0; round < 3; round++) {
    expect(await wal.trim(OWNER, number - 1)).toEqual([]);
    expect(await codeOf(put(wal, number))).toBe("storage_full");
    expect(await wal.registrations()).toEqual([OWNER]);
  }
  directory.capacityBytes = 2 * FIRST_FILE_BYTES;
  expect(await put(wal, number)).toBe("created");
});

test("a segment that did not fit uses trimmed space, even if a later, smaller one was written meanwhile", async () => {
  const { directory, wal } = await openAndBegin();
  directory.capacityBytes = 2 * FIRST_FILE_BYTES;
  for (const number of range(1, 5)) await put(wal, number);
  const body = "x".repeat(5000);
  expect(await codeOf(put(wal, 6, body))).toBe("storage_full");
  expect(await put(wal, 7)).toBe("created");
  await wal.trim(OWNER, 5);
  expect(await put(wal, 6, body)).toBe("created");
});

test("a segment larger than a file reclaims the space of spare files", async () => {
  const { directory, wal } = await openAndBegin();
  directory.capacityBytes = 2 * FILE_BYTES + FIRST_FILE_BYTES + 3 * WAL_PAGE_BYTES;
  let number = 1;
  while ((await codeOf(put(wal, number))) === "none") number += 1;
  await wal.trim(OWNER, number - 1);
  const large = segmentBytes(number, "x".repeat(2 * FILE_BYTES));
  // The first attempt discovers the full disk and discards the spares.
  expect(await codeOf(wal.create(OWNER, number, large))).toBe("storage_full");
  expect(await wal.create(OWNER, number, large)).toBe("created");
});

test.each(["every file", "the directory"])("creates fail only while opening %s gives EMFILE", async (which) => {
  await using temporary = await makeTemporaryFolder();
  const path = `${temporary.path}/wal`;
  const sizes = { firstFileBytes: FIRST_FILE_BYTES, fileBytes: FILE_BYTES };
  const wal = await LocalDiskWal.open({ directory: new FsWalDirectory(path), random: systemRandom, ...sizes });
  await wal.begin(OWNER);
  await put(wal, 1);
  const { open: realOpen } = fs;
  const opened = spyOn(fs, "open").mockImplementation(async (...parameters) => {
    if (which === "the directory" && parameters[0] !== path) return realOpen(...parameters);
    throw Object.assign(new Error("EMFILE: too many open files"), { code: "EMFILE" });
  });
  let number = 1;
  try {
    let outcome = "none";
    while (outcome === "none") outcome = await codeOf(put(wal, ++number));
    expect(outcome).toBe("storage_failed");
    expect(await codeOf(put(wal, number))).toBe("storage_failed");
    expect(await codeOf(wal.create(OWNER, 99, tombstoneBytes(99)))).toBe("storage_failed");
  } finally {
    opened.mockRestore();
  }
  for (const each of range(number, number + 20)) expect(await put(wal, each)).toBe("created");
  expect(await wal.create(OWNER, 99, tombstoneBytes(99))).toBe("created");
  expect(await readNumbers(wal)).toEqual(range(1, number + 20));
  await wal.close();
});

test("a partial file that cannot be deleted is deleted before the next file is created", async () => {
  const { directory, wal } = await openAndBegin();
  directory.capacityBytes = 2 * FIRST_FILE_BYTES;
  directory.onRemove = () => {
    throw new PicoError("storage_failed", "EIO");
  };
  let number = 0;
  while ((await codeOf(put(wal, ++number))) === "none");
  const leftovers = directory.files.size - 2;
  expect(leftovers).toBeGreaterThan(0);
  directory.onRemove = () => {};
  directory.capacityBytes = Number.POSITIVE_INFINITY;
  expect(await put(wal, number)).toBe("created");
  await eventually(() => [...directory.files.values()].every(({ cached }) => cached.length > 0));
});

test("begin can be retried after a full disk, and existing segments are readable meanwhile", async () => {
  const { directory, wal } = await openAndBegin();
  for (const number of range(1, 5)) await put(wal, number);
  directory.kill();
  directory.capacityBytes = 0;
  const reopened = await open(directory, 2);
  expect(await codeOf(reopened.begin(NEXT_INCARNATION))).toBe("storage_full");
  expect(await readNumbers(reopened)).toEqual(range(1, 5));
  expect(await codeOf(reopened.create(OWNER, 6, tombstoneBytes(6)))).toBe("storage_full");
  expect(await reopened.list(OWNER, 5)).toEqual([]);
  directory.capacityBytes = Number.POSITIVE_INFINITY;
  await reopened.begin(NEXT_INCARNATION);
  expect(await reopened.create(NEXT_INCARNATION, 1, segmentBytes(1, "x", { registration: NEXT_INCARNATION }))).toBe("created");
  expect(await reopened.create(OWNER, 6, tombstoneBytes(6))).toBe("created");
});

test("begin fails if the epoch already has files", async () => {
  const { directory } = await openAndBegin();
  directory.kill();
  expect(await codeOf((await open(directory, 2)).begin(OWNER))).toBe("storage_failed");
});

test("the lock rejects a second process", async () => {
  const { directory } = await openAndBegin();
  expect(await codeOf(open(directory, 2))).toBe("locked");
});

test("a corrupt page in any file hides at most its own frame", async () => {
  const { directory, wal } = await openAndBegin();
  for (const number of range(1, 24)) await put(wal, number);
  directory.kill();
  const intact = new Map([...directory.files].map(([name, { cached }]) => [name, cached.slice()]));
  for (const [name, bytes] of intact) {
    for (let page = 0; page * WAL_PAGE_BYTES < bytes.length; page++) {
      const inode = directory.files.get(name);
      inode?.cached.set(bytes);
      inode?.cached.fill(page % 2 === 0 ? 0 : 0xa5, page * WAL_PAGE_BYTES, (page + 1) * WAL_PAGE_BYTES);
      const reopened = await open(directory, 2);
      const readable = await readNumbers(reopened);
      expect(readable.length).toBeGreaterThanOrEqual(page === 0 ? 24 : 23);
      await reopened.close();
    }
    directory.files.get(name)?.cached.set(bytes);
  }
});

test("a file with an unreadable header and first frame is reported as corrupt, not empty", async () => {
  const { directory, wal } = await openAndBegin();
  for (const number of range(1, 4)) await put(wal, number);
  directory.kill();
  const [name, inode] = [...directory.files][0] ?? ["", null];
  inode?.cached.fill(0xa5, 0, 2 * WAL_PAGE_BYTES);
  const reopened = await open(directory, 2);
  const failure = await reopened.list(OWNER, 0).catch((error: unknown) => error);
  expect(failure).toMatchObject({ code: "corrupt", details: { where: `${directory.path}/${name}` } });
});

test("the last trim of a registration deletes its files although one is corrupt, and keeps its tombstone", async () => {
  const { directory, wal } = await openAndBegin();
  for (const number of range(1, 4)) await put(wal, number);
  await wal.create(OWNER, 5, tombstoneBytes(5));
  directory.kill();
  const [inode] = directory.files.values();
  inode?.cached.fill(0xa5);
  const reopened = await open(directory, 2);
  await reopened.begin(NEXT_INCARNATION);

  expect(await codeOf(reopened.trim(OWNER, 4))).toBe("corrupt");
  expect(await reopened.trim(OWNER, ALL_NUMBERS)).toEqual([]);
  expect(await reopened.registrationsWithSegments()).toEqual([NEXT_INCARNATION]);
  expect(await reopened.list(OWNER, 0)).toEqual([5]);
});

test("a file left unfinished by a crash is treated as empty", async () => {
  const { directory, wal } = await openAndBegin();
  for (const number of range(1, 3)) await put(wal, number);
  directory.kill();
  for (const [at, size] of [0, 17, WAL_PAGE_BYTES, WAL_PAGE_BYTES + 5, FILE_BYTES].entries()) {
    await directory.create(`${OWNER.nodeId}-${OWNER.nodeEpoch}-${90 + at}.wal`, size);
  }
  expect(await readNumbers(await open(directory, 2))).toEqual([1, 2, 3]);
});

test("bytes inside a segment that look like a frame are not treated as one", async () => {
  const { directory, wal } = await openAndBegin();
  const body = new Uint8Array(3 * WAL_PAGE_BYTES);
  // The body begins 48 + 56 bytes into its first page; a frame is put where the second and third page begin.
  for (const page of [1, 2]) {
    const at = page * WAL_PAGE_BYTES - 48 - 56;
    encodeFrameHeader(body.subarray(at), OWNER, 99, 60, BigInt(page));
    body.set(segmentBytes(99, "abcd"), at + 48);
  }
  await wal.create(OWNER, 1, segmentBytes(1, body));
  directory.kill();
  const reopened = await open(directory, 2);
  expect(await reopened.list(OWNER, 0)).toEqual([1]);
});

test("a torn tombstone still holds its number", async () => {
  const { directory, wal } = await openAndBegin();
  await put(wal, 1);
  directory.kill();
  const reopened = await open(directory, 2);
  directory.onSync = (name) => (name.endsWith(".end") ? new Promise<void>(() => {}) : undefined);
  void reopened.create(OWNER, 2, tombstoneBytes(2));
  await turn();
  directory.powerCut({ bytes: (length) => new Uint8Array(length), fraction: () => 0.99 });
  const third = await open(directory, 3);
  expect(await third.list(OWNER, 0)).toEqual([1, 2]);
  expect(await third.create(OWNER, 2, tombstoneBytes(2))).toBe("exists");
});

test("a file that cannot be deleted is reported with its numbers and retried", async () => {
  const { directory, wal } = await openAndBegin();
  for (const number of range(1, 20)) await put(wal, number);
  directory.onRemove = () => {
    throw new PicoError("storage_failed", "EPERM");
  };
  const failed = await wal.trim(OWNER, 20);
  expect(failed.length).toBeGreaterThan(0);
  expect(failed[0]).toMatchObject({ reason: "EPERM" });
  directory.onRemove = () => {};
  expect(await wal.trim(OWNER, 20)).toEqual([]);
});

test("two syncs overlap, and a third create waits for a free file", async () => {
  const directory = new MemoryDirectory();
  const wal = await LocalDiskWal.open({ directory, random: seededRandom(1), firstFileBytes: 64 * WAL_PAGE_BYTES });
  await wal.begin(OWNER);
  const releases: (() => void)[] = [];
  directory.onSync = () => new Promise<void>((resolve) => releases.push(resolve));
  const creates = [put(wal, 1), put(wal, 2), put(wal, 3)];
  await turn();
  expect(releases.length).toBe(2);
  releases[1]?.();
  expect(await creates[1]).toBe("created");
  await turn();
  expect(releases.length).toBe(3);
  releases[2]?.();
  expect(await creates[2]).toBe("created");
  releases[0]?.();
  expect(await creates[0]).toBe("created");
});

test("after a renewal during writes, a trim leaves no old bytes in any file, recycled or not", async () => {
  const { directory, wal } = await openAndBegin();
  const hasSecret = () => [...directory.files.values()].some(({ cached }) => Buffer.from(cached).includes("secret"));
  for (const number of range(1, 40)) await put(wal, number, "secret");
  await wal.trim(OWNER, 40);
  expect(hasSecret()).toBe(true);

  await Promise.all([put(wal, 41, "secret"), put(wal, 42, "secret"), wal.renew(), put(wal, 43, "secret")]);
  expect(await wal.hasOldFiles()).toBe(true);
  await wal.trim(OWNER, 42);
  for (const number of range(44, 60)) await put(wal, number);
  await wal.trim(OWNER, 50);
  expect(await wal.hasOldFiles()).toBe(false);
  expect(hasSecret()).toBe(false);
  expect((await readNumbers(wal)).slice(-10)).toEqual(range(51, 60));
});
