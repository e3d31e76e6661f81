/** Carries a transaction's decision to its participants, on whichever nodes they are. */

import { assert } from "../../lib/assert.ts";
import { exponentialDelayMs } from "../../lib/async/backoff.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { sleep } from "../../lib/clock.ts";
import { isPicoError, type PicoError, unavailable } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../metadata/log/refresh-view.ts";
import { defineOwnerCall, type OwnerCall, type OwnerCallsDeps, withHold } from "../cluster/owner-calls.ts";
import type { PartitionTransactions } from "../streams/partition-transactions.ts";
import type { TransactionName } from "./coordinator.ts";
import type { Decision, TransactionEntry } from "./record-format.ts";

/** The markers that one transaction has in flight. It gets the lower number if the node's budget is used up, so no commit waits for another. */
const CONCURRENT_MARKERS_MIN = 16;
const CONCURRENT_MARKERS_MAX = 256;
const RETRY_MS_MIN = 20;
const RETRY_MS_MAX = 1000;
/** Longer than a failover. */
const WARNING_AFTER_MS = 10_000;

export interface Marker extends Decision {
  readonly number: number;
}

/** What transactions need of the consumer groups on this node. */
export interface GroupParticipants {
  streamOfGroup(group: string): string;
  groupOfStream(streamName: string): string;
  end(group: string, marker: Marker): Promise<void>;
  listPending(): readonly (TransactionName & { readonly group: string })[];
}

export interface MarkersDeps extends OwnerCallsDeps {
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly partitions: PartitionTransactions;
  readonly offsets: GroupParticipants;
  /** The budget for the markers that all transactions have in flight. */
  readonly markersMax: number;
}

export class Markers {
  readonly #toPartition: OwnerCall<Marker, void>;
  readonly #toGroup: OwnerCall<Marker, void>;
  #reservedCount = 0;

  constructor(private readonly deps: MarkersDeps) {
    const toPartition = defineOwnerCall(deps, "transaction marker", ({ streamId }, { producerId, epoch, number, isCommit }: Marker) =>
      deps.partitions.writeMarker(streamId, { producerId: BigInt(producerId), producerEpoch: epoch, transactionNumber: number, isCommit }),
    );
    const toGroup = defineOwnerCall(deps, "transaction offsets", ({ name }, marker: Marker) =>
      deps.offsets.end(deps.offsets.groupOfStream(name), marker),
    );
    this.#toPartition = withHold(deps.holds, toPartition);
    this.#toGroup = withHold(deps.holds, toGroup);
  }

  /** Resolves once every participant has durably applied the decision, or `signal` has aborted. It never gives up. */
  async deliver({ id, decision, number, streamIds, groups }: TransactionEntry, signal: AbortSignal): Promise<void> {
    assert(decision !== null, "only a decided transaction has markers");
    const { clock, log } = this.deps;
    const marker = { ...decision, number };
    const warnAtMs = clock.monotonicMs() + WARNING_AFTER_MS;
    let hasWarned = false;
    let remaining: readonly (number | string)[] = [...streamIds, ...groups];
    for (let attempt = 1; !signal.aborted; attempt++) {
      const errors = await this.#sendToEach(remaining, marker);
      remaining = remaining.filter((_, at) => errors[at] !== null);
      if (remaining.length === 0) return;
      if (!hasWarned && clock.monotonicMs() >= warnAtMs) {
        hasWarned = true;
        const fields = { transactionalId: id, participants: remaining.length, error: errors.find((error) => error !== null) };
        log.warn("a decided transaction has not reached all its partitions and groups; retrying", fields);
      }
      await sleep(clock, exponentialDelayMs(attempt, RETRY_MS_MIN, RETRY_MS_MAX), signal);
    }
  }

  /** Tries each participant once. Rejects with the first error, after all have been tried. */
  async sendOnce(participants: readonly (number | string)[], marker: Marker): Promise<void> {
    const error = (await this.#sendToEach(participants, marker)).find((each) => each !== null);
    if (error !== undefined) throw error;
  }

  /** Returns the error of each participant, or null if it has the marker. */
  async #sendToEach(participants: readonly (number | string)[], marker: Marker): Promise<(PicoError | null)[]> {
    const freeCount = Math.max(CONCURRENT_MARKERS_MIN, this.deps.markersMax - this.#reservedCount);
    const concurrency = Math.min(participants.length, CONCURRENT_MARKERS_MAX, freeCount);
    this.#reservedCount += concurrency;
    try {
      return await mapConcurrently(participants, concurrency, (participant) =>
        this.send(participant, marker).then(
          () => null,
          (error: unknown) => {
            if (isPicoError(error)) return error;
            throw error;
          },
        ),
      );
    } finally {
      this.#reservedCount -= concurrency;
    }
  }

  /** `participant` is a stream id or a group. One that is gone needs no marker, but only a current view shows that it is. */
  async send(participant: number | string, marker: Marker): Promise<void> {
    const { metadata } = this.deps;
    if (await this.#sendIfKnown(participant, marker)) return;
    await requireCurrentView(metadata);
    if (await this.#sendIfKnown(participant, marker)) return;
    if (typeof participant === "string" && this.#groupStreamId(participant) !== null)
      throw unavailable(`group ${JSON.stringify(participant)} has just been created again`);
  }

  async #sendIfKnown(participant: number | string, marker: Marker): Promise<boolean> {
    if (typeof participant === "number") return (await this.#toPartition(participant, marker)) !== null;
    const streamId = this.#groupStreamId(participant);
    return streamId !== null && (await this.#toGroup(streamId, marker)) !== null;
  }

  #groupStreamId(group: string): number | null {
    const entry = this.deps.metadata.view.streamByName(this.deps.offsets.streamOfGroup(group));
    return entry === null || entry.isDeleted ? null : entry.streamId;
  }
}
