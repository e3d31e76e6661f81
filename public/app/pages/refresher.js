/** Keeps the page of one group or subscription up to date. */
import { setText } from "../dom.js";
import { formatClock } from "../format.js";
import { errorMessage, isDenied } from "../requests.js";

/**
 * `refresh` reads unless a read is in flight. Call `reload` after an action: it drops that read, whose response may be from before the
 * action. After a failure, the element `problem` says so, and how old the rest of the page is.
 */
export function makeRefresher({ read, show, onFailure = () => {}, problem, signal }) {
  let pending = null;
  let shownAtMs = null;
  const reload = async () => {
    const reading = read();
    pending = reading;
    const [{ status, value, reason }] = await Promise.allSettled([reading]);
    if (signal.aborted || pending !== reading) return;
    // A token's scope never changes, so a denied read is not repeated.
    if (!isDenied(reason)) pending = null;
    if (status === "fulfilled") {
      shownAtMs = Date.now();
      setText(problem, "");
      show(value);
      return;
    }
    const age = shownAtMs === null || isDenied(reason) ? "" : `. The figures below are from ${formatClock(shownAtMs)}.`;
    setText(problem, errorMessage(reason) + age);
    onFailure(reason);
  };
  const refresh = async () => {
    if (pending === null && !document.hidden) await reload();
  };
  return { refresh, reload };
}
