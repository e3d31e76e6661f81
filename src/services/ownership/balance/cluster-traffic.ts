/**
 * Combines the nodes' traffic reports into the load that each node would have had with today's placement of streams. Pure.
 *
 * A listed stream's traffic is summed over all reports and charged to the node that has the stream now, or will have it after a
 * pending transfer. A move therefore counts at once, although the reports take a whole window to reflect it.
 */
import { type TrafficReport, weightOf } from "../../../metadata/membership/heartbeat-traffic.ts";

/** A stream is busy from this weight, in records per second, and quiet below it. */
export const BUSY_STREAM_WEIGHT = 10;

/** The reports at one moment, by node id. A node without a current report is absent. */
export type TrafficSample = ReadonlyMap<number, TrafficReport>;

/** One weight per sample, in records per second. */
export type Weights = readonly number[];

export interface NodeTraffic {
  readonly total: Weights;
  /** The part of the total that comes from quiet or unlisted streams. */
  readonly quiet: Weights;
}

/** A stream that was busy in at least one sample. */
export interface BusyStream {
  readonly nodeId: number;
  readonly weights: Weights;
}

export interface ClusterTraffic {
  /** The nodes that reported in every sample, by id. The traffic of any other node is unknown, not zero. */
  readonly nodes: ReadonlyMap<number, NodeTraffic>;
  /** By stream id. */
  readonly busy: ReadonlyMap<number, BusyStream>;
}

/** `placeOf` returns the id of the node that has a stream, or null if the stream is unowned or gone. */
export function combineReports(samples: readonly TrafficSample[], placeOf: (streamId: number) => number | null): ClusterTraffic {
  const nodes = new Map<number, { total: number[]; quiet: number[] }>();
  for (const nodeId of samples[0]?.keys() ?? []) {
    const reports = samples.flatMap((sample) => sample.get(nodeId) ?? []);
    if (reports.length === samples.length) nodes.set(nodeId, { total: reports.map(unlistedWeight), quiet: reports.map(unlistedWeight) });
  }
  const busy = new Map<number, BusyStream>();
  for (const [streamId, weights] of listedWeights(samples)) {
    const nodeId = placeOf(streamId);
    if (nodeId === null) continue;
    const isBusy = Math.max(...weights) >= BUSY_STREAM_WEIGHT;
    if (isBusy) busy.set(streamId, { nodeId, weights });
    const node = nodes.get(nodeId);
    if (node === undefined) continue;
    node.total = addWeights(node.total, weights);
    if (!isBusy) node.quiet = addWeights(node.quiet, weights);
  }
  return { nodes, busy };
}

export function addWeights(left: Weights, right: Weights, factor = 1): number[] {
  return left.map((weight, at) => weight + factor * (right[at] ?? 0));
}

function unlistedWeight(report: TrafficReport): number {
  const listed = report.streams.reduce((sum, stream) => sum + weightOf(stream), 0);
  return Math.max(0, weightOf(report) - listed);
}

function listedWeights(samples: readonly TrafficSample[]): Map<number, number[]> {
  const byStreamId = new Map<number, number[]>();
  for (const [at, sample] of samples.entries()) {
    for (const stream of [...sample.values()].flatMap(({ streams }) => streams)) {
      const weights = byStreamId.get(stream.streamId) ?? samples.map(() => 0);
      weights[at] = (weights[at] ?? 0) + weightOf(stream);
      byStreamId.set(stream.streamId, weights);
    }
  }
  return byStreamId;
}
