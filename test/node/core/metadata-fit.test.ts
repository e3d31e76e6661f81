import { expect, test } from "bun:test";
import { enforcedBytesOf } from "../../../src/io/memory-limit.ts";
import { MIB } from "../../../src/lib/units.ts";
import { SNAPSHOT_EVERY_COMMANDS } from "../../../src/metadata/log/snapshotter.ts";
import { checkMetadataFits } from "../../../src/node/core/metadata-fit.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { ManualMemory } from "../../support/manual-memory.ts";
import { memoryBackends, startMemoryCore } from "../../support/memory-core.ts";

test.each([
  ["a snapshot", SNAPSHOT_EVERY_COMMANDS],
  ["the log", 1],
])("a start from %s fails with the memory that it needs, but only close to an enforced limit", async (_, commandCount) => {
  const clock = new ManualClock();
  const backends = memoryBackends(clock);
  const first = await startMemoryCore(clock, backends);
  for (let count = 0; count < commandCount; count++) first.metadata.propose({ type: "reserve_ids" });
  await clock.advance(1000);
  first.abandon();
  const restart = async (usedMib: number, enforcedMemoryBytes: number | null): Promise<void> => {
    const deps = { ...backends, memoryPressure: new ManualMemory(), enforcedMemoryBytes };
    deps.memoryPressure.measure("full", usedMib * MIB);
    (await startMemoryCore(clock, deps)).abandon();
  };

  await expect(restart(240, 256 * MIB)).rejects.toThrow("does not fit this node's memory of 256.0 MiB; give the node at least 384.0 MiB");
  await restart(220, 256 * MIB);
  await restart(240, 512 * MIB);
  await restart(240, null);
});

test("a full node gives up as soon as the remaining rows cannot fit", () => {
  const memory = new ManualMemory();
  memory.measure("full", 190 * MIB);
  expect(() => checkMetadataFits(memory, 256 * MIB, { loadedCount: 200_000, rowCount: 220_000 })).not.toThrow();
  expect(() => checkMetadataFits(memory, 256 * MIB, { loadedCount: 200_000, rowCount: 500_000 })).toThrow(
    "give the node at least 768.0 MiB",
  );
});

test("a limit is enforced only if the system has set it, and cannot swap", () => {
  const found = { bytes: 512 * MIB, source: "cgroup" } as const;
  const noSwap = (): string => "SwapTotal:       0 kB\n";
  expect(enforcedBytesOf(found, noSwap)).toBe(512 * MIB);
  expect(enforcedBytesOf({ bytes: 256 * MIB, source: "flag", found }, noSwap)).toBe(512 * MIB);
  expect(enforcedBytesOf(found, () => "SwapTotal: 1000 kB\n")).toBeNull();
  expect(enforcedBytesOf(found, () => null)).toBeNull();
});
