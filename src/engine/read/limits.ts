/** Limits and defaults of `engine/read/`. */
import { MIB } from "../../lib/limits.ts";

/** Data objects that one search of a stream asks at once. */
export const OBJECT_READS_MAX = 32;
/** Reads from data objects that are larger than any tail state: so many bytes at once on a node, the others wait. */
export const LARGE_READ_BYTES_MIN = 1 * MIB;
export const LARGE_READS_BYTES_MAX = 128 * MIB;
/** What is fetched ahead for one sequential reader at most; never more than it has read so far. */
export const READ_AHEAD_WINDOW_BYTES = 8 * MIB;
/** Read-ahead of all readers together: bytes in flight, or in the block cache and not read yet. */
export const READ_AHEAD_BYTES_MAX = 32 * MIB;
