/**
 * A handler may pass all of its job's headers on to the jobs that it sends. Among them may be the job's id or its unique name, and a queue
 * would drop all but one of the jobs that have it. Leaving them out would be wrong too: a handler that forwards its job relies on the id to
 * send no duplicate when it is retried.
 *
 * So each new job gets a value of its own, which follows from its parent and from its content. Different jobs never share it, and every
 * attempt of the handler arrives at the same one.
 *
 * A header is recognised by the identity of its value, so an id that the program has set itself is never changed.
 */

import { hashKey } from "../../../domain/key-hash.ts";
import type { NewRecord, RecordHeader } from "../../../engine/records/record.ts";
import { concatBytes, utf8Encoder } from "../../../lib/bytes.ts";
import { JOB_HEADERS } from "../../../wire/jobs.ts";
import { encodePicoNewRecord } from "../../../wire/pico-binary-batch.ts";
import { MESSAGE_HEADERS } from "../../../wire/queue-settings.ts";
import type { PicoHeaderInput } from "../../pico/record-input.ts";

interface Parent {
  readonly headers: readonly RecordHeader[];
  readonly firstRef: string;
}

const parentsByValue = /* @__PURE__ */ new WeakMap<Uint8Array, Parent>();

/** Call it for each job that is read from a queue. */
export function noteParent(job: Parent): void {
  for (const { name, value } of job.headers) {
    if (value !== null && (name === MESSAGE_HEADERS.messageId || name === JOB_HEADERS.unique)) parentsByValue.set(value, job);
  }
}

/**
 * Replaces an id or a unique name that comes from another job. `contentOf` returns all that tells the new job from its siblings, and is
 * called only if there is such a header. Malformed headers are kept, so that the caller reports them.
 */
export function withOwnNames(headers: readonly PicoHeaderInput[], contentOf: () => NewRecord): PicoHeaderInput[] {
  return headers.map((header) => {
    const parent = header?.value instanceof Uint8Array ? parentsByValue.get(header.value) : undefined;
    if (parent === undefined) return header;
    const { name } = header;
    if (name === MESSAGE_HEADERS.messageId) return { name, value: `${parent.firstRef}-${digestOf(contentOf())}` };
    // The content includes the parent's unique name. So equal jobs share the new name, whichever parent of that name has sent them.
    return name === JOB_HEADERS.unique ? { name, value: digestOf(contentOf()) } : header;
  });
}

/** One hash has only 32 bits, so two of a few thousand siblings could share it. These three each cut the bytes into different words. */
function digestOf(record: NewRecord): string {
  const padded = concatBytes([utf8Encoder.encode("  "), encodePicoNewRecord(record)]);
  return [0, 1, 2].map((start) => hashKey(padded.subarray(start)).toString(16).padStart(8, "0")).join("");
}
