/**
 * The names of a call's records, and the default ids of its children. Workers in other languages and of other releases go on with the same
 * job, so none of these may change.
 *
 * - `resize` lists all children.
 * - `resize (partial 17)` comes before it if the sends were interrupted. It lists the 17 children that were sent, with their indexes.
 * - `resize (redriven 1)` comes after it, and lists the dead children that have been redriven.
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
 * `rank` counts the earlier children with this digest. With the child's index instead, a list that has changed since a crash would have its
 * new children dropped as duplicates of others. An only child has no digest.
 */
export function defaultChildId(parentRef: string, digest: string | undefined, name: string, rank: number): string {
  return digest === undefined ? `${parentRef} ${name} ${rank}` : `${parentRef} ${digest} ${name} ${rank}`;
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
