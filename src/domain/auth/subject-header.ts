/** The record header that says who appended a record. Only the server writes it. */

export const SUBJECT_HEADER = "pico-subject";
/** The name under which a client's own `SUBJECT_HEADER` is stored. Rejecting it would break programs that copy records with their headers. */
export const CLAIMED_SUBJECT_HEADER = "pico-claimed-subject";
/** For a signed token. The subject of a provider's user may be longer. */
export const SUBJECT_BYTES_MAX = 256;

/** Ignores case, because some readers do. */
export function isSubjectHeader(name: string): boolean {
  return name.length === SUBJECT_HEADER.length && name.toLowerCase() === SUBJECT_HEADER;
}
