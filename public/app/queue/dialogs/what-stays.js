/** What the confirmations that remove jobs say about workflows, and about the copies that stay. */
import { element } from "../../dom.js";

export const WORKFLOW_TEXT =
  "A half-finished workflow ends where it is: the steps that it has done are not undone, and the others never run.";

/** Returns a paragraph on where the data of removed jobs can still be read, or null if it is nowhere. */
export function keptCopiesNote({ source, trim, finishedJobs }) {
  const sentences = [
    !trim && `The records stay in ${source}, which the queue does not trim.`,
    finishedJobs && `The finished jobs in ${finishedJobs} stay, and may have a copy of each body that is removed here.`,
  ].filter(Boolean);
  return sentences.length === 0 ? null : element("p", {}, sentences.join(" "));
}
