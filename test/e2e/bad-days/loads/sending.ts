/** Sends the records of queues or streams in batches. */
import type { Client } from "../client.ts";
import type { Ledger } from "../ledger.ts";
import type { Traffic } from "../plan.ts";
import { workThrough } from "./load.ts";

const BATCH_RECORDS_MAX = 1000;
const BATCH_BYTES_MAX = 500_000;

export const BATCH_HEADERS = { "Content-Type": "application/vnd.picomq.batch+json" };

export interface Batch {
  readonly ledger: Ledger;
  readonly partition: number;
  readonly indexes: readonly number[];
}

/** During the recovery, the senders add a tenth to what they sent in the outage. */
export function trafficOfRecovery<Part extends Traffic>(traffic: Part): Part {
  return { ...traffic, recordsEach: Math.ceil(traffic.recordsEach / 10) };
}

/** The ledgers and their partitions take turns. `send` returns false if it has given up, and the remaining batches are then dropped. */
export async function sendBatches(
  client: Client,
  ledgers: readonly Ledger[],
  traffic: Traffic & { readonly partitions?: number | null },
  send: (batch: Batch) => Promise<boolean>,
): Promise<void> {
  const { recordsEach, recordBytes, senders } = traffic;
  const partitionCount = traffic.partitions ?? 1;
  const batchSize = Math.ceil(Math.min(BATCH_RECORDS_MAX, BATCH_BYTES_MAX / recordBytes, recordsEach / partitionCount));
  const batches: Batch[] = [];
  for (let round = 0; round * batchSize < recordsEach; round++) {
    const size = Math.min(batchSize, recordsEach - round * batchSize);
    for (const ledger of ledgers) batches.push({ ledger, partition: round % partitionCount, indexes: ledger.allocate(size) });
  }

  let hasGivenUp = false;
  const sendOne = async (batch: Batch): Promise<void> => {
    if (hasGivenUp) return;
    if (await send(batch)) batch.ledger.acknowledge(batch.indexes);
    else hasGivenUp = true;
  };
  await workThrough(client, batches, sendOne, senders);
}
