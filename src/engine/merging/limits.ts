/** Limits and defaults of `engine/merging/`. */
import { MIB } from "../../lib/limits.ts";

/**
 * A merge starts when level 0 has this many objects, or this many objects of a deeper level cover one position. That bounds
 * how many objects per level a read must search.
 */
export const COMPACTION_DEPTH_MAX = 8;
/** Limits on the number and total size of the inputs of one merge. */
export const COMPACTION_INPUTS_MAX = 64;
export const COMPACTION_INPUT_BYTES_MAX = 1024 * MIB;
