/** Samples the counts of the queues that this node coordinates. */
import { type QueueCounts, type QueueService, queueStreamName } from "../../../services/queues/queue-service.ts";
import { type CoordinatingCore, CoordinatorSampler } from "./coordinator-sampler.ts";

export interface QueueSample extends Omit<QueueCounts, "nodeId"> {
  readonly queue: string;
}

export interface QueueSamples {
  readonly queues: readonly QueueSample[];
  /** Whether the cluster has more queues than are sampled. */
  readonly isTruncated: boolean;
}

interface SampledCore extends CoordinatingCore {
  readonly queues: Pick<QueueService, "describe">;
}

export class QueueSampler extends CoordinatorSampler<SampledCore, QueueSample> {
  protected readonly prefix = queueStreamName("");

  get latest(): QueueSamples {
    return { queues: this.samples, isTruncated: this.isTruncated };
  }

  protected async sample({ queues }: SampledCore, queue: string): Promise<QueueSample> {
    const { ready, leased, delayed, dead, oldestAgeMs, lost, stalled } = await queues.describe(queue);
    return { queue, ready, leased, delayed, dead, oldestAgeMs, lost, stalled };
  }
}
