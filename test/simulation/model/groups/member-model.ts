/** What a member of a group believes: which units it holds, how far it has read them, and how long it is safe from a timeout. */
import type { MemberClaim } from "../../../../src/services/groups/core/group-service.ts";

/** The time for which one member holds one unit. */
export interface Tenure {
  readonly member: MemberModel;
  readonly streamId: number;
  /** The unit's name in commits. */
  readonly unit: string;
  /** True time at which the member received the unit. */
  readonly sinceMs: number;
  /** The next offset to read, or null for the oldest record. */
  position: number | null;
  /** The position of the assignment, or of the last acknowledged commit. */
  committed: number | null;
}

/** The nodes' clocks drift by less than this. */
const DRIFT_MAX = 0.001;

export class MemberModel {
  /** By stream id. */
  readonly tenures = new Map<number, Tenure>();
  #leaseEndMs = Number.NEGATIVE_INFINITY;

  constructor(
    readonly claim: MemberClaim & { readonly generation: number },
    /** The shorter of its session and rebalance timeouts. Zero if an earlier join may still arrive and take its units away. */
    private readonly leaseMs: number,
  ) {}

  /** Call it if a request that was sent at `sentMs` showed that the coordinator was not waiting for the member. */
  renewLease(sentMs: number): void {
    this.#leaseEndMs = sentMs + this.leaseMs * (1 - DRIFT_MAX);
  }

  /** Whether no timeout can have removed the member yet. */
  hasLease(nowMs: number): boolean {
    return nowMs < this.#leaseEndMs;
  }
}
