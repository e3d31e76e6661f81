/** Finds out what a relay's stream holds. */
import type { CallOptions } from "../core/options.ts";
import { isStreamError } from "../core/stream-error.ts";
import type { PicoRecord } from "../pico/records.ts";
import type { PicoStream } from "../pico/stream.ts";
import { isBeginning, kindOf } from "./format.ts";

export interface RunPlace {
  /** The position of the record from which a replay starts. It begins this run, or one that this run continues. */
  readonly first: number;
  /** The body of that record, by which a reader notices that the stream was deleted and created again. */
  readonly firstBody: string;
  /** The position after the record that begins this run. The marks before it are those of earlier runs. */
  readonly ownFrom: number;
}

export interface Survey {
  /** Null if no run has begun. */
  latest: RunPlace | null;
  /** True if the latest run has no end. */
  isRunning: boolean;
  /** The text of the first value of its replay. */
  firstValue: string | null;
  /** True if a record lies outside all runs, so that the application has stored it. */
  hasOwnRecords: boolean;
}

/** Returns null if the stream is empty or missing. */
export async function readLastRecord(stream: PicoStream, call: CallOptions): Promise<PicoRecord | null> {
  try {
    return (await stream.read({ from: { last: 1 }, ...call })).records.at(-1) ?? null;
  } catch (error) {
    if (isStreamError(error, "not_found")) return null;
    throw error;
  }
}

/** Reads the whole stream, because the trim of earlier runs may have failed or may be still to come. It holds one page at a time. */
export async function surveyStream(stream: PicoStream, call: CallOptions): Promise<Survey> {
  const survey = emptySurvey();
  try {
    for await (const { records } of stream.follow({ live: "off", ...call })) for (const record of records) note(survey, record);
    return survey;
  } catch (error) {
    if (isStreamError(error, "not_found")) return emptySurvey();
    // A new run has trimmed the part that was being read.
    if (isStreamError(error, "offset_gone")) return surveyStream(stream, call);
    throw error;
  }
}

function emptySurvey(): Survey {
  return { latest: null, isRunning: false, firstValue: null, hasOwnRecords: false };
}

function note(survey: Survey, record: PicoRecord): void {
  const kind = kindOf(record);
  if (isBeginning(kind)) {
    const continued = kind === "continue" ? survey.latest : null;
    survey.latest = { first: record.seq, firstBody: record.text(), ...continued, ownFrom: record.seq + 1 };
    survey.isRunning = true;
    if (continued === null) survey.firstValue = null;
  } else if (kind === "end") {
    survey.isRunning = false;
  } else if (kind === "other" || !survey.isRunning) {
    survey.hasOwnRecords = true;
  } else if (kind === "value") {
    survey.firstValue ??= record.text();
  }
}
