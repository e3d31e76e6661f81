/** Recognizes the waits of `job.next`, and the messages that end them. Pure. */

/** `NEXT_SUFFIX` in `src/wire/jobs.ts`. */
const NEXT_SUFFIX = " (next)";

/** Takes a job's wait, or an entry of its timeline. */
export function isAboutMessage({ forNext, took }) {
  return forNext === true || took !== undefined;
}

/** Returns the name that the handler has given. */
export function givenNameOf(entry) {
  return isAboutMessage(entry) ? entry.name.slice(0, -NEXT_SUFFIX.length) : entry.name;
}
