/** Runs the requests to the coordinators of transactions and groups through the real handlers of a simulated node. */
import { GroupCall } from "../../../src/api/kafka/groups/group-call.ts";
import { offsetFetch } from "../../../src/api/kafka/groups/offsets.ts";
import type { Call, KafkaContext } from "../../../src/api/kafka/handler.ts";
import { txnOffsetCommit } from "../../../src/api/kafka/transactions/offsets.ts";
import { addOffsetsToTxn, addPartitionsToTxn, endTxn, initProducerId } from "../../../src/api/kafka/transactions/producers.ts";
import { TransactionCall } from "../../../src/api/kafka/transactions/transaction-call.ts";
import type { ApiName } from "../../../src/api/kafka/wire/apis.ts";
import { KafkaError } from "../../../src/api/kafka/wire/errors.ts";
import type { KafkaRequest } from "../../../src/api/kafka/wire/frames.ts";
import type { Clock } from "../../../src/lib/clock.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import type { Coordinator } from "../../../src/services/transactions/coordinator.ts";
import type { OffsetKey } from "../checkers/transaction-offset-checker.ts";
import type { World } from "../world/world.ts";
import { kafkaContextOf } from "./kafka-connection.ts";

export interface ProducerIdentity {
  readonly producerId: bigint;
  readonly producerEpoch: number;
}

interface Result {
  readonly errorCode: number;
}

type Reply = ProducerIdentity & Result;

/** A producer's connection to its coordinator. */
export interface Connection {
  readonly number: number;
  /** The producer has opened the next one, but requests may still be on their way. */
  isAbandoned: boolean;
  /** The last one that it reached while it was in use. */
  coordinator: Coordinator | null;
}

export interface Sender extends ProducerIdentity {
  readonly transactionalId: string;
  readonly isSecondVersion: boolean;
  readonly isLibrdkafka: boolean;
}

export interface TransactionCalls {
  /** `current` is null for a new instance. */
  init(transactionalId: string, timeoutMs: number, current: ProducerIdentity | null): Promise<Reply>;
  addPartition(sender: Sender, topic: string, connection: Connection): Promise<Result>;
  addGroup(sender: Sender, group: string, connection: Connection): Promise<Result>;
  commitOffset(sender: Sender, key: OffsetKey, offset: number): Promise<Result>;
  fetchOffset(key: OffsetKey, isStable: boolean): Promise<Result & { readonly offset: number }>;
  end(sender: Sender, isCommit: boolean, connection: Connection): Promise<Reply>;
}

/**
 * An EndTxn of version 1. Only a coordinator that has seen the next transaction begin can tell that it is late, which is a documented
 * limit. So a late one is dropped if its coordinator has been replaced.
 */
class FirstVersionEnd extends TransactionCall {
  constructor(
    context: KafkaContext,
    private readonly connection: Connection,
  ) {
    super(context, clientOn(connection));
  }

  override async open(...names: Parameters<TransactionCall["open"]>): ReturnType<TransactionCall["open"]> {
    const { connection } = this;
    const [coordinator, request] = await super.open(...names);
    if (!connection.isAbandoned) connection.coordinator = coordinator;
    if (connection.coordinator !== coordinator) throw new KafkaError("NOT_COORDINATOR", "the connection led to another coordinator");
    return [coordinator, request];
  }
}

export function connectTransactions(core: NodeCore, clock: Clock, world: World): TransactionCalls {
  // Simulated nodes advertise no Kafka address, so only the router decides which is the coordinator.
  const brokers = { list: () => [], coordinatorOf: () => ({ registration: core.metadata.registration }) };
  // These handlers use no other members.
  const context = { ...kafkaContextOf(core, clock, world), groups: core.groups, brokers } as unknown as KafkaContext;
  const callOn = (connection?: Connection) => new TransactionCall(context, clientOn(connection));
  return {
    async init(transactionalId, transactionTimeoutMs, current) {
      const body = { transactionalId, transactionTimeoutMs, producerId: -1, producerEpoch: -1, ...current };
      return replyOf(await initProducerId(requestOf<"InitProducerId">(4, body), callOn()));
    },
    async addPartition({ transactionalId, producerId, producerEpoch, isLibrdkafka }, name, connection) {
      const body = {
        v3AndBelowTransactionalId: transactionalId,
        v3AndBelowProducerId: producerId,
        v3AndBelowProducerEpoch: producerEpoch,
        v3AndBelowTopics: [{ name, partitions: [0] }],
      };
      const response = await addPartitionsToTxn(requestOf<"AddPartitionsToTxn">(isLibrdkafka ? 0 : 3, body), callOn(connection));
      return { errorCode: response.resultsByTopicV3AndBelow?.[0]?.resultsByPartition?.[0]?.partitionErrorCode ?? 0 };
    },
    async addGroup(sender, groupId, connection) {
      return replyOf(
        await addOffsetsToTxn(requestOf<"AddOffsetsToTxn">(sender.isLibrdkafka ? 0 : 3, { ...sender, groupId }), callOn(connection)),
      );
    },
    async commitOffset(sender, { group: groupId, topic: name }, committedOffset) {
      const partitions = [{ partitionIndex: 0, committedOffset, committedLeaderEpoch: -1, committedMetadata: null }];
      const member = { generationIdOrMemberEpoch: -1, memberId: "", groupInstanceId: null };
      const body = { ...sender, ...member, groupId, topics: [{ name, partitions }] };
      const response = await txnOffsetCommit(requestOf<"TxnOffsetCommit">(sender.isSecondVersion ? 5 : 3, body), callOn());
      return { errorCode: response.topics?.[0]?.partitions?.[0]?.errorCode ?? 0 };
    },
    async fetchOffset({ group: groupId, topic: name }, requireStable) {
      const body = { groupId, requireStable, topics: [{ name, partitionIndexes: [0] }] };
      const response = await offsetFetch(requestOf<"OffsetFetch">(7, body), new GroupCall(context, clientOn()));
      const partition = response.topics?.[0]?.partitions?.[0];
      return { errorCode: response.errorCode || (partition?.errorCode ?? 0), offset: Number(partition?.committedOffset) };
    },
    async end(sender, committed, connection) {
      const call = sender.isSecondVersion ? callOn(connection) : new FirstVersionEnd(context, connection);
      try {
        return replyOf(await endTxn(requestOf<"EndTxn">(sender.isSecondVersion ? 5 : 4, { ...sender, committed }), call));
      } catch (error) {
        if (!(error instanceof KafkaError)) throw error;
        world.check(connection.isAbandoned, () => `the EndTxn of ${sender.transactionalId} was refused on its latest connection`);
        world.trace.count("late end of version 1 refused");
        return replyOf(error);
      }
    },
  };
}

function clientOn(connection?: Connection): Call {
  return { grant: null, clientSoftware: "simulator", connectionNumber: connection?.number ?? 0, reserveResponse: (_bytes) => {} } as Call;
}

function requestOf<Api extends ApiName>(version: number, body: Partial<KafkaRequest<Api>["body"]>): KafkaRequest<Api> {
  return { version, body } as KafkaRequest<Api>;
}

function replyOf(response: { readonly errorCode?: number; readonly producerId?: number | bigint; readonly producerEpoch?: number }): Reply {
  const { errorCode = 0, producerId = -1, producerEpoch = -1 } = response;
  return { errorCode, producerId: BigInt(producerId), producerEpoch };
}
