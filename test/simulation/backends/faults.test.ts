import { expect, test } from "bun:test";
import type { WalFile } from "../../../src/io/storage/file/wal-directory.ts";
import { isPicoError } from "../../../src/lib/errors.ts";
import { SimProcess } from "../world/process.ts";
import { World } from "../world/world.ts";
import { NO_DISK_FAULTS } from "./disk-fault-profile.ts";
import { type FaultProfile, NO_FAULTS } from "./fault-profile.ts";
import { ServiceLink, SimService } from "./service-link.ts";
import { SimBucket } from "./sim-bucket.ts";
import { SimDisk } from "./sim-disk.ts";
import { SimLocalDirectory } from "./sim-local-directory.ts";
import { SimObjectStore } from "./sim-object-store.ts";

const KEY = "cluster/data/0011223344556677/1";

function bucketAt(seed: string, faults: Partial<FaultProfile>) {
  const world = new World(seed);
  world.faultsOn = true;
  const process = new SimProcess("node 1, life 1", world.scheduler);
  const service = new SimService(world, "store", { ...NO_FAULTS, ...faults }, "storage_failed");
  const bucket = new SimBucket(world);
  return { world, process, service, bucket, store: new SimObjectStore(bucket, new ServiceLink(service, process, 1)) };
}

/** Runs a call to completion. Returns its result or its error code. */
function settle<T>(world: World, call: Promise<T>): T | string | null {
  let response: T | string | null = null;
  let isDone = false;
  call.then(
    (value) => {
      response = value;
      isDone = true;
    },
    (error: unknown) => {
      response = isPicoError(error) ? error.code : String(error);
      isDone = true;
    },
  );
  world.runUntil(() => isDone, 100_000, "call");
  return response;
}

test("a lost request and a lost response both give the writer an unknown outcome", () => {
  const lostRequest = bucketAt("1", { loseRequestChance: 1 });
  expect(settle(lostRequest.world, lostRequest.store.create(KEY, new Uint8Array(3)))).toBe("unknown_outcome");
  expect(lostRequest.bucket.peek(KEY)).toBeNull();
  const lostResponse = bucketAt("1", { loseResponseChance: 1 });
  expect(settle(lostResponse.world, lostResponse.store.create(KEY, new Uint8Array(3)))).toBe("unknown_outcome");
  expect(lostResponse.bucket.peek(KEY)).toEqual(new Uint8Array(3));
});

test("a late create takes effect after its caller has timed out", () => {
  const { world, store, bucket } = bucketAt("1", { lateChance: 1, timeoutMs: 100, lateMsMax: 500 });
  expect(settle(world, store.create(KEY, new Uint8Array(3)))).toBe("unknown_outcome");
  expect(bucket.peek(KEY)).toBeNull();
  while (world.scheduler.step());
  expect(bucket.peek(KEY)).not.toBeNull();
});

test("a rejected create has no effect and fails with storage_failed", () => {
  const { world, store, bucket } = bucketAt("1", { rejectChance: 1 });
  expect(settle(world, store.create(KEY, new Uint8Array(3)))).toBe("storage_failed");
  expect(bucket.peek(KEY)).toBeNull();
});

test("recreating a deleted key calls onReuse only if the bytes differ", () => {
  const { world, store, bucket } = bucketAt("1", {});
  const reused: string[] = [];
  bucket.onReuse = (key) => reused.push(key);
  for (const size of [3, 3, 4]) {
    expect(settle(world, store.create(KEY, new Uint8Array(size)))).toBe("created");
    expect(settle(world, store.create(KEY, new Uint8Array(9)))).toBe("exists");
    bucket.delete([KEY], () => false);
  }
  expect(reused).toEqual([KEY]);
});

test("calls time out if the host is cut off, and are rejected if the service is down", () => {
  const { world, store, service } = bucketAt("1", {});
  service.cutHosts.add(1);
  expect(settle(world, store.create(KEY, new Uint8Array(3)))).toBe("unknown_outcome");
  service.cutHosts.clear();
  service.isDown = true;
  expect(settle(world, store.read(KEY))).toBe("storage_failed");
});

test("a dead process never receives a response", () => {
  const { world, store, process } = bucketAt("1", {});
  let hasResponded = false;
  const note = () => {
    hasResponded = true;
  };
  store.create(KEY, new Uint8Array(3)).then(note, note);
  process.die("kill");
  store.read(KEY).then(note, note);
  while (world.scheduler.step());
  expect(hasResponded).toBe(false);
});

function directoryAt(seed: string, faults = NO_DISK_FAULTS) {
  const world = new World(seed);
  world.faultsOn = true;
  const disk = new SimDisk("host-1", world.prng.branch("disk"));
  const openAs = (name: string) => {
    const process = new SimProcess(name, world.scheduler);
    return { process, directory: new SimLocalDirectory(world, process, disk, faults) };
  };
  return { world, disk, openAs };
}

function fileOf(response: WalFile | string | null): WalFile {
  if (response === null || typeof response === "string") throw new Error(`no file: ${response}`);
  return response;
}

test("unsynced writes survive a kill, and synced writes survive a power cut", () => {
  const { world, disk, openAs } = directoryAt("1");
  const { directory } = openAs("incarnation 1");
  const file = fileOf(settle(world, directory.create("wal-1", 8192)));
  file.write([new Uint8Array([1, 2, 3])], 0);
  settle(world, file.sync());
  file.write([new Uint8Array(4000).fill(9)], 4096);

  const second = openAs("incarnation 2").directory;
  const reopened = fileOf(settle(world, second.open("wal-1")));
  expect(settle(world, reopened.read(4096, 2))).toEqual(new Uint8Array([9, 9]));
  disk.losePower();
  const third = fileOf(settle(world, openAs("incarnation 3").directory.open("wal-1")));
  expect(settle(world, third.read(0, 3))).toEqual(new Uint8Array([1, 2, 3]));
  expect(third.sizeBytes).toBe(8192);
});

test("a power cut leaves an unsynced page whole, torn or absent, depending on the seed", () => {
  const seen = new Set<string>();
  for (let seed = 0; seed < 40; seed++) {
    const { world, disk, openAs } = directoryAt(String(seed));
    const file = fileOf(settle(world, openAs("incarnation 1").directory.create("wal-1", 4096)));
    file.write([new Uint8Array(4096).fill(1)], 0);
    disk.losePower();
    const written = disk.entries.get("wal-1")?.cached.reduce((sum, byte) => sum + byte, 0);
    seen.add(written === 0 ? "absent" : written === 4096 ? "whole" : "torn");
  }
  expect([...seen].sort()).toEqual(["absent", "torn", "whole"]);
});

test("a file whose creation was interrupted by a power cut is absent or too short", () => {
  const seen = new Set<string>();
  for (let seed = 0; seed < 40; seed++) {
    const { world, disk, openAs } = directoryAt(String(seed));
    const { process, directory } = openAs("incarnation 1");
    world.breakpoints.arm(process, 3, () => process.die("power_loss"));
    directory.create("wal-1", 8192).catch(() => {});
    while (world.scheduler.step());
    expect(process.isDead).toBe(true);
    disk.losePower();
    const file = disk.entries.get("wal-1");
    seen.add(file === undefined ? "absent" : file.cached.length < 8192 ? "short" : "whole");
  }
  expect([...seen].sort()).toEqual(["absent", "short"]);
});

test.each<[string, (directory: SimLocalDirectory) => Promise<unknown>, string[]]>([
  ["nothing", async () => {}, ["absent", "back"]],
  ["a creation", (directory) => directory.create("wal-2", 4096), ["absent"]],
  ["the removal of another file", (directory) => directory.remove("wal-2"), ["absent"]],
  ["a sync of the directory", (directory) => directory.sync(), ["absent"]],
])("a power cut can undo a killed process's removal only until the directory is synced: after %s", (_what, operate, expected) => {
  const seen = new Set<string>();
  for (let seed = 0; seed < 20; seed++) {
    const { world, disk, openAs } = directoryAt(String(seed));
    const { process, directory } = openAs("incarnation 1");
    settle(world, directory.create("wal-1", 4096));
    world.breakpoints.arm(process, 2, () => process.die("kill"));
    directory.remove("wal-1").catch(() => {});
    while (world.scheduler.step());
    expect([process.isDead, disk.entries.size]).toEqual([true, 0]);

    settle(world, operate(openAs("incarnation 2").directory));
    disk.losePower();
    seen.add(disk.entries.has("wal-1") ? "back" : "absent");
  }
  expect([...seen].sort()).toEqual(expected);
});

test("a failed sync is reported once, and a write to that file afterwards fails the run", () => {
  const { world, openAs } = directoryAt("1", { ...NO_DISK_FAULTS, syncFailChance: 1 });
  const file = fileOf(settle(world, openAs("incarnation 1").directory.create("wal-1", 4096)));
  file.write([new Uint8Array(10)], 0);
  expect(settle(world, file.sync())).toBe("storage_failed");
  expect(() => file.write([new Uint8Array(10)], 0)).toThrow("after a failed sync");
});

test("the lock is held until unlock or death", () => {
  const { world, openAs } = directoryAt("1");
  const first = openAs("incarnation 1");
  const second = openAs("incarnation 2");
  expect(settle(world, first.directory.lock())).toBeUndefined();
  expect(settle(world, second.directory.lock())).toBe("locked");
  first.process.die("kill");
  expect(settle(world, second.directory.lock())).toBeUndefined();
});

test("downMsSince sums a service's downtime, including an ongoing outage", () => {
  const { world, service } = bucketAt("1", {});
  const at = (ms: number, isDown: boolean): void => {
    world.scheduler.schedule(ms, "turn", () => {
      service.isDown = isDown;
    });
  };
  at(100, true);
  at(150, true);
  at(300, false);
  at(1000, true);
  world.scheduler.schedule(1500, "end", () => {});
  while (world.scheduler.step());
  expect(world.nowMs).toBe(1500);
  expect(service.downMsSince(0)).toBe(700);
  expect(service.downMsSince(200)).toBe(600);
  expect(service.downMsSince(400)).toBe(500);
  expect(service.downMsSince(1200)).toBe(300);
  service.isDown = false;
  expect(service.downMsSince(1500)).toBe(0);
});
