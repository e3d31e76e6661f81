/**
 * Checks that each job of a key is taken once or runs once, in order, and that no wait for the next job times out before a message.
 *
 * Requests overlap and responses are lost, so the checker uses only what is certain. A message comes before another if its send was
 * acknowledged before the other's began. And a message was still waiting at the start of a request whose response offers it, or has its
 * first delivery.
 */
import type { JobStep } from "../../../src/wire/jobs.ts";
import type { World } from "../world/world.ts";

export interface Message {
  readonly label: string;
  readonly key: string;
  /** A body that is not JSON is never offered, and a worker declines an invalid one. */
  readonly kind: "json" | "text" | "invalid";
  /** The handler that gets this message waits for the next much longer than a run lasts, so it must be woken. */
  readonly expectsReply: boolean;
  readonly sentAtMs: number;
  acknowledged?: { readonly atMs: number; readonly ref: string; readonly timestampMs: number };
  /** When a worker has first seen it run, or in the steps of a taker. */
  handledAtMs?: number;
  hasRun?: true;
  takenBy?: { readonly taker: Message; readonly turn: number; readonly seenAtMs: number };
  mayBeCancelled?: true;
  isCancelled?: true;
  succeededAtMs?: number;
}

interface Timeout {
  readonly taker: Message;
  readonly askedAtMs: number;
  readonly respondedAtMs: number;
  /** By the server's clock. */
  readonly untilMs: number;
}

/** Every message of such a key can be taken and has no delay, and none of its jobs dies. So nothing holds a message up. */
export function isPlainKey(key: string): boolean {
  return key.startsWith("plain");
}

export class ConversationChecker {
  readonly messages = new Map<string, Message>();
  /** By key, the message that a worker has most recently seen for the first time. */
  readonly lastHandled = new Map<string, Message>();
  readonly #timeouts: Timeout[] = [];

  constructor(
    private readonly world: World,
    private readonly clockErrorMs: () => number,
  ) {}

  plan(key: string, kind: Message["kind"], expectsReply: boolean): Message {
    const message = { label: `${key} ${this.messages.size}`, key, kind, expectsReply, sentAtMs: this.world.nowMs };
    this.messages.set(message.label, message);
    return message;
  }

  byLabel(label: unknown): Message {
    const message = this.messages.get(String(label));
    if (message === undefined) throw this.world.failed(`the message ${label} was never sent`);
    return message;
  }

  sawDelivery(job: Message, askedAtMs: number, isFirst: boolean): void {
    const { world } = this;
    world.check(job.takenBy === undefined, () => `${job.label} runs, although ${job.takenBy?.taker.label} has taken it`);
    world.check(askedAtMs <= (job.succeededAtMs ?? askedAtMs), () => `${job.label} runs again after its success`);
    if (isFirst) this.#sawWaiting(job, askedAtMs);
    job.hasRun = true;
    this.#noteHandled(job);
  }

  sawOffer(taker: Message, message: Message, askedAtMs: number): void {
    const subject = `${taker.label} is offered ${message.label}`;
    this.world.check(message.key === taker.key && message.kind !== "text", () => `${subject}, which it cannot take`);
    this.world.check(askedAtMs <= (message.handledAtMs ?? askedAtMs), () => `${subject}, which has been taken or has run`);
    this.#sawWaiting(message, askedAtMs);
  }

  /** `records` are all that the taker had at some moment after `askedAtMs`. */
  sawRecords(taker: Message, records: readonly JobStep[], askedAtMs: number): void {
    const taken = records.filter(({ took }) => took !== undefined).map((signal) => this.#sawTaken(taker, signal));
    for (const message of this.messages.values()) {
      if (message.takenBy?.taker !== taker) continue;
      const { turn, seenAtMs } = message.takenBy;
      this.world.check(seenAtMs >= askedAtMs || taken.includes(message), () => `${taker.label} has lost its message ${message.label}`);
      const overtaken = taken.find((other) => comesBefore(other, message) && (other.takenBy?.turn ?? 0) > turn);
      this.world.check(overtaken === undefined, () => `${taker.label} gets ${message.label} before ${overtaken?.label}`);
    }
  }

  sawTimeout(timeout: Timeout): void {
    if (isPlainKey(timeout.taker.key)) this.#timeouts.push(timeout);
  }

  sawCancel(message: Message): void {
    message.isCancelled = true;
    this.#checkNotBoth(message);
  }

  /** Returns the acknowledged messages that no worker has seen, and that may not have been cancelled. */
  unhandled(): Message[] {
    return [...this.messages.values()].filter((each) => each.acknowledged && each.handledAtMs === undefined && !each.mayBeCancelled);
  }

  /** A taker that is cancelled may have a message that its worker has never seen. */
  mayHaveUnseenTaker({ key }: Message): boolean {
    return this.messages.values().some((each) => each.key === key && each.hasRun && each.mayBeCancelled);
  }

  #sawTaken(taker: Message, { name, value, took }: JobStep): Message {
    const { world } = this;
    const message = this.byLabel((value as { label?: string } | undefined)?.label);
    const turn = Number(/\d+/.exec(name)?.[0]);
    const subject = `${taker.label} has taken ${message.label} in turn ${turn}`;
    world.check(message.key === taker.key && message.kind === "json", () => `${subject}, but must not`);
    world.check(took === (message.acknowledged?.ref ?? took), () => `${subject}, under the reference ${took}`);
    world.check(message.hasRun === undefined, () => `${subject}, although that has run`);
    if (message.takenBy === undefined) world.trace.count("conversation takes a message");
    message.takenBy ??= { taker, turn, seenAtMs: world.nowMs };
    const first = message.takenBy;
    world.check(first.taker === taker && first.turn === turn, () => `${subject}, and so has ${first.taker.label} in turn ${first.turn}`);
    this.#checkNotBoth(message);
    this.#noteHandled(message);
    return message;
  }

  #checkNotBoth({ label, isCancelled, takenBy }: Message): void {
    this.world.check(!isCancelled || takenBy === undefined, () => `${label} was cancelled, but ${takenBy?.taker.label} has taken it`);
  }

  #noteHandled(message: Message): void {
    if (message.handledAtMs !== undefined) return;
    message.handledAtMs = this.world.nowMs;
    this.lastHandled.set(message.key, message);
  }

  #sawWaiting(message: Message, atMs: number): void {
    const { world } = this;
    const { key, label, acknowledged } = message;
    const later = this.messages
      .values()
      .find((each) => each.key === key && comesBefore(message, each) && (each.handledAtMs ?? atMs) < atMs);
    world.check(later === undefined, () => `${later?.label} was handled before ${label}`);
    if (acknowledged === undefined) return;
    const inTimeMs = acknowledged.timestampMs + this.clockErrorMs();
    const isTooEarly = ({ taker, askedAtMs, respondedAtMs, untilMs }: Timeout): boolean =>
      taker.key === key && taker !== message && acknowledged.atMs < askedAtMs && respondedAtMs < atMs && inTimeMs < untilMs;
    const timeout = this.#timeouts.find(isTooEarly);
    world.check(timeout === undefined, () => `a wait of ${timeout?.taker.label} has timed out before ${label}`);
  }
}

function comesBefore(first: Message, second: Message): boolean {
  return first.acknowledged !== undefined && first.acknowledged.atMs < second.sentAtMs;
}
