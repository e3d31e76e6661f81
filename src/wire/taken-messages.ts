/** The words with which the server and the command line tell of the messages that a dead job has taken with `next`. */

export function describeTakenMessages(count: number): string {
  return count === 1 ? "1 later message" : `${count} later messages`;
}

/** The last line of such a job's error. The dashboard finds it by its beginning (`public/app/queue/errors/summary.js`). */
export function takenMessagesNote(count: number): string {
  return `This dead letter also holds ${describeTakenMessages(count)} among its steps, which a discard deletes and a resend leaves out.`;
}
