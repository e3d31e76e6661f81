/** Limits and defaults of `metadata/log/`. */
import { MIB } from "../../lib/limits.ts";

/** Maximum payload size of one command batch. */
export const COMMAND_BATCH_BYTES_MAX = 1 * MIB;
/** Maximum number of queued commands. Further proposals fail with `unavailable`. */
export const PROPOSALS_WAITING_MAX = 20_000;
