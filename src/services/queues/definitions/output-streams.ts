/**
 * The names and the events of job outputs, and the form in which they travel between nodes. The file does no I/O.
 *
 * A job that is sent with the option `output` has a stream of events, which its sender can read: the start of each attempt, progress, and
 * finally the result or the reason why there is none. A worker adds events by sending a report.
 */

import { parseOutputName } from "../../../domain/job-output-name.ts";
import { OUTPUT_TTL_MS_MIN } from "../../../domain/limits.ts";
import type { NewRecord } from "../../../engine/records/record.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import { elementsOf, isJson, membersOf, stringMemberOf, toJsonLine } from "../../../lib/encoding/json-text.ts";
import { isJobOutput } from "../../../metadata/state/job-outputs.ts";
import type { View } from "../../../metadata/state/view.ts";
import { DEAD_WITHOUT_LETTER, formatRef, JOB_OUTCOMES, type JobEvent, type JobOrigin, type JobOutcome } from "../../../wire/jobs.ts";
import { OUTPUT_TTL_MS_DEFAULT, type QueueSettings } from "../../../wire/queue-settings.ts";
import type { OutputPage, Report } from "./queue-service.ts";

/** Why a job has left its queue without a result. */
export type Removal = JobOutcome | "letterGone" | "lost" | "moved" | "withdrawn" | "deleted" | "unlocated" | "unknown";

const REMOVAL_TEXTS: Readonly<Record<Removal, string>> = {
  succeeded:
    "the job succeeded, but without a result: it was sent without the option output, its worker did not store one, or its output has " +
    "expired or been discarded or erased (if the queue keeps finished jobs, look there). Do not send it again",
  cancelled: "the job was cancelled",
  purged: "the job was purged",
  duplicate: "the job was dropped as a duplicate",
  taken:
    "an earlier job of its key took the job as a message, so it has no result of its own. Its reference leads to the result of that " +
    "job, if that was sent with the option output. Do not send it again",
  letterGone: DEAD_WITHOUT_LETTER,
  lost: "the job was lost: retention, compaction, a trim or a delete removed it from the queue's source before it was settled",
  moved:
    "a redrive moved the job out of its dead-letter queue, and it runs again under a new reference. It may have succeeded, so do not " +
    "send it again",
  withdrawn: "the job was a dead letter, and the queue that it came from has redriven, cancelled or purged it",
  deleted: "the job's queue was deleted",
  unlocated:
    "the response to its send was lost, and the job had left the queue before its sender could learn its reference. It may have succeeded. " +
    "If it has an id, look it up by that within deduplicationMs of its end",
  unknown:
    "the job is done without a result, and the queue does not remember how it ended. A result may have expired or been " +
    "discarded or erased, so the job may have succeeded",
};

const REPEAT_ENDING = ',"repeat":true}';

/** An event with its JSON text. Users' values are never parsed and printed again, because that would round their numbers. */
export interface EventText {
  readonly type: string;
  readonly text: string;
}

export interface OutputStream {
  readonly name: string;
  readonly origin: JobOrigin;
}

/**
 * Returns how long an output is kept without use. It never expires before its job has ended. This is the setting `outputTtlMs`, raised if
 * necessary to outlast the deduplication window: a duplicate gets the result of its original, so even the last possible duplicate must have
 * time to ask for it. It is never raised beyond the default TTL.
 */
export function outputTtlSecondsOf({ outputTtlMs, deduplicationMs }: QueueSettings): number {
  const forDuplicatesMs = Math.min(deduplicationMs + OUTPUT_TTL_MS_MIN, OUTPUT_TTL_MS_DEFAULT);
  return Math.ceil(Math.max(outputTtlMs, forDuplicatesMs) / 1000);
}

/** The prefix of the outputs of every queue that has this source. */
export function outputDirectory(source: string): string {
  return `${source}/output/`;
}

export function outputName(source: string, queueId: number, origin: JobOrigin): string {
  return `${source}/output/${formatRef(queueId.toString(36), origin)}`;
}

export function outputPrefix(source: string, queueId: number): string {
  return `${source}/output/${queueId.toString(36)}-`;
}

/** Returns the output streams of one queue or, if `queueId` is null, of every queue that has ever read this source. */
export function listOutputs(view: View, source: string, queueId: number | null, limit = Number.POSITIVE_INFINITY): OutputStream[] {
  const prefix = queueId === null ? outputDirectory(source) : outputPrefix(source, queueId);
  const outputs: OutputStream[] = [];
  // Ordinary streams may have the same prefix, and must not use up the limit.
  for (let after: string | null = null; outputs.length < limit; ) {
    const streams = view.listStreams(prefix, after, limit - outputs.length);
    for (const stream of streams) {
      const output = parseOutputName(stream.name);
      if (output?.source === source && isJobOutput(view, stream)) outputs.push({ name: stream.name, origin: output.origin });
    }
    after = streams.at(-1)?.name ?? null;
    if (after === null) break;
  }
  return outputs;
}

export function plainEvent(event: Exclude<JobEvent, { readonly value: unknown }>): EventText {
  return { type: event.type, text: JSON.stringify(event) };
}

export function valueEvent(type: "progress" | "result", value: string): EventText {
  return { type, text: `{"type":"${type}","value":${toJsonLine(value)}}` };
}

/** `repeats` has the indexes of the values that get `"repeat":true`, because an earlier delivery has reported them already. */
export function progressEvents({ progress, steps }: Report, repeats: ReadonlySet<number> | null): EventText[] {
  return progress.map((value, index) => {
    const { type, text } = valueEvent("progress", value);
    const step = steps?.[index] ?? null;
    // These members must follow `value`, because a node of 0.11.0 recognizes a worker's error by the start of its event.
    const ofStep = step === null ? "" : `,"step":${JSON.stringify(step.name)},"attempt":${step.attempt}`;
    return { type, text: text.slice(0, -1) + ofStep + (repeats?.has(index) === true ? REPEAT_ENDING : "}") };
  });
}

export function isResultEvent(text: string): boolean {
  return text.startsWith('{"type":"result"');
}

export function isRemovedEvent(text: string): boolean {
  return text.startsWith('{"type":"removed"');
}

export function removedEvent(removal: Removal): EventText {
  const outcome = JOB_OUTCOMES.find((each) => each === removal);
  return plainEvent({ type: "removed", error: REMOVAL_TEXTS[removal], ...(outcome !== undefined && { outcome }) });
}

/** Whether the event is the last of its output, and so closes the stream. `dead` is not, because a redrive may follow. */
export function isFinal(event: EventText | undefined): event is EventText & { readonly type: "result" | "removed" } {
  return event?.type === "result" || event?.type === "removed";
}

export function toTextRecord(text: string): NewRecord {
  return { key: null, headers: [], body: utf8Encoder.encode(text) };
}

/** Decodes an event. An output is an ordinary stream to which a client can append anything, so any other record counts as progress. */
export function fromEventRecord({ text }: { readonly text: string }): EventText {
  if (!isJson(text)) return valueEvent("progress", JSON.stringify(text));
  const type = stringMemberOf(text, "type");
  return type === undefined ? valueEvent("progress", text) : { type, text };
}

/** Returns the texts of `progress` and `result` in a report's JSON text, which must be valid. */
export function valuesOfReport(text: string): Pick<Report, "progress" | "result"> {
  const members = membersOf(text);
  return { progress: elementsOf(members.get("progress") ?? "[]"), result: members.get("result") ?? null };
}

/** Encodes a report for the call to the coordinator. Keep this layout, since the coordinator may run the previous release. */
export function encodeReport({ receipt, seq, isStart, progress, replayed, repeated, steps, failedStep, result }: Report): string {
  // Cut off the closing brace, and add the values as they are, because they are JSON text already.
  const head = JSON.stringify({ receipt, seq, isStart, replayed, repeated, steps, failedStep }).slice(0, -1);
  return `${head},"progress":[${progress.join(",")}]${result === null ? "" : `,"result":${result}`}}`;
}

export function decodeReport(text: string): Report {
  const members = membersOf(text);
  return {
    receipt: JSON.parse(members.get("receipt") ?? '""'),
    seq: JSON.parse(members.get("seq") ?? "null"),
    isStart: members.get("isStart") === "true",
    progress: elementsOf(members.get("progress") ?? "[]"),
    replayed: JSON.parse(members.get("replayed") ?? "[]"),
    repeated: JSON.parse(members.get("repeated") ?? "[]"),
    steps: JSON.parse(members.get("steps") ?? "[]"),
    failedStep: JSON.parse(members.get("failedStep") ?? "null") ?? undefined,
    result: members.get("result") ?? null,
  };
}

/** Encodes a page for the node that asked the coordinator for it. That node checks the reader's token against the stream's `name`. */
export function encodeNamedPage(name: string, { events, next, end }: OutputPage): string {
  return `{"name":${JSON.stringify(name)},"page":{"events":[${events.join(",")}],"next":${next},"end":${end ?? "null"}}}`;
}

/**
 * Encodes a placeholder in place of a large page. The node that receives it fetches the page with a second call (`#readPage` in
 * `service/job-service.ts`). Readers of one stream with the same `from` and `version` would get the same page, so they can share that call.
 */
export function encodeLargePage(name: string, { next, end }: OutputPage): string {
  return JSON.stringify({ name, version: `${next} ${end === null ? "open" : "ended"}` });
}

export function lengthOfPage({ events, end }: OutputPage): number {
  return events.reduce((sum, text) => sum + text.length, end?.length ?? 0);
}

export interface DecodedPage {
  readonly name: string;
  /** The page as clients get it: without `end` if that is null. */
  readonly document: string;
  /** Set only for the placeholder of `encodeLargePage`, whose `document` is empty. */
  readonly version: string | null;
}

export function decodeNamedPage(text: string): DecodedPage {
  const members = membersOf(text);
  const page = members.get("page") ?? "{}";
  const withoutEnd = ',"end":null}';
  const document = page.endsWith(withoutEnd) ? `${page.slice(0, -withoutEnd.length)}}` : page;
  return { name: JSON.parse(members.get("name") ?? '""'), document, version: JSON.parse(members.get("version") ?? "null") };
}
