/** Checks what the workers of the chaos test saw against what was sent. */

/** The sender of a key numbers its jobs from 0. */
export interface Job {
  readonly key: string;
  readonly number: number;
}

export interface Entry extends Job {
  readonly queue: string;
  /** The message's position in the source. */
  readonly label: string;
  readonly attempt: number;
  readonly event: "started" | "finished" | "acknowledged";
}

export interface QueueHistory {
  readonly isOrdered: boolean;
  /** The jobs whose sends succeeded. No send failed. */
  readonly sent: readonly Job[];
  /** In the order in which they happened. */
  readonly entries: readonly Entry[];
  readonly dead: readonly Job[];
}

const idOf = ({ key, number }: Job): string => `${key}/${number}`;

export function isPoison({ number }: Job): boolean {
  return number % 50 === 7;
}

export function findProblems({ isOrdered, sent, entries, dead }: QueueHistory): string[] {
  const entriesByJob = Map.groupBy(entries, idOf);
  const deadByJob = Map.groupBy(dead, idOf);
  const problems = sent.flatMap((job) => {
    const problem = findProblem(job, entriesByJob.get(idOf(job)) ?? [], deadByJob.get(idOf(job))?.length ?? 0);
    return problem === null ? [] : [`job ${idOf(job)} ${problem}`];
  });
  const startedByKey = new Map<string, number>();
  for (const { key, number } of isOrdered ? entries : []) {
    const last = startedByKey.get(key) ?? -1;
    if (number > last + 1) problems.push(`job ${key}/${number} started before job ${last + 1} of its key`);
    startedByKey.set(key, Math.max(last, number));
  }
  return problems;
}

function findProblem(job: Job, entries: readonly Entry[], deadCount: number): string | null {
  const attemptsOf = (event: Entry["event"]) => entries.filter((entry) => entry.event === event).map(({ attempt }) => attempt);
  const started = attemptsOf("started");
  if (deadCount !== (isPoison(job) ? 1 : 0)) return `has ${deadCount} dead letters`;
  if (!isPoison(job) && attemptsOf("finished").length === 0) return "was lost";
  if (new Set(entries.map(({ label }) => label)).size > 1) return "was stored twice";
  if (new Set(started).size < started.length) return "had two leases with the same attempt";
  return Math.max(...started) > Math.min(...attemptsOf("acknowledged")) ? "was delivered again after its acknowledgement" : null;
}
