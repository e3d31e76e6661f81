/**
 * Appends the ticks of a queue's schedules to its source.
 *
 * Invariants:
 * - Each tick is appended once. A batch of ticks is stored together with their schedules' next times, and then appended by an idempotent
 *   producer whose epoch is the batch's number. A new coordinator repeats the batch, and the source recognizes the repeat.
 * - The view marks a queue before it has a schedule, so that some node loads it without a request.
 */
import type { NewRecord } from "../../../engine/records/record.ts";
import { sleep } from "../../../lib/clock.ts";
import { invalidBody, isPicoError, PicoError, unavailable } from "../../../lib/errors.ts";
import { KIB, MIB, RECORD_HEADERS_MAX } from "../../../lib/limits.ts";
import { isCompacted } from "../../../metadata/commands/stream-options.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import { enableFeature } from "../../../metadata/log/enable-feature.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { toRejection } from "../../../wire/error-table.ts";
import { MESSAGE_HEADERS, TICK_HEADERS } from "../../../wire/queue-settings.ts";
import { streamsOf } from "../../cluster/units.ts";
import { sizeOf } from "../../topics/segments/merge-runs.ts";
import { hasSchedules } from "../directory.ts";
import { textHeader, tickIdOf } from "../message-format.ts";
import type { QueueContext } from "../messages/context.ts";
import type { Schedule, ScheduleInput } from "../queue-service.ts";
import { latestTick, tickAfter } from "../schedule-timing.ts";
import type { StoredSchedule } from "../state/record-format.ts";

const SCHEDULES_MAX = 10_000;
const MESSAGE_BYTES_MAX = 64 * KIB;
const TOTAL_BYTES_MAX = 16 * MIB;
const BATCH_TICKS = 100;
const RETRY_MS = 500;
const RESERVED_HEADERS: readonly string[] = [...Object.values(TICK_HEADERS), ...Object.values(MESSAGE_HEADERS)];

export class Scheduler {
  /** Why the last append failed, or null if it did not. */
  failure: string | null = null;
  #isSending = false;
  #markingCount = 0;

  constructor(
    private readonly context: QueueContext,
    private readonly metadata: Metadata,
  ) {}

  async put({ name, timing, record }: ScheduleInput): Promise<Schedule & { readonly isNew: boolean }> {
    const { state, clock, nowMs, store } = this.context;
    const { byName } = state.schedules;
    const sizeBytes = sizeOf(record);
    this.#checkMessage(record, sizeBytes);
    await enableFeature(this.metadata, "queueSchedules", clock);
    // Even if the view has the mark, because its removal may be in flight.
    if (byName.size === 0) await this.#mark(true);
    const others = [...byName.values()].filter((other) => other.name !== name);
    if (others.length >= SCHEDULES_MAX || others.reduce((sum, other) => sum + other.sizeBytes, sizeBytes) > TOTAL_BYTES_MAX) {
      throw new PicoError("conflict", `a queue can have ${SCHEDULES_MAX} schedules with ${TOTAL_BYTES_MAX} bytes of messages; delete some`);
    }
    const before = byName.get(name);
    const lastAtMs = before?.lastAtMs ?? null;
    const keepsTime = before !== undefined && Bun.deepEquals(before.timing, timing);
    const nextAtMs = keepsTime ? before.nextAtMs : tickAfter(timing, Math.max(nowMs(), lastAtMs ?? 0));
    const headers = record.headers.map((header) => [header.name, toText(header.value)] as const);
    const put = { name, timing, nextAtMs, lastAtMs, sizeBytes, key: toText(record.key), headers, body: toText(record.body) };
    if (!Bun.deepEquals(before, put)) state.schedules.change({ put });
    const lastRun = state.schedules.lastRuns.get(name);
    await store();
    return { ...toSchedule(put), lastRun, isNew: before === undefined };
  }

  /** A message that the source rejects would hold up the other schedules. */
  #checkMessage({ key, headers }: NewRecord, sizeBytes: number): void {
    const { view, state } = this.context;
    const headersMax = RECORD_HEADERS_MAX - RESERVED_HEADERS.length;
    const reserved = headers.find(({ name }) => RESERVED_HEADERS.includes(name));
    if (reserved !== undefined) throw invalidBody(`a schedule cannot set the header ${reserved.name}; leave it out`);
    if (headers.length > headersMax) throw invalidBody(`the message has ${headers.length} headers, a schedule's limit is ${headersMax}`);
    if (sizeBytes > MESSAGE_BYTES_MAX) throw invalidBody(`the message has ${sizeBytes} bytes, a schedule's limit is ${MESSAGE_BYTES_MAX}`);
    const needsKey = streamsOf(view, state.config.settings.source).some(({ settings }) => isCompacted(settings));
    if (needsKey && key === null) throw invalidBody("the queue's source is compacted, so the message needs a key");
  }

  async remove(name: string): Promise<boolean> {
    const { state, store } = this.context;
    const exists = state.schedules.byName.has(name);
    if (exists) state.schedules.change({ remove: name });
    await store();
    return exists;
  }

  async list(from: string, limit: number): Promise<Schedule[]> {
    const { byName, lastRuns } = this.context.state.schedules;
    const found = [...byName.values()].filter(({ name }) => name >= from);
    found.sort((left, right) => (left.name < right.name ? -1 : 1));
    const page = found.slice(0, limit).map((schedule) => ({ ...toSchedule(schedule), lastRun: lastRuns.get(schedule.name) }));
    await this.context.store();
    return page;
  }

  /** Corrects the mark in the view, which a queue loses in this way after its last schedule. */
  async keepUp(): Promise<void> {
    const { state, view, queueId, store } = this.context;
    const isWanted = state.schedules.byName.size > 0;
    if (isWanted === hasSchedules(view.streamById(queueId))) return;
    await store();
    if (this.#markingCount === 0 && isWanted === state.schedules.byName.size > 0) await this.#mark(isWanted);
  }

  async #mark(isMarked: boolean): Promise<void> {
    const { clock, queue, queueId: scopeId } = this.context;
    const proposal = this.metadata.propose({ type: "set_options", scopeId, options: { hasSchedules: isMarked || null }, retention: {} });
    this.#markingCount += 1;
    const outcome = await awaitOutcome(clock, proposal, queue).finally(() => this.#markingCount--);
    if (!outcome.applied) throw unavailable(`the schedules of queue ${JSON.stringify(queue)} cannot be changed now (${outcome.code})`);
  }

  /** Starts to send the ticks that are due. Returns when to call it again. */
  poll(nowMs: number): number {
    const { batch, nextDueAtMs } = this.context.state.schedules;
    if (!this.#isSending && (batch.ticks.length > 0 || nextDueAtMs <= nowMs)) this.context.inBackground(this.#send(nowMs));
    return this.#isSending ? Number.POSITIVE_INFINITY : nextDueAtMs;
  }

  async #send(nowMs: number): Promise<void> {
    const { state, cluster, queueId, clock, ended, store } = this.context;
    const { schedules } = state;
    this.#isSending = true;
    if (schedules.batch.ticks.length === 0) this.#beginBatch(nowMs);
    const { epoch, ticks } = schedules.batch;
    try {
      await store();
      const records = ticks.flatMap(([name, atMs]) => this.#tickRecord(name, atMs) ?? []);
      if (records.length > 0) await cluster.append(state.config.settings.source, records, { id: `pico-schedules-${queueId}`, epoch });
      this.failure = null;
    } catch (error) {
      if (!isPicoError(error)) throw error;
      // After a restore, the source may have a later batch. It then has this one too.
      this.failure = error.code === "fenced" ? null : `scheduled messages cannot be sent: ${toRejection(error).message}`;
    }
    if (this.failure === null) schedules.change({ batch: { epoch, ticks: [] } });
    else await sleep(clock, RETRY_MS, ended);
    this.#isSending = false;
    await store();
  }

  #beginBatch(nowMs: number): void {
    const { schedules } = this.context.state;
    const due = [...schedules.byName.values()].filter(({ nextAtMs }) => nextAtMs <= nowMs);
    due.sort((left, right) => left.nextAtMs - right.nextAtMs);
    const ticks = due.slice(0, BATCH_TICKS).map(({ name, timing, nextAtMs }) => {
      const lastAtMs = latestTick(timing, nextAtMs, nowMs);
      schedules.change({ advance: { name, lastAtMs, nextAtMs: tickAfter(timing, lastAtMs) } });
      return [name, lastAtMs] as const;
    });
    // The time is part of the number, so that it is not used again after a restore.
    schedules.change({ batch: { epoch: Math.max(schedules.batch.epoch + 1, nowMs), ticks } });
  }

  /** Returns null if the schedule has been deleted. The id covers a repeat that goes to another partition, because the topic has grown. */
  #tickRecord(name: string, atMs: number): NewRecord | null {
    const schedule = this.context.state.schedules.byName.get(name);
    if (schedule === undefined) return null;
    const { record } = toSchedule(schedule);
    const id = textHeader(MESSAGE_HEADERS.messageId, tickIdOf(this.context.queueId, atMs, name));
    return { ...record, headers: [...record.headers, textHeader(TICK_HEADERS.name, name), textHeader(TICK_HEADERS.time, atMs), id] };
  }
}

const toText = (bytes: Uint8Array | null): string | null => bytes?.toBase64() ?? null;
const toBytes = (text: string | null): Uint8Array | null => (text === null ? null : Uint8Array.fromBase64(text));

function toSchedule({ key, headers, body, ...schedule }: StoredSchedule): Schedule {
  const record = { key: toBytes(key), headers: headers.map(([name, value]) => ({ name, value: toBytes(value) })), body: toBytes(body) };
  return { ...schedule, record };
}
