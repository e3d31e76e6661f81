/** Merging over live data objects in a memory store. The objects are built as uploads build them. */

import { LogCache } from "../../../src/engine/log-cache/log-cache.ts";
import { MergeLoop } from "../../../src/engine/merging/loop.ts";
import { Merger, type MergerDeps, type PlanResult } from "../../../src/engine/merging/merger.ts";
import type { MergePlan } from "../../../src/engine/merging/plan.ts";
import { MERGE_SETTINGS, type MergeSettings } from "../../../src/engine/merging/settings.ts";
import { inlineCodec } from "../../../src/engine/objects/block-codec.ts";
import { BlockCache } from "../../../src/engine/read/block-cache.ts";
import { ObjectReader } from "../../../src/engine/read/object-reader.ts";
import { StreamReader } from "../../../src/engine/read/stream-reader.ts";
import type { TailState } from "../../../src/engine/records/tail-state.ts";
import { MemoryObjectStore } from "../../../src/io/storage/memory-object-store.ts";
import type { Command } from "../../../src/metadata/commands/command.ts";
import { type ObjectEntry, objectKey } from "../../../src/metadata/state/entries.ts";
import { DirectMetadata } from "../../support/direct-metadata.ts";
import { ManualClock, quiet } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";
import { bodiesOf } from "../../support/test-node.ts";
import { bodyName, buildObjects, CLUSTER_ID, type StreamInput } from "../objects/data-object-fixtures.ts";

export const SELF = { nodeId: 1, nodeEpoch: 1 };

const INTERVAL_MS = 1000;

/** Small objects and blocks, so that streams span both. */
export const SMALL: Partial<MergeSettings> = {
  depthMax: 3,
  objectBytesTarget: 2000,
  blockBytesTarget: 200,
  leafBytes: 96,
  windowBytesMax: 500,
  smallBytes: 300,
  intervalMs: INTERVAL_MS,
};

export class MergeBench {
  readonly clock = new ManualClock();
  readonly metadata = new DirectMetadata(this.clock);
  readonly store = new TamperableStore(this.clock);
  readonly settings: MergeSettings;
  readonly proposed: Command[] = [];
  readonly aborted = new AbortController();
  readonly fatal: unknown[] = [];
  isAllowed = true;
  codec = inlineCodec;
  #nextStreamId = this.metadata.register(SELF);
  #committed = 0;

  constructor(settings: Partial<MergeSettings> = SMALL) {
    this.settings = { ...MERGE_SETTINGS, checkIntervalMsMin: 0, ...settings };
    const { propose } = this.metadata;
    this.metadata.propose = (command) => {
      this.proposed.push(command);
      return propose.call(this.metadata, command);
    };
  }

  get deps(): MergerDeps {
    const { clock, metadata, store, settings } = this;
    return {
      clusterId: CLUSTER_ID,
      clock,
      random: new SeededRandom(7),
      log: silentLog,
      metadata,
      store,
      settings,
      codec: this.codec,
      isAllowed: () => this.isAllowed,
    };
  }

  merger(): Merger {
    return new Merger(this.deps);
  }

  loop(): MergeLoop {
    return new MergeLoop({ ...this.deps, isServing: () => true, onFatal: (error) => this.fatal.push(error) });
  }

  /** Merges the objects into `outputLevel`. */
  merge(inputs: readonly ObjectEntry[], outputLevel = 1): Promise<PlanResult> {
    const plan: MergePlan = { inputs, outputLevel, reason: "depth" };
    return this.merger().run(plan, this.aborted.signal);
  }

  async run(command: Command): Promise<Readonly<Record<string, number>>> {
    const outcome = await this.metadata.propose(command).outcome;
    if (!outcome.applied) throw new Error(`${command.type} was rejected: ${outcome.code}`);
    return outcome.details;
  }

  async create(source?: number, offset = 0): Promise<number> {
    const streamId = this.#nextStreamId++;
    const fork =
      source === undefined ? null : { sourceId: source, sourceName: `/${source}`, offset, requestedOffset: offset, requestedSubOffset: 0 };
    const settings = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null };
    await this.run({ type: "create_stream", streamId, name: `/${streamId}`, settings, isClosed: false, fork });
    return streamId;
  }

  async createMany(count: number): Promise<number[]> {
    const ids: number[] = [];
    for (let i = 0; i < count; i++) ids.push(await this.create());
    return ids;
  }

  delete(streamId: number) {
    return this.run({ type: "delete_stream", streamId });
  }

  trim(streamId: number, startOffset: number) {
    return this.run({ type: "trim_stream", streamId, startOffset });
  }

  /** Stores the streams' records as one commit at `level` and returns the live objects. */
  async upload(streams: readonly StreamInput[], level = 0): Promise<ObjectEntry[]> {
    const { objectBytesTarget, blockBytesTarget, leafBytes } = this.settings;
    const options = { level, objectBytesTarget, blockBytesTarget, leafBytes };
    const sorted = [...streams].sort((left, right) => left.streamId - right.streamId);
    const count = buildObjects(sorted, options).length;
    const randoms = Array.from({ length: count }, (_, at) => String(at).padStart(16, "0"));
    const { firstObjectId = 0 } = await this.run({ type: "prepare_objects", randoms, expiresAtMs: 2 ** 48 });
    const objects = buildObjects(sorted, options, firstObjectId);
    for (const [at, { bytes, summary }] of objects.entries()) {
      await this.store.create(objectKey(CLUSTER_ID, { random: randoms[at] ?? "", objectId: summary.objectId }), bytes);
    }
    const summaries = objects.map(({ summary }) => summary);
    const from = this.#committed++;
    await this.run({ type: "commit", wal: SELF, from, to: this.#committed, objects: summaries, closedStreams: [] });
    return summaries.map(({ objectId }) => this.object(objectId));
  }

  object(objectId: number): ObjectEntry {
    const entry = this.metadata.view.object(objectId);
    if (entry === null) throw new Error(`no object ${objectId}`);
    return entry;
  }

  live(): ObjectEntry[] {
    return [...this.metadata.view.objects()].filter(({ state }) => state === "live");
  }

  inState(state: ObjectEntry["state"]): number {
    return [...this.metadata.view.objects()].filter((entry) => entry.state === state).length;
  }

  keyOf(entry: ObjectEntry): string {
    return objectKey(CLUSTER_ID, entry);
  }

  reader(): StreamReader {
    return new StreamReader(new LogCache(0), this.metadata, new ObjectReader(this.store, new BlockCache(1 << 20), CLUSTER_ID, this.clock));
  }

  /** Reads `[from, end)` from the objects with a cold cache. */
  async read(streamId: number, from: number, end: number, options = {}): Promise<string[]> {
    const entry = this.metadata.view.streamById(streamId);
    if (entry === null) throw new Error(`no stream ${streamId}`);
    return bodiesOf(await this.reader().read(entry, { from, end, recordsMax: 0, bytesMax: 1 << 20, ...options }));
  }

  tail(streamId: number): Promise<TailState | null> {
    return this.reader().readTailState(streamId);
  }

  records(): number {
    return this.live().reduce((sum, { summary }) => sum + (summary?.recordCount ?? 0), 0);
  }
}

export async function rounds(bench: MergeBench, count = 3): Promise<void> {
  for (let round = 0; round < count; round++) {
    await bench.clock.advance(INTERVAL_MS);
    await untilIdle(bench);
  }
}

/** Waits until the loop is idle. It yields often, so that takes many event loop turns. */
export async function untilIdle(bench: MergeBench): Promise<void> {
  let seen = -1;
  for (let turns = 0; turns < 30; turns++) {
    const calls = bench.store.reads.length + bench.proposed.length;
    if (calls !== seen) turns = 0;
    seen = calls;
    await quiet();
  }
}

export async function started(bench: MergeBench): Promise<MergeLoop> {
  const loop = bench.loop();
  loop.start();
  await rounds(bench);
  return loop;
}

export function named(streamId: number, from: number, to: number): string[] {
  return Array.from({ length: to - from }, (_, at) => bodyName(streamId, from + at));
}

/** A memory store in which a test can corrupt or hide objects and inject failures. */
export class TamperableStore extends MemoryObjectStore {
  readonly reads: { readonly key: string; readonly start: number; readonly end: number }[] = [];
  /** Overrides what a read returns, by key. Null makes the object missing. */
  readonly overrides = new Map<string, Uint8Array | null>();
  /** Runs before each call. If it throws, the call fails with that error. */
  before: (call: "read" | "create", key: string) => Promise<void> | void = () => {};

  override async read(key: string, range = { start: 0, end: Number.MAX_SAFE_INTEGER }): Promise<Uint8Array | null> {
    this.reads.push({ key, ...range });
    await this.before("read", key);
    const other = this.overrides.get(key);
    if (other !== undefined) return other === null ? null : other.slice(range.start, range.end);
    return super.read(key, range);
  }

  override async create(key: string, bytes: Uint8Array): Promise<"created" | "exists"> {
    await this.before("create", key);
    return super.create(key, bytes);
  }

  async corrupt(key: string, at: number): Promise<void> {
    const bytes = await super.read(key);
    if (bytes === null) throw new Error(`no object ${key}`);
    bytes[at] = (bytes[at] ?? 0) ^ 1;
    this.overrides.set(key, bytes);
  }
}
