/** Folds the pages of a stream or topic into the latest record of each key. */
import { decodeUtf8 } from "../../lib/bytes.ts";
import { MIB } from "../../lib/units.ts";
import { encodeBase64 } from "../core/base64.ts";
import { StreamError } from "../core/errors/stream-error.ts";
import type { FollowOptions, Page } from "../core/stream/stream-handle.ts";
import type { PicoPageOptions } from "./page.ts";
import type { PicoRecord } from "./records.ts";

/** Larger than the server's default, so that the load takes few requests and catches up with busy writers. */
const PAGE_BYTES_DEFAULT = MIB;
/** Bounds the memory of a reader that has loaded, and then stays behind. */
const TOMBSTONES_MAX = 100_000;

/** The options of `latest`. There is no `from`, because it always reads from the start. */
export interface LatestOptions extends Omit<FollowOptions<never>, "from" | "streamTag">, PicoPageOptions {
  /** Turns a key into the string under which its record is listed. Different keys must give different strings. @default UTF-8 */
  readonly decodeKey?: (key: Uint8Array) => string;
}

/** What `latest` yields: the current record of each key, and the changes since the previous turn of the loop. */
export interface Latest<Item extends PicoRecord = PicoRecord> {
  /** The latest record of every key that is not deleted. It is one map, which changes only while the loop waits for its next turn. */
  readonly values: ReadonlyMap<string, Item>;
  /** The keys that have changed since the previous turn, with null for a deleted one. In the first turn, these are all of `values`. */
  readonly changes: ReadonlyMap<string, Item | null>;
}

type KeyedItem = PicoRecord & { readonly segment?: number };
type Origin = Pick<KeyedItem, "segment" | "timestampMs">;
type Follow<Item> = (
  options: Omit<LatestOptions, "decodeKey"> & { readonly from: "start" },
) => AsyncIterable<Page<unknown> & { readonly records: readonly Item[] }>;

export async function* followLatest<Item extends KeyedItem>(
  follow: Follow<Item>,
  { decodeKey = decodeTextKey, ...options }: LatestOptions,
): AsyncGenerator<Latest<Item>, void, undefined> {
  const values = new Map<string, Item>();
  /** Kept while the reader is behind, because an older value may still come from another partition. */
  const tombstones = new Map<string, Origin>();
  let isLoaded = false;
  for await (const page of follow({ ...options, bytesMax: options.bytesMax ?? PAGE_BYTES_DEFAULT, from: "start" })) {
    const changes = new Map<string, Item | null>();
    for (const record of page.records) {
      if (record.key === null) continue;
      const key = decodeKey(record.key);
      if (isOlder(record, values.get(key) ?? tombstones.get(key))) continue;
      tombstones.delete(key);
      if (record.body === null) {
        if (record.segment !== undefined) tombstones.set(key, { segment: record.segment, timestampMs: record.timestampMs });
        if (values.delete(key) && isLoaded) changes.set(key, null);
        continue;
      }
      values.set(key, record);
      if (isLoaded) changes.set(key, record);
    }
    if (page.isUpToDate) tombstones.clear();
    if (isLoaded) dropOldest(tombstones);
    if (changes.size > 0) yield { values, changes };
    if (isLoaded || !page.isUpToDate) continue;
    isLoaded = true;
    yield { values, changes: new Map(values) };
  }
}

function dropOldest(tombstones: Map<string, Origin>): void {
  for (const key of tombstones.keys()) {
    if (tombstones.size <= TOMBSTONES_MAX) return;
    tombstones.delete(key);
  }
}

/** A key has records in two partitions after the topic has grown, and a backlog need not arrive by time. */
function isOlder(record: Origin, known: Origin | undefined): boolean {
  return known !== undefined && known.segment !== record.segment && record.timestampMs < known.timestampMs;
}

/** Replacing invalid bytes would make different keys overwrite each other. */
function decodeTextKey(key: Uint8Array): string {
  const text = decodeUtf8(key);
  if (text !== null) return text;
  const shown = encodeBase64(key.subarray(0, 48));
  throw new StreamError("bad_request", `a key is not UTF-8 (it starts with ${shown} in base64); pass decodeKey to turn keys into strings`);
}
