/** The invariants of a queue's state that a node does not assert, because they take a pass over all of it. */

import { parkedPackOf } from "../../../../src/services/queues/results/storage/packs/loaded-streams.ts";
import { endSequenceOf } from "../../../../src/services/queues/state/ended/finished-rows.ts";
import { offsetsOf } from "../../../../src/services/queues/state/entries/delayed-blocks.ts";
import { SHOWN_STATES } from "../../../../src/services/queues/state/entries/entry.ts";
import { isWithWorker } from "../../../../src/services/queues/state/entries/key-chains.ts";
import { QueueState } from "../../../../src/services/queues/state/state.ts";
import { patchMethod } from "../../../simulation/variants/patch-method.ts";
import { fail } from "./difference.ts";
import { ReloadChecker } from "./reloads.ts";

/** Checks the state of every queue whenever it is about to be written, until it is disposed of. */
export class InvariantChecker {
  /** It is kept instead of thrown, because the node would turn it into an error of some request. */
  #failure = null;
  readonly #reloads = new ReloadChecker();
  readonly #uninstall: () => void;

  constructor() {
    const check = (state: QueueState): void => this.#check(state);
    const reloads = this.#reloads;
    this.#uninstall = patchMethod(
      QueueState.prototype,
      "takeChange",
      (takeChange) =>
        function (this: QueueState, nowMs) {
          check(this);
          const record = takeChange.call(this, nowMs);
          if (record !== null) reloads.noteWrite(this, record, nowMs);
          return record;
        },
    );
  }

  #check(state: QueueState): void {
    try {
      checkCursors(state);
      checkCounts(state);
      checkEntries(state);
      checkKeyOrder(state);
      checkTurns(state);
      checkDelayedBlocks(state);
      checkDeferredJobs(state);
      checkUnfinishedIds(state);
      checkFinishedJobs(state);
      checkParkedRecords(state);
    } catch (error) {
      this.#failure ??= error;
    }
  }

  throwIfBroken(): void {
    if (this.#failure !== null) throw this.#failure;
    this.#reloads.check();
  }

  [Symbol.dispose](): void {
    this.#uninstall();
    this.#reloads[Symbol.dispose]();
  }
}

function check(condition: boolean, law: string, subject: unknown): void {
  if (!condition) fail(law, Bun.inspect(subject, { depth: 1 }));
}

function checkCursors({ cursors, overrides }: QueueState): void {
  for (const cursor of cursors.values()) {
    check(Number.isSafeInteger(cursor.position) && cursor.position >= 0, "a cursor is at an offset", cursor);
    check(cursor.kind === "source" || cursor.position <= cursor.end, "a redrive does not pass its end", cursor);
  }
  for (const row of overrides.all()) check(row.offset >= cursors.get(row.streamId)?.position, "an override is never below its cursor", row);
}

function checkCounts({ entries, totals }: QueueState): void {
  const all = [...entries.all()];
  check(all.length === entries.size, "the size is the number of entries", entries.size);
  for (const [state, count] of Object.entries(entries.counts)) {
    check(all.filter((entry) => entry.state === state).length === count, "the counts agree with the entries", { state, count });
  }
  check([...entries.leased()].length === entries.counts.leased, "the index finds each leased entry", entries.counts);
  check(entries.dead.size === entries.counts.dead, "only dead entries wait for their letters", entries.counts);
  check(totals.dead >= 0 && totals.lost >= 0, "no total is negative", totals);
}

function checkEntries({ entries, cursors, overrides, totals, isFair }: QueueState): void {
  for (const entry of entries.all()) {
    const { state, streamId, offset } = entry;
    check(state !== "settled", "a settled job has no entry", entry);
    const isPassed = offset < cursors.get(streamId)?.position || overrides.of(streamId)?.get(offset) === "skip";
    check(isPassed || state === "dead", "the cursor will not make a second job of an entry", entry);
    check(entries.indexes[SHOWN_STATES[state]].firstFrom(streamId, offset) === offset, "a list finds each entry", entry);
    check(entries.dead.has(entry) === (state === "dead"), "each dead entry waits for its letter", entry);
    check(entry.batchNumber === 0 || entry.batchNumber === totals.lastBatch, "only the last batch of letters is unfinished", entry);
    check(state !== "leased" || entry.leaseId > 0, "a lease has an id", entry);
    check(!entry.isSnoozed || state === "delayed", "a snoozed entry is delayed", entry);
    check(entry.keyHash === 0 || entry.slotKey === 0, "a key is ordered or limited, and not both", entry);

    const hasTimer = state === "delayed" || (state === "leased" && entry.pauseCount === 0);
    const waitsForSlot = state === "blocked" && entry.slotKey !== 0;
    const isInHeap = entry.heapIndex >= 0;
    // In a fair queue, a key that has only one ready entry needs no heap.
    const isReadyInHeap = state === "ready" && (isInHeap || !isFair);
    check(isInHeap === (hasTimer || waitsForSlot || isReadyInHeap), "an entry is in a heap exactly while it waits", entry);
    check(!hasTimer || entries.nextDueAtMs <= entry.dueAtMs, "the timer covers each delay and lease", entry);
    check(!waitsForSlot || entries.slots.nextOf(entry.slotKey) === undefined, "no entry waits for a slot that is free", entry);
  }
}

function checkKeyOrder({ entries }: QueueState): void {
  const ordered = [...entries.all()].filter(({ keyHash, state }) => keyHash !== 0 && state !== "dead");
  ordered.sort((left, right) => left.rank - right.rank);
  for (const [keyHash, ofKey] of Map.groupBy(ordered, (entry) => entry.keyHash)) {
    const isKeyBusy = ofKey.some(isWithWorker) || entries.keyLocks.has(keyHash) || entries.keyWindows.allowanceOf(keyHash) === 0;
    for (const [index, entry] of ofKey.entries()) {
      const isLinked = entry.previous === (ofKey[index - 1] ?? null) && entry.next === (ofKey[index + 1] ?? null);
      check(isLinked, "the entries of a key are linked in order", entry);
      const mayStart = index === 0 && !isKeyBusy;
      check(entry.state !== "ready" || mayStart, "only the oldest entry of a free key is ready", entry);
      check(entry.state !== "blocked" || !mayStart, "the oldest entry of a free key is not blocked", entry);
    }
  }
}

function checkTurns({ entries, isFair }: QueueState): void {
  if (!isFair) return;
  const ready = [...entries.all()].filter(({ state, isCrashSuspect }) => state === "ready" && !isCrashSuspect);
  const keys = new Set(ready.map(({ keyHash, slotKey }) => keyHash || slotKey));
  check(keys.size === entries.readyKeyCount, "each key that has a ready entry waits for its turn", keys);
}

function checkDelayedBlocks({ blocks, entries, cursors }: QueueState): void {
  for (const block of blocks.all()) {
    const { streamId, base, mask } = block;
    check(mask !== 0, "an empty block is removed", block);
    check(blocks.index.firstFrom(streamId, base) === base, "a list finds each block", block);
    for (const offset of offsetsOf(block)) {
      check(offset < cursors.get(streamId)?.position, "a delayed job is below its cursor", block);
      check(entries.find(streamId, offset) === undefined, "a job has an entry or a bit, and not both", block);
    }
  }
}

function checkDeferredJobs({ deferred, blocks, entries, cursors }: QueueState): void {
  const jobs = [...deferred.all()].flatMap((block) => offsetsOf(block).map((offset) => ({ streamId: block.streamId, offset })));
  const countOfKeys = [...deferred.keys()].reduce((sum, key) => sum + deferred.countOfKey(key), 0);
  check(jobs.length === deferred.size && countOfKeys === deferred.size, "the counts agree with the deferred jobs", jobs);
  for (const job of jobs) {
    const { streamId, offset } = job;
    check(offset < cursors.get(streamId)?.position, "a deferred job is below its cursor", job);
    check(entries.find(streamId, offset) === undefined, "a deferred job has no entry", job);
    check(blocks.find(streamId, offset) === undefined, "a deferred job is not also delayed", job);
  }
}

function checkUnfinishedIds(state: QueueState): void {
  for (const row of state.unfinishedIds.all()) check(state.hasJobAt(row.position), "the end of a job removes the row of its id", row);
}

function checkFinishedJobs({ finished, recordsFinishedJobs, keepsFinishedJobs }: QueueState): void {
  const { rows, progress, nextSequence } = finished;
  check(recordsFinishedJobs || keepsFinishedJobs || rows.length === 0, "finished jobs wait only if they have a stream", rows);
  check(progress.from <= progress.to && progress.to <= nextSequence, "a batch has only jobs that have ended", progress);
  for (const [index, row] of rows.entries()) {
    check(endSequenceOf(row) > progress.from, "a row that has been appended is removed", row);
    check(endSequenceOf(row) <= (rows[index + 1]?.sequence ?? nextSequence), "each finished job has its own sequence number", row);
    check(row.storedCount <= row.count, "a row keeps only its own records", row);
  }
}

function checkParkedRecords(state: QueueState): void {
  const { size, progress, usedPackCount, firstUsedPack } = state.parkedIndex;
  for (const { name } of state.inlineStreams.all())
    check(parkedPackOf(state, name) === null, "a name is never both inline and parked", name);
  const packs = Array.from(state.parkedIndex.all(), ({ origin }) => origin.packOffset);
  check(packs.length === size && new Set(packs).size === usedPackCount, "the counts agree with the parked records", packs);
  check(Math.max(-1, ...packs) < progress.end, "no records are parked beyond the last pack", { packs, progress });
  check(firstUsedPack === Math.min(progress.end, ...packs), "a trim ends at the first pack that is in use", { packs, firstUsedPack });
}
