/** Finds out what a delete will leave undone in a stream's files or table. After the delete, no request can name the stream. */

import { isStreamError } from "../../client/core/errors/stream-error.ts";
import type { CallOptions } from "../../client/core/options.ts";
import type { FilesStatus } from "../../client/core/stream/files.ts";
import type { TopicHandle } from "../../client/topic/handle.ts";
import { type Clock, settlesWithin } from "../../lib/clock.ts";
import { formatCount } from "../../lib/format-count.ts";

const REQUEST_WAIT_MS = 3000;

export interface ProbedExport extends FilesStatus {
  /** The flush did not end in time. A store or a schema registry that does not respond takes longer than that to cause an error. */
  readonly isSlow?: boolean;
}

/** Returns undefined if the export is off, or its status cannot be read. It flushes, because a failure shows only once a file is due. */
export async function probeExport(topic: TopicHandle, clock: Clock): Promise<ProbedExport | undefined> {
  const readStatus = async () => (await tryRequest(clock, (options) => topic.settings(options))).result?.filesStatus;
  const status = await readStatus();
  if (status === undefined || status.lagRecords === 0) return status;
  const { result: flushed, isSlow } = await tryRequest(clock, (options) => topic.flushFiles(options));
  if (flushed !== undefined) return flushed;
  const latest = (await readStatus()) ?? status;
  return { ...latest, isSlow };
}

export function describeUnfinishedExport(name: string, { error, lagRecords, backfill, table, isSlow }: ProbedExport): string[] {
  const notes: string[] = [];
  // A lag counts offsets, including those of erased and aborted records.
  const records = lagRecords === null ? "its last records" : `up to ${formatCount(lagRecords, "record")}`;
  if (error !== null && lagRecords !== 0) {
    const loss = `${records} will be ${table === undefined ? "in no file" : "missing from its table"}`;
    notes.push(`the export of ${name} is failing, so ${loss} unless it recovers within seconds: ${error}`);
  } else if (isSlow === true && lagRecords !== 0) {
    notes.push(`the export of ${name} was still waiting to write ${records}; it continues, and the node logs a warning if it gives up`);
  }
  if (backfill !== undefined && error === null) {
    notes.push(`${name} had an unfinished backfill; it continues, and the node logs a warning if it gives up`);
  } else if (backfill !== undefined) {
    const problem = `${name} had an unfinished backfill that is failing, so its table may lack the new columns and types`;
    notes.push(`${problem}; take those fields from the bodies, which the table still has`);
  }
  return notes;
}

interface Attempt<Result> {
  /** Undefined if the request was slow or has failed, as with a token that may only delete. Neither may prevent the delete. */
  readonly result: Result | undefined;
  readonly isSlow: boolean;
}

async function tryRequest<Result>(clock: Clock, send: (options: CallOptions) => Promise<Result>): Promise<Attempt<Result>> {
  const timeout = new AbortController();
  const response = send({ signal: timeout.signal }).catch((error: unknown) => {
    if (!timeout.signal.aborted && !isStreamError(error)) throw error;
    return undefined;
  });
  if (!(await settlesWithin(clock, response, REQUEST_WAIT_MS))) timeout.abort();
  return { result: await response, isSlow: timeout.signal.aborted };
}
