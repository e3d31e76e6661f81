/** The panel for the setting `fair`, by which a queue obeys priorities and lets keys take turns. */
import { REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { showToast } from "../dialogs.js";
import { element, ignoringRepeats, setText } from "../dom.js";
import { formatNumberOf } from "../format.js";
import { errorMessage } from "../requests.js";
import { updateQueue } from "./api.js";

/** `refresh` reloads the queue after a change. Returns `{ node, show(queue) }`. */
export function makeFairness(name, refresh) {
  let isFair = false;
  const change = () =>
    updateQueue(name, { fair: !isFair })
      .then(refresh)
      .catch((error) => showToast(errorMessage(error)));
  const toggle = restrict(element("button", { type: "button", onclick: ignoringRepeats(change) }), REQUESTS.changeQueue);
  const buttons = element("div", { class: "acts panel-buttons", hidden: true }, toggle);
  const summary = element("p");
  const show = (queue) => {
    isFair = queue.fair;
    buttons.hidden = false;
    setText(toggle, isFair ? "Turn off fair" : "Turn on fair");
    setText(summary, describeOrder(queue));
  };
  return { node: element("section", { class: "panel" }, element("h2", {}, "Priorities and keys"), buttons, summary), show };
}

function describeOrder({ fair, outOfView = 0 }) {
  if (!fair)
    return "Priorities are ignored, and one key's backlog delays the other keys. A fair queue obeys them, and lets keys take turns.";
  const rule = "The highest priority goes first, and then the key with the fewest running jobs.";
  if (outOfView === 0) return rule;
  return `${rule} That does not apply yet to ${formatNumberOf(outOfView, "job")} out of view, which the queue has not read.`;
}
