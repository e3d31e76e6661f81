/** What the loop of a group's consumer gets: consecutive records of one unit, and the ways to report progress in them. */

import { checkOptionNames, checkSignal } from "../core/arguments/option-names.ts";
import { acceptingSignal } from "../core/arguments/signal-arguments.ts";
import { StreamError } from "../core/errors/stream-error.ts";
import type { CallOptions } from "../core/options.ts";
import type { Delivery, Member } from "./member.ts";
import { secondLoopError } from "./one-loop.ts";
import type { UnitLocation } from "./unit-name.ts";

/**
 * Consecutive records of one unit.
 *
 * `for await (const record of batch)` takes them one at a time. A record counts as done when the loop asks for the next one, and is then
 * committed in the background. That loop ends early if the unit moves to another member or the consumer is stopped. However it ends,
 * also by `break` or an exception, the records that are not done are delivered again.
 */
export interface GroupBatch<Item> extends UnitLocation, AsyncIterable<Item> {
  /** For example `/logs`, `/orders?partition=1` or `/orders?segment=3`. */
  readonly unit: string;
  /** Empty only if the batch reports `skipped` or if, without `autoCommit`, there is an end or a gap to commit. */
  readonly records: readonly Item[];
  /** The position after the batch. */
  readonly next: number;
  /**
   * The number of records of the stream or topic `name` that were trimmed before the group read them. They need not be from this unit: a
   * segment that was trimmed to its end has no batch, so another segment of the topic reports its records.
   */
  readonly skipped: number;
  /** True if the batch reached the unit's tail at the time it was read. */
  readonly isUpToDate: boolean;
  /** True at the end of a sealed segment or a closed stream. A segment's children are assigned only after its end is committed. */
  readonly isEnd: boolean;
  /**
   * Aborts if the member loses the unit while the loop is working on this batch, so that another member may be doing the same work. The
   * reason is a `conflict` error. After that, the rest of the batch is not committed automatically.
   */
  readonly signal: AbortSignal;
  /**
   * Commits this batch and the earlier ones of its unit, and resolves once that is durable. With `upTo`, it commits only the records up
   * to and including that one. Within `for await (const record of batch)`, the default is the current record. `signal` ends the wait,
   * but not a commit that has begun.
   *
   * Errors: `conflict` if the member no longer holds the unit; the loop can continue after that. `bad_request` if `upTo` is not one of
   * this batch's records.
   */
  commit(options?: CallOptions & { readonly upTo?: Item }): Promise<void>;
}

export function toGroupBatch<Item extends { readonly seq: number }>(member: Member<Item>, delivery: Delivery<Item>): GroupBatch<Item> {
  const { unit, name, segment } = delivery.unit;
  const { records, next, isUpToDate, isEnd } = delivery.page;
  // The last record stands for the gap after it too.
  const positionAfter = (record: Item): number => (record === records.at(-1) ? next : record.seq + 1);
  let isLooping = false;
  const batch: GroupBatch<Item> = {
    unit,
    name,
    segment,
    records,
    next,
    skipped: delivery.skipped,
    isUpToDate,
    isEnd,
    get signal(): AbortSignal {
      return member.lossSignal(delivery);
    },
    commit: acceptingSignal(0, async (options?: CallOptions & { readonly upTo?: Item }): Promise<void> => {
      checkOptionNames("commit", options ?? {}, ["upTo", "signal"]);
      const signal = checkSignal(options);
      const upTo = options?.upTo;
      if (upTo === undefined) return member.commit(delivery.unit, delivery.end, signal);
      if (records.includes(upTo)) return member.commit(delivery.unit, positionAfter(upTo), signal);
      throw new StreamError("bad_request", `invalid upTo: expected one of the records of this batch of ${unit}`);
    }),
    async *[Symbol.asyncIterator](): AsyncGenerator<Item, void, undefined> {
      if (isLooping) throw secondLoopError("batch");
      isLooping = true;
      try {
        for (const record of records) {
          if (!(await member.mayContinue(delivery))) {
            delivery.end = record.seq;
            return;
          }
          // A commit from within the loop must not cover the records that the loop has not seen.
          delivery.end = positionAfter(record);
          let isDone = false;
          try {
            yield record;
            isDone = true;
          } finally {
            if (!isDone) delivery.end = record.seq;
          }
          member.noteDone(delivery, positionAfter(record));
        }
        delivery.end = next;
      } finally {
        isLooping = false;
      }
    },
  };
  // The signal is not enumerable, so that copying or logging a batch does not count as listening to it.
  return Object.defineProperty(batch, "signal", { enumerable: false });
}
