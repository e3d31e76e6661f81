/** What the tab of finished jobs says if it has no stream to show, and the dialog that sets one. */
import { REQUESTS } from "../../auth/permissions.js";
import { restrict } from "../../auth/restrict.js";
import { openDialog, showToast } from "../../dialogs.js";
import { element, field, textInput } from "../../dom.js";
import { updateQueue } from "../api.js";

const OFFER =
  "This queue remembers only how its latest jobs ended. Keep finished jobs to search them, see their bodies, results and steps, and send them again.";
const WHAT_IS_STORED =
  "Each job that ends from now on is stored with its body, key, headers, result, last error and times. That includes any personal data in them.";
const COST = "Each body is then stored twice, and a small job takes more of the server's CPU.";

/** `refresh` reloads the queue. */
export function offerNodes(name, { source, finishedJobs }, refresh) {
  if (finishedJobs) {
    const remedy = `To search finished jobs and see their bodies, it needs the operation view on ${finishedJobs}.`;
    return [element("p", {}, `Your token may see only how the latest jobs ended. ${remedy}`)];
  }
  const onclick = () => openOffer(name, source, refresh);
  const keep = element("button", { type: "button", class: "primary", onclick }, "Keep finished jobs");
  return [element("p", {}, OFFER), restrict(keep, REQUESTS.keepFinishedJobs)];
}

function openOffer(name, source, refresh) {
  const stream = Object.assign(textInput(), { value: `${source}/finished` });
  openDialog({
    title: "Keep finished jobs",
    content: [
      element("p", {}, WHAT_IS_STORED),
      element("p", {}, COST),
      field("Stream or topic", stream, "A new stream keeps its records for 7 days. Anyone who may read it sees them."),
    ],
    submitLabel: "Turn on",
    isReady: () => stream.value.trim() !== "",
    submit: async () => {
      await updateQueue(name, { finishedJobs: stream.value.trim() });
      showToast("Finished jobs are kept from now on");
      await refresh();
    },
  });
}
