/** Turns the arguments of a call into the records of its children. */
import type { NewRecord } from "../../../engine/records/record.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import { CALL_CHILDREN_MAX, PARENT_HEADER } from "../../../wire/jobs.ts";
import { MESSAGE_HEADERS } from "../../../wire/queue-settings.ts";
import { describeValue, invalidInput } from "../../core/input.ts";
import { checkOptionNames } from "../../core/option-names.ts";
import { isStreamError } from "../../core/stream-error.ts";
import type { ChildJob } from "../core/child-jobs.ts";
import type { QueueMessage } from "../core/message.ts";
import { hasHeader } from "../core/parent-jobs.ts";
import { JOB_OPTION_NAMES, toMessageRecord } from "../sending/send-options.ts";
import { defaultChildId, mistakeInCall } from "./call-names.ts";
import type { ChildLink } from "./child-link.ts";

export interface Caller {
  readonly name: string;
  readonly parent: QueueMessage;
  readonly parentQueue: string;
  readonly nowMs: number;
}

export function checkChildList(name: string, jobs: unknown): void {
  if (!Array.isArray(jobs)) throw mistakeInCall(name, `has ${describeValue(jobs)} in place of its children; pass an array of { value }`);
  if (jobs.length > CALL_CHILDREN_MAX) {
    throw mistakeInCall(name, `has ${jobs.length} children, and the limit is ${CALL_CHILDREN_MAX}; split them among several calls`);
  }
}

/** Throws a `PermanentError` if any child is invalid, so that none is sent. */
export function toChildRecords({ name, parent, parentQueue, nowMs }: Caller, link: ChildLink, jobs: readonly ChildJob[]): NewRecord[] {
  const { firstRef } = parent;
  const parentHeader = { name: PARENT_HEADER, value: utf8Encoder.encode(firstRef) };
  const optionNames = ["value", ...JOB_OPTION_NAMES.filter((option) => option !== "output")];
  return Array.from(jobs, (job, index) => {
    try {
      if (typeof job !== "object" || job === null || !("value" in job)) throw invalidInput("it has no value; pass each child as { value }");
      checkOptionNames("a child", job, optionNames);
      const { value, id = defaultChildId(firstRef, name, index), ...options } = job;
      const record = toMessageRecord(value, { ...options, id, output: true }, nowMs, link.tracing);
      if (link.routes.queue === parentQueue) checkIndependent(record, id, parent);
      return { ...record, headers: [...record.headers, parentHeader] };
    } catch (error) {
      throw isStreamError(error) ? mistakeInCall(name, `cannot send its child ${index}: ${error.message}`) : error;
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
