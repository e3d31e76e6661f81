/**
 * A model of one node's data objects that drives a real planner with the server's settings, and counts bytes and requests. An object is
 * a list of how many bytes it has of each stream, and a byte is an offset. A merge takes no time.
 */
import { depthOf, type MergePlan, planMerge } from "../../../src/engine/merging/plan.ts";
import { RecentUploads } from "../../../src/engine/merging/recent-uploads.ts";
import { MERGE_SETTINGS, windowBytesFor } from "../../../src/engine/merging/settings.ts";
import { READ_AHEAD_REQUEST_BYTES } from "../../../src/engine/read/limits.ts";
import { DEDICATED_LEVEL } from "../../../src/metadata/commands/command.ts";
import { type LiveEntry, planAsReleased, releasedWindowBytes } from "./released-plan.ts";

const { dedicatedBytesMin, objectBytesTarget, blockBytesTarget } = MERGE_SETTINGS;
/** The list prices of S3. */
const USD_PER_PUT = 5e-6;
const USD_PER_GET = 0.4e-6;
const MONTH_MS = 30 * 24 * 3_600_000;
/** A replaced object stays in the view until its second delete. */
const DESTROYED_ENTRY_MS = 9 * 60_000;

export type Planner = "released" | "current";

/** The bytes of each stream in one upload, in ascending order of stream id. */
export type UploadShape = readonly { readonly streamId: number; readonly bytes: number }[];

/** A stream's bytes in one object. They lie within the offsets `[start, end)`. */
interface Part {
  readonly streamId: number;
  readonly start: number;
  readonly end: number;
  readonly bytes: number;
}

type ModelObject = LiveEntry & { readonly parts: readonly Part[] };

export class StoreModel {
  uploadedBytes = 0;
  rewrittenBytes = 0;
  puts = 0;
  gets = 0;
  /** The most objects that the view has held, live or replaced. */
  entriesPeak = 0;
  #nowMs = 0;
  #shared: ModelObject[] = [];
  readonly #dedicated: ModelObject[] = [];
  #destroyedMs: number[] = [];
  readonly #tails = new Map<number, number>();
  readonly #recent = new RecentUploads({ monotonicMs: () => this.#nowMs }, MERGE_SETTINGS);
  #objectCount = 0;
  #index = 0;

  constructor(public planner: Planner) {}

  get objects(): readonly ModelObject[] {
    return [...this.#shared, ...this.#dedicated];
  }

  get rewritesPerByte(): number {
    return this.rewrittenBytes / this.uploadedBytes;
  }

  /** What the requests of uploads and merges cost at the rate so far. */
  get usdPerMonth(): number {
    return ((this.puts * USD_PER_PUT + this.gets * USD_PER_GET) * MONTH_MS) / this.#nowMs;
  }

  /** Commits one upload, in objects of at most `objectBytes`. */
  upload(shape: UploadShape, objectBytes = objectBytesTarget): void {
    const parts = shape.map(({ streamId, bytes }) => {
      const start = this.#tails.get(streamId) ?? 0;
      this.#tails.set(streamId, start + bytes);
      this.uploadedBytes += bytes;
      return { streamId, start, end: start + bytes, bytes };
    });
    this.#recent.add(this.#write(parts, 0, objectBytes).map(({ summary }) => summary));
  }

  /** Executes plans until there is none, lets the time pass, and does so again if that may matter. */
  run(ms: number): void {
    this.#mergeAll();
    this.#nowMs += ms;
    if (this.#recent.expire()) this.#mergeAll();
  }

  /** The GETs that read one stream from its start with empty caches: each covering object's head and tail state, and the records. */
  getsOfStream(streamId: number): number {
    let gets = 0;
    for (const { summary, parts } of this.objects) {
      if (summary.first.streamId > streamId || summary.last.streamId < streamId) continue;
      const bytes = parts.find((part) => part.streamId === streamId)?.bytes ?? 0;
      const isFilteredOut = summary.level === 0 && bytes === 0;
      const needsState = !isFilteredOut && summary.last.streamId !== streamId;
      gets += 1 + (needsState ? 1 : 0) + Math.ceil(bytes / READ_AHEAD_REQUEST_BYTES);
    }
    return gets;
  }

  /** The same for all streams, read in the order of their ids, so that neighbours share a request. */
  getsOfAll(): number {
    let gets = 0;
    for (const { summary } of this.objects)
      gets += (summary.streamCount > 1 ? 2 : 1) + Math.ceil(summary.sizeBytes / READ_AHEAD_REQUEST_BYTES);
    return gets;
  }

  #mergeAll(): void {
    for (let plan = this.#plan(); plan !== null; plan = this.#plan()) this.#merge(plan);
    if ((this.#destroyedMs[0] ?? this.#nowMs) < this.#nowMs - DESTROYED_ENTRY_MS) {
      this.#destroyedMs = this.#destroyedMs.filter((atMs) => atMs >= this.#nowMs - DESTROYED_ENTRY_MS);
    }
    this.entriesPeak = Math.max(this.entriesPeak, this.#shared.length + this.#dedicated.length + this.#destroyedMs.length);
  }

  #plan(): MergePlan | null {
    if (this.planner === "released") return planAsReleased(this.#shared);
    return planMerge(this.#shared, MERGE_SETTINGS, {
      isUnusable: () => false,
      isDense: () => false,
      isRecent: ({ objectId }) => this.#recent.has(objectId),
    });
  }

  #merge(plan: MergePlan): void {
    const chosen = new Set(plan.inputs);
    const inputs = this.#shared.filter((object) => chosen.has(object));
    this.#shared = this.#shared.filter((object) => !chosen.has(object));
    const depth = depthOf(inputs.map(({ summary }) => summary));
    const windowBytes = this.planner === "released" ? releasedWindowBytes(inputs.length) : windowBytesFor(MERGE_SETTINGS, depth);
    const merged = new Map<number, Part>();
    for (const { summary, parts } of inputs) {
      // The head, the tail states, and windows of whole blocks.
      this.gets += 2 + Math.ceil(summary.sizeBytes / (windowBytes - blockBytesTarget / 2));
      this.rewrittenBytes += summary.sizeBytes;
      this.#destroyedMs.push(this.#nowMs);
      for (const part of parts) merged.set(part.streamId, join(merged.get(part.streamId), part));
    }
    const parts = [...merged.values()].sort((left, right) => left.streamId - right.streamId);
    this.#write(parts, plan.outputLevel, objectBytesTarget);
  }

  /** Stores the outputs of one command, and returns the shared ones. */
  #write(parts: readonly Part[], level: number, objectBytes: number): ModelObject[] {
    this.#index += 1;
    const busy = parts.filter(({ bytes }) => bytes >= dedicatedBytesMin);
    for (const part of busy) this.#dedicated.push(...cut([part], objectBytes).map((piece) => this.#put(piece, DEDICATED_LEVEL)));
    const quiet = parts.filter(({ bytes }) => bytes < dedicatedBytesMin);
    const run = cut(quiet, objectBytes).map((piece) => this.#put(piece, level));
    this.#shared.push(...run);
    return run;
  }

  #put(parts: readonly Part[], level: number): ModelObject {
    const first = parts[0];
    const last = parts.at(-1);
    if (first === undefined || last === undefined) throw new Error("an object holds a stream");
    const objectId = ++this.#objectCount;
    const sizeBytes = parts.reduce((sum, { bytes }) => sum + bytes, 0);
    this.puts += 1;
    const summary = {
      objectId,
      level,
      sizeBytes,
      streamCount: parts.length,
      recordCount: sizeBytes,
      first: { streamId: first.streamId, offset: first.start },
      last: { streamId: last.streamId, offset: last.end - 1 },
    };
    const preparation = { random: "0", preparedBy: { nodeId: 1, nodeEpoch: 1 }, preparedUntilMs: 0 };
    return { ...preparation, objectId, state: "live", summary, liveIndex: this.#index, destroyedIndex: null, destroyedAtMs: null, parts };
  }
}

function join(known: Part | undefined, part: Part): Part {
  if (known === undefined) return part;
  const { streamId } = part;
  return { streamId, start: Math.min(known.start, part.start), end: Math.max(known.end, part.end), bytes: known.bytes + part.bytes };
}

/** Divides the parts into objects, as a writer does. A stream may span several. */
function cut(parts: readonly Part[], objectBytes: number): Part[][] {
  const objects: Part[][] = [];
  let open: Part[] = [];
  let room = objectBytes;
  for (let part of parts) {
    while (part.bytes > room) {
      if (room > 0) open.push({ ...part, end: part.start + room, bytes: room });
      part = { ...part, start: part.start + room, bytes: part.bytes - room };
      objects.push(open);
      open = [];
      room = objectBytes;
    }
    open.push(part);
    room -= part.bytes;
  }
  return open.length === 0 ? objects : [...objects, open];
}
