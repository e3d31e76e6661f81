/**
 * Disables the buttons whose requests the node would refuse. They get `aria-disabled` and not `disabled`, which their pages set for other
 * reasons. They also stay within reach of the keyboard and of a finger, and a click gives the reason.
 */
import { showToast } from "../dialogs.js";
import { permissions } from "./permissions.js";

/** Takes each of `REQUESTS` that the action sends, and returns the button. Call it again if those change. */
export function restrict(button, ...requests) {
  const reason = requests.map((request) => permissions.refusalOf(request)).find((each) => each !== null) ?? null;
  if (reason !== null) {
    button.ariaDisabled = "true";
    button.title = `Not permitted: ${reason}.`;
    button.addEventListener("click", explainRefusal, { capture: true });
  } else if (button.ariaDisabled !== null) {
    button.ariaDisabled = null;
    button.removeAttribute("title");
    button.removeEventListener("click", explainRefusal, { capture: true });
  }
  return button;
}

function explainRefusal(event) {
  event.preventDefault();
  event.stopImmediatePropagation();
  if (event.detail <= 1) showToast(event.currentTarget.title);
}
