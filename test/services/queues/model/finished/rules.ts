/**
 * What the docs say about the setting `finishedJobs`. Each ending is owed one record. The record comes some time after the ending, so the
 * streams are observed, and each of their records must settle one debt.
 */
import { expectEqual, fail } from "../difference.ts";

export const FINISHED_STREAMS = ["/finished", "/other-finished"];

/** The `outcome` for each end of a job that was waiting or running. Whatever happens to a dead letter adds no record. */
const OUTCOMES = {
  succeeded: "succeeded",
  duplicate: "duplicate",
  cancelled: "cancelled",
  withdrawn: "cancelled",
  purged: "purged",
  lost: "lost",
  dead: "dead",
};

export class FinishedModel {
  #endings = [];
  /** One item for each job that a record has counted without naming it. */
  #unnamed = [];
  /** Each `queue` that has left a `stream` without knowing whether that had stored its last batch. */
  #unconfirmed = [];

  /** Call just before the job ends or dies. */
  noteEnd(queue, job, end) {
    if (!queue.settings.finishedJobs || job.state === "dead") return;
    this.#endings.push({
      queue,
      job,
      outcome: OUTCOMES[end],
      source: job.record,
      attempts: job.attempts,
      stepsAtEnd: end === "duplicate" ? [] : [...queue.steps.storedRecordsOf(job)],
      wasDelivered: job.deliveries.some(({ record }) => record === job.record),
      /** The queue learns of such an ending only when a request makes it read. */
      needsRequest: end === "duplicate" || job.isInvalid === true || job.record.isRemoved,
      streams: [queue.settings.finishedJobs],
      isAppended: false,
      mayBeDropped: false,
    });
  }

  /** The records that are still owed go to the old stream or the new one. If `stream` is null, the queue may drop them. */
  noteSetting(queue, stream) {
    for (const ending of this.#endings.filter((each) => each.queue === queue && !each.isAppended && !each.mayBeDropped)) {
      if (stream === null) ending.mayBeDropped = true;
      else ending.streams.push(stream);
    }
  }

  /** Before a queue is deleted, it appends the endings that it knows of. */
  noteDelete(queue, { canAppend }) {
    for (const ending of this.#endings) ending.mayBeDropped ||= ending.queue === queue && (ending.needsRequest || !canAppend);
  }

  /** The queue leaves a stream that does not respond, so it may append its last batch to the new stream too. */
  noteUnconfirmed(queue, stream) {
    this.#unconfirmed.push({ queue, stream });
  }

  /** The endings whose records must still come. */
  get owed() {
    const owed = this.#endings.filter(({ isAppended, mayBeDropped }) => !isAppended && !mayBeDropped);
    for (const fields of this.#unnamed) {
      const index = owed.findIndex((ending) => mayBeCountedBy(ending, fields));
      if (index >= 0) owed.splice(index, 1);
    }
    return owed;
  }

  /** Call for a record that a queue has trimmed or thinned away, once the streams of finished jobs have been observed. */
  checkNotNeeded(record) {
    const ending = this.#endings.find(({ source, isAppended, mayBeDropped }) => source === record && !isAppended && !mayBeDropped);
    if (ending !== undefined) fail("a job's record stays until its ending is appended", describeEnding(ending));
  }

  /** A stream of finished jobs has got this record. */
  add(record) {
    const fields = JSON.parse(record.body);
    const repeated = this.#unconfirmed
      .filter(({ queue, stream }) => queue.name === fields.queue && stream !== record.stream)
      .flatMap(({ stream }) => stream.records)
      .find(({ body, isRepeated }) => !isRepeated && isSameEnding(JSON.parse(body), fields));
    if (repeated !== undefined) {
      repeated.isRepeated = true;
    } else if (fields.ref === undefined) {
      for (let index = 0; index < (fields.count ?? 1); index++) this.#unnamed.push(fields);
    } else {
      const candidates = this.#endings.filter((each) => !each.isAppended && each.job.ref === fields.ref && isOfKind(each, fields));
      const ending = candidates.find(({ mayBeDropped }) => !mayBeDropped) ?? candidates.at(-1);
      if (ending === undefined) fail("an ending has only one record", record.body);
      ending.isAppended = true;
      checkRecord(ending, record, fields);
    }
    const counted = this.#unnamed.filter(({ queue, outcome }) => queue === fields.queue && outcome === fields.outcome);
    const countable = this.#endings.filter((ending) => !ending.isAppended && mayBeCountedBy(ending, fields));
    if (counted.length > countable.length) fail("an ending is counted only once", record.body);
  }
}

export function describeEnding({ queue, job, outcome }) {
  return `${job.name} in "${queue.name}", ${outcome}`;
}

/** If a job's record has been removed between two appends, the second may lack the reference. */
function isSameEnding(first, second) {
  return ["queue", "outcome", "endedAtMs"].every((name) => first[name] === second[name]) && (second.ref ?? first.ref) === first.ref;
}

function isOfKind(ending, { queue, outcome }) {
  return ending.queue.name === queue && ending.outcome === outcome;
}

/** A queue may know nothing but the offset of a job that it has never delivered. Once the job's record is gone, it can only count it. */
function mayBeCountedBy(ending, fields) {
  return isOfKind(ending, fields) && ending.source.isRemoved && !ending.wasDelivered;
}

function checkRecord(ending, record, fields) {
  const { job, source } = ending;
  const check = (what, actual, expected) => expectEqual(`a finished job's ${what}`, describeEnding(ending), actual, expected);
  check("stream", ending.streams.includes(record.stream.name), true);
  check("attempts", fields.attempts, ending.attempts);
  check("result", fields.result, ending.outcome === "succeeded" ? job.result : undefined);
  check("original", fields.duplicateOf, job.duplicateOf?.ref);
  check("time of sending", fields.sentAtMs, job.origin.timestamp);
  if (ending.attempts > 0) check("start", typeof fields.startedAtMs, "number");
  if (ending.outcome === "dead") check("error", typeof fields.error, "string");
  checkSummary(ending, fields, check);
  const body = { body: fields.body, bodyText: fields.bodyText };
  if (source.isRemovedByUser && body.body === undefined && body.bodyText === undefined) return;
  check("body", body, bodyFieldOf(job.origin.body));
  check("key", record.key ?? null, job.key);
  const { "pico-origins": origins, ...headers } = record.headers;
  check("header for erasures", origins !== undefined, job.key !== null);
  check("headers", headers, Object.fromEntries(Object.entries(source.headers).filter(([name]) => !name.startsWith("pico-"))));
  // A letter, and a copy that a redrive has moved, have headers of their own.
  if ("pico-dead-queue" in job.origin.headers || "pico-first-ref" in job.origin.headers) return;
  check("id", fields.id ?? null, job.origin.headers["sqs:id"] ?? job.id);
  check("parent", fields.parent, job.origin.headers["pico-parent"]);
}

function checkSummary({ queue, job, outcome, stepsAtEnd }, { steps = [], stepsOmitted }, check) {
  const found = labelsOf(steps);
  const atEnd = labelsOf(stepsAtEnd);
  // A dead job can get more records in the millisecond in which its letter is stored.
  const later = outcome === "dead" ? labelsOf(queue.steps.storedRecordsOf(job)).slice(atEnd.length, found.length) : [];
  check("steps", found, [...atEnd, ...later]);
  check("omission of steps", stepsOmitted, undefined);
  check(
    "values of steps",
    steps.filter((step) => "value" in step),
    [],
  );
}

/** A call is listed once, in the place of its first partial call. */
function labelsOf(steps) {
  const labels = steps.filter(({ type }) => type !== "ended").map(({ type, name }) => `${type} ${name.replace(/ \(partial \d+\)$/, "")}`);
  return labels.filter((label, at) => !label.startsWith("call ") || labels.indexOf(label) === at);
}

function bodyFieldOf(text) {
  try {
    return { body: JSON.parse(text) };
  } catch {
    return { bodyText: text };
  }
}
