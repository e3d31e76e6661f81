/**
 * How far a subscription has got in each stream, and which streams have more. Streams are known by id, so a new stream of the same name
 * does not inherit a cursor. A stream without a cursor counts from its start.
 */
import { SUBSCRIPTION_WAKE_STREAMS_MAX } from "../../../domain/limits.ts";
import { liveEntry, sourceName } from "../../../metadata/live-entry.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { findUnit, unitName, unitsOf } from "../../cluster/units.ts";
import { type Ack, type Link, rejection } from "../subscription-service.ts";
import type { StoredCursor, SubscriptionRecord } from "./record-format.ts";
import { type Selection, streamIdsOfName } from "./selection.ts";

/** A wake also lists the streams without new records, unless the subscription has more links than this. */
const IDLE_LINKS_LISTED_MAX = 100;

export interface StreamLink extends Link {
  /** Null for an explicit link to a name that does not exist. */
  readonly streamId: number | null;
}

export class Links {
  /** The cursor that was stored last comes last. A snapshot keeps that order. */
  readonly #cursors = new Map<number, { readonly position: number }>();
  /** The known tails that are beyond their cursors. The stream that has waited longest comes first. */
  readonly #tails = new Map<number, number>();

  constructor(
    private readonly view: View,
    readonly selection: Selection,
  ) {}

  apply({ linked = [], unlinked = [], cursors = [] }: SubscriptionRecord): void {
    for (const name of linked) this.selection.explicit.add(name);
    for (const name of unlinked) this.selection.explicit.delete(name);
    for (const [streamId, position] of cursors) {
      const tail = this.#tails.get(streamId) ?? 0;
      this.#setCursor(streamId, position);
      this.#tails.delete(streamId);
      this.noteTail(streamId, tail);
    }
  }

  #setCursor(streamId: number, position: number): void {
    this.#cursors.delete(streamId);
    this.#cursors.set(streamId, { position });
  }

  /**
   * Makes the links with new records the most recent ones, and returns their cursors. They are unchanged, and storing them again tells a
   * successor where to look first. Unlike `apply`, this leaves each stream its place among those that wait.
   */
  noteOffered(links: readonly StreamLink[]): StoredCursor[] {
    const cursors: StoredCursor[] = [];
    for (const { streamId, position, tail } of links) {
      const cursor = streamId === null || position === tail ? undefined : this.#cursors.get(streamId);
      if (streamId === null || cursor === undefined) continue;
      this.#setCursor(streamId, cursor.position);
      cursors.push([streamId, cursor.position]);
    }
    return cursors;
  }

  /** The streams whose cursors were stored last, as many as one wake can list. */
  recentStreamIds(): number[] {
    return [...this.#cursors.keys()].slice(-SUBSCRIPTION_WAKE_STREAMS_MAX).reverse();
  }

  noteTail(streamId: number, tail: number): void {
    if (tail > this.#knownTail(streamId)) this.#tails.set(streamId, tail);
  }

  get hasWork(): boolean {
    return this.#pending().next().done !== true;
  }

  /** The stream with new records that has waited longest, or null if there is none. */
  get firstPendingId(): number | null {
    return this.#pending().next().value?.streamId ?? null;
  }

  /** About how many links there are. It takes constant time. */
  get approximateCount(): number {
    return Math.max(this.#cursors.size, this.#tails.size, this.selection.explicit.size);
  }

  /** About how many links the next wake lists. It takes constant time. */
  get approximateWakeCount(): number {
    return Math.min(this.#tails.size, SUBSCRIPTION_WAKE_STREAMS_MAX) + Math.min(this.approximateCount, IDLE_LINKS_LISTED_MAX);
  }

  /** The links that a wake lists. */
  listForWake(): StreamLink[] {
    const pending = [...this.#pending().take(SUBSCRIPTION_WAKE_STREAMS_MAX)];
    const idle = this.#hasFewLinks() ? this.listAll().filter(({ position, tail }) => position === tail) : [];
    return [...pending.map((entry) => this.#linkOf(entry)), ...idle];
  }

  /** Forgets the deleted streams that it meets, so that they neither count nor are looked at again. */
  #hasFewLinks(): boolean {
    let count = this.selection.explicit.size;
    for (const streamId of this.#cursors.keys()) {
      if (count > IDLE_LINKS_LISTED_MAX) break;
      if (liveEntry(this.view, streamId) === null) this.#cursors.delete(streamId);
      else if (this.isLinked(streamId)) count += 1;
    }
    return count <= IDLE_LINKS_LISTED_MAX;
  }

  /** Sorted by name. */
  listAll(): StreamLink[] {
    const links = [...this.listMissing(), ...this.knownStreamIds().flatMap((streamId) => this.find(streamId) ?? [])];
    return links.sort((left, right) => (left.name === right.name ? 0 : left.name < right.name ? -1 : 1));
  }

  /** The explicit links to names that do not exist. */
  listMissing(): StreamLink[] {
    const names = [...this.selection.explicit].filter((name) => streamIdsOfName(this.view, name).length === 0);
    return names.map((name) => ({ streamId: null, name, query: "", isExplicit: true, position: 0, tail: 0 }));
  }

  /** The streams of all other links, with the most recent cursors last. It may include streams that are deleted or unlinked. */
  knownStreamIds(): number[] {
    const named = this.selection.explicit.values().flatMap((name) => streamIdsOfName(this.view, name));
    const withoutCursors = new Set([...this.#tails.keys(), ...named].filter((streamId) => !this.#cursors.has(streamId)));
    return [...withoutCursors, ...this.#cursors.keys()];
  }

  /** The streams that may have new records. */
  grownStreamIds(): number[] {
    return [...this.#tails.keys()];
  }

  isLinked(streamId: number): boolean {
    return this.#linkedEntry(streamId) !== null;
  }

  /** Returns null if the stream is deleted or not linked. */
  find(streamId: number): StreamLink | null {
    const entry = this.#linkedEntry(streamId);
    return entry === null ? null : this.#linkOf(entry);
  }

  /** Returns the link of a stream, or those of a topic's segments. */
  findByName(name: string): StreamLink[] {
    return streamIdsOfName(this.view, name).flatMap((streamId) => this.find(streamId) ?? []);
  }

  /** Returns the cursors that these links lack. They must be stored before a worker gets the links; see `resolveAcks`. */
  missingCursors(links: readonly StreamLink[]): StoredCursor[] {
    return links.flatMap(({ streamId, position }): StoredCursor[] =>
      streamId === null || this.#cursors.has(streamId) ? [] : [[streamId, position]],
    );
  }

  /** Returns the streams whose acks are beyond the tail that is known here. A worker reads from the owners, so it may be ahead. */
  streamsAhead(acks: readonly Ack[]): number[] {
    return acks.flatMap(({ unit, position }) => {
      const entry = this.#acknowledgeable(unit);
      return entry !== null && position > this.#linkOf(entry).tail ? [entry.streamId] : [];
    });
  }

  /**
   * Returns the cursors that the acks set, or throws `INVALID_OFFSET`. An ack of a stream that was unlinked or deleted during the wake is
   * ignored, even if the name has a new stream by now: no wake has listed that one, so it has no cursor.
   */
  resolveAcks(acks: readonly Ack[]): StoredCursor[] {
    return acks.flatMap(({ unit, position }): StoredCursor[] => {
      const reject = (problem: string) => rejection("INVALID_OFFSET", `${problem}, so no ack was stored`);
      const entry = this.#acknowledgeable(unit);
      if (entry === null) {
        if (position === 0 || this.#mayHaveBeenListed(unit)) return [];
        throw reject(`stream ${unit} is not linked to the subscription`);
      }
      const acked = this.#cursors.get(entry.streamId)?.position ?? 0;
      const { tail } = this.#linkOf(entry);
      if (position < acked) throw reject(`offset ${position} of ${unit} is below the acknowledged offset ${acked}`);
      if (position > tail) throw reject(`offset ${position} of ${unit} is beyond its tail ${tail}`);
      return [[entry.streamId, position]];
    });
  }

  /** Returns the first offset that is not acknowledged. */
  acknowledgedIn(streamId: number): number {
    return this.#cursors.get(streamId)?.position ?? 0;
  }

  isProgress(cursors: readonly StoredCursor[]): boolean {
    return cursors.some(([streamId, position]) => position > (this.#cursors.get(streamId)?.position ?? 0));
  }

  /** Returns the cursors that acknowledge everything that the links show, except those that would move back. */
  cursorsAtTails(links: readonly StreamLink[]): StoredCursor[] {
    return links.flatMap(({ streamId, tail }): StoredCursor[] =>
      streamId !== null && tail > (this.#cursors.get(streamId)?.position ?? tail) ? [[streamId, tail]] : [],
    );
  }

  /** Forgets the streams that are deleted or no longer linked, and returns the other cursors. */
  prune(): StoredCursor[] {
    for (const streamId of this.#cursors.keys()) if (!this.isLinked(streamId)) this.#cursors.delete(streamId);
    return this.cursors();
  }

  cursors(): StoredCursor[] {
    return Array.from(this.#cursors, ([streamId, { position }]) => [streamId, position]);
  }

  /** A segment waits until its parents are acknowledged to their ends, which keeps each key in order. */
  *#pending(): Generator<StreamEntry> {
    const readyByTopic = new Map<string, ReadonlySet<number>>();
    for (const [streamId, tail] of this.#tails) {
      const entry = this.#linkedEntry(streamId);
      if (entry === null || tail <= entry.startOffset) {
        this.#tails.delete(streamId);
        continue;
      }
      if (entry.segment !== undefined && entry.segment.parents.length > 0) {
        const name = sourceName(this.view, entry);
        const ready = readyByTopic.get(name) ?? this.#readySegments(name);
        readyByTopic.set(name, ready);
        if (!ready.has(streamId)) continue;
      }
      yield entry;
    }
  }

  #readySegments(topicName: string): Set<number> {
    const units = unitsOf(this.view, topicName, this.#cursors);
    return new Set(units.flatMap(({ entry, blockedBy }) => (blockedBy.length === 0 ? [entry.streamId] : [])));
  }

  #mayHaveBeenListed(unit: string): boolean {
    const entry = findUnit(this.view, unit);
    if (entry !== null && entry !== "removed" && this.#cursors.has(entry.streamId)) return true;
    return this.selection.includes(unit) || this.selection.includes(unit.replace(/\?[^?]*$/, ""));
  }

  #acknowledgeable(unit: string): StreamEntry | null {
    const entry = findUnit(this.view, unit);
    return entry === null || entry === "removed" || !this.#cursors.has(entry.streamId) ? null : this.#linkedEntry(entry.streamId);
  }

  #linkedEntry(streamId: number): StreamEntry | null {
    const entry = liveEntry(this.view, streamId);
    return entry !== null && this.selection.includes(sourceName(this.view, entry)) ? entry : null;
  }

  #knownTail(streamId: number): number {
    return this.#tails.get(streamId) ?? this.#cursors.get(streamId)?.position ?? 0;
  }

  #linkOf(entry: StreamEntry): StreamLink {
    const { streamId, startOffset } = entry;
    const name = sourceName(this.view, entry);
    const position = Math.max(startOffset, this.#cursors.get(streamId)?.position ?? 0);
    const tail = Math.max(position, this.#knownTail(streamId));
    return {
      streamId,
      name,
      query: unitName(this.view, entry).slice(name.length),
      isExplicit: this.selection.explicit.has(name),
      position,
      tail,
    };
  }
}
