/**
 * Decides whether a job matches the filters of a list, which can test its id, key, headers, text and the fields of its body.
 *
 * A filter is a generator that yields now and then, so that a long one does not block other requests.
 */
import { type Job as PausableWork, waitFor } from "../../../../lib/async/work-queue.ts";
import { invalidField } from "../../../../wire/schema-check.ts";
import type { RecordDecoder } from "../../../schemas/record-decoder.ts";
import { isTypePath } from "../../../schemas/type-names.ts";
import { STEP_BYTES } from "../../../search/byte-search.ts";
import { parseConditions } from "../../../search/condition-parser.ts";
import { decodeForFilter } from "../../../search/decoded-record.ts";
import { compileOmissionTest, type OmissionReason } from "../../../search/omissions.ts";
import { compileFilter, type FilterTerms, pathsOf } from "../../../search/record-filter.ts";
import { sizeOf } from "../../../topics/segments/merge-runs.ts";
import type { SentJob } from "../queue-service.ts";
import { hasJobId } from "../record-headers.ts";
import { searchedHeadersOf } from "./searched-headers.ts";

/** The filter pauses after `STEP_BYTES` of work. Each job counts for this much besides its own size. */
const JOB_COST_BYTES = 128;

export interface JobFilterTerms extends FilterTerms {
  readonly id?: string | undefined;
  /** Only finished jobs have one. */
  readonly outcome?: string | undefined;
}

/** An `OmissionReason` says why the job could not be tested, as when its body cannot be decoded. Such a job might have matched. */
export type JobVerdict = "match" | "mismatch" | OmissionReason;

export interface FilteredJob extends SentJob {
  readonly error: string | null;
  readonly outcome?: string;
}

/** Returns a verdict for each job. */
export type JobFilter = (jobs: readonly FilteredJob[]) => PausableWork<JobVerdict[]>;

/** Throws `bad_request` for invalid terms. `decoder` decodes bodies by the schemas of the queue's source. */
export function compileJobFilter(terms: JobFilterTerms, decoder: RecordDecoder | null): JobFilter {
  const filter = compileFilter(terms);
  rejectEmptyTerms(terms);
  const omissionOf = compileOmissionTest(terms);
  const needsTypes = pathsOf(terms).some(isTypePath);
  let bytesSincePause = 0;

  function* verdictOf({ record, error }: FilteredJob): PausableWork<JobVerdict> {
    // Load the schema of the record, if the decoder does not have it yet.
    if (decoder?.isNew(record)) yield* waitFor(decoder.load([record]));
    const decoded = decodeForFilter(record, decoder, needsTypes);
    bytesSincePause += sizeOf(record) + decoded.decodedBytes + (error?.length ?? 0);
    const result = yield* filter(
      terms.text === undefined ? decoded : { ...decoded, searchedHeaders: searchedHeadersOf(record, error, terms.text) },
    );
    if (result === "match") return result;
    // The job did not match, but perhaps only because its body could not be read. A payload is a large body that is stored separately.
    return omissionOf({ ...decoded, isPayload: record.isReference === true }, result) ?? "mismatch";
  }

  return function* (jobs) {
    const verdicts: JobVerdict[] = [];
    for (const job of jobs) {
      const hasId = terms.id === undefined || hasJobId(job.record, terms.id);
      const hasOutcome = terms.outcome === undefined || job.outcome === terms.outcome;
      verdicts.push(hasId && hasOutcome ? yield* verdictOf(job) : "mismatch");
      bytesSincePause += JOB_COST_BYTES;
      if (bytesSincePause >= STEP_BYTES) {
        bytesSincePause = 0;
        yield;
      }
    }
    return verdicts;
  };
}

/**
 * Rejects filters with empty values, although a search accepts them. An unset shell variable must not select jobs, because the caller may
 * be about to cancel them.
 */
export function rejectEmptyTerms({ id, key, text, header, where }: JobFilterTerms): void {
  for (const [name, term] of Object.entries({ id, key, text: text?.trim() })) {
    if (term === "") throw invalidField("parameter", name, "left out unless it has a value", term);
  }
  for (const term of header) {
    if (term === "" || term.startsWith("=")) throw invalidField("parameter", "header", "a name, or name=value", term);
  }
  for (const term of where) {
    // `.note = ""` is a deliberate test for an empty string. But `~` means "contains", and every string contains the empty one.
    const lacksValue = parseConditions(term).some(({ operator, operands }) =>
      operands.some(({ value, isQuoted }) => value === "" && (!isQuoted || operator === "~")),
    );
    if (lacksValue) throw invalidField("parameter", "where", 'a condition with a value, as in .shop = 7 or .note = ""', term);
  }
}
