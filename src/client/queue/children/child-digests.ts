/**
 * Matches the children that a handler passes to a call with those that an earlier delivery has stored, even if their order differs. Each
 * child is identified by a digest, which is a short hash. A worker in another language or of another release may continue the same job, so
 * the way of computing it must not change.
 */
import { utf8Encoder } from "../../../lib/bytes.ts";
import { binaryOf } from "../../core/arguments/input.ts";
import { newSha256 } from "../../payload/sha256.ts";
import type { ChildJob } from "../core/child-jobs.ts";
import type { PermanentError } from "../core/message.ts";
import type { CallMethod } from "../core/step-methods.ts";
import { permanentCallError } from "./call-names.ts";

const DIGEST_CHARACTERS = 12;

/** What tells the children of a call apart, in the order of this delivery's list. */
export interface ChildIdentities {
  readonly method: CallMethod;
  /** The ids that the handler has given. */
  readonly ids: readonly (string | undefined)[];
  /**
   * The digest of each child: of its id if it has one, and otherwise of its content. Undefined for a `call` without an id, because the
   * call's name is enough to identify its one child.
   */
  readonly digests: readonly string[] | undefined;
  /** The digests that the children would have without their ids. */
  readonly contentDigests: readonly string[];
}

/** Returns a child's digest. Headers, delays and priorities are left out, because they often differ between deliveries. */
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
 * Returns, for each child, the index of its digest in `stored`. Children with equal digests keep their order, as they do in their default
 * ids. Throws a `PermanentError` if a child has no match. Its value may differ only by a fresh timestamp, but the worker cannot tell that
 * from different work.
 *
 * If all children have been sent (`areSent`), a child that has been given an id since then still matches by its content. Before that, it
 * must not match, because sending it with the new id could make it run twice.
 */
export function pairChildren(
  name: string,
  stored: readonly string[],
  children: ChildIdentities,
  { areSent, sender }: { readonly areSent: boolean; readonly sender: string | undefined },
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
      throw changedChildrenError(name, "has another child than the one which an earlier delivery began to send", prevention, sender);
    }
    const problem = `has a child at index ${position} that is not in the list which an earlier delivery began to send`;
    throw changedChildrenError(
      name,
      problem,
      "compute the list in a step, or give each child a stable id that is unique in its queue",
      sender,
    );
  });
}

/**
 * Returns the error for a call whose children have changed. `prevention` is advice for future jobs. It comes last because it does not help
 * this job: a step that is added now would store the changed list. `sender` is set if a rerun has kept the call, whose children must then not
 * be sent again.
 */
export function changedChildrenError(name: string, problem: string, prevention: string, sender: string | undefined): PermanentError {
  if (sender !== undefined) {
    const remedy = "make the handler pass the same children as that job did, and redrive this one";
    return permanentCallError(
      name,
      `${problem}. A rerun has kept this call, whose children the job ${sender} has sent. To go on, ${remedy}`,
    );
  }
  const sentences = [
    problem,
    "This job's children may have run already; pico queue steps --children shows them",
    "To go on, rerun this job from that call, which sends all its children again",
    `To protect future jobs, ${prevention}`,
  ];
  return permanentCallError(name, sentences.join(". "));
}
