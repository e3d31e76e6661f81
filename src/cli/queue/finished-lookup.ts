/** Completes what a queue knows of a job that is done. A command does not fail for this, because its token may not read the stream. */
import { isStreamError } from "../../client/core/errors/stream-error.ts";
import type { JobStatus } from "../../client/queue/job.ts";
import { formatRef, parseRef } from "../../wire/jobs.ts";
import { describeError } from "../framework/format-error.ts";
import { printNote } from "../framework/print-note.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { type FinishedJob, searchFinishedJobs } from "./filters/finished-search.ts";
import type { OpenQueue } from "./open-queue.ts";

/** The queue and its finished jobs may be on nodes whose clocks differ. */
const CLOCK_SKEW_MS = 60_000;

/** Whether the queue has kept more of the job than its ending. */
export function isKept({ state, outcome, message }: JobStatus): boolean {
  return state === "done" && outcome !== "dead" && message !== null;
}

/** Returns null if the queue has no stream of finished jobs, or cannot be described. */
export async function finishedStreamOf({ queue }: OpenQueue): Promise<string | null> {
  try {
    return (await queue.describe()).finishedJobs ?? null;
  } catch (error) {
    if (isStreamError(error)) return null;
    throw error;
  }
}

/** Returns null if no record adds to the status. */
export async function lookUpFinishedJob(self: ProgramProcess, open: OpenQueue, status: JobStatus): Promise<FinishedJob | null> {
  if (status.state !== "done" || status.lost === true) return null;
  const stream = await finishedStreamOf(open);
  if (stream === null) return null;
  // A kept job needs no record in the stream.
  const note = (text: string): void => {
    if (!isKept(status)) printNote(self, text);
  };
  try {
    const latest = await findLatest(self, open, stream, status);
    if (latest !== null && status.outcome === "dead") return latest;
    // The record of a dead letter that was discarded is that of its death.
    if (latest !== null) return { ...latest, outcome: status.outcome ?? latest.outcome, endedAtMs: status.endedAtMs ?? latest.endedAtMs };
    const reasons =
      "which may have been erased, or have ended just now, or before that stream's oldest record, or while the queue is stalled";
    note(`${stream} has no record of the job, ${reasons}`);
  } catch (error) {
    if (!isStreamError(error)) throw error;
    note(`cannot search ${stream} for the job's body, result and steps: ${describeError(error)}`);
  }
  return null;
}

async function findLatest(self: ProgramProcess, { settings }: OpenQueue, stream: string, status: JobStatus): Promise<FinishedJob | null> {
  const { ref, outcome, endedAtMs, movedTo } = status;
  const find = (field: string, value: string, earliestMs = 0): Promise<FinishedJob | null> => {
    const where = [`.${field} = ${JSON.stringify(value)}`];
    return latestOf(searchFinishedJobs(self, settings, { stream, where, sinceMs: Math.max(0, earliestMs - CLOCK_SKEW_MS) }));
  };
  const keptRef = keptRefOf(status);
  if (keptRef !== ref) {
    printNote(self, `the job was redriven as ${keptRef}`);
    const moved = await find("ref", keptRef, endedAtMs);
    return moved && { ...moved, ref };
  }
  const own = await find("ref", ref, outcome === "succeeded" ? endedAtMs : parseRef(ref)?.timestampMs);
  if (own?.outcome !== "dead") return own;
  if (outcome !== undefined && outcome !== "dead") return outcome === "succeeded" ? null : own;
  // A redrive may have moved the job, whose copy has a reference of its own.
  const copy = movedTo === undefined ? await find("firstRef", own.firstRef ?? ref, own.endedAtMs) : null;
  const lastRef = movedTo ?? copy?.ref ?? ref;
  if (lastRef !== ref) printNote(self, `the job was redriven as ${lastRef}`);
  return { ...(copy ?? own), ref };
}

/** Returns the reference under which a kept job has ended, which is another if a redrive has moved it. */
function keptRefOf({ ref, message }: JobStatus): string {
  const prefix = parseRef(ref)?.prefix;
  if (message === null || prefix === undefined) return ref;
  return formatRef(prefix, { segmentId: message.segment ?? 0, offset: message.seq, timestampMs: message.timestampMs });
}

async function latestOf(endings: AsyncIterable<FinishedJob>): Promise<FinishedJob | null> {
  let death: FinishedJob | null = null;
  for await (const ending of endings) {
    // Only a death can be followed by another ending.
    if (ending.outcome !== "dead") return ending;
    if (death === null || ending.endedAtMs >= death.endedAtMs) death = ending;
  }
  return death;
}
