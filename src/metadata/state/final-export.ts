/**
 * A stream that is deleted or expires while it is exported keeps its entry and its records for a *final export*. It counts as deleted for
 * everything but the export. Its name must be free for a new stream, so the entry gets a hidden one, and so does a deleted topic's.
 */
import { enumeration, struct, type ValueOf, varint } from "../commands/field-format.ts";

export type EndCause = "deleted" | "expired";

export const FinalExport = struct({
  cause: enumeration<EndCause>("cause of a final export", { deleted: 1, expired: 2 }),
  /** The database time at which the stream ended. */
  startedAtMs: varint,
});
export type FinalExport = ValueOf<typeof FinalExport>;

const RETIRED_PREFIX = /^deleted (?:stream|topic) \d+: /;

/** Returns the hidden name of a deleted stream or topic. The id makes it unique, however often the name is used again. */
export function retiredName(kind: "stream" | "topic", id: number, name: string): string {
  return `deleted ${kind} ${id}: ${originalName(name)}`;
}

/** The inverse of `retiredName`. Returns any other name unchanged. */
export function originalName(name: string): string {
  return name.replace(RETIRED_PREFIX, "");
}

export function isRetiredName(name: string): boolean {
  return RETIRED_PREFIX.test(name);
}

/** Whether the stream itself still needs its records, for its readers or for its final export. */
export function needsOwnRecords({ isDeleted, finalExport }: { readonly isDeleted: boolean; readonly finalExport?: FinalExport }): boolean {
  return !isDeleted || finalExport !== undefined;
}
