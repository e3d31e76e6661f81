/** What the parts of the benchmark share. */
import type { PicoClient, PicoQueue } from "../../../src/client/index.ts";
import type { BenchNode } from "../../lib/local-cluster.ts";
import { NodeMetrics } from "../../lib/node-metrics.ts";
import { median, spread } from "../../lib/statistics.ts";
import { type Job, jobOf } from "../systems.ts";

const BATCH_JOBS = 1000;

export interface Settings {
  readonly roundCount: number;
  /** How long one timed run should take. */
  readonly durationMs: number;
  readonly queueCount: number;
  readonly floodCount: number;
  readonly idleMs: number;
  readonly fromSource: boolean;
}

/** Returns a table, with its header as the first row. */
export type Part = (settings: Settings) => Promise<string[][]>;

/** Formats the median with its noise. */
export function cellOf(samples: readonly number[], digits: number): string {
  return `${median(samples).toFixed(digits)} ± ${Math.round(100 * spread(samples))} %`;
}

/** Formats the ratios within each round. */
export function ratioCellOf(samples: readonly number[], references: readonly number[]): string {
  const ratios = samples.map((sample, round) => sample / (references[round] ?? Number.NaN));
  return cellOf(ratios, 2);
}

export async function createQueues(client: PicoClient, prefix: string, count: number): Promise<string[]> {
  const names = Array.from({ length: count }, (_, at) => `${prefix}-${at}`);
  await Promise.all(names.map((name) => client.queue(name).create()));
  return names;
}

export async function sendBacklog(queue: PicoQueue<Job>, count: number, key?: string): Promise<void> {
  for (let first = 0; first < count; first += BATCH_JOBS) {
    const ids = Array.from({ length: Math.min(BATCH_JOBS, count - first) }, (_, at) => first + at);
    await Promise.all(ids.map((id) => queue.send(jobOf(id), key === undefined ? {} : { key })));
  }
}

/** Returns the HTTP requests that the node has served. */
export async function countRequests({ admin }: BenchNode): Promise<number> {
  return (await NodeMetrics.read(admin)).total("pico_http_requests_total");
}
