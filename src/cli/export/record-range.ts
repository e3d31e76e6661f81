/** The range of records that `pico export` reads: its flags, and its pages. */

import type { PartSelector } from "../../client/core/stream/stream-path.ts";
import type { PicoRecord } from "../../client/pico/records.ts";
import type { PicoStream } from "../../client/pico/stream.ts";
import type { PicoTopic } from "../../client/pico/topic.ts";
import type { TopicState } from "../../client/topic/state.ts";
import { pathOfClaimCheck } from "../../domain/claim-check.ts";
import { OFFSET_MAX } from "../../domain/limits.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { payloadsPrefix } from "../../metadata/state/payload-key.ts";
import { CLI_PAGE_BYTES, toFrom } from "../connection/pico-stream-client.ts";
import type { ReadStart } from "../connection/stream-client.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "../framework/flag-values.ts";
import { PART_FLAGS, partRequired, readPart } from "../streams/part-flags.ts";
import { LAST_FLAG, POSITION_FLAG, parseTime, readStart, SINCE_FLAG } from "../streams/read-flags.ts";
import type { SegmentRecord } from "./segment-files.ts";

const PAGE_OPTIONS = { live: "off", bytesMax: CLI_PAGE_BYTES, decode: true } as const;

export const RANGE_FLAGS: readonly FlagDefinition[] = [
  defineCallFlag("--from", "SEQUENCE", "start at this sequence number", "the oldest record"),
  LAST_FLAG,
  SINCE_FLAG,
  POSITION_FLAG,
  defineCallFlag("--before", "SEQUENCE", "stop before this sequence number", "the tail"),
  defineCallFlag("--until", "TIME", "stop before this time, written as for --since", null),
  ...PART_FLAGS,
];

export interface RecordRange {
  readonly start: ReadStart;
  readonly position: RawValue | null;
  readonly part: PartSelector | null;
  readonly before: number | null;
  readonly untilMs: number | null;
}

export interface RangePage {
  readonly records: readonly SegmentRecord[];
  /** Where a later export continues: `next=17` or `position=…`. Null if no flag can express it. */
  readonly continuation: string | null;
}

/** Throws `settings`. */
export function readRange(values: FlagValues, nowMs: number): RecordRange {
  const until = values.text("--until");
  const range = {
    start: readStart(values, nowMs),
    position: values.text("--position"),
    part: readPart(values),
    before: values.number("--before", 0, OFFSET_MAX),
    untilMs: until === null ? null : parseTime(until, nowMs),
  };
  const { start, before, untilMs } = range;
  if (start !== null && "since" in start && until !== null && Number(start.since) > (untilMs ?? 0)) {
    throw invalidFlagValue(until, "is earlier than --since, so the range is empty; swap the two");
  }
  if (start !== null && "position" in start && before !== null && Number(start.position.text) > before) {
    throw invalidFlagValue(start.position, `is above --before ${before}, so the range is empty; swap the two`);
  }
  return range;
}

/** Reads a plain stream or one part of a topic. It stops at the tail that it finds first, however fast the stream grows. */
export async function* streamPages(
  stream: Pick<PicoStream, "head" | "follow">,
  name: string,
  range: RecordRange,
  clusterId: string,
): AsyncGenerator<RangePage, void, undefined> {
  const { start, position, part, before, untilMs } = range;
  if (position !== null) throw invalidFlagValue(position, `applies to topics, and ${name} is a plain stream; use --from`);
  const segment = part === null ? 0 : "segment" in part ? part.segment : part.partition;
  const { tail } = await stream.head();
  const end = Math.min(before ?? tail, tail);
  for await (const { records: all, next: pageEnd } of stream.follow({ from: toFrom(start), ...PAGE_OPTIONS })) {
    const records = all.filter(({ seq, timestampMs }) => seq < end && timestampMs < (untilMs ?? Number.POSITIVE_INFINITY));
    const next = all[records.length]?.seq ?? pageEnd;
    yield { records: records.map((record) => toSegmentRecord(segment, record, clusterId)), continuation: `next=${next}` };
    if (records.length < all.length || next >= end) return;
  }
}

/** Reads a whole topic until it is up to date. Its records need not arrive by time, so `untilMs` filters and cannot stop the read. */
export async function* topicPages(
  topic: PicoTopic,
  state: TopicState,
  range: RecordRange,
  clusterId: string,
): AsyncGenerator<RangePage, void, undefined> {
  const { start, position, before, untilMs } = range;
  if (before !== null) throw partRequired(topic.name, state, "--before counts within one of them", ", or use --until");
  if (start !== null && "position" in start && start.position.text !== "0") {
    throw partRequired(topic.name, state, "--from counts within one of them", ", or use --since, --last or --position");
  }
  const from = position?.text ?? (start === null || "position" in start ? "start" : start);
  for await (const page of topic.follow({ from, ...PAGE_OPTIONS })) {
    const records = untilMs === null ? page.records : page.records.filter(({ timestampMs }) => timestampMs < untilMs);
    yield {
      records: records.map((record) => toSegmentRecord(record.segment, record, clusterId)),
      continuation: untilMs === null ? `position=${page.next}` : null,
    };
  }
}

function toSegmentRecord(segment: number, read: PicoRecord, clusterId: string): SegmentRecord {
  const { seq, timestampMs, eventTimeMs, key, headers, body, payload } = read;
  const record = { segment, offset: seq, timestampMs, eventTimeMs, key, headers, body };
  if (read.decoded !== undefined) return { ...record, decodedKey: toBytes(read.decoded.key), decodedBody: toBytes(read.decoded.body) };
  if (payload === null) return record;
  const objectKey = payloadsPrefix(clusterId) + pathOfClaimCheck(payload);
  return { ...record, payload: { objectKey, sizeBytes: payload.size, sha256: payload.sha256 } };
}

function toBytes(json: string | undefined): Uint8Array | undefined {
  return json === undefined ? undefined : utf8Encoder.encode(json);
}
