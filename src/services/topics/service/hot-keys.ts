/**
 * Finds the keys that carry most of the load of an overloaded segment.
 *
 * A key is users' data. It is kept only in its owner's memory, only while it is hot, and leaves only in the response to a description of
 * the topic. It must never get into a log line, a metric, a heartbeat or a command.
 */
import type { RegistrationName } from "../../../domain/identity/registration.ts";
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { TrafficReport } from "../../../metadata/membership/heartbeat-traffic.ts";
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { ListenerKind } from "../../ownership/router.ts";
import { type OverloadedSegment, overloadedSegments } from "../policy/overload.ts";
import type { Dispatcher } from "../segments/dispatcher.ts";
import type { LoadSample } from "../segments/load-sample.ts";
import type { HotKey, SegmentHotKey } from "../topic-service.ts";

/** A description must stay useful while an owner does not respond. */
const OWNER_WAIT_MS = 2000;
/** The traffic report changes no more often than this. */
const REFRESH_INTERVAL_MS_MIN = 500;

type TrafficOf = (name: RegistrationName) => TrafficReport | null;

export interface HotKeyWatchDeps {
  readonly clock: Clock;
  readonly metadata: Pick<Metadata, "view" | "registration">;
  readonly trafficOf: TrafficOf;
  readonly sampleOf: (streamId: number) => LoadSample;
}

interface WatchedSegment extends OverloadedSegment {
  readonly sample: LoadSample;
  readonly hotKey: HotKey | null;
}

/** Watches the overloaded segments of this node. */
export class HotKeyWatch {
  /** By stream id. */
  #watched = new Map<number, WatchedSegment>();
  #refreshedAtMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly deps: HotKeyWatchDeps) {}

  /** The number of segments with a hot key. */
  get count(): number {
    return [...this.#watched.values()].filter(({ hotKey }) => hotKey !== null).length;
  }

  /** Returns null unless the segment is overloaded. */
  heatOf(streamId: number): number | null {
    return this.#watched.get(streamId)?.heat ?? null;
  }

  hotKeyOf(streamId: number): HotKey | null {
    return this.#watched.get(streamId)?.hotKey ?? null;
  }

  /** Call it at least about once a second. */
  refresh(): void {
    const { clock, metadata, trafficOf, sampleOf } = this.deps;
    if (clock.monotonicMs() - this.#refreshedAtMs < REFRESH_INTERVAL_MS_MIN) return;
    this.#refreshedAtMs = clock.monotonicMs();
    const { view, registration } = metadata;
    const isInUse = registration !== null && view.topics.size > 0;
    const watched = new Map<number, WatchedSegment>();
    for (const segment of isInUse ? overloadedSegments(view, registration.nodeId, trafficOf(registration)) : []) {
      const sample = sampleOf(segment.entry.streamId);
      watched.set(segment.entry.streamId, { ...segment, sample, hotKey: sample.watchHotKey() });
    }
    for (const [streamId, { sample }] of this.#watched) if (!watched.has(streamId)) sample.forgetHotKey();
    this.#watched = watched;
  }
}

export interface FindHotKeysDeps {
  readonly clock: Clock;
  readonly view: View;
  readonly trafficOf: TrafficOf;
  readonly dispatcher: Dispatcher;
}

/** Queries the owners of the topic's overloaded segments. Leaves out a segment whose owner does not respond promptly. */
export async function findHotKeys(
  { clock, view, trafficOf, dispatcher }: FindHotKeysDeps,
  topicId: number,
  listener: ListenerKind,
): Promise<SegmentHotKey[]> {
  const entries = [...view.unendedRegistrations()]
    .flatMap(({ name, state }) => (state === "live" ? overloadedSegments(view, name.nodeId, trafficOf(name)) : []))
    .map(({ entry }) => entry)
    .filter(({ segment }) => segment.topicId === topicId)
    .sort((left, right) => left.segment.lo - right.segment.lo);
  const query = async ({ streamId, segment }: SegmentEntry): Promise<SegmentHotKey[]> => {
    const reply = dispatcher.send("locate", { parts: [{ streamId }], sinceMs: null, findsHotKey: true }, listener);
    const [result] = (await settlesWithin(clock, reply, OWNER_WAIT_MS)) ? await reply : [];
    if (result?.kind !== "done" || result.value.hotKey === undefined) return [];
    const { share, keyBase64 } = result.value.hotKey;
    return [{ segmentId: segment.segmentId, share, key: keyBase64 === null ? null : Uint8Array.fromBase64(keyBase64) }];
  };
  return (await Promise.all(entries.map(query))).flat();
}
