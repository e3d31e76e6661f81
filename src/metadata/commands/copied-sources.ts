/** What an erasure stores about the copies that queues have made of its records. */
import type { CopiedSources as Rule } from "../../domain/copy-origins.ts";
import { type Codec, list, struct, text, type ValueOf, varint } from "./field-format.ts";

export type CopiedSources = Rule;

/** The rule by which a further erasure selects them (`domain/copy-origins.ts`). */
export const CopiedSources: Codec<CopiedSources> = struct({
  requestedAtMs: varint,
  sources: list(struct({ tags: list(text), ends: list(struct({ segmentId: varint, endOffset: varint, coveredBeforeMs: varint })) })),
  laterTags: list(text),
});

/** What the queues had when the further erasures were planned. The status makes its lists of places from this. */
export const CopyFacts = struct({
  /** The records that the further erasures remove: dead letters, kept jobs, and those in the streams that `finishedJobs` names. */
  deadLetterCount: varint,
  keptJobCount: varint,
  finishedRecordCount: varint,
  /** The jobs that have lost results or steps, and the number of their queues. */
  clearedJobCount: varint,
  clearedQueueCount: varint,
  /** The queues that have each of these, which no erasure reaches. */
  queuesWithSchedules: varint,
  queuesWithPausedKeys: varint,
  queuesWithChildren: varint,
  queuesWithParents: varint,
  /** The dead letters and finished jobs that may be of erased jobs and stay, because their first source is unknown. */
  unattributedCount: varint,
  /** The same for outputs and steps, mostly because their key or first source is unknown. */
  unattributedResultCount: varint,
  /** The finished jobs that have an error, a result or steps, but no key, because their own records were gone when they ended. */
  keylessRecordCount: varint,
  /** The streams of copies that have exported files outside a table. */
  exportedStreamCount: varint,
  /** The outputs that deleted queues have left as real streams. */
  leftOutputCount: varint,
  /** The streams of copies that were protected after the request. */
  protectedStreamCount: varint,
});
export type CopyFacts = ValueOf<typeof CopyFacts>;
