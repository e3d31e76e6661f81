/** The dialog that deletes a queue. Only the server knows which streams go with the queue, so the dialog asks it. */
import { confirmByName, showToast } from "../../dialogs.js";
import { checkboxRow, element, setText } from "../../dom.js";
import { formatNumberOf } from "../../format.js";
import { rememberPage } from "../../pages/page-parts.js";
import { exportWarning, feedingQueueWarning } from "../../pages/removal-warnings.js";
import { errorMessage } from "../../requests.js";
import { queuesHref } from "../../routes.js";
import { deleteQueue, describeQueue, previewDelete } from "../api.js";
import { WORKFLOW_TEXT } from "./what-stays.js";

const NOTHING_DELETED = { deletesSource: false, deletesDeadLetters: false, deletesOutputs: false };

export async function openDeleteDialog(name, queue, navigate) {
  const { source, trim, ready, leased, delayed, dead, keepFinishedMs, createdAtMs } = queue;
  const isStillOnPage = rememberPage();
  // A queue that is damaged has no preview, and can be deleted all the same.
  const [{ value: preview, reason }] = await Promise.allSettled([previewDelete(name)]);
  if (!isStillOnPage()) return;
  const mayDeleteStreams = preview?.deletesOutputs ?? trim;
  // If the preview says that the streams stay, the request insists on it, because another queue of this source may be deleted meanwhile.
  const keepSource = element("input", { type: "checkbox", checked: !mayDeleteStreams, onchange: () => showFate() });
  const removed = element("p");
  const kept = element("p");
  const showFate = () => {
    const fate = keepSource.checked ? NOTHING_DELETED : preview;
    setText(removed, fate === undefined ? describeUnknown(queue, reason) : describeRemoved(queue, fate));
    setText(kept, describeKept(queue, fate));
    removed.hidden = removed.textContent === "";
    kept.hidden = kept.textContent === "";
  };
  showFate();
  const unfinished = ready + leased + delayed;
  const schedules = preview === undefined ? "any schedules" : formatNumberOf(preview.scheduleCount, "schedule");
  const counts = `It has ${formatNumberOf(unfinished, "unfinished job")} and ${formatNumberOf(dead, "dead letter")}.`;
  const sourceWarnings = (preview?.deletesSource ?? trim) ? [feedingQueueWarning(queue), exportWarning(source)] : [];
  const choice = mayDeleteStreams && checkboxRow(keepSource, "Keep the source and the dead letters");
  const keptJobs = keepFinishedMs > 0 && element("p", {}, "The finished jobs that the queue itself keeps are deleted with it.");
  confirmByName({
    title: "Delete this queue",
    name,
    noun: "queue",
    consequence: `The queue is permanently deleted, with ${schedules}. ${counts}`,
    fields: [unfinished > 0 && element("p", {}, WORKFLOW_TEXT), keptJobs, removed, kept, ...sourceWarnings, choice],
    submitLabel: "Delete permanently",
    submit: async () => {
      // After a lost response, a worker may have created the queue again before the user repeats this.
      const current = await describeQueue(name);
      if (current !== null && current.createdAtMs !== createdAtMs) {
        throw new Error("The queue was deleted and created again meanwhile. Look at the new one before you delete it.");
      }
      if (current !== null) await deleteQueue(name, { keepSource: keepSource.checked });
      showToast(`Deleted ${name}`);
      navigate(queuesHref());
    },
  });
}

function describeRemoved({ source, deadLetters }, { deletesSource, deletesDeadLetters, deletesOutputs }) {
  if (!deletesOutputs) return "";
  if (!deletesSource) {
    const letters = deletesDeadLetters ? `, and so is ${deadLetters}, with the dead letters` : "";
    return `Its source ${source} is gone already. The outputs of its jobs are deleted${letters}.`;
  }
  const letters = deletesDeadLetters ? ` So is ${deadLetters}, with the dead letters.` : "";
  return `Its source ${source} is deleted too, with the jobs and their outputs.${letters}`;
}

function describeUnknown({ source, deadLetters }, failure) {
  const rule = `If the queue has created ${source} and nothing else needs it, that is deleted too, and ${deadLetters} may be.`;
  return `${rule} Failed to check this: ${errorMessage(failure)}`;
}

/** `fate` is undefined if it is not known which streams are deleted. */
function describeKept({ source, deadLetters, dead, finishedJobs }, fate) {
  const sentences = [
    fate?.deletesOutputs === false && `Its source ${source} stays, with the records of the jobs and their outputs.`,
    fate?.deletesDeadLetters === false && dead > 0 && `The dead letters stay in ${deadLetters}.`,
    finishedJobs &&
      `The finished jobs stay in ${finishedJobs}, with their bodies and results. ` +
        "A new queue of this name shows them if it records its finished jobs there. To remove them, delete that stream too.",
  ];
  return sentences.filter(Boolean).join(" ");
}
