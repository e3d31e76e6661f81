/** Reads a WAL ahead of its recovery, to tell the operator which durable segments it lacks. The recovery decides for itself. */
import { inspectWal, type TakenWal } from "../../engine/recovery/wal-takeover.ts";
import { describeSegment } from "../../engine/wal/segment-format.ts";
import type { WalStore } from "../../engine/wal/wal-store.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import type { Obstacle } from "./obstacles.ts";

export interface WalReaderDeps {
  readonly wal: WalStore;
  readonly clock: Clock;
  readonly random: Random;
}

/** Writes nothing. Store errors are rethrown. */
export function inspectWithHoles({ wal, clock, random }: WalReaderDeps, entry: RegistrationEntry): Promise<TakenWal> {
  const position = entry.fencedNumber ?? entry.committedNumber;
  return inspectWal({ store: wal, clock, random, registration: entry.name, position, reportedNumber: null });
}

/** Returns the first lost segment, or null. `reportedNumber` is the last that a heartbeat reports as durable, or 0. */
export function firstLostNumber({ holes: [hole], lastNumber }: TakenWal, entry: RegistrationEntry, reportedNumber: number): number | null {
  if (hole !== undefined) return hole.firstNumber;
  // Nodes accept a local WAL that ends before the heartbeat, because another tool may have copied it before the database.
  return entry.wal.kind !== "local" && lastNumber < reportedNumber ? lastNumber + 1 : null;
}

export function describeLostSegment({ name, wal }: RegistrationEntry, number: number): string {
  return `${describeSegment(name, number)} was durable, but it is missing or corrupt in ${wal.description}`;
}

export function lostSegmentObstacle(entry: RegistrationEntry, number: number): Obstacle {
  return {
    kind: "lost_wal",
    message: describeLostSegment(entry, number),
    remedy: "restore the segment",
    consequence: "the records in the missing segments are lost, and those before and after them are kept",
  };
}
