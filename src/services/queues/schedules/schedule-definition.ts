/**
 * Converts a schedule between three forms: the request that sets it, its stored form, and the job that it sends at each due time (a
 * tick). The stored form is JSON, so its bytes are in base64.
 */
import type { NewRecord } from "../../../engine/records/record.ts";
import { MESSAGE_HEADERS, TICK_HEADERS } from "../../../wire/queue-settings.ts";
import { sizeOf } from "../../topics/segments/merge-runs.ts";
import type { QueueContext } from "../core/context.ts";
import { type Addressee, addressTo } from "../definitions/addressee.ts";
import type { Schedule, ScheduleInput } from "../definitions/queue-service.ts";
import { textHeader, tickIdOf } from "../definitions/record-headers.ts";
import type { StoredSchedule } from "../state/format/record.ts";

/** The part of a schedule that a request sets. */
export type Definition = Omit<StoredSchedule, "nextAtMs" | "lastAtMs" | "cost">;

const toText = (bytes: Uint8Array | null): string | null => bytes?.toBase64() ?? null;
const toBytes = (text: string | null): Uint8Array | null => (text === null ? null : Uint8Array.fromBase64(text));

export function toDefinition({ name, timing, record }: ScheduleInput): Definition {
  const headers = record.headers.map((header) => ({ name: header.name, value: toText(header.value) }));
  return { name, timing, sizeBytes: sizeOf(record), key: toText(record.key), headers, body: toText(record.body) };
}

/** Whether both send the same job at the same times. Their names are not compared. */
export function isSameDefinition(left: Definition, right: Definition): boolean {
  return Bun.deepEquals([left.timing, left.key, left.headers, left.body], [right.timing, right.key, right.headers, right.body]);
}

function toRecord({ key, headers, body }: Definition): NewRecord {
  return { key: toBytes(key), headers: headers.map(({ name, value }) => ({ name, value: toBytes(value) })), body: toBytes(body) };
}

export function toSchedule(schedule: StoredSchedule): Schedule {
  const { name, timing, nextAtMs, lastAtMs } = schedule;
  return { name, timing, nextAtMs, lastAtMs, record: toRecord(schedule) };
}

/**
 * Returns the job of one tick, with an id by which the queue drops a duplicate. Ticks are appended in batches, which are repeated after a
 * failure. If the schedule has got another key by then, the repeat may go to another partition, which stores the job a second time.
 */
export function toTickRecord(
  { queue, queueId, state }: Pick<QueueContext, "queue" | "queueId" | "state">,
  definition: Definition,
  atMs: number,
): NewRecord {
  const { name } = definition;
  const { source } = state.config.settings;
  return withTickHeaders(toRecord(definition), { source, queue, name, atMs, id: tickIdOf(queueId, atMs, name) });
}

interface Tick extends Addressee {
  /** The schedule's name. */
  readonly name: string;
  readonly atMs: number;
  readonly id: string;
}

export function withTickHeaders(record: NewRecord, tick: Tick): NewRecord {
  const added = [
    textHeader(TICK_HEADERS.name, tick.name),
    textHeader(TICK_HEADERS.time, tick.atMs),
    textHeader(MESSAGE_HEADERS.messageId, tick.id),
  ];
  return addressTo(tick, { ...record, headers: [...record.headers, ...added] });
}
