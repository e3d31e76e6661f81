/** Limits and defaults of `engine/objects/`. */
import { KIB, MIB } from "../../lib/units.ts";

/** Target sizes of a block and of an index leaf in a data object. */
export const BLOCK_BYTES_TARGET = 64 * KIB;
export const INDEX_LEAF_BYTES = 16 * KIB;
/** No larger block is compressed, so no index entry can make a reader allocate more. Leaves room for the largest record. */
export const COMPRESSED_BLOCK_BYTES_MAX = 65 * MIB;
/** A stream with this many stored bytes in one upload or merge gets dedicated objects. The WAL takes at least twice their PUTs. */
export const DEDICATED_BYTES_MIN = 2 * MIB;
/** Size of the first read from an object's end. Covers the footer, top index and filter for up to about 30,000 streams. */
export const OBJECT_HEAD_READ_BYTES = 64 * KIB;
/** How long a prepared object may stay uncommitted. An upload adds 1 ms per KiB, which allows for a store as slow as 1 MB/s. */
export const PREPARED_OBJECT_TTL_MS = 15 * 60_000;
/** Backoff between attempts of an upload. */
export const UPLOAD_RETRY_MS_MIN = 100;
export const UPLOAD_RETRY_MS_MAX = 10_000;
