/**
 * Samples the counts of the queues that this node coordinates. The first queues always have metrics. The others are checked in turns,
 * and have metrics while they are in trouble, so the same alerts cover them with a bounded number of series.
 */
import { MIB } from "../../../lib/limits.ts";
import { type QueueCounts, type QueueService, queueStreamName } from "../../../services/queues/queue-service.ts";
import { type CoordinatingCore, CoordinatorSampler, SAMPLED_MAX } from "./coordinator-sampler.ts";

/** A check loads an idle queue, which then stays in memory for a minute. */
const CHECKS_PER_ROUND = 100;
/** A load may read the bucket, so a queue that was empty is left alone for this long. */
const EMPTY_CHECK_MS = 600_000;
const TROUBLE_AGE_MS = 600_000;
const TROUBLE_HELD_BYTES = 100 * MIB;
/** How long a queue has metrics after its dead or lost messages have increased. */
const INCREASE_SHOWN_MS = 3_600_000;
/** An alert sees an increase only if a scrape has seen the earlier value, so that is shown first. */
const BASELINE_SHOWN_MS = 120_000;

export interface QueueSample extends Omit<QueueCounts, "nodeId"> {
  readonly queue: string;
}

export interface QueueSamples {
  readonly queues: readonly QueueSample[];
  /** Whether the cluster has more queues than always have metrics. */
  readonly isTruncated: boolean;
}

export interface SampledCore extends CoordinatingCore {
  readonly queues: Pick<QueueService, "describe">;
}

type Sample = QueueSample & { readonly createdAtMs: number };

interface Checked {
  readonly sample: Sample;
  readonly nextCheckMs: number;
  readonly increase: { readonly from: Pick<QueueSample, "dead" | "lost">; readonly firstMs: number; readonly lastMs: number } | null;
}

export class QueueSampler extends CoordinatorSampler<SampledCore, Sample> {
  protected readonly prefix = queueStreamName("");
  /** By the name of the hidden stream. */
  readonly #checked = new Map<string, Checked>();
  readonly #startedAtMs = this.clock.nowMs();
  /** The streams that are left in this turn, last first. */
  #unchecked: string[] = [];

  get latest(): QueueSamples {
    return { queues: this.samples, isTruncated: this.isTruncated };
  }

  protected async sample({ queues }: SampledCore, queue: string): Promise<Sample> {
    const { ready, leased, delayed, dead, oldestAgeMs, lost, stalled, held = null, createdAtMs } = await queues.describe(queue);
    return { queue, ready, leased, delayed, dead, oldestAgeMs, lost, stalled, held, createdAtMs };
  }

  protected override async sampleOthers(core: SampledCore, first: readonly string[]): Promise<Sample[]> {
    if (this.#unchecked.length === 0) {
      const all = core.metadata.view.listStreams(this.prefix, null, Number.POSITIVE_INFINITY).map(({ name }) => name);
      const isDue = (name: string): boolean => (this.#checked.get(name)?.nextCheckMs ?? 0) <= this.clock.monotonicMs();
      this.#unchecked = [...new Set([...all.slice(SAMPLED_MAX), ...this.#checked.keys()])].filter(isDue).reverse();
    }
    const troubled = this.#troubled().map(({ queue }) => queueStreamName(queue));
    for (const name of new Set([...troubled, ...this.#unchecked.splice(-CHECKS_PER_ROUND)])) {
      const sample = await this.sampleIfHere(core, name);
      if (sample === null) this.#checked.delete(name);
      else this.#note(name, sample);
    }
    for (const name of first) this.#checked.delete(name);
    return this.#troubled();
  }

  #note(name: string, sample: Sample): void {
    const nowMs = this.clock.monotonicMs();
    const known = this.#checked.get(name);
    const { dead, lost } = known?.sample ?? (sample.createdAtMs >= this.#startedAtMs ? { dead: 0, lost: 0 } : sample);
    let increase = known?.increase && nowMs - known.increase.lastMs < INCREASE_SHOWN_MS ? known.increase : null;
    if (sample.dead > dead || sample.lost > lost) increase = { from: { dead, lost }, firstMs: nowMs, ...increase, lastMs: nowMs };
    const isEmpty = sample.ready + sample.leased + sample.delayed === 0;
    this.#checked.set(name, { sample, increase, nextCheckMs: isEmpty ? nowMs + EMPTY_CHECK_MS : nowMs });
  }

  #troubled(): Sample[] {
    const baselineFromMs = this.clock.monotonicMs() - BASELINE_SHOWN_MS;
    return [...this.#checked.values().filter((checked) => severityOf(checked) > 0)]
      .sort((left, right) => severityOf(right) - severityOf(left) || right.sample.oldestAgeMs - left.sample.oldestAgeMs)
      .slice(0, SAMPLED_MAX)
      .map(({ sample, increase }) => (increase !== null && increase.firstMs > baselineFromMs ? { ...sample, ...increase.from } : sample));
  }
}

/** Returns 2 for what raises a critical alert, 1 for what may raise a warning, and otherwise 0. */
function severityOf({ sample: { stalled, lost, oldestAgeMs, held }, increase }: Checked): number {
  if (stalled !== null || lost > (increase?.from.lost ?? lost)) return 2;
  return Number(increase !== null || oldestAgeMs > TROUBLE_AGE_MS || (held?.bytes ?? 0) > TROUBLE_HELD_BYTES);
}
