/**
 * The names of a call's records, and the default ids of its children. Workers in other languages and of other releases go on with the same
 * job, so none of these may change.
 *
 * - `resize` lists all children.
 * - `resize (partial 0)` comes before the first send of a list. It has only the digests of the children, which fix their ids.
 * - `resize (partial 17)` follows that if the sends were interrupted. It lists the 17 children that were sent, with their indexes.
 * - `resize (redriven 1)` comes last, and lists the dead children that have been redriven.
 */
import { PermanentError } from "../core/message.ts";

/** Leaves room for a suffix within the limit of a step's name, and keeps a default id within the limit of ids. */
const CALL_NAME_CHARACTERS_MAX = 240;
const WITH_SUFFIX = /^(.+) \((partial|redriven) \d+\)$/s;

export type CallSuffix = "partial" | "redriven";

export function withSuffix(name: string, suffix: CallSuffix, count: number): string {
  return `${name} (${suffix} ${count})`;
}

/** Returns null for a name that a handler has chosen. */
export function parseSuffix(recordName: string): { readonly name: string; readonly suffix: CallSuffix } | null {
  const [, name, suffix] = WITH_SUFFIX.exec(recordName) ?? [];
  return name === undefined ? null : { name, suffix: suffix as CallSuffix };
}

/**
 * Each id ends in the number of earlier children with the same digest. With the child's index instead, a list that has changed since a
 * restore lost its records would have its new children dropped as duplicates of others. A plain call that needs a default id has
 * no digest.
 */
export function defaultChildIds(parentRef: string, name: string, digests: readonly string[] | undefined): string[] {
  if (digests === undefined) return [`${parentRef} ${name} 0`];
  const countsByDigest = new Map<string, number>();
  return digests.map((digest) => {
    const rank = countsByDigest.get(digest) ?? 0;
    countsByDigest.set(digest, rank + 1);
    return `${parentRef} ${digest} ${name} ${rank}`;
  });
}

export function checkCallName(name: string): void {
  if (name.length > CALL_NAME_CHARACTERS_MAX) {
    throw mistakeInCall(name, `has a name of ${name.length} characters; use at most ${CALL_NAME_CHARACTERS_MAX}`);
  }
  if (parseSuffix(name) !== null) throw mistakeInCall(name, "has a name whose ending is reserved; leave out the parentheses");
}

export function mistakeInCall(name: string, problem: string): PermanentError {
  return new PermanentError(`the call ${JSON.stringify(name)} ${problem}`);
}
