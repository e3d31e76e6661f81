/** Runs Produce requests through the real handler of a simulated node, as one connection would. */

import { Producing } from "../../../src/api/kafka/data/produce.ts";
import { Partitions } from "../../../src/api/kafka/partitions.ts";
import { partitionEnlister } from "../../../src/api/kafka/transactions/producers.ts";
import type { ResponseBody } from "../../../src/api/kafka/wire/frames.ts";
import { REQUEST_BYTES_DEFAULT } from "../../../src/domain/limits.ts";
import { AMPLE_BUDGETS } from "../../../src/domain/memory/memory-budgets.ts";
import { WorkQueue } from "../../../src/lib/async/work-queue.ts";
import { type Clock, sleep } from "../../../src/lib/clock.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { NO_AUDITOR } from "../../../src/services/audit/acts.ts";
import { isRejection } from "../clients/client.ts";
import type { World } from "../world/world.ts";

export interface PipelinedBatch {
  readonly topic: string;
  readonly records: Uint8Array;
  /** How long after the previous request this one arrives. */
  readonly afterMs: number;
}

export type ProduceResult = ResponseBody<"Produce">["responses"][number]["partitionResponses"][number];

export interface ProduceOptions {
  readonly transactionalId: string | null;
  readonly version: number;
}

/** Returns one result per batch. */
export type ProducePipelined = (batches: readonly PipelinedBatch[], options?: ProduceOptions) => Promise<(ProduceResult | undefined)[]>;

/** The part of a listener's context that producers need. */
export function kafkaContextOf(core: NodeCore, clock: Clock, world: World) {
  const { metadata, streams, router, gate, transactions } = core;
  return {
    clock,
    auditor: NO_AUDITOR,
    engine: core.engine,
    settings: { requestBytesMax: REQUEST_BYTES_DEFAULT, budgets: AMPLE_BUDGETS },
    metadata,
    streams,
    transactions,
    enlist: partitionEnlister(transactions),
    partitions: new Partitions({ metadata, router, gate }),
    work: new WorkQueue(clock),
    log: {
      error: (_message: string, fields?: { readonly error?: unknown }) =>
        isRejection(fields?.error) ? undefined : world.record(fields?.error),
    },
    onInvariantBroken: (error: unknown) => world.record(error),
  };
}

export function connectKafka(core: NodeCore, clock: Clock, world: World): ProducePipelined {
  const producing = new Producing(kafkaContextOf(core, clock, world));
  let connectionCount = 0;
  return async (batches, { transactionalId, version } = { transactionalId: null, version: 12 }) => {
    const connection = { grant: null, connectionNumber: ++connectionCount, signal: new AbortController().signal, countUnanswered: () => 1 };
    const responses = [];
    for (const { topic, records, afterMs } of batches) {
      if (afterMs > 0) await sleep(clock, afterMs);
      const { promise: mayStartNext, resolve: startNext } = Promise.withResolvers<void>();
      const body = { transactionalId, acks: -1, timeoutMs: 2000, topicData: [{ name: topic, partitionData: [{ index: 0, records }] }] };
      responses.push(producing.produce({ version, body }, { ...connection, startNext }));
      await mayStartNext;
    }
    return (await Promise.all(responses)).map((response) => response?.responses[0]?.partitionResponses[0]);
  };
}
