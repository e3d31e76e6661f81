/** The dialog that cancels one job, or discards one dead letter. */
import { openDialog, showToast } from "../../dialogs.js";
import { element } from "../../dom.js";
import { cancelJob, changeJob } from "../api.js";
import { isRemoved } from "../change-checks.js";
import { takenMessagesNoteOf } from "../errors/summary.js";
import { nameOf } from "../job/job-facts.js";
import { keptCopiesNote, WORKFLOW_TEXT } from "./what-stays.js";

const CANCEL = {
  title: "Cancel job",
  text: "It ends permanently, with any unfinished children. A worker that has it loses its lease.",
  submitLabel: "Remove the job",
  done: "The job is removed",
  apply: (name, { ref }) => cancelJob(name, ref),
};
const DISCARD = {
  title: "Discard dead letter",
  text: "It is removed permanently, with any unfinished children, and can then no longer be redriven.",
  submitLabel: "Discard permanently",
  done: "The letter is discarded",
  apply: (name, job) => changeJob(name, job, "cancel"),
};

/** A letter that is redriven while the dialog is open is left alone. */
export function openCancelDialog(name, job, queue, onDone) {
  const { title, text, submitLabel, done, apply } = job.state === "dead" ? DISCARD : CANCEL;
  const submit = async ({ isInDoubt }) => {
    const change = await apply(name, job);
    const changed = change.changed || (isInDoubt && (await isRemoved(name, job)));
    showChange(job, { ...change, changed }, done);
    await onDone();
  };
  const note = takenMessagesNoteOf(job);
  const warning = note !== "" && element("p", { class: "warning" }, note);
  const content = [
    element("p", {}, text),
    warning,
    element("p", {}, WORKFLOW_TEXT),
    keptCopiesNote(queue, { isCancel: job.state !== "dead" }),
  ];
  openDialog({ title: `${title} ${nameOf(job)}`, content, submitLabel, isDanger: true, submit });
}

/** Shows `done`, or why the job was not changed. */
export function showChange({ state }, { changed, previousState }, done) {
  const refusal = previousState === state ? "The job has moved on, so nothing was changed" : `The job is ${previousState} already`;
  showToast(changed ? done : refusal);
}
