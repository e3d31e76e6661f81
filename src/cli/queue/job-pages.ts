/** Helps the commands that list jobs to fetch and print whole pages. A request or a write for every few jobs would cost more than the jobs. */
import { QUEUE_RECEIVE_MAX } from "../../wire/queue-settings.ts";

export function pageSizeFor(limit: number): number {
  return Math.min(limit, QUEUE_RECEIVE_MAX);
}

/** Prints the first `limit` jobs, and returns their number. */
export async function printPages<Job>(
  limit: number,
  pages: AsyncIterable<readonly Job[]>,
  print: (jobs: readonly Job[]) => Promise<unknown>,
): Promise<number> {
  let count = 0;
  for await (const page of pages) {
    const jobs = page.slice(0, limit - count);
    if (jobs.length > 0) await print(jobs);
    count += jobs.length;
    if (count === limit) break;
  }
  return count;
}
