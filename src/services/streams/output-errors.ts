/**
 * Hides a worker's errors in the output of a job, which an end user may follow through a signed URL.
 *
 * An output stores its errors whole. Each path on which a client reads a stream by its name passes the pages of an output through this
 * file. A queue's own routes need not, because only a token that may view the queue can use them.
 *
 * Events are edited as text, because parsing and printing them again would round the users' numbers.
 */
import type { StoredRecord } from "../../engine/records/record.ts";
import type { MaybePromise } from "../../lib/async/maybe-promise.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { findMarkedObjects, replaceRanges, type TextRange, visitObjects, withMember } from "../../lib/encoding/json-objects.ts";
import { isJson, memberOf, membersOf, stringMemberOf } from "../../lib/encoding/json-text.ts";
import { ERROR_MARK, HIDDEN_ERROR, RESULT_ERROR_MEMBER } from "../../wire/jobs.ts";
import { PageRewriter } from "./rewritten-page.ts";
import type { ReadPage } from "./stream-service.ts";

/** Decides for one client. */
export interface ErrorAccess {
  /** Whether the client's reads of this output must lack the workers' errors. The caller has checked that it is an output. */
  hidesErrors(output: string): Promise<boolean>;
}

const CHILD_ERROR_NAME = "JobError";
/** An event with an error has one of these strings. Most have none, and searching for them is much faster than parsing. */
const ERROR_STRINGS = ["dead", RESULT_ERROR_MEMBER, ERROR_MARK, "traceback", "worker", CHILD_ERROR_NAME].map((text) =>
  JSON.stringify(text),
);
const HIDDEN_DEATH = JSON.stringify({ type: "dead", error: HIDDEN_ERROR });
const HIDDEN_VALUE = JSON.stringify({ name: "Error", message: HIDDEN_ERROR, [ERROR_MARK]: true });
const HIDDEN_TEXT = JSON.stringify("the queue hides errors, so see the worker's log");
const utf8Decoder = new TextDecoder();

export const withoutOutputErrors = new PageRewriter(recordShownToPage);

/** Returns a page of an output as the client may see it. Few pages have an error, and only those need a decision. */
export function pageShownTo(access: ErrorAccess, page: ReadPage): MaybePromise<ReadPage> {
  const hidden = withoutOutputErrors.page(page);
  if (hidden === page) return page;
  return access.hidesErrors(page.info.name).then((hides) => (hides ? hidden : page));
}

function recordShownToPage(record: StoredRecord): StoredRecord {
  if (record.body === null) return record;
  const event = utf8Decoder.decode(record.body);
  const shown = withoutErrors(event);
  return shown === event ? record : { ...record, body: utf8Encoder.encode(shown) };
}

/** Returns the text of an event without errors. An event that has none is returned as it is, as is any other record. */
export function withoutErrors(event: string): string {
  if (!ERROR_STRINGS.some((text) => event.includes(text)) || !isJson(event)) return event;
  const type = stringMemberOf(event, "type");
  if (type === "dead") return HIDDEN_DEATH;
  const report = type === "progress" ? memberOf(event, "value") : undefined;
  const shown = report === undefined ? null : hideClientsReport(report);
  return withoutChildErrors(withoutMarkedErrors(shown === null ? event : withMember(event, "value", shown)));
}

/** Replaces each error within a result or a report whole. Its code and its causes may say as much as its message. */
function withoutMarkedErrors(event: string): string {
  return replaceRanges(event, findMarkedObjects(event, ERROR_MARK), HIDDEN_VALUE);
}

/** Returns what is shown of a report that a client library has made by itself, or null if the report is a handler's own. */
function hideClientsReport(report: string): string | null {
  const members = membersOf(report);
  // A worker that cannot store a job's result reports why. That may quote the result, or an error of its code.
  if (members.has(RESULT_ERROR_MEMBER)) return withMember(report, RESULT_ERROR_MEMBER, HIDDEN_TEXT);
  // The Python client reports each exception of a Django task, and each start with the worker's id and the task's arguments.
  const isTaskEvent = (event: string, ...names: string[]): boolean =>
    members.get("event") === JSON.stringify(event) && ["at", ...names].every((name) => members.has(name));
  if (isTaskEvent("failed", "exception", "traceback")) return withMember(report, "traceback", HIDDEN_TEXT);
  if (isTaskEvent("started", "worker", "call", "priority")) return `{"event":"started","at":${members.get("at")}}`;
  return null;
}

/** A parent may return or report the `JobError`s of its children, at any depth of its value, as with `return job.callEach(...)`. */
function withoutChildErrors(event: string): string {
  const messages: TextRange[] = [];
  visitObjects(event, ["name", "message"], (strings) => {
    const name = strings.get("name");
    const message = strings.get("message");
    if (name === undefined || message === undefined) return;
    if (event.slice(name.start, name.end) === JSON.stringify(CHILD_ERROR_NAME)) messages.push(message);
  });
  return replaceRanges(event, messages, JSON.stringify(HIDDEN_ERROR));
}
