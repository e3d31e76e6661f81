/** What a row of the benchmark consists of, and what is measured for it. */
import type { Trial } from "./trial.ts";

/** The cost of one run. */
export interface Cost {
  /** The number of events, jobs or other units. */
  readonly units: number;
  readonly clientSeconds: number;
  readonly serverSeconds: number;
  readonly requests: number;
  /** The peak resident memory of a command. */
  readonly peakBytes?: number;
  /** The size of a page's script. */
  readonly scriptBytes?: number;
}

/** What a row can compare, and how to get that figure from a cost. CPU time is in microseconds. */
export const MEASURES = {
  "client µs": ({ clientSeconds }: Cost): number => 1e6 * clientSeconds,
  "server µs": ({ serverSeconds }: Cost): number => 1e6 * serverSeconds,
  "client and server µs": ({ clientSeconds, serverSeconds }: Cost): number => 1e6 * (clientSeconds + serverSeconds),
  requests: ({ requests }: Cost): number => requests,
  bytes: ({ scriptBytes }: Cost): number => scriptBytes ?? Number.NaN,
} as const;

/** Something that PicoMQ or a peer does. It runs only once, however many rows use it. */
export interface Work {
  readonly name: string;
  /** The larger size. The work also runs at a tenth of it. Null if it has no input, as an import of a module. */
  readonly size: number | null;
  /** Whether each size gets a new node. Otherwise both share one, which a run at the smaller size has warmed up. */
  readonly needsNewNode?: boolean;
  /** Builds the state, measures the work, and throws unless all of it was done. */
  run(trial: Trial): Promise<Cost>;
}

export interface Row extends Work {
  readonly unit: string;
  /** The same figure is taken from the row and from its floor. */
  readonly measure: keyof typeof MEASURES;
  /** A peer that does the same, or the cheapest way in which PicoMQ does something similar. */
  readonly floor: Work;
  /** The most requests that a thousand units may take. */
  readonly requestsMax?: number;
  /** Text that a checkout's manual has only if it has the feature. */
  readonly needs?: string;
}
