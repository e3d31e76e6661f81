/** The producers of `pico import`. A stream lists them, so that a later import can tell which files it already has. */

/** Only these ids are listed, because a client that knows a producer's id can fence it. */
export const IMPORT_PRODUCER_PREFIX = "pico-import-";

export interface ImportProducer {
  readonly id: string;
  readonly epoch: number;
  /** The highest that any segment has accepted. That request may not be durable yet, and may be missing from other segments. */
  readonly lastSeq: number;
  readonly lastUsedMs: number;
}
