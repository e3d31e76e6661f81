/** What the confirmations that remove jobs say about workflows, and about the copies that stay. */
import { element } from "../../dom.js";
import { formatDuration } from "../../format.js";

export const WORKFLOW_TEXT =
  "A half-finished workflow ends where it is: the steps that it has done are not undone, and the others never run.";

/** For a removal of jobs that have not been listed. Returns null if no job of the queue has ever taken a message. */
export function takenMessagesWarning({ taken = 0 }) {
  if (taken === 0) return null;
  return element("p", { class: "warning" }, "Any later messages that these jobs have taken go with them, and are not delivered again.");
}

/** Returns a paragraph on where the data of removed jobs can still be read, or null if it is nowhere. Only a cancel leaves kept jobs. */
export function keptCopiesNote({ source, trim, finishedJobs, keepFinishedMs }, { isCancel }) {
  const keptFor = `for up to ${formatDuration(keepFinishedMs)}`;
  const keeping = isCancel
    ? `A cancelled job with an id, steps or an output is kept ${keptFor}, with its body and steps.`
    : `The jobs that are removed here are not kept, but their cancelled children may be. Jobs that are kept already stay ${keptFor}.`;
  const sentences = [
    keepFinishedMs > 0 && keeping,
    !trim && `The records stay in ${source}, which the queue does not trim.`,
    finishedJobs && `The finished jobs in ${finishedJobs} stay, and may have a copy of each body that is removed here.`,
  ].filter(Boolean);
  return sentences.length === 0 ? null : element("p", {}, sentences.join(" "));
}
