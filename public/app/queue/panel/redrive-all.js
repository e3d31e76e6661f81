/** The redrive of all dead letters of a queue, which the server does without a list of them. */
import { showToast } from "../../dialogs.js";
import { setText } from "../../dom.js";
import { formatNumberOf } from "../../format.js";
import { redriveFamily, redriveQueue } from "../api.js";
import { describeSkippedLetters, showSkippedCalls } from "../dialogs/redrive-report.js";

/** Returns the function that runs it. After a timeout or a failure, a further call goes on with the same redrive. */
export function makeRedriveOfAll(name, status) {
  const id = String(Math.random());
  const descendants = { request: {}, redriven: 0, skipped: [] };
  const describeDescendants = () => formatNumberOf(descendants.redriven, "dead descendant");
  return async ({ withChildren }) => {
    // The descendants go first, so that no parent runs before its children are back.
    if (withChildren) await redriveFamily(name, descendants, () => setText(status, `${describeDescendants()} redriven so far`));
    const { redriven, skipped } = await redriveQueue(name, id);
    const others = descendants.redriven > 0 ? `, with ${describeDescendants()}` : "";
    const done = `Redrove ${formatNumberOf(redriven, "dead letter")}${others}`;
    const summary = skipped === 0 ? done : `${done}, and left ${describeSkippedLetters(skipped)}`;
    if (descendants.skipped.length === 0) showToast(summary);
    else showSkippedCalls(`${summary}.`, descendants.skipped);
  };
}
