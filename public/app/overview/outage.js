/** The overview's banner during an outage. It names what has failed, and folds away the other alerts, of which most only follow from it. */
import { element, renderWhenChanged } from "../dom.js";
import { OUTAGES } from "../status-bar.js";
import { withThisNode } from "./cluster-warnings.js";

const ALL_OF = new Intl.ListFormat("en-GB");

/** `node` holds `otherAlerts` too, and belongs at the top of the page. */
export function makeOutage(otherAlerts) {
  const causes = element("div", { role: "alert" });
  const fold = element("details", {}, element("summary", {}, "Other warnings"));
  const banner = element("section", { class: "alert outage-alert", "aria-label": "Outage", hidden: true }, causes, fold);
  const others = element("div", { class: "alerts" }, otherAlerts);
  const node = element("div", { class: "alerts" }, banner, others);
  const show = (feed, report) => {
    const nodes = withThisNode(report, feed);
    const failing = nodes.filter(({ outage }) => outage !== undefined);
    const groups = [...Map.groupBy(failing, ({ outage }) => `${outage.dependency} ${outage.location}`).values()];
    const lines = groups.map((group) => describeOutage(group, feed));
    renderWhenChanged(causes, lines, () => lines.map(([cause, detail]) => element("p", {}, element("strong", {}, cause), " ", detail)));
    banner.hidden = lines.length === 0;
    const parent = banner.hidden ? node : fold;
    if (others.parentNode !== parent) parent.append(others);
  };
  return { node, show };
}

/** The nodes have the same dependency. Returns the cause, and its details. */
function describeOutage(nodes, { nodeCount, isConfined }) {
  const { dependency, location, error } = nodes[0].outage;
  const { subject, state, effect } = OUTAGES[dependency];
  const ids = nodes.map(({ nodeId }) => nodeId).sort((left, right) => left - right);
  const affected = nodeCount === 1 ? "" : ` for ${ids.length === 1 ? "node" : "nodes"} ${ALL_OF.format(ids.map(String))}`;
  const cause = `The ${subject}${location === null ? "" : ` (${location})`} is ${state}${affected}.`;
  return [cause, isConfined ? effect : `${effect} Last error: ${error}`];
}
