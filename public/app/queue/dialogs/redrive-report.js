/** Tells what the redrive of a job and its descendants has done. */
import { openDialog, showToast } from "../../dialogs.js";
import { element } from "../../dom.js";
import { formatCount, formatNumberOf } from "../../format.js";
import { queueHref } from "../../routes.js";

const SHOWN_CALLS_MAX = 100;
const SKIPPED_TEXT =
  "The children of these calls stay dead, because their parent may have gone on without them, or newer jobs have taken their ids:";
const REMEDY_TEXT =
  "If such a parent dies again, open it, and choose Rerun from here at the earliest step that it has undone, or else at that call. " +
  "If it has undone nothing and still needs those children, redrive each from its own page, and then the parent.";

export function showRedriveReport({ redriven, skipped }) {
  const summary =
    redriven === 1 ? "The job is ready" : `The job is ready, with ${formatNumberOf(redriven - 1, "dead descendant")} redriven`;
  if (skipped.length === 0) showToast(summary);
  else showSkippedCalls(`${summary}.`, skipped);
}

export function describeSkippedLetters(count) {
  return count === 1
    ? "1 letter whose id a newer job has taken, or whose parent may have gone on without it"
    : `${formatCount(count)} letters whose ids newer jobs have taken, or whose parents may have gone on without them`;
}

/** Skipped calls get a dialog, because a toast would be gone before the user has read them. `summary` ends with a full stop. */
export function showSkippedCalls(summary, skipped) {
  const items = skipped.slice(0, SHOWN_CALLS_MAX).map(itemOf);
  const more = skipped.length > items.length && element("li", {}, `and ${formatCount(skipped.length - items.length)} more`);
  const content = [
    element("p", {}, `${summary} ${SKIPPED_TEXT}`),
    element("ul", { class: "recovery-list", "aria-label": "Skipped calls" }, items, more),
    element("p", { class: "hint" }, REMEDY_TEXT),
  ];
  openDialog({ title: "Some children were not redriven", content, submitLabel: "Close", hasCancel: false, submit: () => {} });
}

function itemOf({ queue, ref, call, dead }) {
  const onclick = (event) => event.target.closest("dialog").close();
  const parent = element("a", { href: queueHref(queue, { job: ref }), onclick }, `job ${ref} in ${queue}`);
  return element("li", {}, element("strong", {}, call), `: ${formatCount(dead)} dead, called by `, parent);
}
