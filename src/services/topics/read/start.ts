/** Finds where a topic-wide read starts. */
import type { Clock } from "../../../lib/clock.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import { splitEventId } from "../../../wire/event-id.ts";
import { Reroutes } from "../../ownership/reroutes.ts";
import type { ListenerKind } from "../../ownership/router.ts";
import { currentTopic, requireTopic } from "../find-topic.ts";
import { type Dispatcher, keepsMoving } from "../segments/dispatcher.ts";
import type { TopicReadRequest } from "../topic-service.ts";
import { decodePosition } from "./position-format.ts";
import { ReadProgress } from "./progress.ts";

/** The search for the last records looks this many times further back with each step. */
const STEP_FACTOR = 8;
/** No timestamp is further ahead of the database's clock than this. Records that are count as equally new. */
const FUTURE_MS = 60_000;

const STREAM_SEQ = /^\d{1,15}$/;
const READ_FROM_START = "read without it to start at the oldest records";

export interface StartFinderDeps {
  readonly clock: Clock;
  readonly metadata: Pick<Metadata, "view" | "catchUp" | "databaseNowMs">;
  readonly dispatcher: Dispatcher;
}

export interface Start {
  readonly topic: TopicEntry;
  readonly progress: ReadProgress;
}

/** By segment id. */
type Offsets = ReadonlyMap<number, number>;

/** A topic and all its segments at one index of the command log. */
interface Snapshot {
  readonly topic: TopicEntry;
  readonly segments: ReadonlyMap<number, SegmentEntry>;
  readonly listener: ListenerKind;
}

export class StartFinder {
  constructor(private readonly deps: StartFinderDeps) {}

  async find({ name, from, listener }: TopicReadRequest): Promise<Start> {
    const { view } = this.deps.metadata;
    if (typeof from === "object" && "position" in from) return this.#resume(name, from.position);
    for (const reroutes = new Reroutes(this.deps.clock); ; ) {
      const topic = requireTopic(view, name);
      if (from === "start") return { topic, progress: ReadProgress.beforeAll(topic) };
      const segments = new Map(Array.from(view.topics.segmentsOf(topic.topicId), (entry) => [entry.segment.segmentId, entry]));
      const snapshot = { topic, segments, listener };
      const { offsets, isCurrent } = await this.#locate(snapshot, from !== "tail" && "sinceMs" in from ? from.sinceMs : null);
      if (isCurrent) {
        const start = from !== "tail" && "lastCount" in from ? await this.#findLast(snapshot, offsets, from.lastCount) : offsets;
        return { topic, progress: ReadProgress.at(topic, start) };
      }
      if (!(await reroutes.next())) throw keepsMoving(name);
    }
  }

  /** Continues the read of a plain stream that has since become partition 0. */
  async #resumeStream(name: string, offset: number, streamId: number | null): Promise<Start> {
    const { metadata } = this.deps;
    const isOtherStream = (): boolean =>
      streamId !== null && metadata.view.topics.segment(requireTopic(metadata.view, name).topicId, 0)?.streamId !== streamId;
    if (isOtherStream()) await metadata.catchUp();
    if (isOtherStream()) throw foreignPosition(name);
    const { view } = metadata;
    const topic = requireTopic(view, name);
    const wasStream = topic.scaling === null && view.topics.segment(topic.topicId, 1)?.segment.addedIndex !== 0;
    if (!wasStream) throw invalidPosition(`is a stream's sequence, and ${name} is a topic; send the Pico-Position of an earlier read`);
    return { topic, progress: ReadProgress.at(topic, new Map(topic.active.map((_, id) => [id, id === 0 ? offset : 0]))) };
  }

  async #resume(name: string, text: string): Promise<Start> {
    const { metadata } = this.deps;
    const id = splitEventId(text);
    if (STREAM_SEQ.test(id.position)) return this.#resumeStream(name, Number(id.position), id.streamId);
    const position = decodePosition(text);
    if (position === null) throw invalidPosition("is not one that this server returned; send the whole Pico-Position of an earlier read");
    for (let isCaughtUp = false; ; isCaughtUp = true) {
      const topic = requireTopic(metadata.view, name);
      const isSameTopic = position.topicId === topic.topicId && position.createdAtMs === topic.createdAtMs;
      const progress = isSameTopic ? ReadProgress.resume(metadata.view.topics, topic, position) : null;
      if (progress !== null) return { topic, progress };
      if (isCaughtUp) throw isSameTopic ? invalidPosition(`is ahead of topic ${name}; ${READ_FROM_START}`) : foreignPosition(name);
      await metadata.catchUp();
    }
  }

  /**
   * Returns each segment's first offset at or after `sinceMs`, or its tail if that is null. `isCurrent` is false if a segment that
   * the snapshot has as active is sealed or removed.
   */
  async #locate(snapshot: Snapshot, sinceMs: number | null): Promise<{ readonly offsets: Offsets; readonly isCurrent: boolean }> {
    const { clock, metadata, dispatcher } = this.deps;
    const offsets = new Map<number, number>();
    let isCurrent = true;
    let parts: SegmentEntry[] = [];
    for (const [segmentId, entry] of snapshot.segments) {
      const offset = knownOffset(snapshot, entry, sinceMs);
      if (offset === null) parts.push(entry);
      else offsets.set(segmentId, offset);
    }
    for (const reroutes = new Reroutes(clock); parts.length > 0; ) {
      const results = await dispatcher.send("locate", { parts: parts.map(({ streamId }) => ({ streamId })), sinceMs }, snapshot.listener);
      parts = parts.filter(({ streamId, segment, startOffset }, at) => {
        const result = results[at];
        if (result?.kind === "failed") throw result.error;
        const located = result?.kind === "done" ? result.value : null;
        if (located === null && metadata.view.streamById(streamId)?.isDeleted === false) return true;
        offsets.set(segment.segmentId, located?.offset ?? segment.seal?.finalOffset ?? startOffset);
        if (segment.seal === null && located?.isSealed !== false) isCurrent = false;
        return false;
      });
      if (parts.length > 0 && !(await reroutes.next())) throw keepsMoving(currentTopic(metadata.view, snapshot.topic).name);
    }
    return { offsets, isCurrent };
  }

  /** Searches for the latest time from which there are `count` records before the tails. */
  async #findLast(snapshot: Snapshot, tails: Offsets, count: number): Promise<Offsets> {
    const countAfter = (offsets: Offsets) =>
      [...offsets].reduce((sum, [id, offset]) => sum + Math.max(0, (tails.get(id) ?? 0) - offset), 0);
    const nowMs = Math.ceil(this.deps.metadata.databaseNowMs());
    let early = { atMs: 0, offsets: new Map([...snapshot.segments].map(([id, { startOffset }]) => [id, startOffset])) as Offsets };
    let late = { atMs: nowMs + FUTURE_MS, offsets: tails };
    if (count === 0) return tails;
    for (let backMs = 1; late.atMs - early.atMs > 1 && countAfter(early.offsets) > count; backMs *= STEP_FACTOR) {
      const isBracketed = early.atMs > 0 || backMs >= nowMs;
      const atMs = isBracketed ? Math.floor((early.atMs + late.atMs) / 2) : nowMs - backMs;
      const { offsets } = await this.#locate(snapshot, atMs);
      if (countAfter(offsets) >= count) early = { atMs, offsets };
      else late = { atMs, offsets };
    }
    // The records in between may share a timestamp. Those of children are taken before those of their parents.
    let missing = count - countAfter(late.offsets);
    const start = new Map<number, number>();
    for (const [id, tail] of [...tails].sort(([left], [right]) => right - left)) {
      const end = Math.min(tail, late.offsets.get(id) ?? tail);
      const taken = Math.min(missing, Math.max(0, end - (early.offsets.get(id) ?? 0)));
      start.set(id, end - taken);
      missing -= taken;
    }
    return start;
  }
}

/** Returns the offset if the seals alone tell it, which leaves about one segment per key to search. */
function knownOffset({ segments }: Snapshot, { segment, startOffset }: SegmentEntry, sinceMs: number | null): number | null {
  const { seal, parents } = segment;
  if (seal !== null && (sinceMs === null || seal.lastTimestampMs < sinceMs)) return seal.finalOffset;
  if (sinceMs === null) return null;
  return parents.some((id) => (segments.get(id)?.segment.seal?.lastTimestampMs ?? -1) >= sinceMs) ? startOffset : null;
}

function foreignPosition(name: string): PicoError {
  const message = `the position belongs to another topic than the current ${name}; ${READ_FROM_START}`;
  return new PicoError("bad_request", message, { what: "position", isForeign: true });
}

function invalidPosition(problem: string): PicoError {
  return new PicoError("bad_request", `the position ${problem}`, { what: "position" });
}
