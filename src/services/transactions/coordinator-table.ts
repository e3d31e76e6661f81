/** The hidden streams that hold the transactional ids, and the nodes that should own them. */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import { TRANSACTION_COORDINATORS, TRANSFER_TIMEOUT_MS } from "../../domain/limits.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { OwnerLiveness } from "../ownership/owner-liveness.ts";

export const TRANSACTIONS_PREFIX = "transactions ";

export const COORDINATOR_STREAMS: readonly string[] = Array.from({ length: TRANSACTION_COORDINATORS }, (_, at) => TRANSACTIONS_PREFIX + at);

/** The hidden stream that holds a transactional id. The hash and the number of streams are permanent. */
export function coordinatorStreamOf(id: string): string {
  return TRANSACTIONS_PREFIX + (Bun.hash.xxHash32(utf8Encoder.encode(id)) % TRANSACTION_COORDINATORS);
}

export interface PlacementDeps {
  readonly metadata: Metadata;
  /** Whether the node has a Kafka listener. */
  readonly isBroker: (registration: RegistrationName) => boolean;
  readonly liveness: Pick<OwnerLiveness, "takesStreams">;
}

/** A node without a Kafka listener can finish transactions, but no producer reaches it, and nothing else would move its coordinators. */
export async function handToBrokers({ metadata, isBroker, liveness }: PlacementDeps, streamIds: readonly number[]): Promise<void> {
  if (streamIds.length === 0 || metadata.registration === null || isBroker(metadata.registration)) return;
  const brokers = [...metadata.view.unendedRegistrations()].filter(({ name }) => isBroker(name) && liveness.takesStreams(name));
  const deadlineMs = Math.ceil(metadata.databaseNowMs() + TRANSFER_TIMEOUT_MS);
  const hand = async (streamId: number, at: number): Promise<void> => {
    const toNodeId = brokers[at % brokers.length]?.name.nodeId;
    if (toNodeId === undefined || metadata.view.streamById(streamId)?.transfer !== null) return;
    await metadata.propose({ type: "start_transfer", streamId, toNodeId, deadlineMs }).outcome;
  };
  await Promise.all(streamIds.map(hand));
}
