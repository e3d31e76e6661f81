/** A panel with one button that turns a setting of a queue on or off. */
import { REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { showToast } from "../dialogs.js";
import { element, ignoringRepeats, setText } from "../dom.js";
import { errorMessage } from "../requests.js";
import { updateQueue } from "./api.js";

/** `refresh` reloads the queue after a change, and `describe(queue)` gives the panel's text. Returns `{ node, show(queue) }`. */
export function makeTogglePanel(name, refresh, { setting, title, turnOn, turnOff, describe }) {
  let isOn = false;
  const change = () =>
    updateQueue(name, { [setting]: !isOn })
      .then(refresh)
      .catch((error) => showToast(errorMessage(error)));
  const toggle = restrict(element("button", { type: "button", onclick: ignoringRepeats(change) }), REQUESTS.changeQueue);
  const buttons = element("div", { class: "acts panel-buttons", hidden: true }, toggle);
  const summary = element("p");
  const show = (queue) => {
    isOn = queue[setting];
    buttons.hidden = false;
    setText(toggle, isOn ? turnOff : turnOn);
    setText(summary, describe(queue));
  };
  return { node: element("section", { class: "panel" }, element("h2", {}, title), buttons, summary), show };
}
