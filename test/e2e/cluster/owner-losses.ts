/**
 * How long streams take no append when their owner is lost: from that moment until the last of them had an acknowledgement
 * that was asked for behind it.
 *
 * Another owner that is lost before that may be the one that was about to serve them: then they wait for one more failover, and the limit counts
 * anew from that loss. Never for more than twice the limit in all: nodes are lost all the time, which must not excuse any outage.
 */
import type { ClusterProducer } from "./cluster-client.ts";
import { describeTimes } from "./time-figures.ts";

interface Loss {
  readonly nodeId: number;
  readonly atMs: number;
  readonly streamCount: number;
  readonly unavailableMs: Promise<number>;
}

export class OwnerLosses {
  readonly #producers: readonly ClusterProducer[];
  readonly #losses: Loss[] = [];

  constructor(producers: readonly ClusterProducer[]) {
    this.#producers = producers;
  }

  /** The node behind this port of the Pico listener has just been lost. */
  add(nodeId: number, port: number): void {
    const atMs = performance.now();
    // One that is lost again before it served anything has lost nothing.
    const sinceMs = this.#losses.findLast((loss) => loss.nodeId === nodeId)?.atMs ?? 0;
    const owned = this.#producers.filter(({ origin }) => origin.port === port && origin.askedMs > sinceMs);
    const unavailableMs = Promise.all(owned.map((producer) => producer.acknowledgedSince(atMs))).then(() => performance.now() - atMs);
    // Looked at in the end.
    unavailableMs.catch(() => {});
    this.#losses.push({ nodeId, atMs, streamCount: owned.length, unavailableMs });
  }

  /** Waits until all streams went on, prints the times, and returns the outages that lasted `limitMs` without a further loss, or twice that. */
  async judge(limitMs: number): Promise<readonly string[]> {
    const problems: string[] = [];
    const alone: number[] = [];
    const followed: number[] = [];
    for (const { nodeId, atMs, streamCount, unavailableMs } of this.#losses) {
      if (streamCount === 0) continue;
      const ms = await unavailableMs;
      const meanwhile = this.#losses.filter((other) => other.atMs > atMs && other.atMs < atMs + ms);
      (meanwhile.length === 0 ? alone : followed).push(ms);
      if (ms <= limitMs) continue;
      const others = meanwhile.map((other) => `; node ${other.nodeId} was lost after ${Math.round(other.atMs - atMs)} ms`);
      const since = new Date(performance.timeOrigin + atMs).toISOString();
      const outage = `${streamCount} streams of node ${nodeId} took no append for ${Math.round(ms)} ms from ${since}${others.join("")}`;
      const lossTimes = [atMs, ...meanwhile.map((other) => other.atMs)];
      const isLate = ms > 2 * limitMs || lossTimes.some((lostMs, at) => (lossTimes[at + 1] ?? atMs + ms) - lostMs > limitMs);
      if (isLate) problems.push(outage);
      else console.log(outage);
    }
    console.log(
      `streams of a lost owner went on after: ${describeTimes(alone)}; where another owner was lost meanwhile: ${describeTimes(followed)}`,
    );
    return problems;
  }
}
