/**
 * What the balancer remembers about traffic: the recent reports, and which busy streams have just moved. Every node keeps its own,
 * in memory. Times are monotonic.
 */
import type { TrafficSample } from "./cluster-traffic.ts";

/** Time between two samples that are kept. */
const SAMPLE_INTERVAL_MS = 5000;
/** Together the samples span 20 s, so a burst shorter than 10 s is missing from the window of at least one. */
const SAMPLES_KEPT = 5;
/** After a gap this long, the samples say nothing about the present. */
const SAMPLE_GAP_MS_MAX = 3 * SAMPLE_INTERVAL_MS;

export class TrafficHistory {
  #samples: TrafficSample[] = [];
  /** The streams in the newest sample. */
  #listed = new Set<number>();
  #sampledMs = Number.NEGATIVE_INFINITY;
  /** When each stream's cooldown ends, by stream id. */
  readonly #cooldowns = new Map<number, number>();

  /** Oldest first. */
  get samples(): readonly TrafficSample[] {
    return this.#samples;
  }

  /** True once every node that reports now has been watched for the whole span. A plan made sooner would leave out a new node. */
  get isComplete(): boolean {
    const reporting = [...(this.#samples.at(-1)?.keys() ?? [])];
    return this.#samples.length === SAMPLES_KEPT && this.#samples.every((sample) => reporting.every((nodeId) => sample.has(nodeId)));
  }

  /** Keeps the sample if one is due, and returns whether it did. */
  record(sample: TrafficSample, nowMs: number): boolean {
    const gapMs = nowMs - this.#sampledMs;
    if (gapMs < SAMPLE_INTERVAL_MS) return false;
    this.#samples = gapMs > SAMPLE_GAP_MS_MAX ? [sample] : [...this.#samples, sample].slice(-SAMPLES_KEPT);
    this.#sampledMs = nowMs;
    this.#listed = new Set([...sample.values()].flatMap(({ streams }) => streams.map(({ streamId }) => streamId)));
    for (const [streamId, untilMs] of this.#cooldowns) if (untilMs <= nowMs) this.#cooldowns.delete(streamId);
    return true;
  }

  /** Whether a report in the newest sample lists the stream. */
  lists(streamId: number): boolean {
    return this.#listed.has(streamId);
  }

  /** Never shortens a cooldown. */
  startCooldown(streamId: number, untilMs: number): void {
    this.#cooldowns.set(streamId, Math.max(untilMs, this.#cooldowns.get(streamId) ?? 0));
  }

  isCoolingDown(streamId: number, nowMs: number): boolean {
    return nowMs < (this.#cooldowns.get(streamId) ?? 0);
  }

  endCooldowns(): void {
    this.#cooldowns.clear();
  }
}
