/**
 * Recognises the children of a call in a later delivery, whose list may have another order. Pure. Workers in other languages and of other
 * releases go on with the same job, so the digest must not change.
 */
import { utf8Encoder } from "../../../lib/bytes.ts";
import { newSha256 } from "../../payload/sha256.ts";
import { mistakeInCall } from "./call-names.ts";

const DIGEST_CHARACTERS = 12;

export interface Pairing {
  /** For each child of this delivery's list, its index in the stored call. */
  readonly indexes: readonly number[];
  /** Whether some children differ from the stored ones, and are paired only by their positions. */
  readonly isAssumed: boolean;
}

/** `names` are the child's key, id and unique name. Its headers and its delay are left out, because they often differ between deliveries. */
export function digestOf(names: readonly Uint8Array[], body: Uint8Array): string {
  const hasher = newSha256();
  hasher.update(utf8Encoder.encode(names.map(({ length }) => `${length}:`).join("")));
  for (const part of [...names, body]) hasher.update(part);
  return hasher.digest("hex").slice(0, DIGEST_CHARACTERS);
}

/**
 * Pairs two lists of the same length. A child that has changed in place may only contain a fresh time, or be encoded by another client. If
 * others have moved as well, its position means nothing, and this throws a `PermanentError`.
 */
export function pairChildren(name: string, stored: readonly string[], current: readonly string[]): Pairing {
  const freeIndexes = new Map<string, number[]>();
  for (const [index, digest] of stored.entries()) {
    if (digest === current[index]) continue;
    const free = freeIndexes.get(digest) ?? [];
    free.push(index);
    freeIndexes.set(digest, free);
  }
  const found = current.map((digest, position) => (digest === stored[position] ? position : freeIndexes.get(digest)?.shift()));
  const indexes = found.map((index, position) => index ?? position);
  const isAssumed = found.includes(undefined);
  if (isAssumed && indexes.some((index, position) => index !== position)) {
    throw mistakeInCall(name, "has other children than an earlier delivery has sent; compute the list in a step");
  }
  return { indexes, isAssumed };
}
