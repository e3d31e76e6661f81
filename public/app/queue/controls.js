/** The buttons that pause and protect a queue. */
import { REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { confirmByName, showToast } from "../dialogs.js";
import { setText } from "../dom.js";
import { errorMessage } from "../requests.js";
import { actionButton } from "./action-button.js";
import { updateQueue } from "./api.js";

/** `refresh` reloads the queue after an action. Returns `{ node, show(queue) }`. The button is hidden while the queue is null. */
export function makePause(name, refresh) {
  let isPaused = false;
  const node = actionButton("Pause", REQUESTS.changeQueue, () =>
    updateQueue(name, { paused: !isPaused })
      .then(refresh)
      .catch((error) => showToast(errorMessage(error))),
  );
  node.hidden = true;
  const show = (queue) => {
    isPaused = queue?.paused === true;
    node.hidden = queue === null;
    node.classList.toggle("primary", isPaused);
    setText(node, isPaused ? "Resume" : "Pause");
  };
  return { node, show };
}

/** Like `makePause`. Turning the protection off asks first. */
export function makeProtection(name, refresh) {
  let isProtected = false;
  const change = (value) => updateQueue(name, { protected: value }).then(refresh);
  const confirmOff = () =>
    confirmByName({
      title: "Turn off the protection",
      name,
      noun: "queue",
      consequence: "The queue, its source and any other queue of that source can then be purged and deleted.",
      submitLabel: "Turn off",
      submit: () => change(false),
    });
  const node = actionButton("Protect", REQUESTS.protectQueue, () =>
    isProtected ? confirmOff() : change(true).catch((error) => showToast(errorMessage(error))),
  );
  node.hidden = true;
  const show = (queue) => {
    isProtected = queue?.protected === true;
    node.hidden = queue === null;
    setText(node, isProtected ? "Unprotect" : "Protect");
    restrict(node, isProtected ? REQUESTS.unprotectQueue : REQUESTS.protectQueue);
  };
  return { node, show };
}
