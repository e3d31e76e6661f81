/**
 * The name and the records of the hidden stream that holds a queue's parked outputs and steps. The queue parks them there, to free its
 * memory, while their jobs are dead, asleep or waiting for a retry (`../moves/parker.ts`).
 *
 * Its name is `parked {queue id}-0`. It has no retention, because a job may be redriven or woken after any time. The queue trims it.
 *
 * Each record is called a pack, with the whole outputs or steps of several jobs. In version 1 of this format, it is a JSON object:
 *
 *   {"version":1,"streams":[["/mail/output/c-0-256-1798677349609",["{\"type\":\"started\",\"attempt\":1}"],[1798677349613],86400,null,0]]}
 *
 * Each inner list is one job's output or steps: the name that its own stream would have, its records as JSON texts, and the time of each
 * record. Then come its TTL (null for steps), the latest sequence value of its writer (by which a repeated append is recognized), and 1 if
 * it is closed. Last comes the job's key, or 0 if it has none, unless that is unknown (`state/format/job-key.ts`).
 *
 * A job that is parked several times has copies in several packs, and only the copy to which the queue's state points counts.
 */
import type { NewRecord, StoredRecord } from "../../../../../engine/records/record.ts";
import { decodeStateRecord, encodeStateRecord } from "../../../../coordination/state-log.ts";
import { decodeJobKey, encodeJobKey, type JobKeyColumn } from "../../../state/format/job-key.ts";
import type { InlineRecordsRow } from "../../../state/format/record.ts";

export const PARKED_STREAM_PREFIX = "parked ";

const PARKED_PACK_VERSION = 1;

export type ParkedCopy = Pick<InlineRecordsRow, "name" | "texts" | "timesMs" | "ttlSeconds" | "streamSeq" | "isClosed" | "jobKey">;

/** A decoded pack. The key is the `name` of each copy. */
export type ParkedPack = ReadonlyMap<string, ParkedCopy>;

type StoredStream = [
  name: string,
  texts: readonly string[],
  timesMs: readonly number[],
  ttlSeconds: number | null,
  streamSeq: string | null,
  isClosed: 0 | 1,
  ...JobKeyColumn,
];

/** The name ends with "-0" because the cleanup after a queue's delete expects a hyphen and a number, as the queue's other streams have. */
export function parkedStreamName(queueId: number): string {
  return `${PARKED_STREAM_PREFIX}${queueId.toString(36)}-0`;
}

export function encodeParkedPack(copies: readonly ParkedCopy[]): NewRecord {
  const streams = copies.map(({ name, texts, timesMs, ttlSeconds, streamSeq, isClosed, jobKey }): StoredStream => {
    return [name, texts, timesMs, ttlSeconds, streamSeq, isClosed ? 1 : 0, ...encodeJobKey(jobKey)];
  });
  return { key: null, headers: [], body: encodeStateRecord(PARKED_PACK_VERSION, { streams }) };
}

/** Throws `incompatible` or `corrupt`. */
export function decodeParkedPack({ offset, body }: StoredRecord, streamName: string): ParkedPack {
  const { streams } = decodeStateRecord<{ streams: StoredStream[] }>(PARKED_PACK_VERSION, body, `record ${offset} of ${streamName}`);
  const pack = new Map<string, ParkedCopy>();
  for (const [name, texts, timesMs, ttlSeconds, streamSeq, isClosed, jobKey] of streams) {
    pack.set(name, { name, texts, timesMs, ttlSeconds, streamSeq, isClosed: isClosed === 1, jobKey: decodeJobKey(jobKey) });
  }
  return pack;
}

/**
 * Returns the row that puts the copy back into the queue's state ("inline"). `beganAtMs` is the time from which it counts as inline, which
 * decides when it is parked again. `from: 0` replaces any earlier rows, and `wantsStream: false` says that no real stream is being created.
 */
export function inlineRowOf(copy: ParkedCopy, beganAtMs: number): InlineRecordsRow {
  return { kind: "records", ...copy, from: 0, beganAtMs, wantsStream: false };
}
