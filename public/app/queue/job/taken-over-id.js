/** What the dashboard says of a dead letter whose id another job has taken. */
import { element } from "../../dom.js";

export const TAKEN_OVER_TEXT =
  "Another job has taken this job's id, and may have done its work. If you run this one again, an effect such as a charge can happen twice.";

/** `letter` comes from a lookup, because a list does not tell. Returns no nodes if it still has its id. */
export function takenOverWarning(letter) {
  return letter.isIdTakenOver === true ? [element("p", { class: "warning" }, TAKEN_OVER_TEXT)] : [];
}
