/** Limits and defaults of `node/admin/http/`. */
import { KIB } from "../../../lib/limits.ts";

/** Request body: a small JSON value. */
export const ADMIN_BODY_BYTES_MAX = 64 * KIB;
