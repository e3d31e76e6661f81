/** Records which member received each batch and when, and checks that each unit's records arrive once and in order. */
import type { PicoGroupBatch } from "../../src/client/index.ts";

/** Times are those of `performance.now()`. */
export interface Period {
  readonly startMs: number;
  readonly endMs: number;
}

export interface Delivery {
  readonly member: string;
  readonly atMs: number;
  /** When the writer sent the batch's last record. */
  readonly sentMs: number;
  /** The position after the batch. */
  readonly next: number;
}

export class Deliveries {
  /** In order of arrival. */
  readonly byUnit = new Map<string, Delivery[]>();
  recordCount = 0;
  /** The number of batches that did not start where the unit's previous one ended. */
  misplacedCount = 0;

  /** Expects the records of `PacedWriter`. */
  add(member: string, { unit, records, next }: PicoGroupBatch): void {
    const deliveries = this.byUnit.get(unit) ?? [];
    if (records[0]?.seq !== (deliveries.at(-1)?.next ?? 0)) this.misplacedCount += 1;
    deliveries.push({ member, atMs: performance.now(), sentMs: Number(records.at(-1)?.text()), next });
    this.byUnit.set(unit, deliveries);
    this.recordCount += records.length;
  }

  /** Returns the first delivery of a record sent after `sentMs`, for each unit that has had one. */
  firstSentAfter(sentMs: number): Map<string, Delivery> {
    const firsts = new Map<string, Delivery>();
    for (const [unit, deliveries] of this.byUnit) {
      const first = deliveries.find((delivery) => delivery.sentMs > sentMs);
      if (first !== undefined) firsts.set(unit, first);
    }
    return firsts;
  }

  /**
   * Returns the longest time between two batches that overlaps the period, for each unit that stayed with one member.
   * Throws if a unit has no batch before the period, or none after it.
   */
  gapsOfKeptUnits({ startMs, endMs }: Period): Map<string, number> {
    const gaps = new Map<string, number>();
    for (const [unit, deliveries] of this.byUnit) {
      const first = deliveries.findLastIndex(({ atMs }) => atMs <= startMs);
      const last = deliveries.findIndex(({ atMs }) => atMs >= endMs);
      if (first < 0 || last < 0) throw new Error(`${unit} was not read both before and after the period`);
      const around = deliveries.slice(first, last + 1);
      if (new Set(around.map(({ member }) => member)).size > 1) continue;
      gaps.set(unit, Math.max(...around.map(({ atMs }, at) => atMs - (around[at - 1]?.atMs ?? atMs))));
    }
    return gaps;
  }
}
