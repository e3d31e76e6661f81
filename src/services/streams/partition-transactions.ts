/** What a stream's owner and the coordinators of Kafka's transactions ask of each other. */
import type { TransactionMarker } from "../../engine/records/transactions.ts";

export interface EnlistRequest {
  /** As it is stored, with the prefix of the producer's token. */
  readonly transactionalId: string;
  readonly producerId: bigint;
  readonly producerEpoch: number;
  readonly streamId: number;
  /** True in version 2 of the protocol, whose producers send no AddPartitionsToTxn. Otherwise the stream must already take part. */
  readonly addsPartition: boolean;
}

export interface OpenTransactionInfo {
  readonly streamId: number;
  readonly transactionalId: string;
  readonly producerId: bigint;
  readonly producerEpoch: number;
  readonly transactionNumber: number;
  readonly firstOffset: number;
  /** The database time of its first batch in this stream. */
  readonly startedMs: number;
}

export interface KafkaProducerInfo {
  readonly producerId: bigint;
  readonly producerEpoch: number;
  /** -1 if it has written nothing in this epoch. */
  readonly lastSequence: number;
  readonly lastUsedMs: number;
  readonly open: OpenTransactionInfo | null;
}

/** Like those of `StreamService`, the calls acquire a stream that has no owner, and throw `unavailable` if another node owns it. */
export interface PartitionTransactions {
  /**
   * Resolves once the transaction has durably ended in the stream, or the stream is deleted. A repeated or older marker changes nothing.
   * After any error, the caller must send the marker again.
   */
  writeMarker(streamId: number, marker: TransactionMarker): Promise<void>;
  /** The open transactions of the streams that are open on this node. A stream stays open for as long as it has one. */
  listOpen(): OpenTransactionInfo[];
  describeProducers(name: string): Promise<KafkaProducerInfo[]>;
}
