/** Bars that compare the load of a topic's segments. They change in place, so that a refresh takes no focus or click from the user. */
import { element, setText } from "../dom.js";
import { formatCompact, NO_VALUE } from "../format.js";

export function loadBar(segmentId) {
  return element("span", { class: "load", "data-load": segmentId }, element("span", { class: "load-bar" }), element("span"));
}

/** Updates the bars under `root`. The busiest segment fills its bar. */
export function showLoads(root, segments) {
  const rates = new Map(segments.map(({ id, load }) => [String(id), load?.recordsPerSec ?? null]));
  const highest = Math.max(0, ...rates.values());
  for (const node of root.querySelectorAll("[data-load]")) {
    const rate = rates.get(node.dataset.load) ?? null;
    node.firstElementChild.style.setProperty("--share", `${highest === 0 ? 0 : (100 * rate) / highest}%`);
    setText(node.lastElementChild, rate === null ? NO_VALUE : `${formatCompact(rate)}/s`);
  }
}
