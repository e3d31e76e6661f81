/** One page of records from a Pico stream, and the options for reading it. */
import type { Page } from "../core/stream/stream-handle.ts";
import type { PicoRecord } from "./records.ts";

/** One page of a stream's records, from `PicoStream.read` or `follow`. */
export interface PicoPage extends Page<number> {
  /** The records, in order. Their sequence numbers are consecutive unless `skipped` is set. */
  readonly records: readonly PicoRecord[];
  /** How many sequence numbers up to `next` have no record, because of compaction, thinning or an aborted transaction. Absent if none. */
  readonly skipped?: number;
}

/** The size and the contents of one page. The server always returns the first record, and at most 4 MiB beyond it. */
export interface PicoPageOptions {
  /** Maximum number of records. @default unlimited */
  readonly recordsMax?: number;
  /** Maximum total size of keys, headers and bodies. @default the server's setting, normally 65536 */
  readonly bytesMax?: number;
  /** Also reads each record's `decoded`, in a stream with a `valueFormat` or a `keyFormat`. `"fields"` adds the schemas' types. @default false */
  readonly decode?: boolean | "fields";
}
