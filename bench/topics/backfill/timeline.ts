/** Samples the load of each node while the topic is written to, and prints each sample as a row of a table. */
import type { LocalCluster } from "../../lib/local-cluster.ts";
import { sum } from "../../lib/statistics.ts";
import { describe } from "../requests.ts";
import { TOPIC } from "./protocol.ts";
import { type Counters, readCounters, type Usage, usageBetween } from "./usage.ts";

const SAMPLE_SECONDS = 5;
const COLUMNS = [
  "second",
  "offered/s",
  "stored/s",
  "share by node, %",
  "CPU by node, % of quota",
  "saturation by node",
  "segments by node",
];

export interface Sample {
  /** When the sample's interval ended, in seconds since the load started. */
  readonly atSeconds: number;
  /** By node. */
  readonly usage: readonly Usage[];
}

export class Timeline {
  readonly #startedMs = performance.now();
  #counters: readonly Counters[] = [];
  #atSeconds = 0;

  private constructor(
    private readonly cluster: LocalCluster,
    private readonly quotaCores: number,
  ) {}

  static async start(cluster: LocalCluster, quotaCores: number): Promise<Timeline> {
    const timeline = new Timeline(cluster, quotaCores);
    timeline.#counters = await readCounters(cluster.nodes);
    printRow(COLUMNS);
    printRow(COLUMNS.map((name) => "-".repeat(name.length)));
    return timeline;
  }

  /** Samples are due at fixed times, so that a slow response does not make the next interval end later. */
  async record(seconds: number, offeredPerSec: number): Promise<Sample[]> {
    const samples: Sample[] = [];
    for (let count = 0; count < seconds / SAMPLE_SECONDS; count++) {
      this.#atSeconds += SAMPLE_SECONDS;
      await Bun.sleep(Math.max(0, this.#startedMs + this.#atSeconds * 1000 - performance.now()));
      samples.push(await this.#takeSample(offeredPerSec));
    }
    return samples;
  }

  async #takeSample(offeredPerSec: number): Promise<Sample> {
    const [counters, { segments }] = await Promise.all([readCounters(this.cluster.nodes), describe(this.cluster.first.pico, `/${TOPIC}`)]);
    const sample = { atSeconds: this.#atSeconds, usage: usageBetween(this.#counters, counters) };
    this.#counters = counters;
    const byNode = (figureOf: (usage: Usage, nodeId: number) => number): string =>
      sample.usage.map((usage, at) => figureOf(usage, at + 1).toFixed(0)).join(", ");
    printRow([
      String(sample.atSeconds),
      String(offeredPerSec),
      storedPerSec([sample]).toFixed(0),
      byNode((_, nodeId) => 100 * shareOf(nodeId, [sample])),
      byNode(({ cores }) => (100 * cores) / this.quotaCores),
      counters.map(({ saturation }) => saturation?.toFixed(2) ?? "-").join(", "),
      byNode((_, nodeId) => segments.filter(({ owner }) => owner === nodeId).length),
    ]);
    return sample;
  }
}

export function storedPerSec(samples: readonly Sample[]): number {
  return sum(samples.flatMap(({ usage }) => usage.map(({ recordsPerSec }) => recordsPerSec))) / samples.length;
}

/** The fraction of the stored records that the node stored. */
export function shareOf(nodeId: number, samples: readonly Sample[]): number {
  const ownPerSec = sum(samples.map(({ usage }) => usage[nodeId - 1]?.recordsPerSec ?? 0)) / samples.length;
  return ownPerSec === 0 ? 0 : ownPerSec / storedPerSec(samples);
}

function printRow(cells: readonly string[]): void {
  console.log(`| ${cells.map((cell, at) => cell.padEnd(COLUMNS[at]?.length ?? 0)).join(" | ")} |`);
}
