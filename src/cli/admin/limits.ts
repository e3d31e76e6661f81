/** Limits and defaults of `cli/admin/`. */

/** Between two looks of the command line at work that it follows. */
export const ADMIN_FOLLOW_MS = 250;
