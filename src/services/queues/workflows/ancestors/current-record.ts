/** Finds the record that tells whether a parent is dead. */
import type { JobOrigin } from "../../../../wire/jobs.ts";
import { type Found, ignoreMissingJob, type Jobs } from "../../jobs/jobs.ts";

/** Returns null if the job that was first sent at `first` has ended. */
export async function findCurrentRecord(jobs: Jobs, first: JobOrigin): Promise<Found | null> {
  const found = await jobs.findJobOrCopy(first).catch(ignoreMissingJob);
  if (found?.job.state !== "dead") return found;
  // A dead letter can outlast the move of its job, whose copy may be running by now.
  return (await jobs.findCopy(first).catch(ignoreMissingJob)) ?? found;
}
