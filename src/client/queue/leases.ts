/**
 * A worker's leases, from the delivery of a message until the queue has its outcome. Asks for their extension, and notices their loss.
 *
 * It also remembers each success until the queue has accepted it. A handler that blocks the event loop beyond its lease would otherwise
 * succeed too late in every attempt.
 */
import { LruMap } from "../../lib/collections/lru-map.ts";
import type { ClientClock, ClientTimer } from "../core/environment.ts";
import { errorWithoutStack } from "./error-text.ts";
import { QueueMessage } from "./message.ts";
import type { QueueSettlement } from "./routes.ts";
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
  /** True while an extension is on its way, and for good once the server has refused one. */
  isExtending: boolean;
  isRunning: boolean;
  isLost: boolean;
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

  add(message: QueueMessage): void {
    const startedAtMs = this.deps.clock.monotonicMs();
    this.#byReceipt.set(message.receipt, { message, startedAtMs, isExtending: false, isRunning: true, isLost: false });
    this.#checkWithin(message.leaseMs / CHECKS_PER_LEASE);
  }

  /** Whether an earlier attempt succeeded in this worker. A redrive starts again at the first attempt, and so runs the message again. */
  hasSucceeded(message: QueueMessage): boolean {
    const identity = identityOf(message);
    if (message.attempt > (this.#successes.get(identity) ?? message.attempt)) return true;
    this.#successes.delete(identity);
    return false;
  }

  /** Call it when the outcome is known. */
  finish(message: QueueMessage, isSuccess: boolean): void {
    const lease = this.#byReceipt.get(message.receipt);
    if (lease === undefined) return;
    lease.isRunning = false;
    if (isSuccess && !QueueMessage.isInterrupted(message)) this.#successes.set(identityOf(message), message.attempt);
    if (this.deps.clock.monotonicMs() >= lease.startedAtMs + message.leaseMs) this.#lose(lease, EXPIRED);
  }

  /** Takes the response to a request that was sent at `sentAtMs`. In a repeat, an acknowledgement may be stale because it has worked. */
  confirm({ extend = [], ack = [] }: QueueSettlement, stale: ReadonlySet<string>, sentAtMs: number, isRepeat: boolean): void {
    for (const { receipt } of extend) {
      const lease = this.#byReceipt.get(receipt);
      if (lease === undefined) continue;
      if (!stale.has(receipt)) Object.assign(lease, { startedAtMs: sentAtMs, isExtending: false });
      else if (lease.isRunning) this.#lose(lease, LOST);
    }
    for (const receipt of ack) {
      const lease = this.#byReceipt.get(receipt);
      if (lease === undefined) continue;
      if (!stale.has(receipt)) this.#successes.delete(identityOf(lease.message));
      else if (!isRepeat) this.#lose(lease, LOST);
    }
  }

  /** Call it once the request with these outcomes has succeeded or been given up. */
  remove({ ack = [], release = [], retry = [], reject = [] }: QueueSettlement): void {
    for (const receipt of [...ack, ...release]) this.#byReceipt.delete(receipt);
    for (const { receipt } of [...retry, ...reject]) this.#byReceipt.delete(receipt);
  }

  #lose(lease: Lease, reason: string): void {
    if (lease.isLost) return;
    const { message } = lease;
    lease.isLost = true;
    if (lease.isRunning) QueueMessage.abort(message, errorWithoutStack(reason));
    const effect = reason === LOST ? "the message was removed, or may run again" : "the message may run again";
    const remedy = `if a handler blocks the event loop, raise leaseMs above ${message.leaseMs}`;
    this.deps.onLost(errorWithoutStack(`${reason}: ${effect}; ${remedy}`), message);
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
      if (lease.isRunning && nowMs >= startedAtMs + leaseMs) this.#lose(lease, EXPIRED);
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
