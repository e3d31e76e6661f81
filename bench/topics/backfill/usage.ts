/** What each node does and uses in an interval. The figures come from its counters and from `/proc`, not from the balancer's reports. */
import type { BenchNode } from "../../lib/local-cluster.ts";
import { NodeMetrics } from "../../lib/node-metrics.ts";

/** Totals since the node's start, except for the memory and the saturation. */
export interface Counters {
  readonly atSeconds: number;
  readonly records: number;
  readonly cpuSeconds: number;
  readonly clientRequests: number;
  readonly storeRequests: number;
  readonly residentBytes: number;
  /** The node's own gauge, or null if its release has none. */
  readonly saturation: number | null;
}

export interface Usage {
  readonly recordsPerSec: number;
  readonly cores: number;
  /** Over HTTP and Kafka. */
  readonly clientRequestsPerSec: number;
  readonly storeRequestsPerSec: number;
  /** At the end of the interval. */
  readonly residentBytes: number;
}

export function readCounters(nodes: readonly BenchNode[]): Promise<Counters[]> {
  return Promise.all(nodes.map(countersOf));
}

/** By node. A node that started during the interval is left out. */
export function usageBetween(before: readonly Counters[], after: readonly Counters[]): Usage[] {
  return after.flatMap((last, at) => {
    const first = before[at];
    if (first === undefined) return [];
    const perSecond = (name: Exclude<keyof Counters, "saturation">): number =>
      (last[name] - first[name]) / (last.atSeconds - first.atSeconds);
    return {
      recordsPerSec: perSecond("records"),
      cores: perSecond("cpuSeconds"),
      clientRequestsPerSec: perSecond("clientRequests"),
      storeRequestsPerSec: perSecond("storeRequests"),
      residentBytes: last.residentBytes,
    };
  });
}

async function countersOf({ admin, server }: BenchNode): Promise<Counters> {
  const metrics = await NodeMetrics.read(admin);
  const { creates, reads, others } = metrics.store();
  return {
    atSeconds: performance.now() / 1000,
    records: metrics.value("pico_appended_records_total"),
    cpuSeconds: server.cpuSeconds(),
    clientRequests: metrics.total("pico_http_requests_total") + metrics.total("pico_kafka_requests_total"),
    storeRequests: creates + reads + others,
    residentBytes: server.residentBytes(),
    saturation: metrics.find("pico_saturation_ratio"),
  };
}
