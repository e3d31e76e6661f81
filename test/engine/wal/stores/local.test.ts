import { expect, spyOn, test } from "bun:test";
import fs from "node:fs/promises";
import { LocalDiskWal } from "../../../../src/engine/wal/stores/local.ts";
import { encodeFrameHeader, scanWalFile, WAL_PAGE_BYTES } from "../../../../src/engine/wal/stores/local-file-format.ts";
import { ALL_NUMBERS } from "../../../../src/engine/wal/wal-store.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { NodeLocalDirectory } from "../../../../src/storage/file/fs-wal-directory.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { codeOf, OWNER, seededRandom, segmentBytes, tombstoneBytes, turn, until } from "../wal-fixtures.ts";
import { MemoryDirectory } from "./memory-directory.ts";
import { describeWalStore } from "./wal-store-contract.ts";

const FIRST_FILE_BYTES = 4 * WAL_PAGE_BYTES;
const FILE_BYTES = 8 * WAL_PAGE_BYTES;
const NEXT_LIFE = { nodeId: OWNER.nodeId, nodeEpoch: OWNER.nodeEpoch + 1 };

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
    const folder = await makeTemporaryFolder();
    const sizes = { firstFileBytes: FIRST_FILE_BYTES, fileBytes: FILE_BYTES };
    return {
      open: () => LocalDiskWal.open({ directory: new NodeLocalDirectory(`${folder.path}/wal`), random: systemRandom, ...sizes }),
      dispose: () => folder[Symbol.asyncDispose](),
    };
  },
  FILE_BYTES,
);

async function begun(): Promise<{ directory: MemoryDirectory; wal: LocalDiskWal }> {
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

test("opening the WAL and reading another life's segments changes no byte, whatever the files hold", async () => {
  const { directory, wal } = await begun();
  for (const number of range(1, 40)) await put(wal, number);
  directory.kill();
  const before = directory.snapshot();
  const changes = directory.changes.length;
  const again = await open(directory, 2);
  expect(await readNumbers(again)).toEqual(range(1, 40));
  await again.close();
  expect(directory.snapshot()).toEqual(before);
  expect(directory.changes.length).toBe(changes);
});

test("every acknowledged segment is there after a power cut over many files, recycled ones too", async () => {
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
    // The last two are written and their syncs never come back.
    directory.onSync = () => new Promise<void>(() => {});
    void put(wal, number + 1);
    void put(wal, number + 2);
    await turn();
    directory.powerCut(random);
    const again = await open(directory, seed + 1000);
    const found = new Set(await readNumbers(again));
    for (const each of acknowledged) if (each > trimmed) expect([seed, each, found.has(each)]).toEqual([seed, each, true]);
  }
});

test("trimmed files of full size are used again, and frames of their earlier use are not listed", async () => {
  for (const last of range(50, 70)) {
    const { directory, wal } = await begun();
    for (const number of range(1, last)) {
      await put(wal, number);
      await turn(1);
      await wal.trim(OWNER, number - 3);
    }
    // Without reuse so many frames take 2 first files and at least 7 of full size.
    expect(directory.changes.filter((change) => change.startsWith("create")).length).toBeLessThanOrEqual(7);
    directory.kill();
    const again = await open(directory, 2);
    expect(await again.list(OWNER, last - 3)).toEqual(range(last - 2, last));
    // Numbers rise within one use of a file; a rest of an earlier use would make them fall.
    for (const name of directory.files.keys()) {
      const numbers = (await scanWalFile(await directory.open(name), name, OWNER)).map(({ number }) => number);
      expect(numbers).toEqual([...numbers].sort((left, right) => left - right));
    }
  }
});

test("a life that has ended leaves no file: those it wrote to, spares and retired ones go, and its numbers stay taken", async () => {
  const { directory, wal } = await begun();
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

test("files of an ended life that the disk does not give up are told, empty ones too, and go with the next trim", async () => {
  const { directory, wal } = await begun();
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

test("a first file that a larger frame left unused goes at the next trim", async () => {
  const { directory, wal } = await begun();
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
    const { directory, wal } = await begun();
    let number = 0;
    for (; number < 40 && seed % 2 === 0; number++) {
      await put(wal, number + 1);
      await turn(1);
      await wal.trim(OWNER, number - 3);
    }
    const steady = number;
    // Then frames are written until both lanes wait for a sync that never comes, in files of any age.
    directory.onSync = () => (seed % 3 === 0 || number > steady + (seed % 14) ? new Promise<void>(() => {}) : undefined);
    for (let at = 0; at < 16; at++) {
      void put(wal, ++number);
      await turn(1);
    }
    directory.powerCut(seededRandom(seed));
    const again = await open(directory, 2);
    const listed = await again.list(OWNER, steady - 3);
    expect([seed, listed.slice(0, Math.min(3, steady))]).toEqual([seed, range(steady - 2, steady).filter((each) => each > 0)]);
  }
});

test("a file that takes a segment while a trim removes another one stays", async () => {
  const { directory, wal } = await begun();
  // Behind these the first file is full and nobody's, and the second has room for one frame.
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

test("a file made for one large segment stays, at whatever moment a trim comes", async () => {
  for (const moment of range(0, 40)) {
    const { directory, wal } = await begun();
    const created = put(wal, 1, "x".repeat(FILE_BYTES));
    for (let at = 0; at < moment; at++) await Promise.resolve();
    await Promise.all([created, wal.trim(OWNER, 0)]);
    directory.kill();
    expect([moment, await (await open(directory, 2)).list(OWNER, 0)]).toEqual([moment, [1]]);
  }
});

test("a trimmed number stays taken", async () => {
  const { wal } = await begun();
  for (const number of range(1, 20)) await put(wal, number);
  await wal.trim(OWNER, 15);
  for (const number of [1, 15]) {
    expect(await put(wal, number)).toBe("exists");
    expect(await wal.create(OWNER, number, tombstoneBytes(number))).toBe("exists");
  }
});

test("a failed sync ends the store although the next sync would succeed, and nothing of that batch is acknowledged", async () => {
  const { directory, wal } = await begun();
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
  const again = await open(directory, 2);
  expect((await readNumbers(again)).slice(0, 12)).toEqual(range(1, 12));
});

test("what reads back after a failed sync survives a power cut only once it is written again", async () => {
  for (const seed of range(1, 20)) {
    const { directory, wal } = await begun();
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

test("a failed write ends the store", async () => {
  const { directory, wal } = await begun();
  directory.onWrite = () => {
    throw new PicoError("storage_full", "the file system copies on write and is full");
  };
  expect(await codeOf(put(wal, 1))).toBe("durability");
  directory.onWrite = () => {};
  expect(await codeOf(put(wal, 2))).toBe("durability");
});

test("a failed sync of a file's header ends the store at the roll-over although the next sync would succeed", async () => {
  const { directory, wal } = await begun();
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

test("a failed sync of a tombstone ends the store although the next sync would succeed, and it is not confirmed", async () => {
  const { directory, wal } = await begun();
  await put(wal, 1);
  let syncs = 0;
  directory.onSync = () => {
    if (++syncs === 1) throw new PicoError("storage_failed", "EIO");
  };
  expect(await codeOf(wal.create(OWNER, 2, tombstoneBytes(2)))).toBe("durability");
  expect(await codeOf(wal.create(OWNER, 2, tombstoneBytes(2)))).toBe("durability");
});

test("a full disk refuses the create that needs a file, and the same number is taken once there is room", async () => {
  const { directory, wal } = await begun();
  directory.capacityBytes = 2 * FIRST_FILE_BYTES;
  let number = 0;
  let outcome = "none";
  while (outcome === "none") outcome = await codeOf(put(wal, ++number));
  expect(outcome).toBe("storage_full");
  expect(await codeOf(put(wal, number))).toBe("storage_full");
  // No half-prepared file stays behind.
  expect(directory.files.size).toBe(2);
  expect(await readNumbers(wal)).toEqual(range(1, number - 1));
  directory.capacityBytes = Number.POSITIVE_INFINITY;
  for (const each of range(number, number + 20)) expect(await put(wal, each)).toBe("created");
  expect(await readNumbers(wal)).toEqual(range(1, number + 20));
});

test("the room of the last file that the disk takes is used to its end", async () => {
  const { directory, wal } = await begun();
  directory.capacityBytes = 2 * FIRST_FILE_BYTES + FILE_BYTES;
  // Each frame takes a page, as does the header of each file.
  const frameCount = directory.capacityBytes / WAL_PAGE_BYTES - 3;
  for (const number of range(1, frameCount)) expect([number, await codeOf(put(wal, number))]).toEqual([number, "none"]);
  expect(await codeOf(put(wal, frameCount + 1))).toBe("storage_full");
  expect(await readNumbers(wal)).toEqual(range(1, frameCount));
});

test("a disk without room for a spare is not filled again with each segment, until a file is needed", async () => {
  const directory = new MemoryDirectory();
  const wal = await LocalDiskWal.open({ directory, random: seededRandom(1), firstFileBytes: FILE_BYTES, fileBytes: FILE_BYTES });
  await wal.begin(OWNER);
  const creates = () => directory.changes.filter((change) => change.startsWith("create")).length - 2;
  directory.capacityBytes = 2 * FILE_BYTES;
  // Both files have a page left behind these.
  for (const number of range(1, 12)) {
    await put(wal, number);
    await turn();
  }
  expect(creates()).toBe(1);
  // Room that comes from elsewhere is found once a file is needed.
  directory.capacityBytes = Number.POSITIVE_INFINITY;
  for (const number of range(13, 15)) expect(await put(wal, number)).toBe("created");
  // And then a spare for the other lane.
  await until(() => creates() === 3);
});

test("a spare that had no room is prepared once a trim has freed some", async () => {
  const { directory, wal } = await begun();
  await put(wal, 1);
  directory.kill();
  const again = await open(directory, 2);
  await again.begin(NEXT_LIFE);
  directory.capacityBytes = 4 * FIRST_FILE_BYTES;
  const putNext = async (number: number) => {
    await again.create(NEXT_LIFE, number, segmentBytes(number, "x", { registration: NEXT_LIFE }));
    await turn();
  };
  for (const number of range(1, 4)) await putNext(number);
  expect(directory.files.size).toBe(4);
  expect(await again.trim(OWNER, ALL_NUMBERS)).toEqual([]);
  await putNext(5);
  expect(directory.files.size).toBe(3);
});

test("two segments at once share the last file that the disk takes, and fill it", async () => {
  const { directory, wal } = await begun();
  directory.capacityBytes = 2 * FIRST_FILE_BYTES + FILE_BYTES;
  const frameCount = directory.capacityBytes / WAL_PAGE_BYTES - 3;
  const refused: number[] = [];
  for (let number = 1; number < frameCount; number += 2) {
    const pair = [number, number + 1];
    const outcomes = await Promise.all(pair.map((each) => codeOf(put(wal, each))));
    refused.push(...pair.filter((_, at) => outcomes[at] !== "none"));
  }
  // The one that finds out that there is room for one file only.
  expect(refused).toEqual([8]);
  expect([await codeOf(put(wal, 8)), await codeOf(put(wal, frameCount))]).toEqual(["none", "none"]);
});

test("a disk that two files fill takes the next segment once what they hold is trimmed", async () => {
  const { directory, wal } = await begun();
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

test("a disk that no file of full size fits on takes more once what it holds is trimmed, and is left some room", async () => {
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

test("a file of the life that writes stays on a full disk, however much is trimmed", async () => {
  const { directory, wal } = await begun();
  directory.capacityBytes = 2 * FIRST_FILE_BYTES;
  let number = 1;
  while ((await codeOf(put(wal, number))) === "none") number += 1;
  // Others take each byte that is freed.
  directory.capacityBytes = 0;
  for (let round = 0; round < 3; round++) {
    expect(await wal.trim(OWNER, number - 1)).toEqual([]);
    expect(await codeOf(put(wal, number))).toBe("storage_full");
    expect(await wal.registrations()).toEqual([OWNER]);
  }
  directory.capacityBytes = 2 * FIRST_FILE_BYTES;
  expect(await put(wal, number)).toBe("created");
});

test("a segment without room gets that of trimmed ones, though a smaller one behind it was taken meanwhile", async () => {
  const { directory, wal } = await begun();
  directory.capacityBytes = 2 * FIRST_FILE_BYTES;
  for (const number of range(1, 5)) await put(wal, number);
  const body = "x".repeat(5000);
  expect(await codeOf(put(wal, 6, body))).toBe("storage_full");
  expect(await put(wal, 7)).toBe("created");
  await wal.trim(OWNER, 5);
  expect(await put(wal, 6, body)).toBe("created");
});

test("a segment larger than a file gets the room of files that are kept for use again", async () => {
  const { directory, wal } = await begun();
  directory.capacityBytes = 2 * FILE_BYTES + FIRST_FILE_BYTES + 3 * WAL_PAGE_BYTES;
  let number = 1;
  while ((await codeOf(put(wal, number))) === "none") number += 1;
  await wal.trim(OWNER, number - 1);
  const large = segmentBytes(number, "x".repeat(2 * FILE_BYTES));
  // The first attempt finds out.
  expect(await codeOf(wal.create(OWNER, number, large))).toBe("storage_full");
  expect(await wal.create(OWNER, number, large)).toBe("created");
});

test.each(["every file", "the folder"])("where %s cannot be opened as too many are, creates fail and succeed later", async (which) => {
  await using folder = await makeTemporaryFolder();
  const path = `${folder.path}/wal`;
  const sizes = { firstFileBytes: FIRST_FILE_BYTES, fileBytes: FILE_BYTES };
  const wal = await LocalDiskWal.open({ directory: new NodeLocalDirectory(path), random: systemRandom, ...sizes });
  await wal.begin(OWNER);
  await put(wal, 1);
  const { open: realOpen } = fs;
  const opened = spyOn(fs, "open").mockImplementation(async (...parameters) => {
    if (which === "the folder" && parameters[0] !== path) return realOpen(...parameters);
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

test("a half-prepared file that cannot be removed is removed before the next is made", async () => {
  const { directory, wal } = await begun();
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
  await until(() => [...directory.files.values()].every(({ cached }) => cached.length > 0));
});

test("a life can begin later where the disk is full, and what is there can be read meanwhile", async () => {
  const { directory, wal } = await begun();
  for (const number of range(1, 5)) await put(wal, number);
  directory.kill();
  directory.capacityBytes = 0;
  const again = await open(directory, 2);
  expect(await codeOf(again.begin(NEXT_LIFE))).toBe("storage_full");
  expect(await readNumbers(again)).toEqual(range(1, 5));
  expect(await codeOf(again.create(OWNER, 6, tombstoneBytes(6)))).toBe("storage_full");
  expect(await again.list(OWNER, 5)).toEqual([]);
  directory.capacityBytes = Number.POSITIVE_INFINITY;
  await again.begin(NEXT_LIFE);
  expect(await again.create(NEXT_LIFE, 1, segmentBytes(1, "x", { registration: NEXT_LIFE }))).toBe("created");
  expect(await again.create(OWNER, 6, tombstoneBytes(6))).toBe("created");
});

test("an epoch whose files are there already does not begin", async () => {
  const { directory } = await begun();
  directory.kill();
  expect(await codeOf((await open(directory, 2)).begin(OWNER))).toBe("storage_failed");
});

test("a second process is refused by the lock", async () => {
  const { directory } = await begun();
  expect(await codeOf(open(directory, 2))).toBe("locked");
});

test("a bad page hides no frame but its own, in whatever file it is", async () => {
  const { directory, wal } = await begun();
  for (const number of range(1, 24)) await put(wal, number);
  directory.kill();
  const intact = new Map([...directory.files].map(([name, { cached }]) => [name, cached.slice()]));
  for (const [name, bytes] of intact) {
    for (let page = 0; page * WAL_PAGE_BYTES < bytes.length; page++) {
      const inode = directory.files.get(name);
      inode?.cached.set(bytes);
      inode?.cached.fill(page % 2 === 0 ? 0 : 0xa5, page * WAL_PAGE_BYTES, (page + 1) * WAL_PAGE_BYTES);
      const again = await open(directory, 2);
      const readable = await readNumbers(again);
      expect(readable.length).toBeGreaterThanOrEqual(page === 0 ? 24 : 23);
      await again.close();
    }
    directory.files.get(name)?.cached.set(bytes);
  }
});

test("a file without readable header and first frame is named, not taken for empty", async () => {
  const { directory, wal } = await begun();
  for (const number of range(1, 4)) await put(wal, number);
  directory.kill();
  const [name, inode] = [...directory.files][0] ?? ["", null];
  inode?.cached.fill(0xa5, 0, 2 * WAL_PAGE_BYTES);
  const again = await open(directory, 2);
  const failure = await again.list(OWNER, 0).catch((error: unknown) => error);
  expect(failure).toMatchObject({ code: "corrupt", facts: { where: `${directory.path}/${name}` } });
});

test("a file that a crash left unfinished holds nothing and hides nothing", async () => {
  const { directory, wal } = await begun();
  for (const number of range(1, 3)) await put(wal, number);
  directory.kill();
  for (const [at, size] of [0, 17, WAL_PAGE_BYTES, WAL_PAGE_BYTES + 5, FILE_BYTES].entries()) {
    await directory.create(`${OWNER.nodeId}-${OWNER.nodeEpoch}-${90 + at}.wal`, size);
  }
  expect(await readNumbers(await open(directory, 2))).toEqual([1, 2, 3]);
});

test("bytes within a segment that look like a frame never pass for one", async () => {
  const { directory, wal } = await begun();
  const body = new Uint8Array(3 * WAL_PAGE_BYTES);
  // The body begins 48 + 56 bytes into its first page; a frame is put where the second and third page begin.
  for (const page of [1, 2]) {
    const at = page * WAL_PAGE_BYTES - 48 - 56;
    encodeFrameHeader(body.subarray(at), OWNER, 99, 60, BigInt(page));
    body.set(segmentBytes(99, "abcd"), at + 48);
  }
  await wal.create(OWNER, 1, segmentBytes(1, body));
  directory.kill();
  const again = await open(directory, 2);
  expect(await again.list(OWNER, 0)).toEqual([1]);
});

test("a torn tombstone still holds its number", async () => {
  const { directory, wal } = await begun();
  await put(wal, 1);
  directory.kill();
  const again = await open(directory, 2);
  directory.onSync = (name) => (name.endsWith(".end") ? new Promise<void>(() => {}) : undefined);
  void again.create(OWNER, 2, tombstoneBytes(2));
  await turn();
  directory.powerCut({ bytes: (length) => new Uint8Array(length), fraction: () => 0.99 });
  const third = await open(directory, 3);
  expect(await third.list(OWNER, 0)).toEqual([1, 2]);
  expect(await third.create(OWNER, 2, tombstoneBytes(2))).toBe("exists");
});

test("a file that cannot be removed is reported with its numbers and tried again", async () => {
  const { directory, wal } = await begun();
  for (const number of range(1, 20)) await put(wal, number);
  directory.onRemove = () => {
    throw new PicoError("storage_failed", "EPERM");
  };
  const refused = await wal.trim(OWNER, 20);
  expect(refused.length).toBeGreaterThan(0);
  expect(refused[0]).toMatchObject({ reason: "EPERM" });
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
