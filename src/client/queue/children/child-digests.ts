/**
 * Recognises the children of a call in a later delivery, whose list may have another order. Pure. Workers in other languages and of other
 * releases go on with the same job, so the digest must not change.
 */
import { utf8Encoder } from "../../../lib/bytes.ts";
import { binaryOf } from "../../core/input.ts";
import { newSha256 } from "../../payload/sha256.ts";
import type { ChildJob } from "../core/child-jobs.ts";
import type { PermanentError } from "../core/message.ts";
import { mistakeInCall } from "./call-names.ts";

const DIGEST_CHARACTERS = 12;

/** A child with an id of its own is recognised by that alone. Headers and delays never count, because they often differ between deliveries. */
export function digestOf(child: ChildJob<Uint8Array>): string {
  const { key, id, unique, value }: Partial<ChildJob<Uint8Array>> = child.id === undefined ? child : { id: child.id };
  const names = [key, id, unique].map(bytesOf);
  const hasher = newSha256();
  hasher.update(utf8Encoder.encode(names.map(({ length }) => `${length}:`).join("")));
  for (const part of [...names, bytesOf(value)]) hasher.update(part);
  return hasher.digest("hex").slice(0, DIGEST_CHARACTERS);
}

function bytesOf(part: unknown): Uint8Array {
  return binaryOf(part, "an option") ?? utf8Encoder.encode(String(part ?? ""));
}

/**
 * Returns the index in `stored` of each child in `current`. Equal children keep their order, as in their default ids. Throws a
 * `PermanentError` if a child has no match, because nothing tells a fresh time in its value from other work.
 */
export function pairChildren(name: string, stored: readonly string[], current: readonly string[]): number[] {
  const freeIndexes = new Map<string, number[]>();
  for (const [index, digest] of stored.entries()) {
    const free = freeIndexes.get(digest) ?? [];
    free.push(index);
    freeIndexes.set(digest, free);
  }
  return current.map((digest, position) => {
    const index = freeIndexes.get(digest)?.shift();
    if (index !== undefined) return index;
    const problem = `has a child at index ${position} that is not in the list which an earlier delivery began to send`;
    throw changedList(name, `${problem}; compute the list in a step, or give each child a stable id that is unique in its queue`);
  });
}

/** Correcting the handler helps only new jobs, because this one keeps its stored list. */
export function changedList(name: string, problem: string): PermanentError {
  const recovery = "Before you redrive this job, restore its earlier list, or rename the call, which sends all children again";
  return mistakeInCall(name, `${problem}. ${recovery}`);
}
