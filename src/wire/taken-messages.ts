/** The words with which the server and the command line tell of the messages that a dead job has taken with `next`. */

function describeTakenMessages(count: number): string {
  return count === 1 ? "1 later message" : `${count} later messages`;
}

/** The last line of such a job's error. The dashboard finds it by its beginning (`public/app/queue/errors/summary.js`). */
export function takenMessagesNote(count: number): string {
  return `This dead letter also holds ${describeTakenMessages(count)} among its steps, which a discard deletes and a resend leaves out.`;
}

/** Why a rerun that gives such a job a new body is refused unless it is forced. */
export function describeAmbiguousEdit(count: number): string {
  const problem = `the job has taken ${describeTakenMessages(count)}, and a new body would replace only the job's own`;
  const remedy = "to correct one of those, rerun that message with the new body, by the reference that the job's steps list in took";
  return `${problem}; ${remedy}; to correct the job's own, confirm with force (or --force)`;
}
