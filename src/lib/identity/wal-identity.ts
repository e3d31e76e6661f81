/**
 * The identity of a WAL in Postgres, as the end of its description, which registrations store. A URL does not tell a database:
 * `127.0.0.1` is another server on each host. Nor does an identity alone: a copy has it too.
 */

const IDENTITY = /, identity [0-9a-f]{32}$/;

/** `identity`: 32 hex digits. */
export function withWalIdentity(place: string, identity: string): string {
  return `${place}, identity ${identity}`;
}

/** Of two descriptions: the places must agree, and the identities where both have one. */
export function isSameWal(left: string, right: string): boolean {
  return left === right || left === right.replace(IDENTITY, "") || left.replace(IDENTITY, "") === right;
}
