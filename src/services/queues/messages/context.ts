/** What the parts of one queue's coordinator share. */
import type { StoredRecord } from "../../../engine/records/record.ts";
import type { Clock } from "../../../lib/clock.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import type { View } from "../../../metadata/state/view.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import type { OwnerCall } from "../../cluster/owner-calls.ts";
import { fromDeadLetter, scheduleOf, wantsOutput } from "../message-format.ts";
import type { QueueInfo, SentMessage } from "../queue-service.ts";
import { originOfEntry } from "../state/endings.ts";
import type { Entry } from "../state/entries.ts";
import type { JobTraits } from "../state/record-format.ts";
import type { MessageStatus, QueueState } from "../state/state.ts";
import type { Records } from "./records.ts";

/** One object serves all such jobs, so that consecutive ones share a row. */
const ONLY_OUTPUT: JobTraits = { hasOutput: true };

/** For each stream that a queue reads, the lowest offset that it has not durably settled. */
export type Floors = readonly (readonly [streamId: number, offset: number])[];

/** The calls that a coordinator makes to those of other queues. */
export interface OtherQueues {
  readonly info: OwnerCall<[], QueueInfo>;
  readonly floors: OwnerCall<[], Floors>;
  readonly statuses: OwnerCall<[streamId: number, offsets: number[]], MessageStatus[]>;
  readonly discard: OwnerCall<[streamId: number, offsets: number[]], void>;
}

export interface QueueContext {
  readonly queue: string;
  readonly queueId: number;
  readonly clock: Clock;
  readonly view: View;
  readonly state: QueueState;
  readonly cluster: ClusterStreams;
  readonly records: Records;
  /** Aborts when the coordinator ends. */
  readonly ended: AbortSignal;
  /** The cluster's time, by which records get their timestamps too. */
  nowMs(): number;
  /** Writes what has changed, and resolves when the state is durable and known to be current. Ends the coordinator if it is not. */
  store(): Promise<void>;
  /** Call it after a change of the state that no request follows up, such as a message that has become ready or dead. */
  react(): void;
  /** Runs work that no request waits for. A `PicoError` is dropped, so the work must be tried again by some later event. */
  inBackground(work: Promise<unknown>): void;
}

export function parsePageCursor(cursor: string | null): [streamId: number, offset: number] {
  const [, streamId, offset] = /^(\d{1,15})-(\d{1,15})$/.exec(cursor ?? "0-0") ?? [];
  if (streamId === undefined) throw invalidField("parameter", "cursor", "the next field of the previous response", cursor ?? "");
  return [Number(streamId), Number(offset)];
}

/** The record of a redriven entry is a dead letter. */
export function messageOfEntry({ state, view }: QueueContext, { streamId }: Pick<Entry, "streamId">, record: StoredRecord): SentMessage {
  if (state.cursors.get(streamId)?.end === null) return { record, segmentId: view.streamById(streamId)?.segment?.segmentId ?? null };
  const letter = fromDeadLetter(record);
  return { record: letter.record, segmentId: letter.segmentId };
}

/** Notes on the entry what the queue must know when its job ends. `stored` is the record at the entry's position. */
export function noteOrigin({ state, queueId }: QueueContext, entry: Entry, stored: StoredRecord): void {
  entry.sentAtMs = stored.timestampMs;
  // Most jobs end here. A dead letter always has headers.
  if (stored.headers.length === 0) return;
  const letter = state.cursors.get(entry.streamId)?.end === null ? null : fromDeadLetter(stored);
  const record = letter?.record ?? stored;
  const hasOutput = wantsOutput(record);
  const schedule = scheduleOf(queueId, record);
  entry.sentAtMs = record.timestampMs;
  if (schedule === null && letter === null) {
    entry.traits = hasOutput ? ONLY_OUTPUT : null;
    return;
  }
  entry.traits = {
    ...(hasOutput && { hasOutput }),
    ...(schedule !== null && { schedule }),
    ...(letter !== null && { sentTo: [letter.segmentId ?? 0, record.offset] }),
  };
}

/** Removes an entry whose record is gone. */
export function removeMissing(context: QueueContext, entry: Entry): void {
  const { state } = context;
  const origin = entry.traits?.hasOutput === true ? originOfEntry(state, entry) : null;
  state.entries.remove(entry);
  noteMissing(context, entry);
  if (origin !== null) state.notices.push({ origin, cause: "lost" });
}

/** Call it for a message whose record is gone. One that compaction has removed counts as settled, and any other as lost. */
export function noteMissing({ state, view }: QueueContext, { streamId, offset }: Pick<Entry, "streamId" | "offset">): void {
  if (offset < (liveEntry(view, streamId)?.startOffset ?? Number.POSITIVE_INFINITY)) state.noteLost(1);
}
