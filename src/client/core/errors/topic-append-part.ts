/** A part of an append to a topic, which both acknowledgements and errors report. */
import type { HashRange } from "../../../domain/key-hash.ts";

/** The records of an append that went to one segment. They keep their order, and are stored atomically. */
export interface TopicAppendPart {
  /** The id of the segment or partition. */
  readonly segment: number;
  /** The sequence number of the first record written, or null if the part was a duplicate. */
  readonly start: number | null;
  /** The segment's tail after this part. */
  readonly next: number;
  /** The server's timestamp for the records, in milliseconds since 1970. Null if `start` is null. */
  readonly timestampMs: number | null;
  /**
   * The segment's key hashes, as `{ lo, hi }`, where `hi` is exclusive. Null unless the append went to several segments of an elastic
   * topic.
   */
  readonly range: HashRange | null;
}
