/** The requests of a queue's senders and workers, which any node serves. Their responses are reported to the checker. */
import { utf8Encoder } from "../../../src/lib/bytes.ts";
import type { LeasedJob, QueueService, Settlement } from "../../../src/services/queues/definitions/queue-service.ts";
import { textHeader } from "../../../src/services/queues/definitions/record-headers.ts";
import { JOB_HEADERS } from "../../../src/wire/jobs.ts";
import { QUEUE_SETTINGS } from "../../../src/wire/queue-settings.ts";
import type { FairnessChecker } from "../checkers/fairness-checker.ts";
import type { KeyLimitChecker } from "../checkers/key-limit-checker.ts";
import type { OutcomeChecker } from "../checkers/outcome-checker.ts";
import type { Delivery, QueueChecker, SentMessage } from "../checkers/queue-checker.ts";
import type { QueueNames } from "../scenario/queue-options.ts";
import type { World } from "../world/world.ts";
import type { Client, ClientResponse, Serving } from "./client.ts";
import type { UnusedResponses } from "./unused-responses.ts";

/** What a worker does with a message. */
export type Verdict = readonly [delivery: Delivery, action: "ack" | "retry" | "reject" | "release" | "snooze"];

export type QueueOperation<T> = (queues: QueueService, signal: AbortSignal, serving: Serving) => Promise<T>;

const SNOOZE_MS = 1500;
const TIMEOUT_MS = 10_000;
/** The limit for requests after the faults have ended. Reading many small, uncached objects is slow. */
const LAST_TIMEOUT_MS = 120_000;

export class QueueRequests {
  /** The other actors wait for it. */
  isCreated = false;

  constructor(
    private readonly world: World,
    private readonly client: Client,
    readonly names: QueueNames,
    readonly checker: QueueChecker,
    readonly outcomes: OutcomeChecker,
    readonly fairness: FairnessChecker,
    private readonly keyLimits: KeyLimitChecker,
  ) {}

  async send(sent: SentMessage, delayMs: number | null, hasId: boolean, unique: string | null = null): Promise<void> {
    // A cancel or a death frees the id, so a repeat would be a new job.
    if (sent.requested.has("cancel") || sent.mayBeDead) return;
    sent.sendCount += 1;
    sent.hasId = hasId;
    const body = utf8Encoder.encode(sent.label);
    const key = sent.key === null ? null : utf8Encoder.encode(sent.key);
    const headers = unique === null ? [] : [textHeader(JOB_HEADERS.unique, unique)];
    if (sent.priority !== 0) headers.push(textHeader(JOB_HEADERS.priority, String(sent.priority)));
    // Only a reject may kill such a job, so that none dies while a repeat is on its way.
    if (hasId) headers.push(textHeader(JOB_HEADERS.attemptsMax, String(QUEUE_SETTINGS.attemptsMax.type.max)));
    if (unique !== null) sent.uniqueSentMs = this.world.nowMs;
    const response = await this.ask("send", ` ${sent.label}`, (queues) =>
      queues.send(this.names.queue, [{ key, body, headers: [...queues.messageHeaders(delayMs, hasId ? body : null), ...headers] }]),
    );
    if (response.kind === "value" && sent.sendCount === 1) sent.origin = { segmentId: 0, ...response.value };
    sent.isStored ||= response.kind === "value";
  }

  /** Call it for a message that is stored with an id. */
  async lookUpId(sent: SentMessage): Promise<void> {
    const response = await this.ask("find by id", ` ${sent.label}`, (queues) => queues.jobs(this.names.queue).findById(sent.label));
    if (response.kind === "value") this.checker.sawIdLookup(sent, response.value);
  }

  /** Returns whether the schedule is known to be stored. */
  async schedule(everyMs: number): Promise<boolean> {
    const schedule = { name: "tick", timing: { everyMs }, record: { key: null, headers: [], body: utf8Encoder.encode("tick") } };
    const response = await this.ask("schedule", ` ${everyMs}`, (queues) => queues.putSchedule(this.names.queue, schedule));
    if (response.kind === "value" && response.value.lastAtMs !== null) this.checker.sawTick(response.value.lastAtMs);
    return response.kind === "value";
  }

  /** Settles the verdicts in the same request. Without `unused`, the request has no id, like that of a released worker. */
  async receive(max: number, waitMs: number, verdicts: readonly Verdict[] = [], unused?: UnusedResponses): Promise<Delivery[]> {
    const requestedMs = this.world.nowMs;
    const settle = { ...this.#settlementOf(verdicts), ...unused?.report() };
    const request = { max, waitMs, leaseMs: null, isolatesSuspects: true, settle, requestId: unused?.nextId() };
    const response = await this.ask("receive", detailOf(verdicts), (queues, signal) => queues.receive(this.names.queue, request, signal));
    if (response.kind !== "value") {
      if (response.kind !== "unreachable") unused?.noteLost(request.requestId);
      return [];
    }
    this.noteAcks(verdicts, response.value.stale);
    unused?.noteReported(settle, response.value.stale);
    if (unused?.drops(request.requestId, response.value.messages)) return [];
    return this.noteReceived(response.value.messages, requestedMs);
  }

  /** Takes all of this queue's messages in one response. */
  noteReceived(messages: readonly LeasedJob[], requestedMs: number): Delivery[] {
    const deliveries = messages.map((message) => this.checker.sawDelivered(message, requestedMs));
    this.fairness.sawResponse(deliveries, requestedMs);
    for (const delivery of deliveries) this.keyLimits.sawDelivered(delivery);
    return deliveries;
  }

  async setFair(fair: boolean): Promise<void> {
    this.fairness.noteChangeRequested();
    const response = await this.ask("update", ` fair ${fair}`, (queues) => queues.update(this.names.queue, { fair }));
    this.fairness.sawChange(fair, response.kind);
  }

  async pauseKey(key: string, forMs: number): Promise<void> {
    const requestedMs = this.world.nowMs;
    const response = await this.ask("pause key", ` ${key} ${forMs}`, (queues) => queues.pauseKey(this.names.queue, key, forMs));
    if (response.kind === "value") this.keyLimits.sawPause(key, forMs, requestedMs);
  }

  async resumeKey(key: string): Promise<void> {
    this.keyLimits.noteResumeRequested(key);
    const response = await this.ask("resume key", ` ${key}`, (queues) => queues.pauseKey(this.names.queue, key, 0));
    if (response.kind === "lost" || response.kind === "rejected") this.keyLimits.noteResumeInDoubt(key);
  }

  /** Sends verdicts whose first request may have been applied, so a stale receipt says nothing. */
  async settleAgain(verdicts: readonly Verdict[]): Promise<void> {
    const settlement = this.#settlementOf(verdicts);
    const response = await this.ask("settle again", detailOf(verdicts), (queues) => queues.settle(this.names.queue, settlement));
    if (response.kind !== "value") return;
    const applied = verdicts.filter(([{ message }]) => !response.value.includes(message.receipt));
    this.noteAcks(applied, []);
  }

  async settle(verdicts: readonly Verdict[]): Promise<void> {
    const settlement = this.#settlementOf(verdicts);
    const response = await this.ask("settle", detailOf(verdicts), (queues) => queues.settle(this.names.queue, settlement));
    if (response.kind === "value") this.noteAcks(verdicts, response.value);
  }

  async extend(delivery: Delivery): Promise<void> {
    const requestedMs = this.world.nowMs;
    const { receipt, leaseMs } = delivery.message;
    const response = await this.ask("extend", ` ${receipt}`, (queues) =>
      queues.settle(this.names.queue, { extend: [{ receipt, leaseMs }] }),
    );
    if (response.kind === "value" && response.value.length === 0) delivery.heldUntilMs = requestedMs + leaseMs;
  }

  #settlementOf(verdicts: readonly Verdict[]): Settlement {
    this.noteEndings(verdicts);
    return toSettlement(verdicts);
  }

  /** Call it before the verdicts are sent. */
  noteEndings(verdicts: readonly Verdict[]): void {
    const endings = { ack: "ack", release: "release", snooze: "snooze", retry: "fail", reject: "fail" } as const;
    for (const [delivery, action] of verdicts) this.checker.noteEnding(delivery, endings[action]);
  }

  noteAcks(verdicts: readonly Verdict[], stale: readonly string[]): void {
    for (const [delivery, action] of verdicts)
      if (action === "ack") this.checker.sawAck(delivery, stale.includes(delivery.message.receipt));
  }

  ask<T>(what: string, detail: string, operate: QueueOperation<T>): Promise<ClientResponse<T>> {
    return askQueues(this.world, this.client, what, detail, operate);
  }
}

/** Sends a request to any node. If the client stops waiting, the node sees its connection close. */
export async function askQueues<T>(
  world: World,
  client: Client,
  what: string,
  detail: string,
  operate: QueueOperation<T>,
): Promise<ClientResponse<T>> {
  const connection = new AbortController();
  const reached: Serving[] = [];
  const serve = (serving: Serving): Promise<T> => {
    reached.push(serving);
    return operate(serving.queues, connection.signal, serving);
  };
  const timeoutMs = world.faultsOn ? TIMEOUT_MS : LAST_TIMEOUT_MS;
  const subject = { name: "", detail, isUnrouted: true };
  const response = await client.ask(`queue ${what}`, subject, (_service, _topics, serving) => serve(serving), timeoutMs);
  if (response.kind === "lost") reached.at(-1)?.process.deliver(() => connection.abort());
  return response;
}

export function toSettlement(verdicts: readonly Verdict[]): Settlement {
  const receipts = (wanted: Verdict[1]) => verdicts.flatMap(([{ message }, action]) => (action === wanted ? [message.receipt] : []));
  const failures = (wanted: Verdict[1]) => receipts(wanted).map((receipt) => ({ receipt, error: wanted }));
  const snooze = receipts("snooze").map((receipt) => ({ receipt, delayMs: SNOOZE_MS }));
  return { ack: receipts("ack"), release: receipts("release"), snooze, retry: failures("retry"), reject: failures("reject") };
}

export function detailOf(verdicts: readonly Verdict[]): string {
  return verdicts.map(([{ message }, action]) => ` ${action} ${message.receipt}`).join();
}
