/** The panel for the setting `hideErrors`, which keeps workers' errors from those who follow a job's output through a signed URL. */
import { REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { showToast } from "../dialogs.js";
import { element, ignoringRepeats, setText } from "../dom.js";
import { errorMessage } from "../requests.js";
import { updateQueue } from "./api.js";

const WHEN_HIDDEN = "A signed URL of a job that dies says only that it has failed. Those who may view the queue get the whole error.";
const WHEN_SHOWN = "Anyone with a signed URL of a job's output can read the job's error and its stack.";

/** `refresh` reloads the queue after a change. Returns `{ node, show(queue) }`. */
export function makeHiddenErrors(name, refresh) {
  let hidesErrors = false;
  const change = () =>
    updateQueue(name, { hideErrors: !hidesErrors })
      .then(refresh)
      .catch((error) => showToast(errorMessage(error)));
  const toggle = restrict(element("button", { type: "button", onclick: ignoringRepeats(change) }), REQUESTS.changeQueue);
  const buttons = element("div", { class: "acts panel-buttons", hidden: true }, toggle);
  const summary = element("p");
  const show = (queue) => {
    hidesErrors = queue.hideErrors;
    buttons.hidden = false;
    setText(toggle, hidesErrors ? "Show errors" : "Hide errors");
    setText(summary, hidesErrors ? WHEN_HIDDEN : WHEN_SHOWN);
  };
  return { node: element("section", { class: "panel" }, element("h2", {}, "Errors in outputs"), buttons, summary), show };
}
