/** What the tab of finished jobs says if it has no stream to show, and the dialog that sets one. */
import { REQUESTS } from "../../auth/permissions.js";
import { restrict } from "../../auth/restrict.js";
import { openDialog, showToast } from "../../dialogs.js";
import { element, field, textInput } from "../../dom.js";
import { updateQueue } from "../api.js";
import { describeKeeping } from "../settings/kept-jobs.js";

const OFFER = "Record all finished jobs in a stream to search them, see their bodies, results and steps, and send them again.";
const WHAT_IS_STORED =
  "Each job that ends from now on is stored with its body, key, headers, result, last error and times. That includes any personal data in them.";
const COST = "Each body is then stored once more, and a small job takes more of the server's CPU.";

/** `refresh` reloads the queue. */
export function offerNodes(name, queue, refresh) {
  const { source, finishedJobs, keepFinishedMs } = queue;
  const kept = keepFinishedMs > 0 && `${describeKeeping(queue)} A search finds only those. Of its other jobs,`;
  if (finishedJobs) {
    const remedy = `To search all finished jobs and see their bodies, it needs the operation view on ${finishedJobs}.`;
    const limit = kept ? `${kept} your token may see only how the latest ended.` : "Your token may see only how the latest jobs ended.";
    return [element("p", {}, `${limit} ${remedy}`)];
  }
  const onclick = () => openOffer(name, source, refresh);
  const button = element("button", { type: "button", class: "primary", onclick }, "Record all finished jobs");
  const limit = kept ? `${kept} it remembers only how the latest ended.` : "This queue remembers only how its latest jobs ended.";
  return [element("p", {}, `${limit} ${OFFER}`), restrict(button, REQUESTS.recordFinishedJobs)];
}

function openOffer(name, source, refresh) {
  const stream = Object.assign(textInput(), { value: `${source}/finished` });
  openDialog({
    title: "Record all finished jobs",
    content: [
      element("p", {}, WHAT_IS_STORED),
      element("p", {}, COST),
      field("Stream or topic", stream, "A new stream keeps its records for 7 days. Anyone who may read it sees them."),
    ],
    submitLabel: "Turn on",
    isReady: () => stream.value.trim() !== "",
    submit: async () => {
      await updateQueue(name, { finishedJobs: stream.value.trim() });
      showToast("All finished jobs are recorded from now on");
      await refresh();
    },
  });
}
