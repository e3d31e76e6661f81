/**
 * Checks the step with which a parent job starts to wait for its child jobs. A worker first sends the children to their queue, and then
 * stores a step of the type `call`, which lists their references (`workflows/steps/call-format.ts`). "Call" in this file always means that
 * step. The check runs on the node that got the worker's request, because only that node has the token.
 */
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { parseRef, refPrefixOf, TRIMMED_ORIGIN } from "../../../wire/jobs.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { sourceOfQueue } from "../definitions/directory.ts";
import { outputName, outputPrefix } from "../definitions/output-streams.ts";
import type { OutputRights, QueueAccess, QueueAction } from "../definitions/queue-access.ts";
import type { NewStep } from "../definitions/queue-service.ts";
import { callOfPartial, type StoredCall } from "../workflows/steps/call-format.ts";

/** Looks a queue up, and checks the token. Without a name, it is the queue of the request. `rights` only completes a refusal. */
export type FindQueue = (action: QueueAction, queue?: string, rights?: OutputRights) => Promise<StreamEntry>;

type Rights = { readonly access: QueueAccess; readonly findQueue: FindQueue };
/**
 * A call as the worker sends it. If a send fails after some of the children, the worker stores a partial call, which lists only those.
 *
 * - `queue` is the children's queue, and `refs` are their references.
 * - `indexes`, in a partial call, has the position of each listed child among all children.
 * - `digests` has a hash of every child, sent or not. So only in a complete call must it be as long as `refs`.
 * - `parent` is the reference with which the parent was first sent. It defaults to the reference in the request.
 */
type RequestedCall = Pick<StoredCall, "queue" | "refs" | "indexes" | "digests"> & { readonly parent?: string };

/**
 * Returns the call in the form in which it is stored. Throws if it is malformed, or if the token lacks a right.
 *
 * A call copies the children's results into the parent's steps, where the worker can read them. So the worker needs the rights to send to
 * the children's queue, and to view its outputs. That means all of its outputs: a child may be dropped as a duplicate of any earlier job,
 * and the parent then gets that job's result.
 */
export async function checkCall({ access, findQueue }: Rights, jobRef: string, step: NewStep): Promise<StoredCall> {
  const { queue, refs, indexes, digests, parent = jobRef }: RequestedCall = JSON.parse(step.value ?? "");
  const invalid = (problem: string): PicoError =>
    new PicoError("bad_request", `the call ${quoteInput(step.name)} cannot be made: ${problem}`, { what: "step" });
  // A reference's prefix identifies its queue.
  if (parseRef(parent)?.prefix !== parseRef(jobRef)?.prefix) {
    throw invalid(`the parent ${quoteInput(parent)} is not a reference of this queue; pass the job's first reference`);
  }
  if (indexes !== undefined && indexes.length !== refs.length) {
    throw invalid(`it has ${indexes.length} indexes for ${refs.length} references; pass one for each`);
  }
  const isPartial = callOfPartial(step.name) !== null;
  if (digests !== undefined && !isPartial && digests.length !== refs.length) {
    throw invalid(`it has ${digests.length} digests for ${refs.length} references; pass one for each`);
  }
  // The request's path has the parent's queue, so a refusal must say that these rights are for the children's.
  const rights: OutputRights = { permissions: ["view", "append"], purpose: `call child jobs in the queue ${JSON.stringify(queue)}` };
  const entry = await findQueue("view", queue, rights).catch((error: unknown) => {
    // The children's queue does not exist. Report that as `bad_request`, because a worker takes `not_found` to mean that its own is gone.
    throw isPicoError(error, "not_found") ? invalid(error.message) : error;
  });
  const source = sourceOfQueue(entry);
  access.requireAll(["append"], source, rights.purpose);
  const prefix = refPrefixOf(queue);
  // A token may have this prefix as a single stream, so each child's output is checked too.
  access.checkOutputs(source, outputPrefix(source, entry.streamId), rights);
  for (const ref of refs) {
    const origin = parseRef(ref);
    if (origin?.prefix !== prefix) {
      throw invalid(`${quoteInput(ref)} is not a reference of the queue ${quoteInput(queue)}; use those that its send returned`);
    }
    // If a send's response was lost, the send may return a placeholder in place of a reference. There are two, with special timestamps:
    // - `UNKNOWN_ORIGIN` (0): the sender could not find out where the job is. The parent would wait in vain, so this is rejected.
    // - `TRIMMED_ORIGIN` (1): the job had already been trimmed from the source. This is accepted.
    if (origin.timestampMs < TRIMMED_ORIGIN.timestampMs) {
      throw invalid(`${quoteInput(ref)} only stands in for a reference; send the child again with the same id, and use that reference`);
    }
    access.checkOutputs(source, outputName(source, entry.streamId, origin), rights);
  }
  return { queue, queueId: entry.streamId, parent, refs, indexes, digests };
}
