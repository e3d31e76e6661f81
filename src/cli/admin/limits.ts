/** Limits and defaults of `cli/admin/`. */

/** How often the CLI polls a scrub or transfer that it is waiting for. */
export const ADMIN_POLL_MS = 250;
