/** Finds out what a delete will leave undone in a stream's files or table. After the delete, no request can name the stream. */
import type { FilesStatus } from "../../client/core/files.ts";
import type { CallOptions } from "../../client/core/options.ts";
import { isStreamError } from "../../client/core/stream-error.ts";
import type { TopicHandle } from "../../client/topic/handle.ts";
import { type Clock, settlesWithin } from "../../lib/clock.ts";
import { formatCount } from "../../lib/format-count.ts";

const REQUEST_WAIT_MS = 3000;

/** Returns undefined if the export is off, or its status cannot be read. It flushes, because a failure shows only once a file is due. */
export async function probeExport(topic: TopicHandle, clock: Clock): Promise<FilesStatus | undefined> {
  const readStatus = async () => (await tryRequest(clock, (options) => topic.settings(options)))?.filesStatus;
  const status = await readStatus();
  if (status === undefined || status.lagRecords === 0) return status;
  return (await tryRequest(clock, (options) => topic.flushFiles(options))) ?? (await readStatus()) ?? status;
}

export function describeUnfinishedExport(name: string, { error, lagRecords, backfill, table }: FilesStatus): string[] {
  const notes: string[] = [];
  if (error !== null && lagRecords !== 0) {
    const records = lagRecords === null ? "its last records" : formatCount(lagRecords, "record");
    const loss = `${records} will be ${table === undefined ? "in no file" : "missing from its table"}`;
    notes.push(`the export of ${name} is failing, so ${loss} unless it recovers within seconds: ${error}`);
  }
  if (backfill !== undefined) {
    const problem = `${name} had an unfinished backfill, so new or changed columns may stay null in some rows of its table`;
    notes.push(`${problem}; take those fields from the bodies, which the table still has`);
  }
  return notes;
}

/** Returns undefined if the request is slow or fails, as with a token that may only delete. Neither may prevent the delete. */
async function tryRequest<Result>(clock: Clock, send: (options: CallOptions) => Promise<Result>): Promise<Result | undefined> {
  const timeout = new AbortController();
  const response = send({ signal: timeout.signal }).catch((error: unknown) => {
    if (!timeout.signal.aborted && !isStreamError(error)) throw error;
    return undefined;
  });
  if (!(await settlesWithin(clock, response, REQUEST_WAIT_MS))) timeout.abort();
  return response;
}
