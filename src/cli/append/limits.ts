/** Limits and defaults of `cli/append/`. */
import { REQUEST_BYTES_DEFAULT } from "../../lib/limits.ts";

/** The longest accepted line: the largest record that a server with default settings accepts. */
export const CLI_LINE_BYTES_MAX = REQUEST_BYTES_DEFAULT;
