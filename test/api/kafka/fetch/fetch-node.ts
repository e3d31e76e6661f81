/** Fetch on a node with the manual clock and fake sockets. Its topics are the plain streams `t0`, `t1` and so on. */

import { fetchHandlers } from "../../../../src/api/kafka/fetch/fetch.ts";
import { SessionCache } from "../../../../src/api/kafka/fetch/session-cache.ts";
import type { KafkaContext } from "../../../../src/api/kafka/handler.ts";
import { Notices } from "../../../../src/api/kafka/notices.ts";
import { Partitions } from "../../../../src/api/kafka/partitions.ts";
import { KafkaStats } from "../../../../src/api/kafka/server/stats.ts";
import { AMPLE_BUDGETS } from "../../../../src/domain/memory/memory-budgets.ts";
import { WorkQueue } from "../../../../src/lib/async/work-queue.ts";
import { MIB } from "../../../../src/lib/units.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import { create, type NodeGroup } from "../../../services/ownership/node-group.ts";
import { quiet } from "../../../support/manual-clock.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { fakeListener, frameOf } from "../server/fake-listener.ts";
import { decodeResponse } from "../support/client-frames.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";
import type { TopicPartition } from "./raw-consumer.ts";

export async function createTopics(node: NodeCore, count: number): Promise<TopicPartition[]> {
  const partitions = Array.from({ length: count }, (_, at) => ({ topic: `t${at}`, partition: 0 }));
  for (const { topic } of partitions) await create(node, `/${topic}`);
  return partitions;
}

export function serveFetches(
  { clock }: NodeGroup,
  node: NodeCore,
  { shareBytes = MIB, sessionPartitionsMax = 1000, budgets = AMPLE_BUDGETS } = {},
) {
  const { streams, engine, metadata, router, gate } = node;
  const warnings: string[] = [];
  const context = {
    clock,
    metadata,
    streams,
    engine,
    log: silentLog,
    notices: new Notices(clock, { warn: (message) => warnings.push(message) }),
    settings: { budgets },
    fetchStats: new KafkaStats().fetches,
    responses: { shareBytes },
    partitions: new Partitions({ clock, metadata, router, gate }),
    work: new WorkQueue({ monotonicMs: () => clock.monotonicMs(), soon: (run) => void setImmediate(run) }),
  } as unknown as KafkaContext;
  const listener = fakeListener(fetchHandlers(context, new SessionCache(context, sessionPartitionsMax)), { budgets });
  const connect = () => {
    const socket = listener.connect();
    socket.roomBytes = Number.POSITIVE_INFINITY;
    const request: RawKafkaClient["request"] = async (api, version, body) => {
      const correlationId = socket.frames.length;
      socket.receive(frameOf(api, version, correlationId, body));
      while (socket.frames.length === correlationId && socket.state === "open") await quiet();
      return decodeResponse({ api, version, correlationId }, socket.frames[correlationId] ?? new Uint8Array());
    };
    return { socket, request };
  };
  return { connect, warnings, stats: context.fetchStats, partitions: context.partitions };
}
