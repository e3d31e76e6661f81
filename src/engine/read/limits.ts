/** Limits and defaults of `engine/read/`. */
import { MIB } from "../../lib/limits.ts";

/** How many data objects one search for a stream reads concurrently. */
export const OBJECT_READS_MAX = 32;
/** A read of at least this size, which exceeds any tail state, is large. A node limits the total bytes of large reads in flight. */
export const LARGE_READ_BYTES_MIN = 1 * MIB;
export const LARGE_READS_BYTES_MAX = 128 * MIB;
/** The read-ahead limit for one sequential reader. It is also limited to the amount that the reader has read so far. */
export const READ_AHEAD_WINDOW_BYTES = 8 * MIB;
/** Read-ahead of all readers together: bytes in flight, or in the block cache and not read yet. */
export const READ_AHEAD_BYTES_MAX = 32 * MIB;
/** Searches by size may visit every object of a long stream. They have their own block cache, so that they evict nothing of readers. */
export const SIZE_SEARCH_CACHE_BYTES = 4 * MIB;
