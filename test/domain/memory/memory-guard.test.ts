import { expect, test } from "bun:test";
import { MemoryGuard } from "../../../src/domain/memory/memory-guard.ts";
import { MIB } from "../../../src/lib/units.ts";
import { ManualClock } from "../../support/manual-clock.ts";

/** A process that uses `liveMib`, and makes half a MiB of garbage in each millisecond. */
async function runFor(durationMs: number, limitMib: number | null, liveMib: number) {
  const clock = new ManualClock();
  const seen = { peakMib: 0, releases: 0, checks: 0 };
  let releasedAtMs = clock.monotonicMs();
  const residentMib = () => liveMib + (clock.monotonicMs() - releasedAtMs) / 2;
  const memory = {
    residentBytes() {
      seen.checks += 1;
      seen.peakMib = Math.max(seen.peakMib, residentMib());
      return residentMib() * MIB;
    },
    anonymousBytes: () => residentMib() * MIB,
    heapBytes: () => liveMib * MIB,
    release() {
      seen.releases += 1;
      releasedAtMs = clock.monotonicMs();
    },
  };
  const guard = new MemoryGuard(clock, memory, limitMib === null ? null : limitMib * MIB);
  await clock.advance(durationMs);
  guard[Symbol.dispose]();
  const result = { ...seen };
  await clock.advance(durationMs);
  expect(seen).toEqual(result);
  return result;
}

test("garbage is released well before the limit, and no sooner than it has to be", async () => {
  const { peakMib, releases } = await runFor(2000, 512, 100);
  expect(peakMib).toBeWithin(320, 330);
  expect(releases).toBe(4);
});

test("a process that needs most of its memory collects only after it has grown", async () => {
  const { peakMib, releases } = await runFor(640, 512, 400);
  expect(peakMib).toBeWithin(432, 440);
  expect(releases).toBeWithin(9, 12);
});

test("a process that is close to its limit collects before it reaches that", async () => {
  const { peakMib } = await runFor(640, 512, 485);
  expect(peakMib).toBeWithin(495, 505);
});

test("traffic starts a check within one turn of the event loop", () => {
  let residentBytes = 100 * MIB;
  const memory = {
    residentBytes: () => residentBytes,
    anonymousBytes: () => residentBytes,
    heapBytes: () => 0,
    release: () => (residentBytes = 100 * MIB),
  };
  using guard = new MemoryGuard(new ManualClock(), memory, 512 * MIB);
  for (let request = 0; request < 1000; request++) {
    residentBytes += MIB;
    guard.noteTraffic(MIB);
    expect(residentBytes).toBeLessThan(325 * MIB);
  }
});

test("without a limit, the guard does not even check", async () => {
  expect(await runFor(2000, null, 100)).toEqual({ peakMib: 0, releases: 0, checks: 0 });
});

/** A process with 45 MiB of the executable's pages, whose garbage goes only in a collection. */
function guarded(limitMib: number) {
  const clock = new ManualClock();
  const held = { liveMib: 50, garbageMib: 0, releases: 0 };
  const anonymousBytes = () => (held.liveMib + held.garbageMib) * MIB;
  const release = () => {
    held.releases += 1;
    held.garbageMib = 0;
  };
  const memory = { anonymousBytes, residentBytes: () => anonymousBytes() + 45 * MIB, heapBytes: () => held.liveMib * MIB, release };
  const guard = new MemoryGuard(clock, memory, limitMib * MIB);
  const levelAt = async (liveMib: number) => {
    held.garbageMib += Math.max(0, held.liveMib - liveMib);
    held.liveMib = liveMib;
    await clock.advance(10_000);
    return guard.level;
  };
  return { guard, held, levelAt };
}

test("the level rises with the memory that stays, and falls only well below each threshold", async () => {
  const { guard, levelAt } = guarded(256);
  const reported = new Set();
  guard.onMeasured(() => reported.add(guard.level));
  const levels = [];
  for (const liveMib of [130, 175, 190, 175, 160, 130, 100]) levels.push(await levelAt(liveMib));
  expect(levels).toEqual(["ok", "short", "full", "full", "short", "short", "ok"]);
  expect([...reported]).toEqual(["short", "full", "ok"]);
});

test("garbage does not raise the level", async () => {
  const { held, levelAt } = guarded(256);
  held.garbageMib = 150;
  expect(await levelAt(50)).toBe("ok");
});

test("a node with a very large heap has a level too, but is not paused to collect it", async () => {
  const { held, levelAt } = guarded(8192);
  expect(await levelAt(7000)).toBe("full");
  expect(await levelAt(3000)).toBe("ok");
  expect(held.releases).toBe(0);
});
