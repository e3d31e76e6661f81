/**
 * Plans a search for new registrations among the keys `<node>/<epoch>/<number>` that does not pass through the keys of known ones.
 *
 * A listing can begin after a key, but only its prefix can end it. So for the known registrations `1/A/` and `3/B/`, the listings are:
 * the prefixes `-`, `0` and `2`; the prefix `1` after `1/A/`, which includes nodes 10 to 19; and everything after `3/B/`.
 */
import type { RegistrationName } from "../../../domain/identity/registration.ts";

/** The characters of `<node>/`, in the order of keys. */
const CHARACTERS = [..."-/0123456789"];
/** An epoch is a time in milliseconds, unless an operator chose it. Only epochs of equal length sort as their keys do. */
const EPOCH_DIGITS = 13;

export interface Listing {
  readonly prefix: string;
  readonly after: string | null;
}

/** `known` has at most one registration for each node. The listings cover all other nodes, and the later epochs of these. */
export function listingsBeyond(root: string, known: readonly RegistrationName[]): Listing[] {
  const skipped = known.filter(({ nodeEpoch }) => String(nodeEpoch).length === EPOCH_DIGITS);
  // The letter sorts after the number of every segment.
  const ends = skipped.map(({ nodeId, nodeEpoch }) => `${root}${nodeId}/${nodeEpoch}/z`).sort();

  /** `prefix` is the start of a node's id. The last listing of the result runs to the end of the prefix. */
  function cover(prefix: string): Listing[] {
    const last = ends.findLast((end) => end.startsWith(prefix));
    if (last === undefined) return [{ prefix, after: null }];
    if (prefix !== root && prefix.endsWith("/")) return [{ prefix, after: last }];
    const misplaced = prefix === root ? "/" : "-";
    const branches = CHARACTERS.filter((character) => character !== misplaced && prefix + character <= last);
    return [...branches.flatMap((character) => cover(prefix + character)).slice(0, -1), { prefix, after: last }];
  }

  return cover(root);
}
