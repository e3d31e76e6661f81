/** Finds out what a relay's stream holds. */

import { isStreamError } from "../core/errors/stream-error.ts";
import type { CallOptions } from "../core/options.ts";
import type { PicoRecord } from "../pico/records.ts";
import type { PicoStream } from "../pico/stream.ts";
import { startedMessageId } from "./ai-sdk.ts";
import { endingOf, isBeginning, isConfirmation, kindOf } from "./format.ts";
import { DEAD_MS } from "./timing.ts";

export interface RunPlace {
  /** The position of the record from which a replay starts. It begins this run, or one that this run continues. */
  readonly first: number;
  /** The body of that record, by which a reader notices that the stream was deleted and created again. */
  readonly firstBody: string;
  /** The position after the records that begin this run. The marks before it are those of earlier runs. */
  readonly ownFrom: number;
}

export interface Survey {
  /** Null if no run has begun. */
  latest: RunPlace | null;
  /** True if the latest run has no end. */
  isRunning: boolean;
  /** The record that begins it. */
  beginning: PicoRecord | null;
  /** When it last stored a record, on the node's clock. */
  activeAtMs: number;
  /** When it was stopped, on the node's clock. Null unless its source may still be running. */
  unconfirmedStopAtMs: number | null;
  /** The id of the message that its replay builds, as `startedMessageId` returns it. */
  messageId: string | null;
  /** The position after the last record. */
  tail: number;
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
    for await (const { records } of stream.follow({ live: "off", ...call })) addToSurvey(survey, records);
    return survey;
  } catch (error) {
    if (isStreamError(error, "not_found")) return emptySurvey();
    // A new run has trimmed the part that was being read.
    if (isStreamError(error, "offset_gone")) return surveyStream(stream, call);
    throw error;
  }
}

function emptySurvey(): Survey {
  return {
    latest: null,
    isRunning: false,
    beginning: null,
    activeAtMs: 0,
    unconfirmedStopAtMs: null,
    messageId: null,
    tail: 0,
    hasOwnRecords: false,
  };
}

export function addToSurvey(survey: Survey, records: readonly PicoRecord[]): void {
  for (const record of records) note(survey, record);
}

function note(survey: Survey, record: PicoRecord): void {
  const kind = kindOf(record);
  survey.tail = record.seq + 1;
  if (kind !== "end") survey.activeAtMs = record.timestampMs;
  if (isBeginning(kind)) {
    const continued = kind === "continue" ? survey.latest : null;
    survey.latest = { first: record.seq, firstBody: record.text(), ...continued, ownFrom: record.seq + 1 };
    survey.isRunning = true;
    survey.beginning = record;
    survey.unconfirmedStopAtMs = null;
    if (continued === null) survey.messageId = null;
  } else if (kind === "end") {
    const wasAlive = survey.isRunning && record.timestampMs - survey.activeAtMs < DEAD_MS;
    if (wasAlive && endingOf(record.text()) === "stopped") survey.unconfirmedStopAtMs = record.timestampMs;
    if (isConfirmation(record)) survey.unconfirmedStopAtMs = null;
    survey.isRunning = false;
  } else if (kind === "other" || !survey.isRunning) {
    survey.hasOwnRecords = true;
  } else if (kind === "value") {
    // A merged stream has several starts, of which a later one may have the id.
    survey.messageId ||= startedMessageId(record.text()) ?? survey.messageId;
  }
}
