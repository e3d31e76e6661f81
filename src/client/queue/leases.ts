/** The leases of a worker's running handlers: asks for their extension, and aborts a message's signal if its lease is lost. */
import type { ClientClock, ClientTimer } from "../core/environment.ts";
import { QueueMessage } from "./message.ts";

/** A lease is extended once this share of it has passed, which leaves the rest to outlast a failover. */
const EXTEND_SHARE = 1 / 4;
const CHECKS_PER_LEASE = 10;

export interface Extension {
  readonly receipt: string;
  readonly leaseMs: number;
}

interface Lease {
  readonly message: QueueMessage;
  startedAtMs: number;
  /** True while an extension is on its way, and for good once the server has refused one. */
  isExtending: boolean;
}

export class Leases {
  readonly #clock: ClientClock;
  readonly #extend: (extension: Extension) => void;
  readonly #byReceipt = new Map<string, Lease>();
  /** One timer serves all leases, because most handlers end long before it fires. */
  #check: { readonly timer: ClientTimer; readonly intervalMs: number } | null = null;

  constructor(clock: ClientClock, extend: (extension: Extension) => void) {
    this.#clock = clock;
    this.#extend = extend;
  }

  get count(): number {
    return this.#byReceipt.size;
  }

  add(message: QueueMessage): void {
    this.#byReceipt.set(message.receipt, { message, startedAtMs: this.#clock.monotonicMs(), isExtending: false });
    this.#checkWithin(message.leaseMs / CHECKS_PER_LEASE);
  }

  remove(receipt: string): void {
    this.#byReceipt.delete(receipt);
  }

  /** Takes the response to the extensions that were sent at `sentAtMs`. */
  confirm(extensions: readonly Extension[], stale: readonly string[], sentAtMs: number): void {
    for (const { receipt } of extensions) {
      const lease = this.#byReceipt.get(receipt);
      if (lease === undefined) continue;
      if (stale.includes(receipt)) QueueMessage.abort(lease.message, new Error("the lease was lost"));
      else Object.assign(lease, { startedAtMs: sentAtMs, isExtending: false });
    }
  }

  close(): void {
    this.#check?.timer.cancel();
    this.#check = null;
  }

  #checkWithin(intervalMs: number): void {
    if (this.#check !== null && this.#check.intervalMs <= intervalMs) return;
    this.close();
    this.#check = { timer: this.#clock.schedule(intervalMs, () => this.#checkAll()), intervalMs };
  }

  /** An expired lease is still extended, because a new coordinator restarts leases, and the handler may ignore its signal. */
  #checkAll(): void {
    this.#check = null;
    const nowMs = this.#clock.monotonicMs();
    for (const [receipt, lease] of this.#byReceipt) {
      const { message, startedAtMs } = lease;
      const { leaseMs } = message;
      this.#checkWithin(leaseMs / CHECKS_PER_LEASE);
      if (nowMs >= startedAtMs + leaseMs) QueueMessage.abort(message, new Error("the lease expired before it could be extended"));
      if (lease.isExtending || nowMs < startedAtMs + leaseMs * EXTEND_SHARE) continue;
      lease.isExtending = true;
      this.#extend({ receipt, leaseMs });
    }
  }
}
