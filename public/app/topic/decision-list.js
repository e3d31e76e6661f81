/** An elastic topic's latest splits and merges with their reasons, including the skipped ones. */
import { element, renderWhenChanged } from "../dom.js";
import { formatInstant, formatMoment } from "../format.js";
import { foldDecisions } from "./layout.js";

export function makeDecisionList() {
  const list = element("ol", { class: "decisions", tabindex: "0", "aria-label": "Splits and merges" });
  const empty = element("p", { class: "empty-line" }, "None yet. A busy segment splits, and quiet neighbours merge.");
  const show = ({ decisions }) => {
    renderWhenChanged(list, decisions, () => foldDecisions(decisions).map(decisionItem));
    list.hidden = decisions.length === 0;
    empty.hidden = decisions.length > 0;
  };
  return { node: element("section", { class: "panel" }, element("h2", {}, "Splits and merges"), list, empty), show };
}

function decisionItem(decision) {
  const { atMs, outcome, reason, count } = decision;
  const skipped = count === 1 ? "skipped" : `skipped ${count} times`;
  return element(
    "li",
    {},
    element("time", { title: formatInstant(atMs) }, formatMoment(atMs, Date.now())),
    element("strong", {}, summaryOf(decision), outcome === "skipped" && element("span", { class: "tag", "data-state": "warn" }, skipped)),
    element("span", { class: "decision-reason" }, reason),
  );
}

function summaryOf({ action, segments, children }) {
  const change = `${action === "split" ? "Split" : "Merge"} ${segments.join(" and ")}`;
  return children.length === 0 ? change : `${change} into ${children.join(" and ")}`;
}
