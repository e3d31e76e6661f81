/** The request that cancels or retries a list of jobs, and its response. */
import type { JobState } from "../../../wire/jobs.ts";

export interface ChangeList {
  readonly route: "/cancels" | "/retries";
  readonly requests: readonly object[];
  /** Called for each attempt that has failed, but may have changed some of the jobs. */
  readonly onUnknownOutcome: () => void;
}

/** What has become of one job. With the status `alone`, its change has failed or has not begun. */
export interface ChangeOutcome {
  readonly status: "changed" | "unchanged" | "alone";
  readonly previousState?: JobState;
  readonly wasCancelled?: boolean;
  readonly mayHaveChanged?: boolean;
  readonly error?: string;
}
