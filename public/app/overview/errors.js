/** The overview's list of recent warnings and errors. */
import { element, renderWhenChanged } from "../dom.js";
import { formatCount, formatInstant, formatMoment } from "../format.js";
import { dot } from "../pages/table-panel.js";

const ERRORS_SHOWN = 20;

export function makeErrors(allClear) {
  const list = element("ul", { class: "errors" });
  const node = element("section", { class: "panel" }, element("h2", {}, "Recent warnings and errors"), list);
  const setEmpty = allClear.standFor(node, "warnings");
  const show = ({ activity, nodeNowMs }) => {
    if (activity === null) return;
    const newest = [...activity.errors].sort((a, b) => b.atMs - a.atMs).slice(0, ERRORS_SHOWN);
    const errors = newest.map((error) => [error, formatMoment(error.atMs, nodeNowMs)]);
    renderWhenChanged(list, errors, () => errors.map(errorItem));
    setEmpty(errors.length === 0);
  };
  return { node, show };
}

function errorItem([{ atMs, level, message, count }, moment]) {
  return element(
    "li",
    {},
    dot(level === "warn" ? "warn" : "bad", level),
    element("time", { title: formatInstant(atMs) }, moment),
    element("span", { class: "error-text" }, message),
    count > 1 ? element("span", { class: "tag" }, `${formatCount(count)} times`) : null,
  );
}
