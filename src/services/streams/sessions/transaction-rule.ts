/** Decides whether a Kafka batch continues or opens a transaction. A pure function of the stream's newest assigned state and the batch. */

import { OPEN_TRANSACTIONS_MAX, TRANSACTION_RANGES_MAX } from "../../../domain/limits.ts";
import type { TailFold } from "../../../engine/records/tail-fold.ts";
import { openTransactionOf, rangeCountOf, type TransactionChange } from "../../../engine/records/transactions.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { KafkaTerms } from "../stream-service.ts";
import { isSequenceAfter, nextSequenceOf } from "./kafka-append.ts";
import { staleEpoch } from "./producer-rule.ts";

/** The `what` of a `conflict` between a batch and the state of its producer's transaction. */
export const TRANSACTION_STATE = "transaction";
/** The `what` of a `conflict`: the batch has sequence numbers that an earlier transaction has used. */
export const REUSED_SEQUENCE = "reused sequence";

type TransactionalTail = Pick<TailFold, "transactions" | "finishedTransaction" | "kafkaProducers">;

/** Whether the batch is the first of its transaction in this stream, so that the coordinator has to admit it. */
export function needsEnlisting(tail: TransactionalTail, { stamp }: KafkaTerms): boolean {
  return openTransactionOf(tail.transactions, stamp.producerId)?.producerEpoch !== stamp.producerEpoch;
}

/**
 * Returns the rejection of a transactional batch that goes back in the sequence, unless it repeats a batch of the open transaction.
 *
 * If librdkafka aborts before it learns that a batch was stored, it gives the same numbers to the records of its next transaction. So
 * such a batch cannot be acknowledged as a duplicate. Nor can it be written, because it may be a late copy of the aborted one.
 */
export function checkSequenceUnused(tail: TransactionalTail, { stamp }: KafkaTerms): PicoError | null {
  const { producerId, producerEpoch, baseSequence } = stamp;
  const known = tail.kafkaProducers.get(producerId);
  if (known?.producerEpoch !== producerEpoch || !isSequenceAfter(nextSequenceOf(known.batches), baseSequence)) return null;
  const openedAt = openTransactionOf(tail.transactions, producerId)?.ranges.first ?? Number.POSITIVE_INFINITY;
  if (known.batches.some((batch) => batch.baseSequence === baseSequence && batch.baseOffset >= openedAt)) return null;
  const currentEpoch = tail.finishedTransaction(producerId)?.producerEpoch ?? producerEpoch;
  if (producerEpoch < currentEpoch) return staleEpoch(producerEpoch, currentEpoch);
  const message = `producer ${producerId} has already used sequence ${baseSequence}; abort the transaction, and try it again`;
  return new PicoError("conflict", message, { what: REUSED_SEQUENCE });
}

/** Returns the rejection, or what the batch changes. That is undefined outside of a transaction. */
export function decideTransaction(tail: TransactionalTail, kafka: KafkaTerms): PicoError | TransactionChange | undefined {
  const { producerId, producerEpoch } = kafka.stamp;
  const { transactions } = tail;
  const open = openTransactionOf(transactions, producerId);
  const finished = tail.finishedTransaction(producerId);
  if (finished !== undefined && producerEpoch < finished.producerEpoch) return staleEpoch(producerEpoch, finished.producerEpoch);
  if (kafka.transaction === undefined) {
    return open === undefined ? undefined : conflict(`producer ${producerId} has an open transaction, but the batch is not part of one`);
  }
  if (transactions !== undefined && rangeCountOf(transactions) >= TRANSACTION_RANGES_MAX) {
    const problem = `the stream has reached its limit of ${TRANSACTION_RANGES_MAX} interleaved batches in and behind open transactions`;
    return new PicoError("capacity_exceeded", `${problem}: commit more often`, { limit: TRANSACTION_RANGES_MAX });
  }
  const { transactionalId, transactionNumber = open?.transactionNumber } = kafka.transaction;
  if (open !== undefined && transactionNumber === open.transactionNumber) return { kind: "continue" };
  if (transactionNumber === undefined || transactionNumber <= Math.max(open?.transactionNumber ?? 0, finished?.transactionNumber ?? 0)) {
    return conflict(`the batch of producer ${producerId} arrived after its transaction had ended`);
  }
  if ((transactions?.open.length ?? 0) >= OPEN_TRANSACTIONS_MAX) {
    const problem = `the stream has reached its limit of ${OPEN_TRANSACTIONS_MAX} open transactions`;
    return new PicoError("capacity_exceeded", `${problem}: use fewer producers or more partitions`, { limit: OPEN_TRANSACTIONS_MAX });
  }
  return { kind: "open", transactionalId, transactionNumber };
}

function conflict(message: string): PicoError {
  return new PicoError("conflict", message, { what: TRANSACTION_STATE });
}
