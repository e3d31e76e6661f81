/** The requests of a queue's senders and workers, which any node serves. Their responses are reported to the checker. */
import { utf8Encoder } from "../../../src/lib/bytes.ts";
import { textHeader } from "../../../src/services/queues/message-format.ts";
import type { QueueService, Settlement } from "../../../src/services/queues/queue-service.ts";
import { JOB_HEADERS } from "../../../src/wire/jobs.ts";
import type { OutcomeChecker } from "../checkers/outcome-checker.ts";
import type { Delivery, QueueChecker, SentMessage } from "../checkers/queue-checker.ts";
import { QUEUE } from "../scenario/queue-options.ts";
import type { World } from "../world/world.ts";
import type { Client, ClientResponse, Serving } from "./client.ts";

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
    readonly checker: QueueChecker,
    readonly outcomes: OutcomeChecker,
  ) {}

  async send(sent: SentMessage, delayMs: number | null, hasId: boolean, unique: string | null = null): Promise<void> {
    // A cancel frees the id, so a repeat would be a new job.
    if (sent.requested.has("cancel")) return;
    sent.sendCount += 1;
    const body = utf8Encoder.encode(sent.label);
    const key = sent.key === null ? null : utf8Encoder.encode(sent.key);
    const uniqueHeaders = unique === null ? [] : [textHeader(JOB_HEADERS.unique, unique)];
    if (unique !== null) sent.uniqueSentMs = this.world.nowMs;
    const response = await this.ask("send", ` ${sent.label}`, (queues) =>
      queues.send(QUEUE, [{ key, body, headers: [...queues.messageHeaders(delayMs, hasId ? body : null), ...uniqueHeaders] }]),
    );
    if (response.kind === "value" && sent.sendCount === 1) sent.origin = { segmentId: 0, ...response.value };
    sent.isStored ||= response.kind === "value";
  }

  /** Returns whether the schedule is known to be stored. */
  async schedule(everyMs: number): Promise<boolean> {
    const schedule = { name: "tick", timing: { everyMs }, record: { key: null, headers: [], body: utf8Encoder.encode("tick") } };
    const response = await this.ask("schedule", ` ${everyMs}`, (queues) => queues.putSchedule(QUEUE, schedule));
    if (response.kind === "value" && response.value.lastAtMs !== null) this.checker.sawTick(response.value.lastAtMs);
    return response.kind === "value";
  }

  /** Settles the verdicts in the same request. */
  async receive(max: number, waitMs: number, verdicts: readonly Verdict[] = []): Promise<Delivery[]> {
    const requestedMs = this.world.nowMs;
    const request = { max, waitMs, leaseMs: null, isolatesSuspects: true, settle: this.#settlementOf(verdicts) };
    const response = await this.ask("receive", detailOf(verdicts), (queues, signal) => queues.receive(QUEUE, request, signal));
    if (response.kind !== "value") return [];
    this.#noteAcks(verdicts, response.value.stale);
    return response.value.messages.map((message) => this.checker.sawDelivered(message, requestedMs));
  }

  async settle(verdicts: readonly Verdict[]): Promise<void> {
    const settlement = this.#settlementOf(verdicts);
    const response = await this.ask("settle", detailOf(verdicts), (queues) => queues.settle(QUEUE, settlement));
    if (response.kind === "value") this.#noteAcks(verdicts, response.value);
  }

  async extend(delivery: Delivery): Promise<void> {
    const requestedMs = this.world.nowMs;
    const { receipt, leaseMs } = delivery.message;
    const response = await this.ask("extend", ` ${receipt}`, (queues) => queues.settle(QUEUE, { extend: [{ receipt, leaseMs }] }));
    if (response.kind === "value" && response.value.length === 0) delivery.heldUntilMs = requestedMs + leaseMs;
  }

  #settlementOf(verdicts: readonly Verdict[]): Settlement {
    const endings = { ack: "ack", release: "release", snooze: "release", retry: "fail", reject: "fail" } as const;
    for (const [delivery, action] of verdicts) this.checker.noteEnding(delivery, endings[action]);
    const receipts = (wanted: Verdict[1]) => verdicts.flatMap(([{ message }, action]) => (action === wanted ? [message.receipt] : []));
    const failures = (wanted: Verdict[1]) => receipts(wanted).map((receipt) => ({ receipt, error: wanted }));
    const snooze = receipts("snooze").map((receipt) => ({ receipt, delayMs: SNOOZE_MS }));
    return { ack: receipts("ack"), release: receipts("release"), snooze, retry: failures("retry"), reject: failures("reject") };
  }

  #noteAcks(verdicts: readonly Verdict[], stale: readonly string[]): void {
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

function detailOf(verdicts: readonly Verdict[]): string {
  return verdicts.map(([{ message }, action]) => ` ${action} ${message.receipt}`).join();
}
