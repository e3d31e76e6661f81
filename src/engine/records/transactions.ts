/** What a stream remembers of Kafka's transactions. */

/** Ends a transaction in one stream. It takes no offset. */
export interface TransactionMarker {
  readonly producerId: bigint;
  /** Batches of lower epochs are refused from now on. */
  readonly producerEpoch: number;
  /** Given by the coordinator. It rises with each transaction of a producer id. */
  readonly transactionNumber: number;
  readonly isCommit: boolean;
}
