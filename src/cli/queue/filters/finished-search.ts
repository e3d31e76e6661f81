/** Searches the stream of a queue's finished jobs. */
import { pathOf, withQuery } from "../../../client/core/stream/stream-path.ts";
import { Transport } from "../../../client/http/transport.ts";
import { picoError } from "../../../client/pico/errors.ts";
import { readJsonRecord } from "../../../client/pico/records.ts";
import { withFilters } from "../../../client/queue/job-lists.ts";
import type { PicoQueue } from "../../../client/queue/queue.ts";
import { compileFinishedFilter, keepsNoFinishedJobs } from "../../../services/queues/finished/finished-filter.ts";
import { readFinishedJob, type FinishedJob as StoredFinishedJob } from "../../../services/queues/finished/finished-job.ts";
import { refPrefixOf } from "../../../wire/jobs.ts";
import { type ClientSettings, toClientOptions } from "../../connection/client-flags.ts";
import { printNote } from "../../framework/print-note.ts";
import type { ProgramProcess } from "../../framework/program-process.ts";
import { fetchSearchPage } from "../../streams/print-matches.ts";
import { type GivenFilters, noteNoMatch } from "./filter-flags.ts";

export interface FinishedJob extends StoredFinishedJob {
  readonly isFromTopic: boolean;
}

/** Its filters apply to the whole record. */
interface StreamSearch extends Omit<GivenFilters, "id"> {
  readonly stream: string;
  readonly sinceMs: number | undefined;
}

/** Yields the matches, oldest first in each partition, and says on stderr what it may have missed. */
export async function* findFinishedJobs(
  self: ProgramProcess,
  { settings, queue }: { readonly settings: ClientSettings; readonly queue: PicoQueue },
  filters: GivenFilters,
  sinceMs: number | undefined,
): AsyncGenerator<FinishedJob> {
  const { finishedJobs, source, stalled, lost, refPrefix = refPrefixOf(queue.name) } = await queue.describe();
  const { terms, isMatch } = compileFinishedFilter(refPrefix, { header: [], where: [], ...filters });
  if (!finishedJobs) throw keepsNoFinishedJobs(queue.name, source);
  if (stalled) printNote(self, `the latest jobs may be missing, because the queue is stalled: ${stalled}`);
  const { id: _, ...ofRecord } = filters;
  let hasMatch = false;
  for await (const job of searchFinishedJobs(self, settings, { ...ofRecord, where: terms.where, stream: finishedJobs, sinceMs })) {
    if (!isMatch(job)) continue;
    hasMatch = true;
    yield job;
  }
  if (hasMatch) return;
  noteNoMatch(self, filters, `no job in ${finishedJobs} matches; leave out --state to look among the unfinished jobs`);
  if (lost > 0) printNote(self, `the queue has lost ${lost} of its jobs to retention, a trim or a delete, and no filter can find those`);
}

export async function* searchFinishedJobs(
  self: ProgramProcess,
  settings: ClientSettings,
  { stream, sinceMs, ...filters }: StreamSearch,
): AsyncGenerator<FinishedJob> {
  const transport = new Transport(toClientOptions(settings), picoError);
  const path = withFilters(withQuery(`/_sys/search${pathOf(stream)}`, { of: "jobs", since: sinceMs }), filters);
  for (let cursor: string | null = ""; cursor !== null; ) {
    const { records, omissions = [], next } = await fetchSearchPage(transport, path, cursor);
    yield* records.map((item) => ({ ...readFinishedJob(readJsonRecord(item)), isFromTopic: item.segment !== undefined }));
    if (next === null) for (const { message } of omissions) printNote(self, message);
    cursor = next;
  }
}
