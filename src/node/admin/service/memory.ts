/** Counts what a node holds in memory. It loads nothing, because it is asked when memory is short. */
import type { Grant } from "../../../services/auth/grant.ts";
import { QueueAccess } from "../../../services/queues/definitions/queue-access.ts";
import type { QueueMemory } from "../../../services/queues/definitions/queue-service.ts";
import type { NodeCore } from "../../core/node-core.ts";
import type { NodeStats } from "../metrics/node-stats.ts";
import { LARGEST_QUEUES_MAX, type MemoryUse } from "../schemas/memory.ts";
import { subscriptionRootsOf } from "./confinement.ts";

/** For ranking queues, a job counts as this many ids. */
const IDS_PER_JOB = 4;

/** A node counts these only in total, so a token that is limited to some streams does not learn them. */
const NOT_COUNTED = {
  streams: { count: 0, open: 0 },
  groups: { count: 0, members: 0 },
  wakes: { bytes: 0, waiting: 0 },
  transactionalIds: 0,
  producers: { count: 0, bytes: 0 },
  liveReads: 0,
  kafkaConnections: 0,
  cachedBytes: 0,
} satisfies Partial<MemoryUse>;

export function describeMemory(core: NodeCore, { traffic, sqs, kafka, memoryLimitBytes }: NodeStats, grant: Grant | null): MemoryUse {
  const { memoryPressure, metadata, streams } = core;
  const memberCounts = core.groups.loadedMemberCounts();
  const subscriptions = core.subscriptions.stats;
  const all: MemoryUse = {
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
  if (grant?.isConfined !== true) return all;
  return { ...all, ...NOT_COUNTED, subscriptions: core.subscriptions.countUnder(subscriptionRootsOf(grant)).runningCount };
}

function describeQueues(service: NodeCore["queues"], grant: Grant | null): MemoryUse["queues"] {
  const access = new QueueAccess(grant?.isConfined === true ? grant : null);
  const queues = service.loadedMemory().filter(({ name, source }) => access.covers(name, source));
  const weightOf = ({ jobs, ids }: QueueMemory): number => jobs * IDS_PER_JOB + ids;
  const largest = queues
    .filter((queue) => weightOf(queue) > 0)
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
