/**
 * A worker's leases, from the delivery of a message until the queue has its outcome. Asks for their extension, and notices their loss.
 *
 * It also remembers each success until the queue has accepted it. A handler that blocks the event loop beyond its lease would otherwise
 * succeed too late in every attempt.
 */
import { LruMap } from "../../../lib/collections/lru-map.ts";
import type { ClientClock, ClientTimer } from "../../core/environment.ts";
import { errorWithoutStack } from "../core/error-text.ts";
import { JobWarning, QueueMessage } from "../core/message.ts";
import type { QueueSettlement } from "../core/routes.ts";
import { WORK_CONCURRENCY_MAX } from "./work-options.ts";

/** A lease is extended once this share of it has passed, which leaves the rest to outlast a failover. */
const EXTEND_SHARE = 1 / 4;
const CHECKS_PER_LEASE = 10;
const EXPIRED = "the lease expired before it could be extended";
const LOST = "the lease was lost";

export interface Extension {
  readonly receipt: string;
  readonly leaseMs: number;
}

interface Lease {
  readonly message: QueueMessage;
  startedAtMs: number;
  /** The attempt as the queue counts it now. */
  attempt: number;
  /** True while an extension is on its way, and for good once the server has refused one. */
  isExtending: boolean;
  /** `writing` lasts from the end of the handler until the job's output is stored, and `settling` until the queue has the outcome. */
  phase: "running" | "writing" | "settling";
  /** Whether the server has said that the lease is over. */
  isRefused: boolean;
  /** Why it was lost. A lease that the server ends before its time belongs to a job that was `removed`. */
  loss: "expired" | "removed" | null;
}

export interface LeasesDeps {
  readonly clock: ClientClock;
  readonly extend: (extension: Extension) => void;
  /** Called at most once for each lease. */
  readonly onLost: (error: Error, message: QueueMessage) => void;
}

export class Leases {
  readonly #byReceipt = new Map<string, Lease>();
  /** The attempt in which each message succeeded. */
  readonly #successes = new LruMap<string, number>(2 * WORK_CONCURRENCY_MAX);
  /** One timer serves all leases, because most handlers end long before it fires. */
  #check: { readonly timer: ClientTimer; readonly intervalMs: number } | null = null;

  constructor(private readonly deps: LeasesDeps) {}

  get count(): number {
    return this.#byReceipt.size;
  }

  /** Yields the messages whose handlers are running, unless the server has said that their leases are over. */
  *runningMessages(): Generator<QueueMessage> {
    for (const { message, phase, isRefused } of this.#byReceipt.values()) if (phase === "running" && !isRefused) yield message;
  }

  add(message: QueueMessage): void {
    const startedAtMs = this.deps.clock.monotonicMs();
    this.#byReceipt.set(message.receipt, {
      message,
      startedAtMs,
      attempt: message.attempt,
      isExtending: false,
      phase: "running",
      isRefused: false,
      loss: null,
    });
    this.#checkWithin(message.leaseMs / CHECKS_PER_LEASE);
  }

  /** Whether an earlier attempt succeeded in this worker. A redrive starts again at the first attempt, and so runs the message again. */
  hasSucceeded(message: QueueMessage): boolean {
    const identity = identityOf(message);
    if (message.attempt > (this.#successes.get(identity) ?? message.attempt)) return true;
    this.#successes.delete(identity);
    return false;
  }

  isRefused({ receipt }: QueueMessage): boolean {
    return this.#byReceipt.get(receipt)?.isRefused === true;
  }

  isRemoved({ receipt }: QueueMessage): boolean {
    return this.#byReceipt.get(receipt)?.loss === "removed";
  }

  /** Call it if the outcome has to wait for the job's output. A loss of the lease then no longer aborts the message's signal. */
  endHandler({ receipt }: QueueMessage): void {
    const lease = this.#byReceipt.get(receipt);
    if (lease !== undefined) this.#moveTo(lease, "writing");
  }

  /** Call it when the outcome is known. */
  finish(message: QueueMessage, isSuccess: boolean): void {
    const lease = this.#byReceipt.get(message.receipt);
    if (lease === undefined) return;
    this.#moveTo(lease, "settling");
    if (isSuccess) this.#successes.set(identityOf(message), lease.attempt);
  }

  /** Call it if the delivery has stored a step. The queue then counts it as the job's first attempt. */
  noteProgress({ receipt }: QueueMessage): void {
    const lease = this.#byReceipt.get(receipt);
    if (lease !== undefined) lease.attempt = 1;
  }

  /** Notices an expiry without waiting for the timer. */
  checkNow({ receipt }: QueueMessage): void {
    const lease = this.#byReceipt.get(receipt);
    if (lease?.phase === "running" && this.#hasRunOut(lease)) this.#expire(lease, EXPIRED);
  }

  /** Call it if the server has called the receipt stale in its response to a report, a step or a check. */
  noteStale({ receipt }: QueueMessage): void {
    const lease = this.#byReceipt.get(receipt);
    if (lease !== undefined && lease.phase !== "settling") this.#noteRefusal(lease);
  }

  /** Takes the response to a request that was sent at `sentAtMs`. In a repeat, an acknowledgement may be stale because it has worked. */
  confirm({ extend = [], ack = [] }: QueueSettlement, stale: ReadonlySet<string>, sentAtMs: number, isRepeat: boolean): void {
    for (const { receipt } of extend) {
      const lease = this.#byReceipt.get(receipt);
      if (lease === undefined) continue;
      if (!stale.has(receipt)) Object.assign(lease, { startedAtMs: sentAtMs, isExtending: false });
      else if (lease.phase !== "settling") this.#noteRefusal(lease);
    }
    for (const receipt of ack) {
      const lease = this.#byReceipt.get(receipt);
      if (lease === undefined) continue;
      if (!stale.has(receipt)) this.#successes.delete(identityOf(lease.message));
      else if (!isRepeat) this.#noteRefusal(lease);
    }
  }

  /** Call it once the request with these outcomes has succeeded or been given up. */
  remove({ ack = [], release = [], retry = [], reject = [], snooze = [] }: QueueSettlement): void {
    for (const receipt of [...ack, ...release]) this.#byReceipt.delete(receipt);
    for (const { receipt } of [...retry, ...reject, ...snooze]) this.#byReceipt.delete(receipt);
  }

  /** A handler that has blocked the event loop ends before the timer can notice that its lease ran out. */
  #moveTo(lease: Lease, phase: "writing" | "settling"): void {
    const wasRunning = lease.phase === "running";
    lease.phase = phase;
    if (wasRunning && this.#hasRunOut(lease)) this.#expire(lease, EXPIRED);
  }

  #hasRunOut({ startedAtMs, message }: Lease): boolean {
    return this.deps.clock.monotonicMs() >= startedAtMs + message.leaseMs;
  }

  #noteRefusal(lease: Lease): void {
    lease.isRefused = true;
    if (this.#hasRunOut(lease)) this.#expire(lease, LOST);
    else this.#lose(lease, "removed", LOST, new JobWarning(`${LOST} before its end, probably because the job was cancelled or purged`));
  }

  #expire(lease: Lease, reason: string): void {
    if (lease.loss !== null) return;
    const remedy = `if a handler blocks the event loop, raise leaseMs above ${lease.message.leaseMs}`;
    this.#lose(lease, "expired", reason, errorWithoutStack(`${reason}: the message may run again; ${remedy}`));
  }

  #lose(lease: Lease, loss: "expired" | "removed", reason: string, report: Error): void {
    if (lease.loss !== null) return;
    lease.loss = loss;
    if (lease.phase === "running") QueueMessage.abort(lease.message, errorWithoutStack(reason));
    this.deps.onLost(report, lease.message);
  }

  close(): void {
    this.#check?.timer.cancel();
    this.#check = null;
  }

  #checkWithin(intervalMs: number): void {
    if (this.#check !== null && this.#check.intervalMs <= intervalMs) return;
    this.close();
    this.#check = { timer: this.deps.clock.schedule(intervalMs, () => this.#checkAll()), intervalMs };
  }

  /** An expired lease is still extended, because a new coordinator restarts leases, and the handler may ignore its signal. */
  #checkAll(): void {
    this.#check = null;
    const nowMs = this.deps.clock.monotonicMs();
    for (const [receipt, lease] of this.#byReceipt) {
      const { message, startedAtMs } = lease;
      const { leaseMs } = message;
      this.#checkWithin(leaseMs / CHECKS_PER_LEASE);
      if (lease.phase === "running" && nowMs >= startedAtMs + leaseMs) this.#expire(lease, EXPIRED);
      if (lease.isExtending || nowMs < startedAtMs + leaseMs * EXTEND_SHARE) continue;
      lease.isExtending = true;
      this.deps.extend({ receipt, leaseMs });
    }
  }
}

/** The time tells a message from one at the same position of a source that was created again. */
function identityOf({ ref, label, timestampMs }: QueueMessage): string {
  return ref || `${label} ${timestampMs}`;
}
