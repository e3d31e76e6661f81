/** The panel for the setting `fair`, by which a queue obeys priorities and lets keys take turns. */
import { formatNumberOf } from "../format.js";

export const FAIRNESS = {
  setting: "fair",
  title: "Priorities and keys",
  turnOn: "Turn on fair",
  turnOff: "Turn off fair",
  describe: describeOrder,
};

function describeOrder({ fair, outOfView = 0 }) {
  if (!fair)
    return "Priorities are ignored, and one key's backlog delays the other keys. A fair queue obeys them, and lets keys take turns.";
  const rule = "The highest priority goes first, and then the key with the fewest running jobs.";
  if (outOfView === 0) return rule;
  return `${rule} That does not apply yet to ${formatNumberOf(outOfView, "job")} out of view, which the queue has not read.`;
}
