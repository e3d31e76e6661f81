/** Limits and defaults of `cli/append/`. */
import { REQUEST_BYTES_DEFAULT } from "../../lib/limits.ts";

/** A longer line is refused: the largest record of a server with default settings. */
export const CLI_LINE_BYTES_MAX = REQUEST_BYTES_DEFAULT;
