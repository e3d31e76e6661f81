/** Parses the Pico protocol's list of streams. */

import { isObject } from "../../lib/encoding/json-value.ts";
import { parseTimestamp } from "../../wire/rfc3339.ts";
import { byName, isNumberType, listField } from "../../wire/setting.ts";
import { TYPED_HEADER_SETTINGS } from "../../wire/stream-setting-types.ts";
import type { HeaderValues } from "../../wire/stream-settings.ts";
import { malformed } from "../core/errors/stream-error.ts";
import type { Retention } from "../core/stream/stream-handle.ts";
import type { Compaction, Protection, RecordFormats } from "../core/stream/stream-options.ts";
import { parseJson, readInteger, readOptionalInteger } from "../core/values.ts";
import { readSetting } from "../http/setting-fields.ts";
import { shapeOf, type TopicShape } from "../topic/settings.ts";

/** One stream or topic in the result of `PicoClient.list` or `listPage`. */
export interface PicoListItem extends Retention, Compaction, RecordFormats, Protection {
  readonly name: string;
  readonly contentType: string;
  /** True if the stream is closed. A close appears in the list only after the stream's records have been uploaded. */
  readonly isClosed: boolean;
  /** Sliding TTL in seconds, or null if there is none. */
  readonly ttlSeconds: number | null;
  /** Expiry time in milliseconds since 1970, or null if there is none. */
  readonly expiresAtMs: number | null;
  /** The first readable sequence number. Like `tail`, null for a topic, and for a stream that is not in use on the responding node. */
  readonly start: number | null;
  /** The sequence number after the last record. Null in the same cases as `start`. */
  readonly tail: number | null;
  /** Present only for a topic. `activeCount` is its number of partitions or active segments. */
  readonly topic?: TopicShape & { readonly activeCount: number };
}

/** One page of streams and topics, returned by `PicoClient.listPage`. */
export interface PicoListPage {
  /** In the byte order of their names. */
  readonly items: readonly PicoListItem[];
  /** The cursor for the next page, or null on the last page. */
  readonly next: string | null;
}

/** Throws `malformed_answer`. */
export function readListPage(body: Uint8Array): PicoListPage {
  const response = parseJson(new TextDecoder().decode(body));
  if (!isObject(response) || !Array.isArray(response.items)) throw malformed("the response is not a list of streams");
  return { items: response.items.map(readItem), next: typeof response.next === "string" ? response.next : null };
}

function readItem(item: unknown): PicoListItem {
  if (!isObject(item) || typeof item.name !== "string") throw malformed("an item of the list has no name");
  return {
    name: item.name,
    contentType: typeof item.content_type === "string" ? item.content_type : "",
    isClosed: item.closed === true,
    // A TTL may be any u64. Rounding one above 2^53 seconds is harmless.
    ttlSeconds: typeof item.ttl === "number" ? item.ttl : null,
    expiresAtMs: typeof item.expires_at === "string" ? parseTimestamp(item.expires_at) : null,
    ...readSettings(item),
    start: item.start_seq === undefined ? null : readInteger(item, "start_seq"),
    tail: item.next_seq === undefined ? null : readInteger(item, "next_seq"),
    ...readTopic(item),
  };
}

function readSettings(item: Readonly<Record<string, unknown>>): HeaderValues {
  return byName(TYPED_HEADER_SETTINGS, (setting) => {
    const field = listField(setting);
    if (item[field] === undefined) return setting.default;
    return isNumberType(setting.type) ? readInteger(item, field) : readSetting(item, { ...setting, name: field });
  }) as HeaderValues;
}

function readTopic(item: Readonly<Record<string, unknown>>): Pick<PicoListItem, "topic"> {
  const activeCount = readOptionalInteger(item, "partitions") ?? 1;
  const minSegments = readOptionalInteger(item, "min_segments");
  const shape = shapeOf(minSegments === null ? activeCount : null, minSegments, readOptionalInteger(item, "max_segments"));
  return shape.kind === "stream" ? {} : { topic: { ...shape, activeCount } };
}
