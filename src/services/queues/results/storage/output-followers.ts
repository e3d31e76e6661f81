/**
 * Knows whether a queue's outputs have followers: subscriptions or consumer groups that read them by a name pattern. Most outputs have no
 * stream of their own, but a pattern matches only real streams. So while there are followers, each output needs a real stream from its
 * first event. The cluster's metadata shows followers in two ways:
 *
 * - A subscription's pattern is stored with the subscription (`ReaderKind.canMatchUnder`).
 * - Any other follower keeps renewing the follow lease, which says "someone follows these outputs until this time". It lasts ten minutes,
 *   and is stored as an option of the queue's hidden stream. A Kafka group needs it, because its patterns are known only to its members. If
 *   the group is abandoned, the lease simply runs out. It also covers the time in which a subscription is being created.
 *
 * When a first follower arrives, the outputs that already exist are given real streams ("spilled"), and only then is the lease stored. So a
 * crash in between leaves no lease, and the follower's next renewal starts the spilling again.
 */
import { unavailable } from "../../../../lib/errors.ts";
import { awaitOutcome } from "../../../../metadata/log/await-outcome.ts";
import type { Metadata } from "../../../../metadata/log/metadata.ts";
import type { ClusterReaders } from "../../../readers/cluster-readers.ts";
import { outputPrefix } from "../../definitions/output-streams.ts";
import type { StorageContext } from "./base/storage-context.ts";

/** The option that has the end of the lease, by the clock of the metadata database, which all nodes share. */
const LEASE_OPTION = "outputsFollowedUntilMs";
export const FOLLOW_LEASE_MS = 600_000;

type LeaseSource = Pick<Metadata, "view" | "databaseNowMs">;

export function isFollowRenewalDue(metadata: LeaseSource, queueId: number): boolean {
  return leaseLeftMs(metadata, queueId) < FOLLOW_LEASE_MS / 2;
}

export function hasFollowLease(metadata: LeaseSource, queueId: number): boolean {
  return leaseLeftMs(metadata, queueId) > 0;
}

/** Returns 0 or less if there is no lease, or if it has run out. */
function leaseLeftMs(metadata: LeaseSource, queueId: number): number {
  const untilMs = metadata.view.streamById(queueId)?.settings.options?.[LEASE_OPTION];
  return typeof untilMs === "number" ? untilMs - metadata.databaseNowMs() : 0;
}

export class OutputFollowers {
  readonly #prefix: string;
  /** The renewal in progress, which concurrent callers share. */
  #renewal: Promise<boolean> | null = null;

  constructor(
    private readonly context: StorageContext,
    private readonly readers: Pick<ClusterReaders, "canMatchUnder">,
  ) {
    this.#prefix = outputPrefix(context.state.config.settings.source, context.queueId);
  }

  /** Whether there are any followers, including one whose first lease is being stored. */
  get exist(): boolean {
    const { metadata, queueId } = this.context;
    return this.#renewal !== null || this.readers.canMatchUnder(this.#prefix) || hasFollowLease(metadata, queueId);
  }

  /**
   * Renews the lease if less than half of its time is left. If there was no valid lease, this first calls `spillEarlier`, which gives the
   * existing outputs real streams.
   *
   * Resolves with false if some of those outputs still have no real stream, and otherwise with true. The lease is stored in both cases.
   */
  renewLease(spillEarlier: () => Promise<boolean>): Promise<boolean> {
    this.#renewal ??= this.#renew(spillEarlier).finally(() => {
      this.#renewal = null;
    });
    return this.#renewal;
  }

  async #renew(spillEarlier: () => Promise<boolean>): Promise<boolean> {
    const { clock, metadata, queueId } = this.context;
    if (!isFollowRenewalDue(metadata, queueId)) return true;
    // Under a valid lease, new outputs have been getting real streams all along, so there is nothing to spill.
    const haveAllStreams = hasFollowLease(metadata, queueId) || (await spillEarlier());
    const options = { [LEASE_OPTION]: Math.floor(metadata.databaseNowMs()) + FOLLOW_LEASE_MS };
    const proposal = metadata.propose({ type: "set_options", scopeId: queueId, options, retention: {} });
    const outcome = await awaitOutcome(clock, proposal, this.#prefix);
    if (!outcome.applied) throw unavailable(`the outputs under ${this.#prefix} cannot be followed now (${outcome.code})`);
    return haveAllStreams;
  }
}
