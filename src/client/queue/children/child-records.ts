/** Turns the arguments of `call` and `callEach` into the records that are sent to the children's queue. */
import type { NewRecord } from "../../../engine/records/record.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import { CALL_CHILDREN_MAX, JOB_HEADERS, PARENT_HEADER, priorityInHeaders } from "../../../wire/jobs.ts";
import { MESSAGE_HEADERS } from "../../../wire/queue-settings.ts";
import { binaryOf, describeValue, invalidInput } from "../../core/arguments/input.ts";
import { encodeJson } from "../../core/arguments/json-input.ts";
import { checkOptionNames } from "../../core/arguments/option-names.ts";
import { isStreamError } from "../../core/errors/stream-error.ts";
import type { ChildJob } from "../core/child-jobs.ts";
import type { QueueMessage } from "../core/message.ts";
import { hasHeader } from "../core/parent-jobs.ts";
import type { CallMethod } from "../core/step-methods.ts";
import { JOB_OPTION_NAMES, toJobRecord } from "../sending/send-options.ts";
import { defaultChildIds, permanentCallError } from "./call-names.ts";
import { type ChildIdentities, digestOf } from "./child-digests.ts";
import type { ChildLink } from "./child-link.ts";

const OPTION_NAMES = ["value", ...JOB_OPTION_NAMES];

export interface EncodedChildren extends ChildIdentities {
  /** The children, with their values encoded as bytes. */
  readonly jobs: readonly ChildJob[];
}

/** The call that sends the children: its name, and the job that makes it. */
export interface Caller {
  readonly name: string;
  readonly parent: QueueMessage;
  readonly parentQueue: string;
  readonly nowMs: number;
}

export function checkChildList(name: string, jobs: unknown): void {
  if (!Array.isArray(jobs))
    throw permanentCallError(name, `has ${describeValue(jobs)} in place of its children; pass an array of { value }`);
  if (jobs.length > CALL_CHILDREN_MAX) {
    throw permanentCallError(name, `has ${jobs.length} children, and the limit is ${CALL_CHILDREN_MAX}; split them among several calls`);
  }
}

/** Checks the children, encodes their values and computes their digests. Every delivery needs this, even if the children are sent. */
export function encodeChildren(method: CallMethod, name: string, given: readonly ChildJob[]): EncodedChildren {
  const jobs = mapChildren(name, given, (job) => {
    if (typeof job !== "object" || job === null || !("value" in job)) throw invalidInput("it has no value; pass each child as { value }");
    checkOptionNames("a child", job, OPTION_NAMES);
    // A program may pass the same options to `send`.
    if ("output" in job && job.output === false) throw invalidInput("a child always has output; leave that option out");
    return { ...job, value: binaryOf(job.value, "the message") ?? encodeJson(job.value) };
  });
  const ids = jobs.map(({ id }) => id);
  const contentDigests = mapChildren(name, jobs, ({ id, ...content }) => digestOf(content));
  // A child with an id of its own is recognised by that alone.
  const digests = mapChildren(name, contentDigests, (contentDigest, index) => {
    const id = ids[index];
    return id === undefined ? contentDigest : digestOf({ id });
  });
  const isNameEnough = method === "call" && ids[0] === undefined;
  return { method, jobs, ids, contentDigests, digests: isNameEnough ? undefined : digests };
}

/**
 * Returns the children as the job `sender` would have made them. A rerun gives a job another first reference, which is often part of its
 * children's ids or values. The calls that the rerun has kept must still recognise those children.
 */
export function asSentBy(
  sender: string,
  firstRef: string,
  name: string,
  { method, jobs }: Pick<EncodedChildren, "method" | "jobs">,
): ChildIdentities {
  const decoder = new TextDecoder();
  const restore = <Part>(part: Part): Part | string | Uint8Array => {
    if (typeof part === "string") return part.replaceAll(firstRef, sender);
    const text = part instanceof Uint8Array ? decoder.decode(part) : "";
    return text.includes(firstRef) ? utf8Encoder.encode(text.replaceAll(firstRef, sender)) : part;
  };
  const restored = jobs.map((job) => Object.fromEntries(Object.entries(job).map(([option, part]) => [option, restore(part)])));
  return encodeChildren(method, name, restored as unknown as ChildJob[]);
}

/**
 * Builds the record to send for each child. A child always has output and an id, names its parent, and inherits its priority by default.
 */
export function toChildRecords(
  { name, parent, parentQueue, nowMs }: Caller,
  link: ChildLink,
  { jobs, digests }: EncodedChildren,
): NewRecord[] {
  const { firstRef } = parent;
  const parentHeader = { name: PARENT_HEADER, value: utf8Encoder.encode(firstRef) };
  const priority = priorityInHeaders(parent.headers);
  const inherited = priority === 0 ? [] : [{ name: JOB_HEADERS.priority, value: utf8Encoder.encode(String(priority)) }];
  const defaultIds = defaultChildIds(firstRef, name, digests);
  return mapChildren(name, jobs, (job, index) => {
    const { value, id = defaultIds[index] ?? "", ...options } = job;
    const record = toJobRecord(value, { ...options, id, output: true }, nowMs, link.tracing);
    if (link.routes.queue === parentQueue) checkIndependent(record, id, parent);
    const hasOwnPriority = options.priority !== undefined || record.headers.some((header) => header.name === JOB_HEADERS.priority);
    return { ...record, headers: [...record.headers, ...(hasOwnPriority ? [] : inherited), parentHeader] };
  });
}

export function withId(record: NewRecord, id: string): NewRecord {
  const value = utf8Encoder.encode(id);
  return {
    ...record,
    headers: record.headers.map((header) => (header.name === MESSAGE_HEADERS.messageId ? { ...header, value } : header)),
  };
}

/** Like `map`, but turns an error about one child into a `PermanentError` for the whole call, so that no child is sent. */
function mapChildren<Job, Result>(name: string, jobs: readonly Job[], convert: (job: Job, index: number) => Result): Result[] {
  return Array.from(jobs, (job, index) => {
    try {
      return convert(job, index);
    } catch (error) {
      throw isStreamError(error) ? permanentCallError(name, `cannot send its child ${index}: ${error.message}`) : error;
    }
  });
}

/** Throws if a child in its parent's queue could end only after that parent. */
function checkIndependent({ key }: NewRecord, id: string, parent: QueueMessage): void {
  if (parent.isOrdered && key !== null && key.join() === parent.key?.join()) {
    throw invalidInput("it has its parent's key in an ordered queue, so each would wait for the other; use another key or queue");
  }
  if (hasHeader(parent, { name: MESSAGE_HEADERS.messageId, value: id })) {
    throw invalidInput("it has its parent's id, so the parent would wait for itself; use another id, or leave it out");
  }
}
