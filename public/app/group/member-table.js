/** The table of a group's members. */
import { element, renderWhenChanged } from "../dom.js";
import { formatCount, NO_VALUE } from "../format.js";
import { tablePanel } from "../pages/table-panel.js";

const COLUMNS = ["Member", "Client id", "Instance id", "Subscription", "Assigned"];
const SUBSCRIBED_NAMES_MAX = 5;

export function makeMemberTable() {
  const body = element("tbody");
  const panel = tablePanel("Members", COLUMNS, body);
  const show = ({ members }) => {
    renderWhenChanged(body, members, () => members.map(memberRow));
    panel.showEmpty(members.length === 0 ? "No members. The group keeps its offsets for the next one." : null);
  };
  return { node: panel.node, show };
}

function memberRow({ memberId, clientId, instanceId, subscription, assignment }) {
  const omittedCount = subscription.length - SUBSCRIBED_NAMES_MAX;
  return element(
    "tr",
    {},
    element("th", { scope: "row", class: "mono wrap" }, memberId),
    element("td", { class: "mono wrap" }, clientId),
    element("td", { class: "mono wrap" }, instanceId ?? NO_VALUE),
    element(
      "td",
      { class: "wrap" },
      subscription.slice(0, SUBSCRIBED_NAMES_MAX).map((name) => element("div", { class: "mono" }, name)),
      omittedCount > 0 && `and ${formatCount(omittedCount)} more`,
    ),
    element("td", { class: "number" }, formatCount(assignment.length)),
  );
}
