/** The table of a group's unfinished units: how far the group has come in each, and who reads it. */
import { REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatCount, formatNumberOf, NO_VALUE } from "../format.js";
import { tablePanel } from "../pages/table-panel.js";
import { streamHref } from "../routes.js";
import { formatTimeLag, furthestBehind } from "./lag.js";
import { parseUnit, subscribedNames, unitLabel, unitNoun } from "./units.js";

const COLUMNS = ["Partition", "Committed offset", "End offset", "Lag", "Time lag", "Member", "Blocked by", "Action"];
const ROWS_MAX = 500;

/** `onReset` receives the name of a unit. */
export function makeUnitTable(onReset) {
  const body = element("tbody");
  const panel = tablePanel("Offsets", COLUMNS, body, "unit-table card-table");
  const omittedNote = element("p", { class: "empty-line", hidden: true });
  panel.node.append(omittedNote);
  const show = (group) => {
    const { members, units } = group;
    setText(panel.node.querySelector("th"), unitLabel(group));
    const shown = furthestBehind(units, ROWS_MAX);
    const subscribed = subscribedNames({ members });
    const structure = shown.map(({ unit, memberId, blockedBy }) => [unit, memberId, blockedBy]);
    renderWhenChanged(body, structure, () => shown.map((unit) => unitRow(unit, subscribed, onReset)));
    // The numbers change in place, so that a refresh takes no click or selection from the names.
    for (const [at, { position, nextSeq, lag, beyondTail, recordsWithoutCommit }] of shown.entries()) {
      const [positionCell, tailCell, lagCell, timeCell] = body.rows[at].querySelectorAll(".number");
      setText(positionCell, position === null ? "not committed" : formatCount(position));
      setText(tailCell, nextSeq === null ? "unknown" : formatCount(nextSeq));
      setText(timeCell, formatTimeLag([shown[at]]));
      if (beyondTail !== undefined) setText(lagCell, `${formatCount(beyondTail)} beyond the end`);
      else if (recordsWithoutCommit > 0) setText(lagCell, NO_VALUE);
      else setText(lagCell, lag === null ? "unknown" : formatCount(lag));
    }
    panel.showEmpty(
      units.length === 0 ? "Nothing to read. Offsets appear when a member subscribes to a stream or topic that exists." : null,
    );
    omittedNote.hidden = shown.length === units.length;
    setText(omittedNote, `and ${formatNumberOf(units.length - shown.length, `more ${unitNoun(group)}`)} with no greater lag`);
  };
  return { node: panel.node, show };
}

function unitRow({ unit, memberId, blockedBy }, subscribed, onReset) {
  return element(
    "tr",
    {},
    element("th", { scope: "row", class: "wrap" }, unitLink(unit, subscribed)),
    COLUMNS.slice(1, 5).map((label) => element("td", { class: "number", "data-label": label })),
    element("td", { class: "mono wrap", "data-label": "Member" }, memberId ?? NO_VALUE),
    element(
      "td",
      { class: "wrap", "data-label": "Blocked by" },
      blockedBy.length === 0 ? NO_VALUE : blockedBy.map((parent) => element("div", {}, unitLink(parent, subscribed))),
    ),
    element(
      "td",
      {},
      restrict(
        element("button", { type: "button", class: "row-button", "aria-label": `Reset ${unit}`, onclick: () => onReset(unit) }, "Reset"),
        REQUESTS.resetGroup,
      ),
    ),
  );
}

function unitLink(unit, subscribed) {
  const { name, segment } = parseUnit(unit, subscribed);
  return element("a", { class: "stream-name mono", href: streamHref(name, { segment }) }, unit);
}
