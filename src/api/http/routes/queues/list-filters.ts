/** The filters that the lists of jobs and of dead letters share. */
import { Type as t } from "@sinclair/typebox";
import { PicoError } from "../../../../lib/errors.ts";
import { type FetchPage, filterList } from "../../../../services/queues/definitions/filters/filtered-list.ts";
import { compileJobFilter, type FilteredJob, type JobFilterTerms } from "../../../../services/queues/definitions/filters/job-filter.ts";
import type { JobService } from "../../../../services/queues/definitions/queue-service.ts";
import { listOmissions } from "../../../../services/search/omissions.ts";
import { sizeOf } from "../../../../services/topics/segments/merge-runs.ts";
import { quoteInput } from "../../../../wire/quote-input.ts";
import { Count } from "../../../../wire/schemas/parts.ts";
import { TOKEN_PARAMETER } from "../../access/request-authenticator.ts";
import { queryOf } from "../../server/exchange.ts";
import type { Call } from "../framework/call.ts";
import type { QueryValues } from "../framework/parameters.ts";
import { Omission, SEARCH_FILTERS } from "../framework/search-filters.ts";

export const JOB_FILTERS = {
  id: { description: "The id that the job was sent with, or its SQS `MessageId`.", schema: t.String() },
  ...SEARCH_FILTERS,
  text: {
    description:
      "Text in the key, a header, the body or the last error, in any case. " +
      "Trace headers, and ids that are hashes, are searched only for a text of at least 16 characters.",
    schema: t.String(),
  },
};

export const FILTER_FIELDS = {
  filtered: t.Optional(t.Boolean({ description: "The filters were applied" })),
  scanned: t.Optional(Count("With a filter: the jobs looked at since the first page")),
  skipped: t.Optional(Count("With a filter: those of them that could not be read")),
  omissions: t.Optional(t.Array(Omission, { description: "With a filter: why they were skipped" })),
};

interface ListCall extends Pick<Call<unknown>, "context" | "exchange"> {
  query(): QueryValues<typeof JOB_FILTERS> & { readonly cursor?: string };
}

/** Returns null if the request has no filter. */
export function filterTermsOf(call: ListCall): JobFilterTerms | null {
  const { id, key, text, header = [], where = [] } = call.query();
  if ([id, key, text, ...header, ...where].every((term) => term === undefined)) return null;
  rejectIgnoredParameters(call);
  return { id, key, text, header, where };
}

/** Other requests ignore unknown and repeated parameters. Here that would select more jobs than the caller means to. */
function rejectIgnoredParameters({ exchange, query }: ListCall): void {
  const declared = new Map(Object.entries(query()));
  const given = new URLSearchParams(queryOf(exchange).raw);
  for (const name of new Set(given.keys())) {
    if (name === TOKEN_PARAMETER) continue;
    if (!declared.has(name)) {
      const message = `unknown parameter ${quoteInput(name)}; this list takes ${[...declared.keys()].join(", ")}`;
      throw new PicoError("bad_request", message, { what: "query" });
    }
    if (!Array.isArray(declared.get(name)) && given.getAll(name).length > 1) {
      throw new PicoError("bad_request", `parameter ${name} is given more than once; only header and where can be repeated`, {
        what: name,
      });
    }
  }
}

/** Returns the page that the request asks for, with or without filters, and the other members of the response. */
export async function readList<Item extends FilteredJob>(
  call: ListCall,
  jobs: JobService,
  limit: number,
  fetchPage: FetchPage<Item>,
): Promise<{ readonly messages: readonly Item[]; readonly others: object }> {
  const { context, exchange } = call;
  const cursor = call.query().cursor || null;
  const terms = filterTermsOf(call);
  if (terms === null) {
    const { messages, next } = await fetchPage(cursor, limit);
    return { messages, others: { next: next ?? undefined } };
  }
  const filter = compileJobFilter(terms, context.search.decoderFor(await jobs.source()));
  const request = { filter, cursor, limit, account: exchange.grant?.account, signal: exchange.request.signal };
  const page = await filterList(context, fetchPage, request);
  const omissions = listOmissions(page.omissions);
  const skipped = omissions.reduce((sum, { count }) => sum + count, 0);
  return { messages: page.messages, others: { next: page.next ?? undefined, filtered: true, scanned: page.scanned, skipped, omissions } };
}

/** Drops the bodies and the headers. They have been read all the same, so the token is charged for them. */
export function withoutContents<Item extends FilteredJob>({ exchange }: ListCall, jobs: readonly Item[]): Item[] {
  const readBytes = jobs.reduce((sum, { record }) => sum + sizeOf(record), 0);
  exchange.grant?.account?.charge("read", readBytes);
  return jobs.map((job) => ({ ...job, record: { ...job.record, headers: [], body: null } }));
}
