/**
 * Measures how long streams accept no appends after their owner is lost: until each has acknowledged a request sent after the
 * loss.
 *
 * A second node lost in that time may be the one that was taking them over. They then need another failover, so the limit
 * restarts from that loss. The total may never exceed twice the limit, or frequent losses would excuse any outage.
 */
import type { ClusterProducer } from "./cluster-client.ts";
import { describeTimes } from "./describe-times.ts";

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

  /** Records that the node with this Pico port has just been lost. */
  add(nodeId: number, port: number): void {
    const atMs = performance.now();
    // A node that is lost again before it has served an append causes no outage.
    const sinceMs = this.#losses.findLast((loss) => loss.nodeId === nodeId)?.atMs ?? 0;
    const owned = this.#producers.filter(({ origin }) => origin.port === port && origin.sentMs > sinceMs);
    const unavailableMs = Promise.all(owned.map((producer) => producer.acknowledgedSince(atMs))).then(() => performance.now() - atMs);
    // `check` reports the rejection.
    unavailableMs.catch(() => {});
    this.#losses.push({ nodeId, atMs, streamCount: owned.length, unavailableMs });
  }

  /**
   * Waits until all streams have resumed and prints the times. Returns the outages that exceeded `limitMs` with no further loss,
   * or twice that in total.
   */
  async check(limitMs: number): Promise<readonly string[]> {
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
      const outage = `${streamCount} streams of node ${nodeId} accepted no append for ${Math.round(ms)} ms from ${since}${others.join("")}`;
      const lossTimes = [atMs, ...meanwhile.map((other) => other.atMs)];
      const isLate = ms > 2 * limitMs || lossTimes.some((lostMs, at) => (lossTimes[at + 1] ?? atMs + ms) - lostMs > limitMs);
      if (isLate) problems.push(outage);
      else console.log(outage);
    }
    console.log(
      `streams of a lost owner resumed after: ${describeTimes(alone)}; if another owner was lost meanwhile: ${describeTimes(followed)}`,
    );
    return problems;
  }
}
