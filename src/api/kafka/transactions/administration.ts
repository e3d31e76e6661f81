/** ListTransactions, DescribeTransactions, DescribeProducers, and WriteTxnMarkers for an operator's abort. */
import { matches } from "../../../domain/auth/matcher.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import type { KafkaProducerInfo } from "../../../services/streams/partition-transactions.ts";
import { sourcesOf } from "../../../services/transactions/coordinator.ts";
import { COORDINATOR_STREAMS } from "../../../services/transactions/coordinator-table.ts";
import type { TransactionEntry } from "../../../services/transactions/record-format.ts";
import { checkPartitionCount } from "../data/request-size.ts";
import { toKafkaError } from "../error-mapping.ts";
import { partitionsOf } from "../groups/consumer-bytes.ts";
import { ResponseSize } from "../groups/response-size.ts";
import type { Permissions } from "../partitions.ts";
import { rootOf } from "../transactional-ids.ts";
import { ERROR_CODES, KafkaError } from "../wire/errors.ts";
import type { RequestBody, ResponseBody } from "../wire/frames.ts";
import { scopeOf, type TransactionCall } from "./transaction-call.ts";

const STATES = ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence"];
const CONCURRENT_LOOKUPS_MAX = 16;
/** Markers are ordered by their transaction's number instead. Kafka's tool refuses to abort with a negative epoch. */
const COORDINATOR_EPOCH = 0;
const PRODUCER_STATE_BYTES = 40;

type Marker = RequestBody<"WriteTxnMarkers">["markers"][number];

function stateOf({ status, decision, previous }: TransactionEntry): string {
  if (status === "empty") return previous?.cause === "abort" ? "CompleteAbort" : "Empty";
  if (decision === null) return "Ongoing";
  return `${status === "ending" ? "Prepare" : "Complete"}${decision.isCommit ? "Commit" : "Abort"}`;
}

/** Lists the ids that this node coordinates. A client asks every broker. */
export async function listTransactions(
  body: RequestBody<"ListTransactions">,
  call: TransactionCall,
): Promise<ResponseBody<"ListTransactions">> {
  const { metadata, transactions } = call.context;
  const { grant } = call.client;
  const unknownStateFilters = body.stateFilters.filter((state) => !STATES.includes(state));
  let entries: TransactionEntry[];
  try {
    await refreshView(metadata);
    const own = COORDINATOR_STREAMS.filter(
      (name) => call.mayUse("describe") && metadata.view.streamByName(name) !== null && call.isCoordinator(name),
    );
    entries = (await Promise.all(own.map(async (name) => (await transactions.find(name))?.list() ?? []))).flat();
  } catch (error) {
    return { errorCode: call.errorCodeOf(error), unknownStateFilters, transactionStates: [] };
  }
  const root = rootOf(grant);
  const scope = scopeOf(grant, "describe");
  const states = new Set(body.stateFilters);
  const producerIds = new Set(body.producerIdFilters.map(String));
  const startedBeforeMs = body.durationFilter < 0 ? Number.POSITIVE_INFINITY : metadata.databaseNowMs() - Number(body.durationFilter);
  // As with groups, a token that does not cover all streams sees only the ids that belong to it by name.
  const isVisible = (entry: TransactionEntry) =>
    entry.id.startsWith(root) && (scope === undefined || [entry.id, ...sourcesOf(metadata, entry)].every((name) => matches(scope, name)));
  const listed = entries.filter(
    (entry) =>
      (states.size === 0 || states.has(stateOf(entry))) &&
      (producerIds.size === 0 || producerIds.has(entry.producerId)) &&
      entry.startedMs < startedBeforeMs &&
      isVisible(entry),
  );
  new ResponseSize(call).add(listed.reduce((sum, { id }) => sum + id.length + PRODUCER_STATE_BYTES, 0));
  const transactionStates = listed.map((entry) => ({
    transactionalId: entry.id.slice(root.length),
    producerId: BigInt(entry.producerId),
    transactionState: stateOf(entry),
  }));
  return { unknownStateFilters, transactionStates };
}

export async function describeTransactions(
  body: RequestBody<"DescribeTransactions">,
  call: TransactionCall,
): Promise<ResponseBody<"DescribeTransactions">> {
  const { metadata, transactions } = call.context;
  const caller = { scope: scopeOf(call.client.grant, "describe") };
  const budget = new ResponseSize(call);
  const describe = async (transactionalId: string) => {
    const unknown = {
      transactionState: "",
      transactionTimeoutMs: 0,
      transactionStartTimeMs: 0,
      producerId: 0,
      producerEpoch: 0,
      topics: [],
    };
    let entry: TransactionEntry | null;
    try {
      const id = call.authorize(transactionalId, "describe");
      entry = (await (await transactions.find(await call.requireCoordinator(id)))?.describe(id, caller)) ?? null;
    } catch (error) {
      return { ...unknown, transactionalId, errorCode: call.errorCodeOf(error) };
    }
    if (entry === null) return { ...unknown, transactionalId, errorCode: ERROR_CODES.TRANSACTIONAL_ID_NOT_FOUND };
    const topics = partitionsOf(metadata.view, entry.streamIds, call.client.grant);
    budget.add(topics.reduce((sum, { topic, partitions }) => sum + topic.length + 4 * partitions.length, PRODUCER_STATE_BYTES));
    return {
      transactionalId,
      transactionState: stateOf(entry),
      transactionTimeoutMs: entry.timeoutMs,
      transactionStartTimeMs: stateOf(entry) === "Empty" ? -1 : entry.startedMs,
      producerId: BigInt(entry.producerId),
      producerEpoch: entry.epoch,
      topics: topics.map(({ topic, partitions }) => ({ topic, partitions: partitions.map(({ partition }) => partition) })),
    };
  };
  return { transactionStates: await mapConcurrently(body.transactionalIds, CONCURRENT_LOOKUPS_MAX, describe) };
}

async function producersOf(topic: string, partition: number, call: TransactionCall, needed: Permissions): Promise<KafkaProducerInfo[]> {
  const { partitions, streams } = call.context;
  const { name } = await partitions.resolve(topic, partition, call.client.grant, needed);
  return streams.transactions.describeProducers(name);
}

export async function describeProducers(
  body: RequestBody<"DescribeProducers">,
  call: TransactionCall,
): Promise<ResponseBody<"DescribeProducers">> {
  checkPartitionCount(body.topics, (topic) => topic.partitionIndexes);
  const budget = new ResponseSize(call);
  const describe = async (topic: string, partitionIndex: number) => {
    let producers: KafkaProducerInfo[];
    try {
      producers = await producersOf(topic, partitionIndex, call, "view");
    } catch (error) {
      const { errorCode, message } = toKafkaError(call.context, error);
      return { partitionIndex, errorCode, errorMessage: message, activeProducers: [] };
    }
    budget.add(producers.length * PRODUCER_STATE_BYTES);
    const activeProducers = producers.map(({ producerId, producerEpoch, lastSequence, lastUsedMs, open }) => ({
      producerId,
      producerEpoch,
      lastSequence,
      lastTimestamp: Math.floor(lastUsedMs),
      coordinatorEpoch: COORDINATOR_EPOCH,
      currentTxnStartOffset: open?.firstOffset ?? -1,
    }));
    return { partitionIndex, activeProducers };
  };
  const topics = await mapConcurrently(body.topics, 1, async ({ name, partitionIndexes }) => ({
    name,
    partitions: await mapConcurrently(partitionIndexes, CONCURRENT_LOOKUPS_MAX, (index) => describe(name, index)),
  }));
  return { topics };
}

/**
 * Unlike in Kafka, the abort covers all partitions of the transaction, so it cannot tear one. It discards records, so it needs `trim` on all
 * of them.
 */
export async function writeTxnMarkers(
  body: RequestBody<"WriteTxnMarkers">,
  call: TransactionCall,
): Promise<ResponseBody<"WriteTxnMarkers">> {
  checkPartitionCount(
    body.markers.flatMap(({ topics }) => topics),
    (topic) => topic.partitionIndexes,
  );
  const { grant } = call.client;
  const scope = grant === null || grant.allowsUnder("trim", "/") ? undefined : grant.streamsAllowing("trim");
  const abort = async (marker: Marker, topic: string, partitionIndex: number) => {
    try {
      if (marker.transactionResult) throw new KafkaError("INVALID_REQUEST", "only its producer can commit a transaction");
      const producers = await producersOf(topic, partitionIndex, call, "trim");
      const open = producers.find(({ producerId }) => producerId === BigInt(marker.producerId))?.open ?? null;
      if (open === null) return { partitionIndex };
      if (open.producerEpoch !== marker.producerEpoch) return { partitionIndex, errorCode: ERROR_CODES.INVALID_PRODUCER_EPOCH };
      const outcome = await call.context.transactions.forceAbort(open, call.client.signal, scope);
      return { partitionIndex, errorCode: outcome === "commit" ? ERROR_CODES.INVALID_TXN_STATE : ERROR_CODES.NONE };
    } catch (error) {
      return { partitionIndex, errorCode: toKafkaError(call.context, error).errorCode };
    }
  };
  const markers = await mapConcurrently(body.markers, 1, async (marker) => ({
    producerId: marker.producerId,
    topics: await mapConcurrently(marker.topics, 1, async ({ name, partitionIndexes }) => ({
      name,
      partitions: await mapConcurrently(partitionIndexes, CONCURRENT_LOOKUPS_MAX, (index) => abort(marker, name, index)),
    })),
  }));
  return { markers };
}
