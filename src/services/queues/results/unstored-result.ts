/**
 * A worker that cannot store a job's result says why in a last report, and then acknowledges the job. The queue's readers get that reason
 * in the job's end, and not among its progress.
 */
import { memberOf, stringMemberOf } from "../../../lib/encoding/json-text.ts";
import { RESULT_ERROR_MEMBER } from "../../../wire/jobs.ts";
import { plainEvent, removedEvent } from "../definitions/output-streams.ts";
import type { OutputPage } from "../definitions/queue-service.ts";

export const END_WITHOUT_RESULT = removedEvent("succeeded").text;
const REPORT_START = `{"type":"progress","value":{"${RESULT_ERROR_MEMBER}":`;

export function isResultError(event: string): boolean {
  return event.startsWith(REPORT_START);
}

export function withoutResultErrors(page: OutputPage): OutputPage {
  return { ...page, events: page.events.filter((event) => !isResultError(event)) };
}

/** Puts the worker's reason, if it has given one, into a page that ends without a result. `latestEvents` are the last of the output. */
export function explainMissingResult(page: OutputPage, latestEvents: readonly string[]): OutputPage {
  const report = latestEvents.findLast((event) => event !== END_WITHOUT_RESULT) ?? "{}";
  const problem = stringMemberOf(memberOf(report, "value") ?? "{}", RESULT_ERROR_MEMBER);
  if (problem === undefined) return page;
  const error = `the job succeeded, but without a result, so do not send it again. Its result could not be stored: ${problem}`;
  const end = plainEvent({ type: "removed", error, outcome: "succeeded" }).text;
  return { ...page, events: page.events.map((event) => (event === END_WITHOUT_RESULT ? end : event)), end };
}
