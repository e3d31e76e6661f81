import { expect, test } from "bun:test";
import { NO_DEMAND, type SpaceDemand } from "../../../src/io/disk/budget.ts";
import type { Disk, DiskContent, DiskUsage } from "../../../src/io/disk/disk.ts";
import { DiskSpace, RESERVE_DELAY_MS } from "../../../src/io/disk/disk-space.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { silentLog } from "../../support/silent-log.ts";

const GIB = 1024 * MIB;
const FULL = "the disk of /data is too full";

class FakeDisk implements Disk {
  readonly path = "/data";
  contents = new Set<DiskContent>(["wal", "objects", "metadata"]);
  reserveBytes = 0;

  constructor(
    readonly totalBytes: number,
    public freeBytes: number,
  ) {}

  async measure(): Promise<DiskUsage | null> {
    return { totalBytes: this.totalBytes, freeBytes: this.freeBytes, reserveBytes: this.reserveBytes };
  }

  async resizeReserve(sizeBytes: number): Promise<void> {
    this.freeBytes -= sizeBytes - this.reserveBytes;
    this.reserveBytes = sizeBytes;
  }
}

async function settle(space: DiskSpace): Promise<void> {
  for (let round = 0; round < 10; round++) await space.refresh();
}

async function start(disk: Disk, demand: Partial<SpaceDemand> = {}, monotonicMs = () => 0): Promise<DiskSpace> {
  const space = new DiskSpace({ disks: [disk], clock: { monotonicMs }, log: silentLog });
  space.start(() => ({ ...NO_DEMAND, ...demand }));
  await settle(space);
  return space;
}

test("a short-lived node on a large disk writes no reserve, and the reserve is no share of the disk", async () => {
  const disk = new FakeDisk(1000 * GIB, 30 * GIB);
  let nowMs = 0;
  const space = await start(disk, { largestObjectBytes: 64 * MIB }, () => nowMs);
  expect(disk.reserveBytes).toBe(0);
  nowMs = RESERVE_DELAY_MS;
  await settle(space);
  expect(disk.reserveBytes).toBe(80 * MIB);
  expect(space.stats).toMatchObject([{ availableBytes: 30 * GIB - 84 * MIB, isRejectingAppends: false }]);
  expect(space.isLow("objects")).toBe(false);
});

test("a burst between two measurements stops at the space that is held back", async () => {
  const space = await start(new FakeDisk(1000 * GIB, 100 * MIB));
  let count = 0;
  expect(() => {
    for (; count < 100; count++) {
      space.checkAppend("data", MIB);
      space.noteAppend(MIB);
    }
  }).toThrow(FULL);
  // Each byte goes into the WAL and into an object.
  expect(count).toBe(40);
  expect(() => space.checkAppend("state", KIB)).not.toThrow();
});

test("appends that wait for the WAL still count twice after a measurement", async () => {
  const demand = { backlogBytes: 0, undurableBytes: 0 };
  const space = await start(new FakeDisk(1000 * GIB, 100 * MIB), demand);
  while (!space.isRejectingAppends) {
    demand.backlogBytes += MIB;
    demand.undurableBytes += MIB;
    space.noteAppend(MIB);
    await space.refresh();
  }
  expect(demand.backlogBytes).toBe(40 * MIB);
});

test("an append that is too large is rejected alone", async () => {
  const space = await start(new FakeDisk(300 * MIB, 50 * MIB));
  expect(() => space.checkAppend("data", 32 * MIB)).toThrow(FULL);
  expect(() => space.checkAppend("data", MIB)).not.toThrow();
});

test("another program gets only a part of the reserve each time it fills the disk", async () => {
  const disk = new FakeDisk(300 * MIB, 200 * MIB);
  const space = await start(disk);
  const released: number[] = [];
  for (let round = 0; round < 5; round++) {
    disk.freeBytes = 0;
    await settle(space);
    released.push(disk.freeBytes / MIB);
  }
  expect(released).toEqual([4, 4, 4, 2, 1]);
});

test("a rewrite gets its space from the reserve, which then takes it back", async () => {
  const disk = new FakeDisk(300 * MIB, 200 * MIB);
  const space = await start(disk, { largestObjectBytes: 48 * MIB });
  disk.freeBytes = 0;
  await settle(space);
  const write = { content: "objects", bytes: 48 * MIB } as const;
  await expect(space.write({ ...write, purpose: "progress" }, async () => {})).rejects.toThrow(FULL);
  expect(await space.write({ ...write, purpose: "rewrite" }, async () => disk.freeBytes)).toBe(52 * MIB);
  await settle(space);
  expect(disk.freeBytes).toBe(4 * MIB);
});

test("under a GC hold a rewrite gets nothing from the reserve", async () => {
  const disk = new FakeDisk(300 * MIB, 200 * MIB);
  const space = await start(disk, { largestObjectBytes: 48 * MIB, isGcHeld: true });
  disk.freeBytes = 0;
  await settle(space);
  expect(() => space.check({ content: "objects", purpose: "rewrite", bytes: MIB })).toThrow("pico admin gc release");
  expect(() => space.checkAppend("state", KIB)).not.toThrow();
});

test("a write that fails gives its space back", async () => {
  const space = await start(new FakeDisk(300 * MIB, 120 * MIB));
  const write = { content: "objects", purpose: "data", bytes: 60 * MIB } as const;
  await expect(space.write(write, () => space.write(write, async () => {}))).rejects.toThrow(FULL);
  await space.refresh();
  expect(space.allowedBytes("objects", "data")).toBe(100 * MIB);
});

test.each([
  [["wal"], false],
  [["metadata"], false],
  [["files"], false],
  [["wal", "metadata"], true],
  [["objects"], true],
] as const)("whether a full disk with %j rejects appends: %p", async (contents, isRejecting) => {
  const disk = new FakeDisk(300 * MIB, MIB);
  disk.contents = new Set(contents);
  expect((await start(disk)).isRejectingAppends).toBe(isRejecting);
});

test("a disk that can no longer be measured rejects nothing", async () => {
  const disk = new FakeDisk(300 * MIB, 0);
  const space = await start(disk);
  disk.measure = () => Promise.reject(new PicoError("storage_failed", "EIO"));
  await space.refresh();
  expect([space.isRejectingAppends, space.stats]).toEqual([false, []]);
});
