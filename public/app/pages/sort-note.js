/** The line above a sorted list of many pages. It says which rows the sort covers, and when they were read. */
import { element, renderWhenChanged } from "../dom.js";
import { formatClock, formatCount, formatNumberOf } from "../format.js";

/** `show` takes the response's `sorted` with `isSorting` and `readAtMs`, or null. `readAtMs` is null while the list refreshes itself. */
export function makeSortNote(noun, onRefresh) {
  const node = element("p", { class: "sort-note", role: "status", hidden: true });
  const show = (coverage) => {
    node.hidden = coverage === null;
    if (coverage === null) return;
    const { isCut, uncheckedCount, failedCount, isSorting, readAtMs } = coverage;
    node.toggleAttribute("data-incomplete", isCut || uncheckedCount > 0 || failedCount > 0);
    renderWhenChanged(node, coverage, () => [
      sentencesOf(noun, coverage).join(" "),
      ...(readAtMs === null || isSorting ? [] : [" ", element("button", { type: "button", onclick: onRefresh }, "Refresh")]),
    ]);
  };
  return { node, show };
}

function sentencesOf(noun, { total, isCut, uncheckedCount, failedCount, isShortOfMemory, isSorting, readAtMs }) {
  const all = formatNumberOf(total, noun);
  if (isSorting) return [`Sorting: ${formatCount(uncheckedCount)} of ${all} have yet to be checked…`];
  const sentences = [];
  if (isCut) sentences.push(`Only the first ${all} are included, so search for a part of the list.`);
  if (uncheckedCount > 0)
    sentences.push(`This sort is incomplete: ${formatCount(uncheckedCount)} of ${all} were not checked, and may belong here.`);
  if (uncheckedCount > 0 && isShortOfMemory) sentences.push("The node is short of memory, so each refresh checks only some more.");
  // Other rows may lack their figures too, but the node knows their place without those.
  if (failedCount > 0)
    sentences.push(`This sort is incomplete: the place of ${formatCount(failedCount)} of ${all} is unknown, so they are listed last.`);
  if (sentences.length === 0) sentences.push(`Sorted across all ${all}.`);
  if (readAtMs !== null) sentences.push(`The figures are from ${formatClock(readAtMs)}.`);
  return sentences;
}
