/** Limits and defaults of `storage/s3/transport/`. */
import { SEGMENT_BYTES_MAX } from "../../../lib/limits.ts";

/**
 * One attempt of a request to an S3 store, and all attempts of a call; both and 1 ms for each KiB that goes over the
 * wire. A store that stalls is asked again over another connection before whoever waits is answered.
 */
export const S3_ATTEMPT_TIMEOUT_MS = 6_000;
export const S3_CALL_TIMEOUT_MS = 30_000;
/** Time limit of a long read whose bytes keep arriving, however slowly. */
export const S3_READ_TIMEOUT_MS_MAX = 4 * 60_000;
/** Requests to an S3 store that are under way at once: reads, and beside them writes. The runtime takes 256 in all. */
export const S3_READS_MAX = 128;
export const S3_WRITES_MAX = 64;
/** Connections of the control calls: lists, deletes. */
export const S3_CONTROL_SOCKETS_MAX = 32;
/** Nothing that is stored is longer: an answer that is, or goes on beyond, is none of ours. */
export const S3_OBJECT_BYTES_MAX = 2 * SEGMENT_BYTES_MAX;
