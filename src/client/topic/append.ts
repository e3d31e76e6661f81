/** An append to a topic over the Pico protocol: the request, its response, and where each record went. */

import { hashKey, partitionOf } from "../../domain/key-hash.ts";
import type { NewRecord } from "../../engine/records/record.ts";
import { isObject } from "../../lib/encoding/json-value.ts";
import { PICO_HEADERS as NAMES, PICO_BINARY_BATCH_TYPE } from "../../wire/header-names.ts";
import { malformed } from "../core/errors/stream-error.ts";
import type { TopicAppendPart } from "../core/errors/topic-append-part.ts";
import type { ProducerStamp } from "../core/stream/stream-handle.ts";
import { parseJson, readInteger, readOptionalInteger } from "../core/values.ts";
import { readFlag, readNumber, requireNumber } from "../http/headers.ts";
import type { HttpResponse } from "../http/transport.ts";
import type { Acknowledgement } from "../sharing/shared-appends.ts";

/** The acknowledgement of an append to a topic, with the segments that its records went to. */
export interface TopicAppendResult {
  /** One part for each segment that got records. */
  readonly parts: readonly TopicAppendPart[];
  /** True if every segment had already accepted this producer request, so nothing was written. */
  readonly isDuplicate: boolean;
  /** True if the topic accepts no more appends. */
  readonly isClosed: boolean;
  /** The version of the layout, or null for a plain stream. */
  readonly version: number | null;
}

/** A producer's acknowledgement of a durable record. */
export interface TopicAck {
  /** The segment or partition that accepted the record. If `seq` is null, the record may be in one of its ancestors. */
  readonly segment: number;
  /** The record's sequence number there. Null if an earlier attempt stored some of the batch, which the server does not report again. */
  readonly seq: number | null;
  /** The server's timestamp, in milliseconds since 1970. Null if `seq` is null. */
  readonly timestampMs: number | null;
}

/** `partitions` is the count that the server routes by, so that a retry goes the same way even if the topic has grown. */
export function appendHeaders(producer: ProducerStamp | undefined, partitions: number | null): Record<string, string | undefined> {
  return {
    "content-type": PICO_BINARY_BATCH_TYPE,
    [NAMES.partitions]: partitions?.toString(),
    [NAMES.producerId]: producer?.id,
    [NAMES.producerEpoch]: producer?.epoch.toString(),
    [NAMES.producerSeq]: producer?.seq.toString(),
  };
}

export function hasSeveralParts({ headers, body }: HttpResponse): boolean {
  return body.length > 0 && headers.has(NAMES.topicVersion);
}

/** Also accepts the response of a plain stream. Throws `malformed_answer`. */
export function readTopicAppend(response: HttpResponse): TopicAppendResult {
  const { headers, body } = response;
  const parts = hasSeveralParts(response) ? parseParts(body).map(readPart) : [readOnlyPart(headers)];
  return {
    parts,
    isDuplicate: parts.every(({ start }) => start === null),
    isClosed: readFlag(headers, NAMES.closed),
    version: readNumber(headers, NAMES.topicVersion),
  };
}

/** Gives the same result whether or not the append has shared its request. Throws `malformed_answer`. */
export function readAcknowledgement(ack: Acknowledgement): TopicAppendResult {
  if ("headers" in ack) return readTopicAppend(ack);
  if ("parts" in ack) {
    const parts = ack.parts.filter(isObject).map(readPart);
    const reported = parts.length === 1 ? parts.map((part) => ({ ...part, range: null })) : parts;
    return { parts: reported, isDuplicate: false, isClosed: false, version: ack.version };
  }
  const [start, next, timestampMs, isClosed] = ack;
  return { parts: [{ segment: 0, start, next, timestampMs, range: null }], isDuplicate: false, isClosed, version: null };
}

/** Returns null unless all records have a key with the same hash. */
export function commonKeyHash(records: readonly NewRecord[]): number | null {
  let common: number | null = null;
  for (const { key } of records) {
    if (key === null) return null;
    const hash = hashKey(key);
    if (common !== null && hash !== common) return null;
    common = hash;
  }
  return common;
}

function readOnlyPart(headers: Headers): TopicAppendPart {
  return {
    segment: readNumber(headers, NAMES.segment) ?? readNumber(headers, NAMES.partition) ?? 0,
    start: readNumber(headers, NAMES.startSeq),
    next: requireNumber(headers, NAMES.nextSeq),
    timestampMs: readNumber(headers, NAMES.timestamp),
    range: null,
  };
}

function parseParts(body: Uint8Array): Record<string, unknown>[] {
  const items = parseJson(new TextDecoder().decode(body));
  if (!Array.isArray(items) || items.length === 0 || !items.every(isObject)) throw malformed("the response is not a list of parts");
  return items;
}

export function readPart(item: Record<string, unknown>): TopicAppendPart {
  const lo = readOptionalInteger(item, "lo");
  return {
    segment: readInteger(item, "segment"),
    start: readOptionalInteger(item, "start_seq"),
    next: readInteger(item, "next_seq"),
    timestampMs: readOptionalInteger(item, "timestamp"),
    range: lo === null ? null : { lo, hi: readInteger(item, "hi") },
  };
}

/** Returns an acknowledgement for each of the `count` records of a queue's sender. For such a sender, the parts list their records. */
export function readSenderAcks(response: HttpResponse, count: number): TopicAck[] {
  if (!hasSeveralParts(response)) {
    const { segment, start, timestampMs } = readOnlyPart(response.headers);
    return Array.from({ length: count }, (_, rank) => ({ segment, seq: start === null ? null : start + rank, timestampMs }));
  }
  const acks: TopicAck[] = [];
  for (const item of parseParts(response.body)) {
    if (!Array.isArray(item.indexes)) continue;
    const segment = readInteger(item, "segment");
    const start = readInteger(item, "start_seq");
    const timestampMs = readInteger(item, "timestamp");
    for (const [rank, index] of item.indexes.entries()) acks[Number(index)] = { segment, seq: start + rank, timestampMs };
  }
  return acks;
}

/** Whether the records with this hash belong to the part. The part must be from a list, because only those state their range. */
export function coversHash({ segment, range }: TopicAppendPart, hash: number, partitions: number | null): boolean {
  return range === null ? partitionOf(hash, partitions ?? 1) === segment : range.lo <= hash && hash < range.hi;
}

/** Returns an acknowledgement for each record of a batch, given their hashes in request order. Throws `malformed_answer`. */
export function acksOf(parts: readonly TopicAppendPart[], hashes: readonly number[], partitions: number | null): TopicAck[] {
  const acks = new Array<TopicAck | undefined>(hashes.length);
  // A merge during the request makes ranges overlap. A part that wrote every record in its range knows their positions.
  for (const part of parts) {
    const { segment, start, next, timestampMs } = part;
    const members: number[] = [];
    for (const [index, hash] of hashes.entries()) if (parts.length === 1 || coversHash(part, hash, partitions)) members.push(index);
    for (const [rank, index] of members.entries()) {
      if (start !== null && next - start === members.length) acks[index] = { segment, seq: start + rank, timestampMs };
      else acks[index] ??= { segment, seq: null, timestampMs: null };
    }
  }
  return Array.from(acks, (ack) => {
    if (ack === undefined) throw malformed("the parts in the response do not cover every record of the append");
    return ack;
  });
}
