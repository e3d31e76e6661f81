/** What the backfill needs from a protocol: a topic, producers, and one member of a consumer group. */
import type { BenchNode } from "../../lib/local-cluster.ts";

export const TOPIC = "telemetry";
export const GROUP = "backfill";

export interface Reading {
  readonly key: string;
  /** A line of JSON. */
  readonly body: string;
}

export interface Producer {
  /** Resolves once the readings are queued, so it waits while the producer's queue is full. */
  write(readings: readonly Reading[]): Promise<void>;
  /** Resolves once all readings are stored. */
  close(): Promise<void>;
}

export interface ClientOptions {
  /** For HTTP. Small batches saturate a node before a segment reaches the split threshold. */
  readonly batchRecordsMax: number;
  readonly queueRecordsMax: number;
  readonly onError: (error: unknown) => void;
}

export interface Clients {
  startProducer(id: string): Producer;
  /** Resolves after the signal has aborted. */
  consume(onReading: (reading: Reading) => void, signal: AbortSignal): Promise<void>;
}

export interface Protocol {
  readonly title: string;
  /** Creates the topic. The clients are given only this node's address. */
  open(node: BenchNode, options: ClientOptions): Promise<Clients>;
}
