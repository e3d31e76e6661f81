/** Makes the record of the job that replaces a dead one in a rerun. Pure. */
import { isSubjectHeader, SUBJECT_HEADER } from "../../../domain/auth/subject-header.ts";
import type { NewRecord } from "../../../engine/records/record.ts";
import { inheritanceOf } from "../../../wire/header-inheritance.ts";
import { formatCopyId, type JobOrigin, MOVE_HEADERS } from "../../../wire/jobs.ts";
import { MESSAGE_HEADERS } from "../../../wire/queue-settings.ts";
import type { RerunRequest, SentJob } from "../definitions/queue-service.ts";
import { originOf, originsHeaderOf, sentIdOf, textHeader } from "../definitions/record-headers.ts";

/** With these, the replacement would pass for the dead job, and share its steps and the ids of its children. */
const MOVE_NAMES: ReadonlySet<string> = new Set(Object.values(MOVE_HEADERS));

/** `job` is the dead job as it was sent. The replacement's id has the form of a moved job's id, so every client shows the sender's instead. */
export function toReplacement(source: string, job: SentJob, origin: JobOrigin, edit: RerunRequest["edit"]): NewRecord {
  const dead = job.record;
  const { key, body, eventTimeMs, isReference } = dead;
  const sentId = sentIdOf(dead);
  const headers = [
    ...dead.headers.filter(({ name }) => inheritanceOf(name).redrive === "keep" && !MOVE_NAMES.has(name)),
    ...(sentId === null ? [] : [textHeader(MOVE_HEADERS.firstMessageId, sentId)]),
    ...(key === null ? [] : [originsHeaderOf(source, originOf(job), dead)]),
    textHeader(MESSAGE_HEADERS.messageId, formatCopyId(0, origin.offset, origin.timestampMs)),
  ];
  if (edit === null) return { key, headers, body, eventTimeMs, ...(isReference === true && { isReference }) };
  // The first sender has not written this body, so the record must not have its subject.
  const subject = edit.subject === null ? [] : [textHeader(SUBJECT_HEADER, edit.subject)];
  return {
    key,
    headers: [...headers.filter(({ name }) => !isSubjectHeader(name)), ...subject],
    body: edit.bodyBase64 === null ? null : Buffer.from(edit.bodyBase64, "base64"),
    eventTimeMs,
  };
}
