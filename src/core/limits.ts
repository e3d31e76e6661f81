/** Limits and defaults of `core/`. */
import { MIB } from "../lib/limits.ts";

/** Bytes of a failed node's WAL that are uploaded together, on top of the recovering node's own backlog. */
export const RECOVERY_BATCH_BYTES = 32 * MIB;
/** A stopping node of a cluster answers `503` for this long behind its end: others may send clients here until they have read of it. */
export const END_NOTICE_MS = 1000;
