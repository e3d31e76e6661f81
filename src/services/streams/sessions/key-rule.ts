/** Every new record of a compacted stream needs a key, because nothing could ever supersede it otherwise. */
import { type NewRecords, PackedRecords } from "../../../engine/records/packed-records.ts";
import { PicoError } from "../../../lib/errors.ts";

/** The `what` of the error's details. */
export const MISSING_KEY = "record key";

/** Returns the error that rejects the append, or null if every record has a key. */
export function checkKeys(name: string, records: NewRecords): PicoError | null {
  const hasNullKey =
    records instanceof PackedRecords ? records.batches.some((batch) => batch.hasNullKey) : records.some(({ key }) => key === null);
  if (!hasNullKey) return null;
  const remedy = "give each one a key, which Durable Streams cannot do, or turn compaction off";
  return new PicoError("bad_request", `${name} is compacted, and a record has no key; ${remedy}`, { what: MISSING_KEY });
}
