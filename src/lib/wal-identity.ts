/**
 * The identity of a WAL in Postgres, as the end of its description, which registrations store. A URL does not tell a database:
 * `127.0.0.1` is another server on each host, and one server has many names.
 */

const IDENTITY = /, identity [0-9a-f]{32}$/;

/** `identity`: 32 hex digits. */
export function withWalIdentity(place: string, identity: string): string {
  return `${place}, identity ${identity}`;
}

/** Of two descriptions: by their identities, and by their places where one of them has none. */
export function isSameWal(left: string, right: string): boolean {
  const [ofLeft, ofRight] = [IDENTITY.exec(left), IDENTITY.exec(right)];
  return ofLeft === null || ofRight === null ? isSameWalPlace(left, right) : ofLeft[0] === ofRight[0];
}

/** Whatever their identities are. */
export function isSameWalPlace(left: string, right: string): boolean {
  return left.replace(IDENTITY, "") === right.replace(IDENTITY, "");
}
