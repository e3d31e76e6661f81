/**
 * How requests change the entry of a transactional id, as pure functions. Each returns the same entry if nothing changes.
 *
 * Invariants:
 * - A transaction gets one decision, which is never changed.
 * - The id's next transaction begins only after every participant of the previous one has its marker.
 * - An abort that the producer did not ask for raises the epoch. Otherwise it could commit the rest of its records on their own.
 * - A commit is refused with `TIMED_OUT`, which reports an abort, only if it cannot be the repetition of one that succeeded.
 */

import { TRANSACTION_PARTICIPANTS_MAX, TRANSACTION_TIMEOUT_MS_MAX } from "../../domain/limits.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import { TRANSACTION_STATE } from "../streams/sessions/transaction-rule.ts";
import type { Beginning, Participants, PreviousProducer, Producer, TransactionEntry } from "./record-format.ts";

/** The `what` of a `conflict`: the id is unknown, or belongs to another producer id. */
export const UNKNOWN_PRODUCER = "producer";
/** The `what` of a `conflict`: the transaction is aborted, and its producer may go on with the next epoch. */
export const TIMED_OUT = "timed out";
/** The `what` of `unavailable` while the previous transaction's markers are being written. */
export const STILL_ENDING = "markers";
/** The `what` of a `bad_request`. */
export const INVALID_TIMEOUT = "timeout";

/** An epoch has 15 bits, and the highest is kept for the marker that fences this one. */
export const PRODUCER_EPOCH_MAX = 32_766;
export const NO_PARTICIPANTS: Participants = { streamIds: [], groups: [] };

export interface RuleContext {
  /** In database time. */
  readonly nowMs: number;
  readonly newProducerId: () => string;
}

export interface InitRequest {
  readonly id: string;
  readonly timeoutMs: number;
  /** Set if a running producer asks for its next epoch. Null for a new instance, which fences all earlier ones. */
  readonly producer: Producer | null;
}

export interface ProducerRequest extends Producer {
  readonly id: string;
}

export interface AddRequest extends ProducerRequest, Participants, Beginning {}

export interface EndRequest extends ProducerRequest {
  readonly isCommit: boolean;
  /** True in version 2 of the protocol. */
  readonly raisesEpoch: boolean;
  /** The client aborts even if no request has begun its transaction, and cannot recover if that is refused. */
  readonly abortsBeforeBeginning?: boolean;
  /** The producer is known to have received the response to the latest commit. */
  readonly hasSeenCommit?: boolean;
}

export function checkTimeout(timeoutMs: number): void {
  if (timeoutMs >= 1 && timeoutMs <= TRANSACTION_TIMEOUT_MS_MAX) return;
  const message = `invalid transaction.timeout.ms ${timeoutMs}: expected 1 to ${TRANSACTION_TIMEOUT_MS_MAX}`;
  throw new PicoError("bad_request", message, { what: INVALID_TIMEOUT });
}

/** If a transaction is open, this only aborts it. The request must then be repeated once that has ended. */
export function initProducer(entry: TransactionEntry | undefined, request: InitRequest, context: RuleContext): TransactionEntry {
  const { id, timeoutMs, producer } = request;
  const previous: PreviousProducer | null = producer === null ? null : { ...identityOf(producer), cause: "init" };
  const fresh = { timeoutMs, status: "empty", previous, updatedMs: context.nowMs } as const;
  if (entry === undefined) {
    const unused = { number: 0, decision: null, sources: [], startedMs: -1, ...NO_PARTICIPANTS };
    return { id, producerId: context.newProducerId(), epoch: 0, ...unused, ...fresh };
  }
  if (producer !== null && !isSame(entry, producer)) {
    if (!isSame(entry.previous, producer)) throw fenced(entry, producer);
    if (entry.previous?.cause === "init" && entry.status === "empty") return entry;
    if (entry.previous?.cause === "init" && entry.status === "ended") return { ...entry, status: "empty" };
  }
  if (entry.status === "ending") throw stillEnding(entry);
  if (entry.status !== "open") return { ...entry, ...nextProducer(entry, context), ...fresh };
  return { ...interrupt(entry, context), timeoutMs, previous };
}

/** Begins a transaction unless one is open. Participants that are new come last in their lists. */
export function addParticipants(known: TransactionEntry | undefined, request: AddRequest, { nowMs }: RuleContext): TransactionEntry {
  const entry = requireCurrent(known, request);
  if (entry.status === "ending") throw stillEnding(entry);
  const streamIds = union(entry.streamIds, request.streamIds);
  const groups = union(entry.groups, request.groups);
  if (streamIds.length + groups.length > TRANSACTION_PARTICIPANTS_MAX) {
    const problem = `a transaction has at most ${TRANSACTION_PARTICIPANTS_MAX} partitions and groups`;
    throw new PicoError("capacity_exceeded", `${problem}; commit more often`, { limit: TRANSACTION_PARTICIPANTS_MAX });
  }
  if (streamIds === entry.streamIds && groups === entry.groups) return entry;
  if (entry.status === "open") return { ...entry, streamIds, groups };
  // The time keeps the numbers rising after a restore that has set this entry back.
  const number = Math.max(entry.number + 1, Math.floor(nowMs));
  const { resumesAfterTimeout } = request;
  const mayBeStray = resumesAfterTimeout && request.mayBeStray && entry.previous?.cause === "commit";
  const begun = { number, resumesAfterTimeout, mayBeStray, startedMs: nowMs, updatedMs: nowMs };
  return { ...entry, ...begun, status: "open", streamIds, groups, decision: null, previous: null };
}

/** Throws unless they are all part of the open transaction. */
export function verifyParticipants(known: TransactionEntry | undefined, request: ProducerRequest & Participants): TransactionEntry {
  const entry = requireCurrent(known, request);
  const hasAll = request.streamIds.every((id) => entry.streamIds.includes(id)) && request.groups.every((id) => entry.groups.includes(id));
  if (entry.status === "open" && hasAll) return entry;
  throw invalidState("the partition or group is not part of an open transaction of this producer");
}

export function endTransaction(known: TransactionEntry | undefined, request: EndRequest, context: RuleContext): TransactionEntry {
  const { isCommit, raisesEpoch } = request;
  const cause = isCommit ? "commit" : "abort";
  if (known !== undefined && isSame(known.previous, request)) {
    const earlier = known.previous?.cause;
    if (earlier === cause || (earlier === "interrupt" && raisesEpoch && !isCommit)) return known;
    // This aborts the next transaction, which never began.
    if (earlier === "commit" && request.hasSeenCommit === true) return known;
    // librdkafka also aborts after a commit whose response it has lost, and that must not succeed.
    if (earlier === "commit" || earlier === "abort") throw invalidState(`the transaction has already ended with its ${earlier}`);
    if (earlier === "timeout" && isCommit && known.mayBeStray === true) throw fenced(known, request);
  }
  const entry = requireCurrent(known, request);
  if (entry.status === "open") return decide(entry, cause, raisesEpoch, context);
  if (entry.status === "empty" && !isCommit && request.abortsBeforeBeginning === true) return entry;
  // In version 2, a producer aborts without knowing whether a batch has begun the transaction. The next epoch keeps that batch out.
  if (isCommit || !raisesEpoch) throw invalidState("the producer has no open transaction");
  if (entry.status === "ending") throw stillEnding(entry);
  return {
    ...entry,
    ...nextProducer(entry, context),
    status: "empty",
    previous: { ...identityOf(entry), cause },
    startedMs: context.nowMs,
    updatedMs: context.nowMs,
  };
}

/** Aborts an open transaction without its producer. */
export function interrupt(entry: TransactionEntry, context: RuleContext): TransactionEntry {
  return decide(entry, "interrupt", true, context);
}

/**
 * The markers for a producer that may resume keep its epoch, so that a partition asks the coordinator about its next batch instead of
 * fencing it. The transaction's number keeps out a batch that has enlisted already.
 */
export function timeOut(entry: TransactionEntry, context: RuleContext): TransactionEntry {
  const interrupted = interrupt(entry, context);
  if (entry.resumesAfterTimeout !== true) return interrupted;
  const producer = identityOf(entry);
  return { ...interrupted, decision: { ...producer, isCommit: false }, previous: { ...producer, cause: "timeout" } };
}

function decide(entry: TransactionEntry, cause: PreviousProducer["cause"], raisesEpoch: boolean, context: RuleContext): TransactionEntry {
  return {
    ...entry,
    ...(raisesEpoch && nextProducer(entry, context)),
    status: "ending",
    decision: { producerId: entry.producerId, epoch: entry.epoch + (raisesEpoch ? 1 : 0), isCommit: cause === "commit" },
    previous: { ...identityOf(entry), cause },
    updatedMs: context.nowMs,
  };
}

function nextProducer({ producerId, epoch }: Producer, { newProducerId }: RuleContext): Producer {
  return epoch < PRODUCER_EPOCH_MAX ? { producerId, epoch: epoch + 1 } : { producerId: newProducerId(), epoch: 0 };
}

function requireCurrent(entry: TransactionEntry | undefined, producer: Producer): TransactionEntry {
  if (entry === undefined || (entry.producerId !== producer.producerId && entry.previous?.producerId !== producer.producerId))
    throw unknownProducer(producer);
  if (isSame(entry, producer)) return entry;
  throw entry.previous?.cause === "timeout" && isSame(entry.previous, producer) ? timedOut(entry) : fenced(entry, producer);
}

export function identityOf({ producerId, epoch }: Producer): Producer {
  return { producerId, epoch };
}

export function isSame(left: Producer | null, right: Producer): boolean {
  return left?.producerId === right.producerId && left.epoch === right.epoch;
}

function union<Item>(known: readonly Item[], more: readonly Item[]): readonly Item[] {
  const all = new Set([...known, ...more]);
  return all.size === known.length ? known : [...all];
}

export function unknownProducer({ producerId }: Producer): PicoError {
  const message = `the transactional id has expired, or does not belong to producer ${producerId}; start a new producer`;
  return new PicoError("conflict", message, { what: UNKNOWN_PRODUCER });
}

function fenced(entry: Producer, { epoch }: Producer): PicoError {
  const message = `epoch ${epoch} has ended, because its transaction timed out or another producer has the same transactional id`;
  return new PicoError("fenced", message, { producerEpoch: entry.epoch });
}

function timedOut({ timeoutMs }: TransactionEntry): PicoError {
  const message = `the transaction was aborted after ${timeoutMs} ms; commit sooner, or raise transaction.timeout.ms`;
  return new PicoError("conflict", message, { what: TIMED_OUT });
}

function invalidState(message: string): PicoError {
  return new PicoError("conflict", message, { what: TRANSACTION_STATE });
}

export function stillEnding({ id }: TransactionEntry): PicoError {
  return unavailable(`the previous transaction of ${JSON.stringify(id)} is still ending`, { details: { what: STILL_ENDING } });
}
