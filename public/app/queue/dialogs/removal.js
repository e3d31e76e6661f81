/** The panel that purges or deletes a queue, and the dialog of a purge. */
import { REQUESTS } from "../../auth/permissions.js";
import { restrict } from "../../auth/restrict.js";
import { confirmByName, showToast } from "../../dialogs.js";
import { element, setText } from "../../dom.js";
import { formatCount, formatNumberOf } from "../../format.js";
import { feedingQueueWarning } from "../../pages/removal-warnings.js";
import { purgeQueue } from "../api.js";
import { openDeleteDialog } from "./delete-queue.js";
import { keptCopiesNote, takenMessagesWarning, WORKFLOW_TEXT } from "./what-stays.js";

const SUMMARY = "A purge discards the ready, leased and delayed jobs. A delete also removes the queue itself.";
export const PROTECTED_TEXT = "The queue is protected, so it cannot be emptied or deleted. Turn off the protection first.";
const NAMED_READERS_MAX = 3;

/** `refresh` reloads the queue. Returns `{ node, show(queue) }`. */
export function makeRemovalPanel(name, { refresh, navigate }) {
  let shown = null;
  const button = (label, request, onclick) =>
    restrict(element("button", { type: "button", class: "danger-quiet", disabled: true, onclick }, label), request);
  const buttons = [
    button("Purge", REQUESTS.purgeQueue, () => openPurge(name, shown, refresh)),
    button("Delete queue", REQUESTS.deleteQueue, () => openDeleteDialog(name, shown, navigate)),
  ];
  const summary = element("p", {}, SUMMARY);
  const show = (queue) => {
    shown = queue;
    for (const each of buttons) each.disabled = queue.protected === true;
    setText(summary, queue.protected ? PROTECTED_TEXT : SUMMARY);
  };
  const parts = [element("h2", {}, "Purge or delete"), element("div", { class: "acts panel-buttons" }, buttons), summary];
  return { node: element("section", { class: "panel" }, parts), show };
}

/** Discards the jobs or the dead letters, and says how many. Like `pico queue purge`, it names the readers for which records stay. */
export async function purgeAndReport(name, { dead, isInDoubt }) {
  const { purged, readers = [] } = await purgeQueue(name, dead);
  const names = readers
    .slice(0, NAMED_READERS_MAX)
    .map((reader) => (reader.name === null ? `a ${reader.kind}` : `the ${reader.kind} ${reader.name}`));
  if (readers.length > names.length) names.push(formatNumberOf(readers.length - names.length, "other reader"));
  if (names.length > 0) showToast(`The records stay until they are read by ${names.join(", ")}`);
  const count = formatNumberOf(purged, dead ? "dead letter" : "job");
  showToast(isInDoubt ? `All are discarded: ${count} now, and any others by the earlier request` : `Discarded ${count}`);
}

const countUnfinished = ({ ready, leased, delayed }) => formatNumberOf(ready + leased + delayed, "unfinished job");

function openPurge(name, queue, refresh) {
  confirmByName({
    title: "Purge this queue",
    name,
    noun: "queue",
    consequence: "All ready, leased and delayed jobs are permanently discarded, with their unfinished children.",
    fields: [
      element("p", {}, `The queue has ${countUnfinished(queue)}. Any job that is sent before you confirm is included.`),
      element("p", {}, WORKFLOW_TEXT),
      takenMessagesWarning(queue),
      element("p", {}, `Its own dead letters stay (${formatCount(queue.dead)}), and its schedules go on sending jobs.`),
      keptCopiesNote(queue, { isCancel: false }),
      queue.trim && feedingQueueWarning(queue),
    ],
    submitLabel: "Purge permanently",
    submit: async ({ isInDoubt }) => {
      await purgeAndReport(name, { dead: false, isInDoubt });
      await refresh();
    },
  });
}
