/** What a stream's entry holds in addition once it has been compacted or thinned, and the fields that this adds to its row. */
import { optional, struct, type ValueOf, varint } from "../commands/field-format.ts";

/** The records that compaction or thinning has left of a stream's oldest offsets. */
export const CompactedBase = struct({
  /** The id under which data objects hold them. No stream has it. Each cleaning takes a new one, so it is also the stream's generation. */
  streamId: varint,
  /** The base replaces the stream's own records below this offset. Never decreases. */
  endOffset: varint,
  cleanedAtMs: varint,
  /** The tombstones below `offset` have been in a base since `atMs`. Null if the base has no tombstone. */
  tombstones: optional(struct({ offset: varint, atMs: varint })),
});
export type CompactedBase = ValueOf<typeof CompactedBase>;

/** A base that comes from thinning has `recordCount` records from `fromOffset` on. A later trim changes neither field. */
export const ThinnedBase = struct({ fromOffset: varint, recordCount: varint });
export type ThinnedBase = ValueOf<typeof ThinnedBase>;
