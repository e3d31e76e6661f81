/** The document of `/_sys/topics/{name}`: a topic's segments, their owners and the latest decisions. */

import { utf8Encoder } from "../../lib/bytes.ts";
import { isObject, type JsonObject } from "../../lib/encoding/json-value.ts";
import { decodeBase64 } from "../core/base64.ts";
import { malformed } from "../core/errors/stream-error.ts";
import { parseJson, readInteger, readObjects, readOptionalInteger } from "../core/values.ts";
import type { TopicKind } from "./settings.ts";

/** A topic's segments and its latest splits and merges, as `PicoTopic.describe` returns them. */
export interface TopicLayout {
  readonly name: string;
  /** Distinguishes this topic from a later one with the same name. */
  readonly id: number;
  readonly kind: TopicKind;
  /** Increases whenever the topic splits, merges or grows. */
  readonly version: number;
  /** True if the topic accepts no more appends. */
  readonly isClosed: boolean;
  /** The fewest active segments that the topic may have. Null unless the topic is elastic. */
  readonly minSegments: number | null;
  /** The most active segments that the topic may have. Null unless the topic is elastic. */
  readonly maxSegments: number | null;
  /** The segments or partitions, ascending by id. */
  readonly segments: readonly TopicSegment[];
  /** The number of older sealed segments that `segments` leaves out. */
  readonly omittedSegments: number;
  /** The latest splits and merges, and those that were skipped, newest first. */
  readonly decisions: readonly TopicDecision[];
  /** Only with the option `hotKeys`. */
  readonly hotKeys?: readonly TopicHotKey[];
  /** Whether some keys are in librdkafka's partitions, and others in those of this client. Only with the option `partitioners`. */
  readonly hasMixedPartitioners?: boolean;
}

/** A key that carries more than half of the load of an overloaded segment. No split can spread its records. */
export interface TopicHotKey {
  /** The id of the segment. */
  readonly segment: number;
  /** The key's estimated share of the segment's load, up to 1. */
  readonly share: number;
  /** The key's first 1,024 bytes. Null if the token may not read the topic's records, or if they are routed by their producer. */
  readonly key: Uint8Array | null;
}

/** One segment of an elastic topic, or one partition of a partitioned topic. */
export interface TopicSegment {
  /** Identifies the segment within its topic, as in `PicoTopic.segment` and `split`. It is never reused. */
  readonly id: number;
  /** A sealed segment takes no appends; its children continue its keys. */
  readonly state: "active" | "sealed";
  /** The segment holds the keys whose 32-bit hash is in `[lo, hi)`. Null for a partition. */
  readonly lo: number | null;
  /** The exclusive end of the range that starts at `lo`. Null for a partition. */
  readonly hi: number | null;
  /** The ids of the segments that were split or merged to create this one. */
  readonly parents: readonly number[];
  /** The ids of the segments that continue this one's keys. Empty while it is active. */
  readonly children: readonly number[];
  /** The id of the node that serves the segment, or null if there is none at the moment. */
  readonly owner: number | null;
  /** The owner's URL. Null if there is no owner, or if nodes proxy requests instead of redirecting them. */
  readonly address: string | null;
  /** Recent appends, or null if unknown. */
  readonly load: { readonly recordsPerSec: number; readonly bytesPerSec: number } | null;
  /** The first readable sequence number. */
  readonly startSeq: number | null;
  /** The sequence number after the last record of a sealed segment. */
  readonly finalSeq: number | null;
  /** When the segment was created, in milliseconds since 1970. Null if the server does not report it. */
  readonly createdAtMs: number | null;
  /** When the segment was sealed, in milliseconds since 1970. Null while it is active. */
  readonly sealedAtMs: number | null;
  /** Why the split or merge that created the segment happened. Null if it has no parents. */
  readonly reason: string | null;
}

/** A split or merge of an elastic topic that the server has carried out or skipped. */
export interface TopicDecision {
  /** When it was done or skipped, in milliseconds since 1970. */
  readonly atMs: number;
  readonly action: "split" | "merge";
  readonly outcome: "done" | "skipped";
  /** The ids of the segments to split or merge. */
  readonly segments: readonly number[];
  /** The ids of the new segments. Empty if the action was skipped. */
  readonly children: readonly number[];
  /** Why it was done or skipped, as text for people to read. */
  readonly reason: string;
}

/** Throws `malformed_answer`. */
export function readLayout(body: Uint8Array): TopicLayout {
  const document = parseJson(new TextDecoder().decode(body));
  if (!isObject(document) || typeof document.name !== "string") throw malformed("the response is not a topic's layout");
  return {
    name: document.name,
    id: readInteger(document, "id"),
    kind: readChoice(document, "kind", ["elastic", "partitioned", "stream"]),
    version: readOptionalInteger(document, "version") ?? 0,
    isClosed: document.closed === true,
    minSegments: readOptionalInteger(document, "minSegments"),
    maxSegments: readOptionalInteger(document, "maxSegments"),
    segments: readObjects(document, "segments").map(readSegment),
    omittedSegments: readOptionalInteger(document, "omittedSegments") ?? 0,
    decisions: readObjects(document, "decisions").map(readDecision),
    ...(typeof document.hasMixedPartitioners === "boolean" && { hasMixedPartitioners: document.hasMixedPartitioners }),
    ...(document.hotKeys !== undefined && { hotKeys: readObjects(document, "hotKeys").map(readHotKey) }),
  };
}

function readHotKey(item: JsonObject): TopicHotKey {
  return { segment: readInteger(item, "segment"), share: Number(item.share), key: readKey(item) };
}

function readKey({ key, key_b64: base64 }: JsonObject): Uint8Array | null {
  if (typeof key === "string") return utf8Encoder.encode(key);
  return typeof base64 === "string" ? decodeBase64(base64) : null;
}

function readSegment(item: JsonObject): TopicSegment {
  const { owner, address, load, reason } = item;
  return {
    id: readInteger(item, "id"),
    state: readChoice(item, "state", ["active", "sealed"]),
    lo: readOptionalInteger(item, "lo"),
    hi: readOptionalInteger(item, "hi"),
    parents: readIds(item, "parents"),
    children: readIds(item, "children"),
    owner: typeof owner === "number" ? owner : null,
    address: typeof address === "string" ? address : null,
    load: isObject(load) ? { recordsPerSec: Number(load.recordsPerSec), bytesPerSec: Number(load.bytesPerSec) } : null,
    startSeq: readOptionalInteger(item, "startSeq"),
    finalSeq: readOptionalInteger(item, "finalSeq"),
    createdAtMs: readOptionalInteger(item, "createdAtMs"),
    sealedAtMs: readOptionalInteger(item, "sealedAtMs"),
    reason: typeof reason === "string" ? reason : null,
  };
}

function readDecision(item: JsonObject): TopicDecision {
  return {
    atMs: readInteger(item, "atMs"),
    action: readChoice(item, "action", ["split", "merge"]),
    outcome: readChoice(item, "outcome", ["done", "skipped"]),
    segments: readIds(item, "segments"),
    children: readIds(item, "children"),
    reason: typeof item.reason === "string" ? item.reason : "",
  };
}

function readChoice<const Choice extends string>(item: JsonObject, name: string, choices: readonly Choice[]): Choice {
  const choice = choices.find((candidate) => candidate === item[name]);
  if (choice === undefined) throw malformed(`invalid ${name} ${JSON.stringify(item[name])}: expected one of ${choices.join(", ")}`);
  return choice;
}

function readIds(item: JsonObject, name: string): readonly number[] {
  const list = item[name];
  if (Array.isArray(list) && list.every(Number.isSafeInteger)) return list;
  throw malformed(`${name} is not an array of segment ids`);
}
