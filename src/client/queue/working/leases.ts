/**
 * The deliveries whose leases a worker holds, from their receipt until the queue has their outcomes. Asks for the leases' extensions.
 *
 * It also remembers each success until the queue has accepted it. A handler that blocks the event loop beyond its lease would otherwise
 * succeed too late in every attempt.
 */
import { LruMap } from "../../../lib/collections/lru-map.ts";
import type { ClientTimer } from "../../core/environment.ts";
import { Delivery, type DeliveryDeps } from "../core/delivery.ts";
import type { QueueMessage } from "../core/message.ts";
import type { QueueSettlement } from "../core/routes.ts";
import { WORK_CONCURRENCY_MAX } from "./work-options.ts";

const CHECKS_PER_LEASE = 10;

export interface Extension {
  readonly receipt: string;
  readonly leaseMs: number;
}

export interface LeasesDeps extends DeliveryDeps {
  readonly extend: (extension: Extension) => void;
}

export class Leases {
  readonly #byReceipt = new Map<string, Delivery>();
  /** The attempt in which each message succeeded. */
  readonly #successes = new LruMap<string, number>(2 * WORK_CONCURRENCY_MAX);
  /** One timer serves all leases, because most handlers end long before it fires. */
  #check: { readonly timer: ClientTimer; readonly intervalMs: number } | null = null;

  constructor(private readonly deps: LeasesDeps) {}

  get count(): number {
    return this.#byReceipt.size;
  }

  /** Yields the deliveries whose handlers or steps are running, unless the server has said that their leases are over. */
  *runningDeliveries(): Generator<Delivery> {
    for (const delivery of this.#byReceipt.values()) if (!delivery.hasReached("writing") && !delivery.isLeaseRefused) yield delivery;
  }

  add(message: QueueMessage): Delivery {
    const delivery = new Delivery(this.deps, message);
    this.#byReceipt.set(message.receipt, delivery);
    this.#checkWithin(message.leaseMs / CHECKS_PER_LEASE);
    return delivery;
  }

  noteSuccess({ message, attempt }: Delivery): void {
    this.#successes.set(identityOf(message), attempt);
  }

  /** Whether an earlier attempt succeeded in this worker. A redrive starts again at the first attempt, and so runs the message again. */
  hasSucceeded(message: QueueMessage): boolean {
    const identity = identityOf(message);
    if (message.attempt > (this.#successes.get(identity) ?? message.attempt)) return true;
    this.#successes.delete(identity);
    return false;
  }

  /** Takes the response to a request that was sent at `sentAtMs`. In a repeat, an acknowledgement may be stale because it has worked. */
  confirm({ extend = [], ack = [] }: QueueSettlement, stale: ReadonlySet<string>, sentAtMs: number, isRepeat: boolean): void {
    for (const { receipt } of extend) {
      const delivery = this.#byReceipt.get(receipt);
      if (stale.has(receipt)) delivery?.noteStale();
      else delivery?.noteExtended(sentAtMs);
    }
    for (const receipt of ack) {
      const delivery = this.#byReceipt.get(receipt);
      if (delivery === undefined) continue;
      if (!stale.has(receipt)) this.#successes.delete(identityOf(delivery.message));
      else if (!isRepeat) delivery.noteRefused();
    }
  }

  /** Call it once the request with these outcomes has succeeded or been given up. */
  remove({ ack = [], release = [], retry = [], reject = [], snooze = [] }: QueueSettlement): void {
    for (const receipt of [...ack, ...release]) this.#byReceipt.delete(receipt);
    for (const { receipt } of [...retry, ...reject, ...snooze]) this.#byReceipt.delete(receipt);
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
    for (const [receipt, delivery] of this.#byReceipt) {
      const { leaseMs } = delivery.message;
      this.#checkWithin(leaseMs / CHECKS_PER_LEASE);
      delivery.checkLease();
      if (delivery.beginExtensionIfDue(nowMs)) this.deps.extend({ receipt, leaseMs });
    }
  }
}

/** The time tells a message from one at the same position of a source that was created again. */
function identityOf({ ref, label, timestampMs }: QueueMessage): string {
  return ref || `${label} ${timestampMs}`;
}
