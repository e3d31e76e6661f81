/** One page of records from a Pico stream, and the options for reading it. */
import type { Page } from "../core/stream-handle.ts";
import type { PicoRecord } from "./records.ts";

export interface PicoPage extends Page<number> {
  /** In order, without gaps. */
  readonly records: readonly PicoRecord[];
}

/** Bounds of one page. The server sends at least one record, and no more than 4 MiB beyond that. */
export interface PicoPageOptions {
  /** @default unbounded */
  readonly recordsMax?: number;
  /** Of keys, headers and bodies. @default the server's, 65536 unless set */
  readonly bytesMax?: number;
}
