/** Limits and defaults of `core/`. */
import { MIB } from "../../lib/limits.ts";

/** Bytes of a failed node's WAL that are uploaded together, on top of the recovering node's own backlog. */
export const RECOVERY_BATCH_BYTES = 32 * MIB;
/** How long a stopping cluster node responds with `503` after its registration ends. Peers redirect here until they read the end. */
export const END_NOTICE_MS = 1000;
