/** Says how far a table's backfill is. */
import { isStreamError } from "../../client/core/errors/stream-error.ts";
import type { FilesStatus } from "../../client/core/stream/files.ts";
import type { TopicHandle } from "../../client/topic/handle.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { formatCount } from "../../lib/format-count.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { serverFlags } from "../connection/server-flags.ts";
import type { FlagValues } from "../framework/flag-values.ts";

type Progress = NonNullable<FilesStatus["backfill"]>;

/** In this time, a backfill usually counts its rows, and that of a small table ends. */
const WATCH_MS = 2000;
const POLL_INTERVAL_MS = 200;

/** Returns undefined once it has ended. A token may be allowed to change the settings but not to read them, so a failure only ends the wait. */
export async function watchBackfill(topic: TopicHandle, clock: Clock, first: Progress): Promise<Progress | undefined> {
  const deadlineMs = clock.monotonicMs() + WATCH_MS;
  let progress: Progress | undefined = first;
  try {
    while (progress !== undefined && clock.monotonicMs() < deadlineMs) {
      await sleep(clock, POLL_INTERVAL_MS);
      progress = (await topic.settings()).filesStatus?.backfill;
    }
  } catch (error) {
    if (!isStreamError(error)) throw error;
  }
  return progress;
}

export function describeBackfill(name: string, progress: Progress | undefined, values: FlagValues): string {
  if (progress === undefined) return "the backfill has filled all rows of the table";
  const { doneRecords, remainingRecords } = progress;
  const state =
    remainingRecords === null
      ? "is still counting the rows"
      : `has filled ${doneRecords} of ${formatCount(doneRecords + remainingRecords, "row")}`;
  const command = `pico topic describe ${shellQuote(name)}${serverFlags(values)}`;
  return `the backfill ${state}, and the table gets new columns and types when it ends; for its progress, run: ${command}`;
}
