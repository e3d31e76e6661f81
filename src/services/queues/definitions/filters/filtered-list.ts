/**
 * Filters a list of jobs or dead letters. The node that has the request fetches ordinary pages and tests their jobs, so the coordinator
 * spends no time on filters.
 *
 * One request scans for only a short time, and returns its matches with a cursor from which the next request continues. The server keeps
 * nothing in between, so the scan stops when the client stops asking.
 */
import type { WorkQueue } from "../../../../lib/async/work-queue.ts";
import type { Clock } from "../../../../lib/clock.ts";
import { MIB } from "../../../../lib/units.ts";
import { invalidField } from "../../../../wire/schema-check.ts";
import type { Account } from "../../../auth/account.ts";
import { addOmissions, OMISSION_REASONS, type OmissionCounts } from "../../../search/omissions.ts";
import { sizeOf } from "../../../topics/segments/merge-runs.ts";
import type { SentJob } from "../queue-service.ts";
import type { FilteredJob, JobFilter, JobVerdict } from "./job-filter.ts";

/** A request fetches no further page once it has reached one of these, or its matches have `MATCH_BYTES`. */
const REQUEST_MS = 250;
const REQUEST_PAGES = 64;
/**
 * A match shares the memory of the page that it came from, so the bytes of all fetched pages are limited, and not only those of matches.
 */
const REQUEST_READ_BYTES = 16 * MIB;
const MATCH_BYTES = MIB;
/** The coordinator builds a page without pausing, so this bounds how long a delivery waits for it. */
const PAGE_JOBS_MAX = 250;

export interface Page<Item> {
  readonly messages: readonly Item[];
  readonly next: string | null;
}

export type FetchPage<Item> = (cursor: string | null, limit: number) => Promise<Page<Item>>;

/** The counts since the list's first page. */
interface Progress {
  /** The number of jobs that have been tested. */
  scanned: number;
  /** The numbers of jobs that could not be tested, for example because their bodies could not be decoded, by reason. */
  readonly omissions: OmissionCounts;
}

interface FilterRequest {
  readonly filter: JobFilter;
  readonly cursor: string | null;
  /** The most matches to return. */
  readonly limit: number;
  /** The token's rate limits. This file charges them for the jobs that do not match. Matches are charged when the response is sent. */
  readonly account: Pick<Account, "charge"> | undefined;
  readonly signal: AbortSignal;
}

export async function filterList<Item extends FilteredJob>(
  { clock, work }: { readonly clock: Pick<Clock, "monotonicMs">; readonly work: WorkQueue },
  fetchPage: FetchPage<Item>,
  { filter, cursor, limit, account, signal }: FilterRequest,
): Promise<Page<Item> & Progress> {
  const { progress, start } = parseCursor(cursor);
  const deadlineMs = clock.monotonicMs() + REQUEST_MS;
  const messages: Item[] = [];
  let position = start;
  let readBytes = 0;
  let matchBytes = 0;
  // Pages start small and double, so that little is fetched in vain if many jobs match.
  let pageSize = Math.min(limit, PAGE_JOBS_MAX);
  for (let pageCount = 1; ; pageCount++) {
    const page = await fetchPage(position, pageSize);
    const verdicts = await work.run("search", filter(page.messages), signal);
    const matches = page.messages.filter((_, at) => verdicts[at] === "match");
    const firstExcess = matches[limit - messages.length];
    if (firstExcess !== undefined) {
      // Only the end of a page has a cursor. So fetch a shorter one, which ends before the match that does not fit.
      pageSize = Math.min(pageSize - 1, page.messages.indexOf(firstExcess));
      continue;
    }

    messages.push(...matches);
    addVerdicts(progress, verdicts);
    const pageBytes = bytesOf(page.messages);
    const pageMatchBytes = bytesOf(matches);
    // A wait above 0 means that the token has exceeded its rate limit, which ends this request.
    const waitMs = account?.charge("read", pageBytes - pageMatchBytes) ?? 0;
    if (page.next === null) return { messages, next: null, ...progress };

    position = page.next;
    readBytes += pageBytes;
    matchBytes += pageMatchBytes;
    pageSize = Math.min(2 * pageSize, PAGE_JOBS_MAX);
    const isFull = messages.length === limit || matchBytes >= MATCH_BYTES;
    const hasDoneEnough = pageCount >= REQUEST_PAGES || readBytes >= REQUEST_READ_BYTES || clock.monotonicMs() >= deadlineMs;
    if (isFull || hasDoneEnough || waitMs > 0) return { messages, next: formatCursor(position, progress), ...progress };
  }
}

function addVerdicts(progress: Progress, verdicts: readonly JobVerdict[]): void {
  progress.scanned += verdicts.length;
  for (const verdict of verdicts) {
    if (verdict !== "match" && verdict !== "mismatch") addOmissions(progress.omissions, verdict);
  }
}

function bytesOf(jobs: readonly SentJob[]): number {
  return jobs.reduce((sum, { record }) => sum + sizeOf(record), 0);
}

/**
 * Appends the counts to the cursor of the unfiltered list, with dots between them. An unfiltered list rejects the result. So a client that
 * forgets its filters gets an error instead of jobs that do not match.
 */
function formatCursor(position: string, { scanned, omissions }: Progress): string {
  return [position, scanned, ...OMISSION_REASONS.map((reason) => omissions[reason] ?? 0)].join(".");
}

function parseCursor(cursor: string | null): { readonly start: string | null; readonly progress: Progress } {
  if (cursor === null) return { start: null, progress: { scanned: 0, omissions: {} } };
  if (!/^[\d-]+(?:\.\d{1,15})+$/.test(cursor)) {
    throw invalidField("parameter", "cursor", "the next field of the previous response with these filters", cursor);
  }
  const [start = null, scanned, ...counts] = cursor.split(".");
  const omissions = Object.fromEntries(OMISSION_REASONS.map((reason, at) => [reason, Number(counts[at] ?? 0)]));
  return { start, progress: { scanned: Number(scanned), omissions } };
}
