/**
 * Finds live objects that are mostly dead: their streams were deleted, expired or trimmed since they were
 * written. Which of them are looked at, and when:
 *
 * - each that was live when this node became the one who compacts, once;
 * - each of which, since its last look, as many streams died as make it worth rewriting; and, after a while,
 *   each of which any died. Deaths, trims and sources that a fork leaves behind are counted from the applied
 *   rows, by the ranges of the live objects; an object that is committed soon behind any death counts for one.
 *
 * So a node at rest asks the store for nothing, and a look costs an object's index and, where streams share
 * its blocks, its tail states.
 *
 * Invariant: nothing is concluded from an error. An object counts as wholly dead only where every stream in
 * it was named by it, and the view knows none of them (FAULTS G1).
 */

import type { PacedWork } from "../../lib/async/throttled-slicer.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Command, Outcome } from "../../metadata/commands/command.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { ObjectEntry } from "../../metadata/state/entries.ts";
import { PREPARED_OBJECT_TTL_MS } from "../objects/limits.ts";
import { ObjectScan } from "../objects/object-scan.ts";
import { keptRangeOf } from "../objects/retained-range.ts";
import type { ScanComponents } from "../objects/scan-source.ts";
import type { OffsetRange } from "../objects/writer.ts";
import { type DeadBytes, estimateDeadBytes } from "./dead-bytes.ts";

export interface DeadObjectScanOptions {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly metadata: Pick<Metadata, "view">;
  readonly scanComponents: (pace: PacedWork) => ScanComponents;
  readonly windowBytes: number;
  readonly deadShareMin: number;
  readonly lookAgainMs: number;
  /** Between two looks at an object, however many of its streams die. */
  readonly lookPauseMs: number;
  readonly isUsable: (entry: ObjectEntry) => boolean;
}

/** An object that is worth rewriting, or not even that. */
export interface DeadFinding {
  readonly entry: ObjectEntry;
  /** An estimate. */
  readonly deadBytes: number;
  readonly isWhollyDead: boolean;
}

interface Marks {
  /** Streams that died in the object's range since the last look, an upper bound. */
  count: number;
  /** Of these, as a merge that has the object in hand began. */
  mergedCount: number;
  readonly lookedAtMs: number;
}

export class DeadObjectScan {
  readonly #options: DeadObjectScanOptions;
  /** Live at the begin, and to be looked at whatever has died in them since. Newest last. */
  #unlooked: number[] = [];
  /** Of live objects in whose range streams died; never more than there are live objects. */
  readonly #marks = new Map<number, Marks>();
  /** Of live objects whose rewrite brought nothing: the bytes that were estimated dead then. They count no more. */
  readonly #overestimates = new Map<number, number>();
  /** Monotonic time at which any stream died last; nothing is known of those before the begin, which so counts as one. */
  #lastDeathMs = 0;

  constructor(options: DeadObjectScanOptions) {
    this.#options = options;
  }

  /** Begins anew: each live object will be looked at. */
  begin(): void {
    this.#marks.clear();
    this.#overestimates.clear();
    this.#lastDeathMs = this.#options.clock.monotonicMs();
    this.#unlooked = [];
    for (const { objectId, state } of this.#options.metadata.view.objects()) if (state === "live") this.#unlooked.push(objectId);
    this.#unlooked.reverse();
  }

  /** Takes in the row that was applied last. */
  note(commands: readonly Command[], outcomes: readonly Outcome[]): void {
    const { metadata, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    for (const streamId of metadata.view.shrunkStreams()) {
      this.#lastDeathMs = nowMs;
      for (const { objectId } of metadata.view.liveObjectsOf(streamId)) this.#mark(objectId);
    }
    // A death between the writing of an object and its commit found no live object to count for.
    const mayHoldDead = nowMs - this.#lastDeathMs <= PREPARED_OBJECT_TTL_MS;
    for (const [at, command] of commands.entries()) {
      if (!outcomes[at]?.applied) continue;
      this.#forgetInputs(command);
      if (command.type === "commit" && mayHoldDead) for (const { objectId } of command.objects) this.#mark(objectId);
    }
  }

  /** The object is to be looked at again, as if all its streams had died: what came of its finding failed. */
  again(objectId: number): void {
    const count = this.#options.metadata.view.object(objectId)?.summary?.streamCount ?? 0;
    // Behind the others, so that one which fails again and again keeps nobody from a look.
    this.#marks.delete(objectId);
    this.#marks.set(objectId, { count, mergedCount: 0, lookedAtMs: this.#options.clock.monotonicMs() });
  }

  /** A merge of these begins: it drops what has died in them until now. */
  noteMerge(objectIds: readonly number[]): void {
    for (const objectId of objectIds) {
      const marks = this.#marks.get(objectId);
      if (marks !== undefined) marks.mergedCount = marks.count;
    }
  }

  /** A rewrite of the object brought nothing: it is worth another one once as large a share of the rest seems dead. */
  distrust({ entry, deadBytes }: DeadFinding): void {
    this.#overestimates.set(entry.objectId, deadBytes);
  }

  /** Objects that wait for their first look. */
  get waitingCount(): number {
    return this.#unlooked.length;
  }

  /** Looks at up to `looks` objects; returns the first that is dead enough, null where none of them is. */
  async next(looks: number, pace: PacedWork): Promise<DeadFinding | null> {
    for (let look = 0; look < looks; look++) {
      const entry = this.#take();
      if (entry === null) return null;
      try {
        const { deadBytes, bytes, isWhollyDead } = await this.#look(entry, pace);
        const overestimate = this.#overestimates.get(entry.objectId) ?? 0;
        const isWorthIt = deadBytes - overestimate >= (bytes - overestimate) * this.#options.deadShareMin;
        if (isWhollyDead || isWorthIt) return { entry, deadBytes, isWhollyDead };
      } catch (error) {
        this.again(entry.objectId);
        throw error;
      }
    }
    return null;
  }

  #forgetInputs(command: Command): void {
    if (command.type !== "compact") return;
    // What died while they were merged may have come into the outputs.
    const hasDeaths = command.inputs.some((objectId) => {
      const marks = this.#marks.get(objectId);
      return marks !== undefined && marks.count > marks.mergedCount;
    });
    if (hasDeaths) for (const { objectId } of command.outputs) this.again(objectId);
    for (const objectId of command.inputs) {
      this.#marks.delete(objectId);
      this.#overestimates.delete(objectId);
    }
  }

  /** One more stream died in the object's range. */
  #mark(objectId: number): void {
    const marks = this.#marks.get(objectId);
    if (marks === undefined) this.#marks.set(objectId, { count: 1, mergedCount: 0, lookedAtMs: this.#options.clock.monotonicMs() });
    else marks.count += 1;
  }

  /** The next object that is due, live and usable. */
  #take(): ObjectEntry | null {
    const { view } = this.#options.metadata;
    for (let objectId = this.#unlooked.pop(); objectId !== undefined; objectId = this.#unlooked.pop()) {
      const entry = view.object(objectId);
      if (entry?.state !== "live" || !this.#options.isUsable(entry)) continue;
      this.#looked(objectId);
      return entry;
    }
    for (const [objectId, marks] of this.#marks) {
      const entry = view.object(objectId);
      if (entry?.state !== "live") this.#marks.delete(objectId);
      else if (this.#isDue(entry, marks) && this.#options.isUsable(entry)) {
        this.#looked(objectId);
        return entry;
      }
    }
    return null;
  }

  #isDue(entry: ObjectEntry, { count, lookedAtMs }: Marks): boolean {
    const { summary } = entry;
    if (count === 0 || summary === null) return false;
    if (this.#options.clock.monotonicMs() - lookedAtMs < this.#options.lookPauseMs) return false;
    if (count >= summary.streamCount * this.#options.deadShareMin) return true;
    return this.#options.clock.monotonicMs() - lookedAtMs >= this.#options.lookAgainMs;
  }

  #looked(objectId: number): void {
    const marks = this.#marks.get(objectId);
    if (marks === undefined) return;
    // Behind the others: a stream that is trimmed all the time must not take every look.
    this.#marks.delete(objectId);
    this.#marks.set(objectId, { count: 0, mergedCount: 0, lookedAtMs: this.#options.clock.monotonicMs() });
  }

  async #look(entry: ObjectEntry, pace: PacedWork): Promise<DeadBytes> {
    const { scanComponents, windowBytes, metadata } = this.#options;
    const scan = await ObjectScan.open(scanComponents(pace), entry, windowBytes);
    const { footer, recordEntries, stateEntries } = scan;
    const named = idsOfIndex(scan);
    const { ids, nextOffsets } =
      named.length === footer.streamCount ? { ids: named, nextOffsets: [] } : await idsOfStates(scan, named, pace);
    const kept: (OffsetRange | null)[] = [];
    for (const streamId of ids) {
      kept.push(keptRangeOf(metadata.view, streamId));
      await pace.step(STREAM_BYTES);
    }
    const stateBytes = stateEntries.reduce((sum, { length }) => sum + length, 0);
    const object = { ...footer, recordBlocks: recordEntries, stateBytes };
    return estimateDeadBytes(object, { ids, nextOffsets, kept });
  }
}

/** The streams that the index names, ascending. */
function idsOfIndex({ footer, recordEntries, stateEntries }: ObjectScan): number[] {
  const ids = new Set([footer.first.streamId, footer.last.streamId]);
  for (const { streamId } of recordEntries) ids.add(streamId);
  for (const { streamId } of stateEntries) ids.add(streamId);
  return [...ids].sort((left, right) => left - right);
}

/** Those, and the ones that have a tail state in the object: all of them, but for streams that go on in another object. */
async function idsOfStates({ states }: ObjectScan, named: readonly number[], pace: PacedWork) {
  const ids: number[] = [];
  const nextOffsets: (number | null)[] = [];
  let namedAt = 0;
  const takeNamed = (below: number) => {
    for (let id = named[namedAt]; id !== undefined && id <= below; id = named[++namedAt]) {
      if (id === below) continue;
      ids.push(id);
      nextOffsets.push(null);
    }
  };
  for (let streamId = states.streamId; streamId !== null; streamId = states.streamId) {
    takeNamed(streamId);
    ids.push(streamId);
    nextOffsets.push((await states.take()).nextOffset);
    await pace.step(STREAM_BYTES);
  }
  takeNamed(Number.POSITIVE_INFINITY);
  return { ids, nextOffsets };
}

/** What a stream costs, for the pace. */
const STREAM_BYTES = 64;
