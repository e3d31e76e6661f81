/** Lists the copies that queues have made of an erasure's records: those that it removes, and those that it leaves. */
import { formatCount } from "../../lib/format-count.ts";
import type { CopyFacts } from "../../metadata/commands/copied-sources.ts";

const JOBS_WITHOUT_KEY =
  "No erasure finds a job without a key; to remove those of a queue that have finished, set its keepFinishedMs to 0, and discard its results";

/** The facts that count what one erasure has removed. The others count what stays, and so may be the same for each erasure. */
const REMOVED_COUNTS: ReadonlySet<string> = new Set<keyof CopyFacts>([
  "deadLetterCount",
  "keptJobCount",
  "finishedRecordCount",
  "clearedJobCount",
]);

/** Returns the facts of two erasures of one stream together. */
export function combineFacts(left: CopyFacts, right: CopyFacts): CopyFacts {
  const combined = { ...left };
  for (const name of Object.keys(left) as (keyof CopyFacts)[]) {
    combined[name] = REMOVED_COUNTS.has(name) ? left[name] + right[name] : Math.max(left[name], right[name]);
  }
  return combined;
}

export function listReached(copies: CopyFacts | null): string[] {
  if (copies === null) return [];
  const { deadLetterCount, keptJobCount, finishedRecordCount, clearedJobCount, clearedQueueCount } = copies;
  return withoutEmpty([
    [deadLetterCount, formatCount(deadLetterCount, "dead letter")],
    [keptJobCount, formatCount(keptJobCount, "finished job")],
    [finishedRecordCount, `${formatCount(finishedRecordCount, "record")} in streams of finished jobs`],
    [clearedJobCount, `the results and steps of ${formatCount(clearedJobCount, "job")} in ${formatCount(clearedQueueCount, "queue")}`],
  ]);
}

export function listUnreachedInQueues(copies: CopyFacts): string[] {
  const { queuesWithChildren, queuesWithParents, queuesWithSchedules, queuesWithPausedKeys, unattributedResultCount } = copies;
  const { protectedStreamCount, unattributedCount, keylessRecordCount, exportedStreamCount, leftOutputCount } = copies;
  const queues = (count: number): string => formatCount(count, "queue");
  return withoutEmpty([
    [
      protectedStreamCount,
      `the copies in ${formatCount(protectedStreamCount, "protected stream")}; turn that off, and erase the keys again`,
    ],
    [
      unattributedCount,
      `${formatCount(unattributedCount, "record")} among dead letters or finished jobs that queues cannot trace to a key and source; ` +
        "erase the keys in those streams too, and in the source of any job that has taken them as messages",
    ],
    [
      unattributedResultCount,
      `results or steps (${unattributedResultCount}) that queues cannot trace to a key and source, or cannot change; ` +
        "let them expire, or run pico queue discard-results and erase the keys again",
    ],
    [
      keylessRecordCount,
      `the errors, results and steps of ${formatCount(keylessRecordCount, "finished job")} whose key was lost with the job's record; ` +
        "trim the streams of finished jobs, or let those records expire",
    ],
    [
      exportedStreamCount,
      `the exported files of ${formatCount(exportedStreamCount, "stream")} of dead letters or finished jobs; delete or rewrite them`,
    ],
    [leftOutputCount, `the results of ${formatCount(leftOutputCount, "job")} of deleted queues; delete their streams, or let them expire`],
    [
      queuesWithChildren,
      `child jobs with another key or source, which ${queues(queuesWithChildren)} may have sent; erase those too. ${JOBS_WITHOUT_KEY}`,
    ],
    [
      queuesWithParents,
      `results in parents with another key or source, which ${queues(queuesWithParents)} may have returned; erase those too`,
    ],
    [queuesWithSchedules, `the schedules of ${queues(queuesWithSchedules)}; remove any for these keys with pico queue unschedule`],
    [queuesWithPausedKeys, `the audit log's lines about the keys that were paused in ${queues(queuesWithPausedKeys)}`],
  ]);
}

/** For an erasure that began while the cluster had nodes of 0.11.0. It has not asked the queues what they have. */
export function listAllCopies(queueCount: number): string[] {
  return [
    `the keys, steps, messages and results that its queues (${queueCount}) have stored; erase the keys again once every node is upgraded`,
    "the queues' streams of dead letters and finished jobs, and those of any queues that read them; erase those streams too",
    "any child jobs and schedules of the queues, and the audit log's lines about paused keys",
  ];
}

function withoutEmpty(places: readonly (readonly [count: number, text: string])[]): string[] {
  return places.filter(([count]) => count > 0).map(([, text]) => text);
}
