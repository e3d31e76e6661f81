/**
 * How a workflow's worker and the queue agree on the reports that the job's output already has.
 *
 * A handler starts from the top in each delivery, and so makes its earlier reports again. The reports that an output has from outside steps
 * are numbered from 0, in their order. When a delivery starts, its worker gets a digest for each number. It then sends the numbers of the
 * repeats in place of their values, and those numbers form one range unless the handler has taken another path.
 */

/** A digest is the start of the SHA-256 of the report's JSON text, in hex. */
export const REPORT_DIGEST_CHARACTERS = 12;
/** Later reports get no digest, so their repeats are not recognized. */
export const REPORT_DIGESTS_MAX = 100_000;

/** The reports with the numbers in `[from, to)`. */
export interface ReportRange {
  readonly from: number;
  readonly to: number;
}

/** Reports that the handler has repeated, as a member of a request. */
export interface RepeatedReports extends ReportRange {
  /** How many of the request's values in `progress` came before them. */
  readonly after: number;
}

/** The response to the start of a delivery, if the job has steps and earlier output. */
export interface EarlierReports {
  readonly status: "running";
  /** The digest for each number. It is empty if that report only did over one of a failed attempt, whose number stands for both. */
  readonly reported: readonly string[];
}
