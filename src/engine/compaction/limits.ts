/** Limits and defaults of `engine/compaction/`. */
import { MIB } from "../../lib/limits.ts";

/** Objects of level 0, and objects of a deeper level that cover one place, that are merged. So many a level are asked for a stream, at most. */
export const COMPACTION_DEPTH_MAX = 8;
/** Inputs of one merge, and their bytes. */
export const COMPACTION_INPUTS_MAX = 64;
export const COMPACTION_INPUT_BYTES_MAX = 1024 * MIB;
