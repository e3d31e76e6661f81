/**
 * Recognises the children of a call in a later delivery, whose list may have another order. Pure. Workers in other languages and of other
 * releases go on with the same job, so the digest must not change.
 */
import { utf8Encoder } from "../../../lib/bytes.ts";
import { binaryOf } from "../../core/arguments/input.ts";
import { newSha256 } from "../../payload/sha256.ts";
import type { ChildJob } from "../core/child-jobs.ts";
import type { PermanentError } from "../core/message.ts";
import type { CallMethod } from "../core/step-methods.ts";
import { mistakeInCall } from "./call-names.ts";

const DIGEST_CHARACTERS = 12;

/** What tells the children of a call apart, in the order of this delivery's list. */
export interface ChildIdentities {
  readonly method: CallMethod;
  /** The ids that the handler has given. */
  readonly ids: readonly (string | undefined)[];
  /** Undefined for a `call` without an id. Its name alone identifies its child, as that of a step identifies its work. */
  readonly digests: readonly string[] | undefined;
  /** The digests that the children would have without their ids. */
  readonly contentDigests: readonly string[];
}

/** Headers, delays and priorities never count, because they often differ between deliveries. */
export function digestOf({ key, id, unique, value }: Partial<ChildJob<Uint8Array>>): string {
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
 * Returns the index in `stored` of each child. Equal children keep their order, as in their default ids. Throws a
 * `PermanentError` if a child has no match, because nothing tells a fresh time in its value from other work.
 *
 * Once all children are sent, one that has since been given an id still matches. Before that, the new id could make it run twice.
 */
export function pairChildren(
  name: string,
  stored: readonly string[],
  children: ChildIdentities,
  { areSent }: { readonly areSent: boolean },
): number[] {
  const { method, contentDigests, digests } = children;
  const freeIndexes = new Map<string, number[]>();
  for (const [index, digest] of stored.entries()) {
    const free = freeIndexes.get(digest) ?? [];
    free.push(index);
    freeIndexes.set(digest, free);
  }
  return contentDigests.map((contentDigest, position) => {
    let index = freeIndexes.get(digests?.[position] ?? contentDigest)?.shift();
    if (areSent) index ??= freeIndexes.get(contentDigest)?.shift();
    if (index !== undefined) return index;
    if (method === "call") {
      const prevention = "compute the child's id in a step, and in a loop, name each call after its item";
      throw changedChildren(name, "has another child than the one which an earlier delivery began to send", prevention);
    }
    const problem = `has a child at index ${position} that is not in the list which an earlier delivery began to send`;
    throw changedChildren(name, problem, "compute the list in a step, or give each child a stable id that is unique in its queue");
  });
}

/** The prevention comes last, because it does not help this job. A step that is added now would store the changed list. */
export function changedChildren(name: string, problem: string, prevention: string): PermanentError {
  const sentences = [
    problem,
    "This job's children may have run already; pico queue steps --children shows them",
    "For this job only, restore its earlier list or id, and rename any step that has stored the changed one; then redrive it",
    "Or rename the call, which sends all children again",
    `To protect future jobs, ${prevention}`,
  ];
  return mistakeInCall(name, sentences.join(". "));
}
