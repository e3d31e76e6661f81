/**
 * The identity of a Postgres WAL, appended to the WAL description that registrations store. A URL alone does not identify a
 * database, because `127.0.0.1` is a different server on each host. Neither does the identity alone, because a copy of the
 * database has the same one.
 */

const IDENTITY = /, identity [0-9a-f]{32}$/;
/** The address of the database, and then the cluster with the identity. */
const POSTGRES_WAL = /^(.*)(, cluster .*, identity [0-9a-f]{32})$/;

/** The description in the registration of `pico restore --from`, which has no WAL. Nodes recognize a restore by it. */
export const RESTORE_WAL = "none (a restore from a backup)";

export function postgresWalLocation(address: string, clusterId: string): string {
  return `${address}, cluster ${clusterId}`;
}

/** `identity`: 32 hex digits. */
export function withWalIdentity(location: string, identity: string): string {
  return `${location}, identity ${identity}`;
}

/** Returns the database address in the description `recorded`, if that is its only difference from `current`. Otherwise returns null. */
export function otherAddressOf(recorded: string, current: string): string | null {
  const [, address, identity] = POSTGRES_WAL.exec(recorded) ?? [];
  if (address === undefined || identity === undefined) return null;
  return recorded !== current && current.endsWith(identity) ? address : null;
}

/** Returns the registration with the description `current`, if its WAL has moved there from the address `movedFrom`. */
export function followMove<Entry extends { readonly wal: { readonly description: string } }>(
  entry: Entry,
  current: string,
  movedFrom: string | undefined,
): Entry {
  if (movedFrom === undefined || otherAddressOf(entry.wal.description, current) !== movedFrom) return entry;
  return { ...entry, wal: { ...entry.wal, description: current } };
}

/** Compares two descriptions. The locations must match, and so must the identities if both have one. */
export function isSameWal(left: string, right: string): boolean {
  return left === right || left === right.replace(IDENTITY, "") || left.replace(IDENTITY, "") === right;
}
