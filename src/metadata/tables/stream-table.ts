/**
 * The streams of the metadata state, by id and by name. There may be millions, so they are stored compactly: most as a
 * `PlainStream`, with their settings and owner shared. Two lookups of a stream may therefore return equal but distinct entries.
 *
 * Invariant: a name belongs to at most one stream, and the name index and the counts hold exactly the current entries.
 */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import { assert } from "../../lib/assert.ts";
import { PagedIdMap } from "../../lib/collections/paged-id-map.ts";
import type { StreamSettings } from "../commands/command.ts";
import { isHiddenStream, type StreamEntry } from "../state/entries.ts";
import { compactEntry } from "./compact-entry.ts";
import { NameIndex } from "./name-index.ts";
import { StreamCounts } from "./stream-counts.ts";

/** Maximum number of distinct settings objects that are interned. Further ones are not shared. */
const SHARED_SETTINGS_MAX = 4096;

/** A stream whose other fields have the values that they had at its creation. Six fields take 64 bytes, half of an entry. */
type PlainStream = Pick<StreamEntry, "name" | "settings" | "createdAtMs" | "streamEpoch" | "owner" | "isClosed">;

export class StreamTable {
  readonly counts = new StreamCounts();
  readonly #streams = new PagedIdMap<StreamEntry | PlainStream>();
  readonly #names = new NameIndex();
  readonly #sharedSettings = new Map<string, StreamSettings>();
  readonly #hiddenIdsByType = new Map<string, Set<number>>();
  #lastSettings: StreamSettings | null = null;

  /** `internOwner` returns the one object that stands for a registration's name. */
  constructor(private readonly internOwner: (name: RegistrationName) => RegistrationName) {}

  get size(): number {
    return this.#streams.size;
  }

  byId(streamId: number): StreamEntry | null {
    const stored = this.#streams.get(streamId);
    return stored === undefined ? null : expand(streamId, stored);
  }

  byName(name: string): StreamEntry | null {
    const hint = this.#names.hint(name);
    const hinted = hint === null ? null : this.byId(hint);
    if (hinted?.name === name) return hinted;
    const streamId = this.#names.get(name);
    return streamId === null ? null : this.byId(streamId);
  }

  /** See `View.listStreams`. */
  list(prefix: string, after: string | null, limit: number): readonly StreamEntry[] {
    const found: StreamEntry[] = [];
    if (limit <= 0) return found;
    for (const entry of this.entriesOf(this.#names.idsFrom(prefix, after))) {
      if (entry.isDeleted || entry.segment !== undefined) continue;
      found.push(entry);
      if (found.length >= limit) break;
    }
    return found;
  }

  /** See `View.hiddenStreamsOfType`. */
  hiddenOfType(contentType: string): readonly StreamEntry[] {
    return [...this.entriesOf(this.#hiddenIdsByType.get(contentType) ?? [])].sort((left, right) => (left.name < right.name ? -1 : 1));
  }

  ids(): Iterable<number> {
    return this.#streams.ids();
  }

  /** Looks up the ids of an index. */
  *entriesOf(streamIds: Iterable<number>): Generator<StreamEntry> {
    for (const streamId of streamIds) {
      const entry = this.byId(streamId);
      assert(entry !== null, "an indexed stream is known");
      yield entry;
    }
  }

  /** Like `put`, for a stream from a snapshot. It is not found by name until `loaded` is called. */
  load(entry: StreamEntry): StreamEntry {
    this.#names.load(entry.name, entry.streamId);
    return this.#store(null, entry);
  }

  loaded(): void {
    this.#names.loaded();
  }

  /** `before` is the stream's current entry, or null if it is new. Returns the entry with its shared parts. */
  put(before: StreamEntry | null, entry: StreamEntry): StreamEntry {
    if (before?.name !== entry.name) {
      if (before !== null) this.#names.remove(before.name);
      this.#names.add(entry.name, entry.streamId);
    }
    return this.#store(before, entry);
  }

  remove(entry: StreamEntry): void {
    this.counts.change(entry, null);
    this.#indexHidden(entry, null);
    this.#streams.delete(entry.streamId);
    this.#names.remove(entry.name);
  }

  #store(before: StreamEntry | null, entry: StreamEntry): StreamEntry {
    const { streamId, name, createdAtMs, streamEpoch, isClosed } = entry;
    // A queue keeps changing the options of its hidden stream. Interning those would use up the room for settings that streams do share.
    const isCoordinatorChange = before !== null && entry.segment === undefined && !name.startsWith("/");
    const settings = before?.settings === entry.settings || isCoordinatorChange ? entry.settings : this.#internSettings(entry.settings);
    const owner = entry.owner === null ? null : this.internOwner(entry.owner);
    const stored = isPlain(entry) ? { name, settings, createdAtMs, streamEpoch, owner, isClosed } : compactEntry(entry, settings, owner);
    this.#streams.set(streamId, stored);
    const after = expand(streamId, stored);
    this.counts.change(before, after);
    this.#indexHidden(before, after);
    return after;
  }

  #indexHidden(before: StreamEntry | null, after: StreamEntry | null): void {
    const index = this.#hiddenIdsByType;
    if (before !== null && isHiddenStream(before)) {
      const ids = index.get(before.settings.contentType);
      if (ids?.delete(before.streamId) && ids.size === 0) index.delete(before.settings.contentType);
    }
    if (after === null || after.isDeleted || !isHiddenStream(after)) return;
    const { contentType } = after.settings;
    index.set(contentType, (index.get(contentType) ?? new Set<number>()).add(after.streamId));
  }

  /** Interns settings, because most streams use one of a few combinations. */
  #internSettings(settings: StreamSettings): StreamSettings {
    if (this.#lastSettings !== null && Bun.deepEquals(this.#lastSettings, settings)) return this.#lastSettings;
    // The key covers every field, so that a new setting cannot be lost here. JSON cannot hold the TTL, which is a bigint.
    const key = `${settings.ttlSeconds} ${JSON.stringify({ ...settings, ttlSeconds: null })}`;
    const shared = this.#sharedSettings.get(key);
    if (shared === undefined && this.#sharedSettings.size < SHARED_SETTINGS_MAX) this.#sharedSettings.set(key, settings);
    this.#lastSettings = shared ?? settings;
    return this.#lastSettings;
  }
}

function isPlain(entry: StreamEntry): boolean {
  const { deadlineMs, startOffset, fork, forkCount, isDeleted, transfer, segment, files, base, isRetyped } = entry;
  if (entry.columns !== undefined || (entry.erased ?? entry.erasure ?? entry.erasureRequests) !== undefined) return false;
  if (base !== undefined || isRetyped) return false;
  const isAlone = fork === null && forkCount === 0 && segment === undefined;
  return isAlone && deadlineMs === null && startOffset === 0 && !isDeleted && transfer === null && files === undefined;
}

function expand(streamId: number, stored: StreamEntry | PlainStream): StreamEntry {
  if ("streamId" in stored) return stored;
  return {
    streamId,
    name: stored.name,
    settings: stored.settings,
    createdAtMs: stored.createdAtMs,
    streamEpoch: stored.streamEpoch,
    owner: stored.owner,
    deadlineMs: null,
    startOffset: 0,
    isClosed: stored.isClosed,
    fork: null,
    forkCount: 0,
    isDeleted: false,
    transfer: null,
  };
}
