/** Runs a producer's requests to its transaction coordinator through the real handlers of a simulated node. */
import type { Call, KafkaContext } from "../../../src/api/kafka/handler.ts";
import { addPartitionsToTxn, endTxn, initProducerId } from "../../../src/api/kafka/transactions/producers.ts";
import { TransactionCall } from "../../../src/api/kafka/transactions/transaction-call.ts";
import type { ApiName } from "../../../src/api/kafka/wire/apis.ts";
import type { KafkaRequest } from "../../../src/api/kafka/wire/frames.ts";
import type { Clock } from "../../../src/lib/clock.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import type { World } from "../world/world.ts";
import { kafkaContextOf } from "./kafka-connection.ts";

export interface ProducerIdentity {
  readonly producerId: bigint;
  readonly producerEpoch: number;
}

type Reply = ProducerIdentity & { readonly errorCode: number };

export interface TransactionCalls {
  init(transactionalId: string, timeoutMs: number): Promise<Reply>;
  addPartition(transactionalId: string, producer: ProducerIdentity, topic: string): Promise<{ readonly errorCode: number }>;
  end(transactionalId: string, producer: ProducerIdentity, isCommit: boolean, isSecondVersion: boolean): Promise<Reply>;
}

/** Simulated nodes advertise no Kafka address, so only the router decides which is the coordinator. */
class RoutedCall extends TransactionCall {
  override isCoordinator(): boolean {
    return true;
  }
}

export function connectTransactions(core: NodeCore, clock: Clock, world: World): TransactionCalls {
  // These handlers use no other members.
  const context = kafkaContextOf(core, clock, world) as unknown as KafkaContext;
  const call = new RoutedCall(context, { grant: null, connectionNumber: 1 } as Call);
  return {
    async init(transactionalId, transactionTimeoutMs) {
      const body = { transactionalId, transactionTimeoutMs, producerId: -1, producerEpoch: -1 };
      return replyOf(await initProducerId(requestOf<"InitProducerId">(4, body), call));
    },
    async addPartition(transactionalId, { producerId, producerEpoch }, name) {
      const body = {
        v3AndBelowTransactionalId: transactionalId,
        v3AndBelowProducerId: producerId,
        v3AndBelowProducerEpoch: producerEpoch,
        v3AndBelowTopics: [{ name, partitions: [0] }],
      };
      const response = await addPartitionsToTxn(requestOf<"AddPartitionsToTxn">(3, body), call);
      return { errorCode: response.resultsByTopicV3AndBelow?.[0]?.resultsByPartition?.[0]?.partitionErrorCode ?? 0 };
    },
    async end(transactionalId, { producerId, producerEpoch }, committed, isSecondVersion) {
      const body = { transactionalId, producerId, producerEpoch, committed };
      return replyOf(await endTxn(requestOf<"EndTxn">(isSecondVersion ? 5 : 4, body), call));
    },
  };
}

function requestOf<Api extends ApiName>(version: number, body: Partial<KafkaRequest<Api>["body"]>): KafkaRequest<Api> {
  return { version, body } as KafkaRequest<Api>;
}

function replyOf(response: { readonly errorCode?: number; readonly producerId?: number | bigint; readonly producerEpoch?: number }): Reply {
  const { errorCode = 0, producerId = -1, producerEpoch = -1 } = response;
  return { errorCode, producerId: BigInt(producerId), producerEpoch };
}
