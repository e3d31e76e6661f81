/** The flag that selects one segment or partition of a topic in an admin command. */
import { SEGMENT_ID_MAX } from "../../node/admin/schemas/topic.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import type { FlagValues } from "../framework/flag-values.ts";

export const SEGMENT_FLAG: FlagDefinition = defineCallFlag("--segment", "ID", "the segment or partition, if STREAM is a topic", null);

/** Returns null if the flag is absent. Throws `settings`. */
export function readSegment(values: FlagValues): number | null {
  return values.number("--segment", 0, SEGMENT_ID_MAX);
}
