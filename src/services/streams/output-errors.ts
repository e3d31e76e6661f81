/**
 * Hides a worker's errors in the output of a job, which an end user may follow through a signed URL.
 *
 * An output stores its errors whole. Each path on which a client reads a stream by its name passes the pages of an output through this
 * file. A queue's own routes need not, because only a token that may view the queue can use them.
 */
import { isJobOutputName } from "../../domain/job-output-name.ts";
import type { StoredRecord } from "../../engine/records/record.ts";
import type { MaybePromise } from "../../lib/async/maybe-promise.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { HIDDEN_ERROR, RESULT_ERROR_MEMBER } from "../../wire/jobs.ts";
import { PageRewriter } from "./rewritten-page.ts";
import type { ReadPage } from "./stream-service.ts";

/** Decides for one client. */
export interface ErrorAccess {
  /** Whether the client's reads of this stream must lack the workers' errors. It is false unless the stream is a job's output. */
  hidesErrors(name: string): Promise<boolean>;
}

const DEATH_START = '{"type":"dead"';
const HIDDEN_DEATH = JSON.stringify({ type: "dead", error: HIDDEN_ERROR });
/** These match the reports that have an error, up to the value of their last member, which is that error. */
const ERROR_REPORT_STARTS = [
  // A worker that cannot store a job's result reports why. That may quote the result, or an error of its code.
  new RegExp(`^\\{"type":"progress","value":\\{"${RESULT_ERROR_MEMBER}":`),
  // The Python client reports each exception of a Django task.
  /^\{"type":"progress","value":\{"event": ?"failed", ?"at": ?[\d.]+, ?"exception": ?"[^"]*", ?"traceback":/,
];
/** The Python client reports the start of a Django task, with its worker's id and its arguments. This matches what precedes those. */
const TASK_START = /^\{"type":"progress","value":\{"event": ?"started", ?"at": ?[\d.]+(?=, ?"worker": ?"(?:[^"\\]|\\.)*", ?"call": ?\{)/;
/**
 * A parent may return or report the `JobError`s of its children, as with `return job.callEach(...)`. Both clients then write each child's
 * error as the member `message`, before or after the name. The first group is what precedes that member's value. No text within a string
 * matches, because its quotes are escaped.
 */
const CHILD_ERRORS = [
  /(\{"message":)"[^"\\]*(?:\\.[^"\\]*)*"(?=,"name":"JobError")/g,
  /(\{"name": ?"JobError",(?:"(?:reason|outcome)":"\w+",)* ?"message": ?)"[^"\\]*(?:\\.[^"\\]*)*"/g,
];
const HIDDEN_TEXT = JSON.stringify("the queue hides errors, so see the worker's log");
const utf8Decoder = new TextDecoder();

export const withoutOutputErrors = new PageRewriter(recordShownToPage);

/** Returns the JSON text of an event without the worker's error. An event that has none is returned as it is. */
function withoutWorkersError(event: string): string {
  if (event.startsWith(DEATH_START)) return HIDDEN_DEATH;
  for (const pattern of ERROR_REPORT_STARTS) {
    const [start] = pattern.exec(event) ?? [];
    if (start !== undefined) return `${start}${HIDDEN_TEXT}}}`;
  }
  return event;
}

/** Returns the page as the client may see it. Few pages have an error, and only those need a decision. */
export function pageShownTo(access: ErrorAccess, page: ReadPage): MaybePromise<ReadPage> {
  const hidden = isJobOutputName(page.info.name) ? withoutOutputErrors.page(page) : page;
  if (hidden === page) return page;
  return access.hidesErrors(page.info.name).then((hides) => (hides ? hidden : page));
}

function recordShownToPage(record: StoredRecord): StoredRecord {
  if (record.body === null) return record;
  const event = utf8Decoder.decode(record.body);
  const [taskStart] = TASK_START.exec(event) ?? [];
  const shown = taskStart === undefined ? withoutChildErrors(withoutWorkersError(event)) : `${taskStart}}}`;
  return shown === event ? record : { ...record, body: utf8Encoder.encode(shown) };
}

function withoutChildErrors(event: string): string {
  // The patterns take long to pass over a large member that is named `message`.
  if (!event.includes('"JobError"')) return event;
  return CHILD_ERRORS.reduce((text, pattern) => text.replace(pattern, `$1${JSON.stringify(HIDDEN_ERROR)}`), event);
}
