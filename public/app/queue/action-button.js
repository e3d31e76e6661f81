/** A button that sends a request, and is disabled if the token may not. */
import { restrict } from "../auth/restrict.js";
import { element, ignoringRepeats } from "../dom.js";

/** It ignores the second click of a double click, by which time it may stand for something else. */
export function actionButton(label, request, onclick) {
  return restrict(element("button", { type: "button", onclick: ignoringRepeats(onclick) }, label), request);
}
