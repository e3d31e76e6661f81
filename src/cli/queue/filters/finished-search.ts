/** Searches the stream of a queue's finished jobs, or else its kept jobs. */
import { isStreamError } from "../../../client/core/errors/stream-error.ts";
import { pathOf, withQuery } from "../../../client/core/stream/stream-path.ts";
import { readDocument } from "../../../client/group/documents.ts";
import { Transport } from "../../../client/http/transport.ts";
import { picoError } from "../../../client/pico/errors.ts";
import { readJsonRecord } from "../../../client/pico/records.ts";
import { QueueRoutes, type QueueStatus } from "../../../client/queue/core/routes.ts";
import { fetchPages, withFilters } from "../../../client/queue/job-lists.ts";
import type { PicoQueue } from "../../../client/queue/queue.ts";
import { utf8Decoder } from "../../../lib/bytes.ts";
import { elementsOf, membersOf } from "../../../lib/encoding/json-text.ts";
import type { JsonObject } from "../../../lib/encoding/json-value.ts";
import { shellQuote } from "../../../lib/shell-quote.ts";
import { compileFinishedFilter, keepsNoFinishedJobs } from "../../../services/queues/finished/finished-filter.ts";
import { readFinishedJob, type FinishedJob as StoredFinishedJob } from "../../../services/queues/finished/finished-job.ts";
import { refPrefixOf } from "../../../wire/jobs.ts";
import { QUEUE_RECEIVE_MAX } from "../../../wire/queue-settings.ts";
import { type ClientSettings, toClientOptions } from "../../connection/client-flags.ts";
import { printNote } from "../../framework/print-note.ts";
import type { ProgramProcess } from "../../framework/program-process.ts";
import { formatDuration } from "../../framework/quantities.ts";
import { fetchSearchPage } from "../../streams/print-matches.ts";
import { type GivenFilters, noteNoMatch, noteSkipped } from "./filter-flags.ts";

export interface FinishedJob extends StoredFinishedJob {
  readonly isFromTopic: boolean;
}

/** Its filters apply to the whole record. */
interface StreamSearch extends Omit<GivenFilters, "id"> {
  readonly stream: string;
  readonly sinceMs: number | undefined;
}

interface SearchedQueue {
  readonly settings: ClientSettings;
  readonly queue: PicoQueue;
}

interface QueueSearch extends SearchedQueue {
  readonly status: QueueStatus;
  readonly filters: GivenFilters;
  readonly sinceMs: number | undefined;
}

/** Yields the matches, oldest first in each partition, and says on stderr what it may have missed. */
export async function* findFinishedJobs(
  self: ProgramProcess,
  open: SearchedQueue,
  filters: GivenFilters,
  sinceMs: number | undefined,
): AsyncGenerator<FinishedJob> {
  const status = await open.queue.describe();
  const { finishedJobs, keepFinishedMs, source, stalled, lost } = status;
  if (!finishedJobs && !keepFinishedMs) throw keepsNoFinishedJobs(open.queue.name, source);
  if (stalled) printNote(self, `the latest jobs may be missing, because the queue is stalled: ${stalled}`);
  const search = { ...open, status, filters, sinceMs };
  let hasMatch: boolean;
  try {
    hasMatch = yield* finishedJobs ? findInStream(self, search, finishedJobs) : findKept(self, search);
  } catch (error) {
    if (!finishedJobs || !keepFinishedMs || !isStreamError(error, "permission_denied")) throw error;
    printNote(self, `the token may not view ${finishedJobs}, so only the kept jobs are searched`);
    hasMatch = yield* findKept(self, search);
  }
  if (hasMatch || lost === 0) return;
  printNote(self, `the queue has lost ${lost} of its jobs to retention, a trim or a delete, and no filter can find those`);
}

/** Returns whether any job has matched. It reads the stream itself, whose records also have the summaries of steps. */
async function* findInStream(self: ProgramProcess, search: QueueSearch, stream: string): AsyncGenerator<FinishedJob, boolean> {
  const { settings, queue, status, filters, sinceMs } = search;
  const { terms, isMatch } = compileFinishedFilter(status.refPrefix ?? refPrefixOf(queue.name), { header: [], where: [], ...filters });
  const { id: _, ...ofRecord } = filters;
  let hasMatch = false;
  for await (const job of searchFinishedJobs(self, settings, { ...ofRecord, where: terms.where, stream, sinceMs })) {
    if (!isMatch(job)) continue;
    hasMatch = true;
    yield job;
  }
  if (!hasMatch) noteNoMatch(self, filters, `no job in ${stream} matches; leave out --state to look among the unfinished jobs`);
  return hasMatch;
}

/** Returns whether any job has matched. */
async function* findKept(self: ProgramProcess, search: QueueSearch): AsyncGenerator<FinishedJob, boolean> {
  const { settings, queue, filters, sinceMs } = search;
  const routes = new QueueRoutes(new Transport(toClientOptions(settings), picoError), queue.name);
  const get = async (route: string): Promise<JsonObject> => {
    // Each job stays text, so that the numbers in its result keep their digits.
    const body = await routes.repeatAsText("GET", route, undefined);
    const texts = elementsOf(membersOf(utf8Decoder.decode(body)).get("messages") ?? "[]");
    return { ...readDocument(body), messages: texts.map((json) => ({ json })) };
  };
  const options = { ...filters, pageSize: QUEUE_RECEIVE_MAX, onSkipped: noteSkipped(self) };
  let hasMatch = false;
  for await (const items of fetchPages(get, withQuery("/finished", { since: sinceMs }), "done", options)) {
    hasMatch ||= items.length > 0;
    yield* items.map(({ json }) => readKeptJob(String(json)));
  }
  // The search has stored the latest ends, so the kept jobs may have begun only now.
  if (!hasMatch) noteNoKeptMatch(self, filters, queue.name, await queue.describe());
  return hasMatch;
}

function readKeptJob(json: string): FinishedJob {
  const item = JSON.parse(json);
  const record = readJsonRecord(item);
  return {
    ...item,
    startedAtMs: item.startedAt,
    endedAtMs: item.endedAt,
    record: { ...record, offset: record.seq },
    resultJson: membersOf(json).get("result"),
    isFromTopic: false,
  };
}

function noteNoKeptMatch(self: ProgramProcess, filters: GivenFilters, queue: string, status: QueueStatus): void {
  const { keptSinceMs, keepFinishedMs, finishedJobs, source } = status;
  const reach = keptSinceMs === undefined ? "the queue has none" : `they reach back to ${new Date(keptSinceMs).toISOString()}`;
  noteNoMatch(self, filters, `no kept job matches, and ${reach}; leave out --state to look among the unfinished jobs and dead letters`);
  const ofDead = "and of one that died only the ending, which pico queue job finds by its id";
  const rule = `only jobs with an id, steps or an output are kept, for ${formatDuration(keepFinishedMs)}, ${ofDead}`;
  const command = `pico queue set ${shellQuote(queue)} --finished-jobs ${shellQuote(`${source}/finished`)}`;
  printNote(self, finishedJobs ? rule : `${rule}; to record all jobs from now on, run ${command}`);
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
