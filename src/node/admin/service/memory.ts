/** Counts what a node holds in memory. It loads nothing, because it is asked when memory is short. */
import type { Grant } from "../../../services/auth/grant.ts";
import { QueueAccess } from "../../../services/queues/definitions/queue-access.ts";
import type { QueueMemory } from "../../../services/queues/definitions/queue-service.ts";
import type { NodeCore } from "../../core/node-core.ts";
import type { NodeStats } from "../metrics/node-stats.ts";
import { LARGEST_QUEUES_MAX, type MemoryUse } from "../schemas/memory.ts";

/** For ranking queues, a job counts as this many ids. */
const IDS_PER_JOB = 4;

export function describeMemory(core: NodeCore, { traffic, sqs, kafka, memoryLimitBytes }: NodeStats, grant: Grant | null): MemoryUse {
  const { memoryPressure, metadata, streams } = core;
  const memberCounts = core.groups.loadedMemberCounts();
  const subscriptions = core.subscriptions.stats;
  return {
    level: memoryPressure.level,
    usedBytes: memoryPressure.usedBytes,
    limitBytes: memoryLimitBytes,
    streams: { count: metadata.view.streamCount, open: streams.sessionCount },
    queues: describeQueues(core.queues, grant),
    groups: { count: memberCounts.length, members: sum(memberCounts) },
    subscriptions: subscriptions.runningCount,
    wakes: { bytes: subscriptions.deliveryBytes, waiting: subscriptions.waitingCount },
    transactionalIds: core.transactions.stats.idCount,
    producers: { count: streams.producerStats.count, bytes: streams.producerStats.bytes },
    liveReads:
      sqs.longPollCount + sum(Object.values(traffic).map(({ longPollCount, eventStreamCount }) => longPollCount + eventStreamCount)),
    kafkaConnections: kafka.connectionCount,
    cachedBytes: core.engine.cache.sizeBytes + core.blockCache.bytes,
  };
}

function describeQueues(service: NodeCore["queues"], grant: Grant | null): MemoryUse["queues"] {
  const queues = service.loadedMemory();
  const access = new QueueAccess(grant?.isConfined === true ? grant : null);
  const weightOf = ({ jobs, ids }: QueueMemory): number => jobs * IDS_PER_JOB + ids;
  const largest = queues
    .filter((queue) => weightOf(queue) > 0 && access.covers(queue.name, queue.source))
    .sort((left, right) => weightOf(right) - weightOf(left))
    .slice(0, LARGEST_QUEUES_MAX)
    .map(({ name, jobs, ids }) => ({ name, jobs, ids }));
  const tooLarge = service
    .listTooLarge()
    .filter(({ name, source }) => access.covers(name, source))
    .map(({ name }) => name);
  return { count: queues.length, jobs: sum(queues.map(({ jobs }) => jobs)), ids: sum(queues.map(({ ids }) => ids)), largest, tooLarge };
}

function sum(counts: readonly number[]): number {
  return counts.reduce((total, count) => total + count, 0);
}
