/** The redrive of many letters that takes their dead descendants along. */
import { showToast } from "../../dialogs.js";
import { formatNumberOf } from "../../format.js";
import { redriveJob } from "../api.js";
import { showSkippedCalls } from "../dialogs/redrive-report.js";

/** A child whose parent is among the letters is left to that parent's redrive, which skips it if the parent has gone on without it. */
function withoutChildrenOfOthers(letters) {
  const refs = new Set(letters.map(({ ref }) => ref));
  return letters.filter(({ parent }) => !refs.has(parent));
}

/** Returns a variant of the action for one run. No request takes the descendants of several letters, so it uses no batches. */
export function redriveWithChildren(action) {
  let descendantCount = 0;
  const skippedCalls = [];
  return {
    ...action,
    applyToBatch: undefined,
    narrow: withoutChildrenOfOthers,
    async apply(name, letter) {
      const { redriven, skipped } = await redriveJob(name, letter);
      descendantCount += Math.max(0, redriven - 1);
      skippedCalls.push(...skipped);
      return redriven > 0;
    },
    describeOthers: () => (descendantCount === 0 ? "" : `, with ${formatNumberOf(descendantCount, "dead descendant")}`),
    showReport: (summary) => (skippedCalls.length === 0 ? showToast(summary) : showSkippedCalls(summary, skippedCalls)),
  };
}
