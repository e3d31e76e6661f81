/** What every request about a transactional id goes through: its name, the client's token, the check for the coordinator, and its errors. */

import { sameRegistration } from "../../../domain/identity/registration.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { requireClient } from "../../../services/ownership/client-gone.ts";
import { TRANSACTION_STATE } from "../../../services/streams/sessions/transaction-rule.ts";
import { type Caller, type Coordinator, NOT_COVERED } from "../../../services/transactions/coordinator.ts";
import { coordinatorStreamOf } from "../../../services/transactions/coordinator-table.ts";
import {
  INVALID_TIMEOUT,
  type ProducerRequest,
  STILL_ENDING,
  TIMED_OUT,
  UNKNOWN_PRODUCER,
  unknownProducer,
} from "../../../services/transactions/rules.ts";
import { NO_ROOM } from "../../../services/transactions/transaction-budget.ts";
import { toKafkaError } from "../error-mapping.ts";
import type { Call, KafkaContext } from "../handler.ts";
import { ID_PERMISSIONS, type IdUse, notAuthorized, storedIdOf } from "../transactional-ids.ts";
import { ERROR_CODES, KafkaError, type KafkaErrorName } from "../wire/errors.ts";

/** By the `what` of an error. */
const REJECTIONS: Readonly<Record<string, KafkaErrorName>> = {
  [TRANSACTION_STATE]: "INVALID_TXN_STATE",
  [UNKNOWN_PRODUCER]: "INVALID_PRODUCER_ID_MAPPING",
  // The only error that librdkafka survives in every request. It aborts, and asks for its next epoch (KIP-360).
  [TIMED_OUT]: "UNKNOWN_PRODUCER_ID",
  [INVALID_TIMEOUT]: "INVALID_TRANSACTION_TIMEOUT",
  [STILL_ENDING]: "CONCURRENT_TRANSACTIONS",
  [NO_ROOM]: "CONCURRENT_TRANSACTIONS",
  [NOT_COVERED]: "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
};

/** Returns null unless the coordinator has refused the request, which then did nothing. */
export function rejectionOf(error: unknown): KafkaError | null {
  if (error instanceof KafkaError) return error;
  if (!isPicoError(error)) return null;
  if (error.code === "fenced") return new KafkaError("INVALID_PRODUCER_EPOCH", error.message, error);
  if (error.code === "capacity_exceeded") return new KafkaError("POLICY_VIOLATION", error.message, error);
  const name = REJECTIONS[String(error.details.what)];
  return name === undefined ? null : new KafkaError(name, error.message, error);
}

/** Returns the streams whose transactions the token may use in this way, unless those are all. */
export function scopeOf(grant: Grant | null, use: IdUse): Caller["scope"] {
  const permissions = ID_PERMISSIONS[use];
  if (grant === null || permissions.some((permission) => grant.allowsUnder(permission, "/"))) return undefined;
  return permissions.flatMap((permission) => grant.streamsAllowing(permission));
}

export class TransactionCall {
  /** For a request that changes a transaction. */
  readonly caller: Caller;

  constructor(
    readonly context: KafkaContext,
    readonly client: Call,
  ) {
    const { grant, connectionNumber } = client;
    this.caller = { connectionNumber, scope: scopeOf(grant, "write") };
  }

  /** Whether the token may use some transactional id in this way. */
  mayUse(use: IdUse): boolean {
    const { grant } = this.client;
    return grant === null || ID_PERMISSIONS[use].some((permission) => grant.allowsSomewhere(permission));
  }

  /** Returns the stored id. Throws unless the token may use it in this way. The coordinator checks the id's streams. */
  authorize(transactionalId: string, use: IdUse): string {
    const { grant } = this.client;
    if (grant !== null && !this.mayUse(use)) throw notAuthorized(grant.refusal("does not allow the operation append"));
    return storedIdOf(transactionalId, grant, use);
  }

  isCoordinator(streamName: string): boolean {
    const { brokers, metadata } = this.context;
    return sameRegistration(brokers.coordinatorOf(streamName)?.registration ?? null, metadata.registration);
  }

  /** Returns the id's hidden stream. Throws unless this node is its coordinator: a request that was forwarded could arrive late. */
  async requireCoordinator(id: string): Promise<string> {
    const { metadata, partitions } = this.context;
    const name = coordinatorStreamOf(id);
    if (metadata.view.streamByName(name) === null || !this.isCoordinator(name)) await refreshView(metadata);
    if (this.isCoordinator(name) && (await partitions.isLeader(name))) return name;
    throw new KafkaError("NOT_COORDINATOR", "this node is not the coordinator of the transactional id");
  }

  /** For a request of a producer that has been initialized. */
  async open(transactionalId: string, producerId: number | bigint, epoch: number): Promise<[Coordinator, ProducerRequest]> {
    const request = { id: this.authorize(transactionalId, "write"), producerId: String(producerId), epoch };
    const coordinator = await this.context.transactions.find(await this.requireCoordinator(request.id));
    requireClient(this.client.signal);
    if (coordinator === null) throw unknownProducer(request);
    return [coordinator, request];
  }

  /** Like `open`, for a request that adds participants. */
  async openToAdd(transactionalId: string, producerId: number | bigint, epoch: number): Promise<[Coordinator, ProducerRequest]> {
    const request = { id: this.authorize(transactionalId, "write"), producerId: String(producerId), epoch };
    this.context.transactions.seenCommits.noteAdd(request, this.client.connectionNumber);
    return this.open(transactionalId, producerId, epoch);
  }

  /** Whatever is not a rejection may have taken effect. It gets an error that clients retry, never one that implies an abort. */
  errorCodeOf(error: unknown, knowsProducerFenced = false): number {
    if (isPicoError(error, "permission_denied") || isPicoError(error, "unauthenticated"))
      return ERROR_CODES.TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
    const rejection = rejectionOf(error);
    if (rejection === null) {
      // This counts and logs it.
      toKafkaError(this.context, error);
      return ERROR_CODES.COORDINATOR_NOT_AVAILABLE;
    }
    // These responses have no field for a message.
    if (rejection.errorName === "POLICY_VIOLATION" || rejection.errorName === "INVALID_TRANSACTION_TIMEOUT")
      this.context.notices.warn("a Kafka transaction has reached a limit", { reason: rejection.message });
    return rejection.errorName === "INVALID_PRODUCER_EPOCH" && knowsProducerFenced ? ERROR_CODES.PRODUCER_FENCED : rejection.errorCode;
  }
}
