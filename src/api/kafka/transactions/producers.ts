/** The requests with which a producer begins and ends its transactions, in both versions of the protocol (KIP-890). */
import { isPicoError } from "../../../lib/errors.ts";
import { isGroupName } from "../../../services/groups/group-access.ts";
import { requireClient } from "../../../services/ownership/client-gone.ts";
import type { Producer } from "../../../services/transactions/record-format.ts";
import { TIMED_OUT } from "../../../services/transactions/rules.ts";
import { type Enlistment, newProducerId, type Transactions } from "../../../services/transactions/transactions.ts";
import { GroupCall } from "../groups/group-call.ts";
import { resolvePartitions, type Topic } from "../groups/offsets.ts";
import type { Call, KafkaContext } from "../handler.ts";
import { ERROR_CODES, KafkaError } from "../wire/errors.ts";
import type { KafkaRequest, ResponseBody } from "../wire/frames.ts";
import { rejectionOf, scopeOf, type TransactionCall } from "./transaction-call.ts";

const { NONE, OPERATION_NOT_ATTEMPTED } = ERROR_CODES;
const END_RAISES_EPOCH_VERSION_MIN = 5;
const LIBRDKAFKA_END_VERSION_MAX = 1;

/** Like Kafka, gives a new id to a producer without a transactional id that asks for its next epoch. */
export async function initProducerId(
  { body, version }: KafkaRequest<"InitProducerId">,
  call: TransactionCall,
): Promise<ResponseBody<"InitProducerId">> {
  const { context, client } = call;
  if (body.transactionalId === null) {
    if (client.grant?.allowsSomewhere("append") === false)
      return { errorCode: ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED, producerEpoch: -1 };
    return { producerId: newProducerId(context.random), producerEpoch: 0 };
  }
  try {
    const id = call.authorize(body.transactionalId, "write");
    if ((body.producerId === -1) !== (body.producerEpoch === -1))
      throw new KafkaError("INVALID_REQUEST", "a producer id and an epoch must be given together");
    const producer = body.producerId === -1 ? null : { producerId: String(body.producerId), epoch: body.producerEpoch };
    const coordinator = await context.transactions.create(await call.requireCoordinator(id));
    requireClient(client.signal);
    return toResponse(await coordinator.init({ id, timeoutMs: body.transactionTimeoutMs, producer }, call.caller));
  } catch (error) {
    return { errorCode: call.errorCodeOf(error, version >= 4), producerEpoch: -1 };
  }
}

/** Adds all of the partitions or none. */
export async function addPartitionsToTxn(
  { body, version }: KafkaRequest<"AddPartitionsToTxn">,
  call: TransactionCall,
): Promise<ResponseBody<"AddPartitionsToTxn">> {
  const asked = body.v3AndBelowTopics.map(({ name, partitions }) => ({
    name,
    partitions: partitions.map((partitionIndex) => ({ partitionIndex, errorCode: NONE })),
  }));
  const respond = (topics: readonly Topic<{ partitionIndex: number; errorCode: number }>[], others: number) => ({
    resultsByTopicV3AndBelow: topics.map(({ name, partitions }) => ({
      name,
      resultsByPartition: partitions.map(({ partitionIndex, errorCode }) => ({ partitionIndex, partitionErrorCode: errorCode || others })),
    })),
  });
  try {
    const [coordinator, request] = await call.openToAdd(
      body.v3AndBelowTransactionalId,
      body.v3AndBelowProducerId,
      body.v3AndBelowProducerEpoch,
    );
    const topics = await resolvePartitions(asked, call, "append");
    const partitions = topics.flatMap((topic) => topic.partitions);
    if (partitions.some(({ errorCode }) => errorCode !== NONE)) return respond(topics, OPERATION_NOT_ATTEMPTED);
    const streamIds = partitions.map(({ streamId }) => streamId);
    await coordinator.add({ ...request, streamIds, groups: [], resumesAfterTimeout: isLibrdkafka(version, call) }, call.caller);
    return respond(asked, NONE);
  } catch (error) {
    return respond(asked, call.errorCodeOf(error, version >= 2));
  }
}

export async function addOffsetsToTxn(
  { body, version }: KafkaRequest<"AddOffsetsToTxn">,
  call: TransactionCall,
): Promise<ResponseBody<"AddOffsetsToTxn">> {
  try {
    const [coordinator, request] = await call.openToAdd(body.transactionalId, body.producerId, body.producerEpoch);
    const groups = [storedGroupOf(body.groupId, call)];
    await coordinator.add({ ...request, streamIds: [], groups, resumesAfterTimeout: isLibrdkafka(version, call) }, call.caller);
    return {};
  } catch (error) {
    // After an error here, librdkafka may abort without an EndTxn, and so keep its old epoch for ever. Its TxnOffsetCommit is refused instead.
    if (isPicoError(error, "conflict") && error.details.what === TIMED_OUT) return {};
    return { errorCode: call.errorCodeOf(error, version >= 2) };
  }
}

/**
 * librdkafka goes by many names, but no other client gives a name and still adds with version 0. The others must be fenced by a timeout,
 * as in Kafka: Streams and Flink recover from exactly that error.
 */
function isLibrdkafka(addVersion: number, { client }: TransactionCall): boolean {
  return addVersion === 0 && client.clientSoftware !== "";
}

function storedGroupOf(groupId: string, { context, client }: TransactionCall): string {
  if (!isGroupName(groupId)) throw new KafkaError("INVALID_GROUP_ID", "the group id is empty or too long");
  const call = new GroupCall(context, client, "consume");
  try {
    call.authorize();
    return call.storedNameOf(groupId);
  } catch (error) {
    throw isPicoError(error) ? new KafkaError("GROUP_AUTHORIZATION_FAILED", error.message, error) : error;
  }
}

export async function endTxn({ body, version }: KafkaRequest<"EndTxn">, call: TransactionCall): Promise<ResponseBody<"EndTxn">> {
  try {
    const [coordinator, request] = await call.open(body.transactionalId, body.producerId, body.producerEpoch);
    const raisesEpoch = version >= END_RAISES_EPOCH_VERSION_MIN;
    const abortsBeforeBeginning = version <= LIBRDKAFKA_END_VERSION_MAX && call.client.clientSoftware !== "";
    const next = await coordinator.endTransaction(
      { ...request, isCommit: body.committed, raisesEpoch, abortsBeforeBeginning },
      call.caller,
    );
    if (next !== null) return toResponse(next);
  } catch (error) {
    return { errorCode: call.errorCodeOf(error, version >= 2) };
  }
  // This closes the connection. A client that still waits for the response sends the request again on a new one.
  throw new KafkaError("NETWORK_EXCEPTION", "EndTxn arrived on an older connection than its producer's latest");
}

function toResponse({ producerId, epoch }: Producer): { readonly producerId: bigint; readonly producerEpoch: number } {
  return { producerId: BigInt(producerId), producerEpoch: epoch };
}

/** Implements `KafkaContext.enlist`. */
export function partitionEnlister(transactions: Transactions): KafkaContext["enlist"] {
  return ({ transactionalId: id, producerId, producerEpoch: epoch, streamId, addsPartition: adds }, call) =>
    enlist(transactions, { id, producerId: String(producerId), epoch, streamIds: [streamId], groups: [], adds }, call);
}

/** Rejects with a `KafkaError` only if a retry cannot succeed. */
export function enlist(
  transactions: Transactions,
  request: Enlistment,
  { grant, signal }: Pick<Call, "grant" | "signal">,
): Promise<number> {
  return transactions.enlist({ ...request, scope: scopeOf(grant, "write") }, signal).catch((error: unknown) => {
    throw isPicoError(error, "unavailable") ? error : (rejectionOf(error) ?? error);
  });
}
