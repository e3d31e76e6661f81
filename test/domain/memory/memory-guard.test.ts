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
    release() {
      seen.releases += 1;
      releasedAtMs = clock.monotonicMs();
    },
  };
  const guard = new MemoryGuard(clock, memory, { scarceBytes: limitMib === null ? null : limitMib * MIB });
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
  const memory = { residentBytes: () => residentBytes, release: () => (residentBytes = 100 * MIB) };
  using guard = new MemoryGuard(new ManualClock(), memory, { scarceBytes: 512 * MIB });
  for (let request = 0; request < 1000; request++) {
    residentBytes += MIB;
    guard.noteTraffic(MIB);
    expect(residentBytes).toBeLessThan(325 * MIB);
  }
});

test("with ample memory, the guard does not even check", async () => {
  expect(await runFor(2000, null, 100)).toEqual({ peakMib: 0, releases: 0, checks: 0 });
});
