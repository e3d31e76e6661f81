/** Limits and defaults of `metadata/log/`. */
import { MIB } from "../../lib/limits.ts";

/** Payload size of one batch of commands. */
export const COMMAND_BATCH_BYTES_MAX = 1 * MIB;
/** Commands waiting for a batch; beyond, proposals answer `unavailable`. */
export const PROPOSALS_WAITING_MAX = 20_000;
