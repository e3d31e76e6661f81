/** The page for one consumer group: its state, lag, members and units, refreshed on each poll of the node feed. */

import { REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { makeChart } from "../charts.js";
import { element, renderWhenChanged } from "../dom.js";
import { formatCompact, formatCount, NO_VALUE } from "../format.js";
import { plotHistory } from "../history.js";
import { statTile } from "../pages/page-parts.js";
import { makeRefresher } from "../pages/refresher.js";
import { isDenied } from "../requests.js";
import { groupsHref } from "../routes.js";
import { openDeleteGroupDialog, openResetDialog } from "./actions.js";
import { describeGroup } from "./api.js";
import { formatTimeLag, formatTotalLag, sumLag } from "./lag.js";
import { makeMemberTable } from "./member-table.js";
import { groupTags } from "./summary.js";
import { makeUnitTable } from "./unit-table.js";
import { unitLabel } from "./units.js";

export function showGroup(root, { name }, { feed, signal, navigate }) {
  /** The last description, or null. */
  let shown = null;
  const reset = (unit) => openResetDialog(name, shown, shown.units.find((each) => each.unit === unit) ?? null, reload);
  const button = (label, className, onclick) => element("button", { type: "button", class: className, disabled: true, onclick }, label);
  const actions = [
    restrict(
      button("Reset", null, () => reset(null)),
      REQUESTS.resetGroup,
    ),
    restrict(
      button("Delete", "danger-quiet", () => openDeleteGroupDialog(name, shown, navigate)),
      REQUESTS.deleteGroup,
    ),
  ];
  const tags = element("p", { class: "tags" });
  const problem = element("p", { class: "form-problem", role: "alert" });
  const tiles = element("div", { class: "tiles small-tiles" }, statTiles(null));
  const chart = makeChart({
    title: "Total lag",
    series: [{ label: "Records", color: "--series-read", value: ({ lag }) => lag ?? null }],
    format: formatCompact,
    spanSecondsMax: Number.POSITIVE_INFINITY,
    signal,
  });
  const tables = [makeUnitTable(reset), makeMemberTable()];
  const present = element("div", { class: "panel-column" }, tiles, ...tables.map(({ node }) => node), chart.node);
  const missing = missingPanel();
  root.append(groupHead(name, tags, actions), problem, present, missing);

  const plot = plotHistory({ kind: "group", name }, ["lag"], [chart], { feed, signal });
  const show = (group) => {
    shown = group;
    for (const action of actions) action.disabled = group === null;
    present.hidden = group === null;
    missing.hidden = group !== null;
    renderWhenChanged(tags, [group?.state, group?.kind], () => (group === null ? [] : groupTags(group)));
    plot(group === null ? null : { lag: sumLag(group.units).total });
    if (group === null) return;
    tiles.replaceChildren(...statTiles(group));
    for (const table of tables) table.show(group);
  };

  const onFailure = (error) => {
    if (isDenied(error)) present.hidden = true;
    plot(null);
  };
  const { refresh, reload } = makeRefresher({ read: () => describeGroup(name, signal), show, onFailure, problem, signal });
  feed.listen(() => {
    if (feed.link === "live") void refresh();
    else plot(null);
  }, signal);
  void refresh();
  return { title: `Group ${name}` };
}

function groupHead(name, tags, actions) {
  const crumbs = element("nav", { class: "crumbs", "aria-label": "Path" }, element("a", { href: groupsHref() }, "Groups"));
  const title = element("h1", { tabindex: "-1", class: "mono" }, name);
  return element(
    "div",
    { class: "page-head with-action" },
    element("div", { class: "stream-title" }, crumbs, title, tags),
    element("div", { class: "acts" }, actions),
  );
}

function statTiles(group) {
  return [
    statTile("Total lag", group === null ? NO_VALUE : formatTotalLag(group.units)),
    statTile("Time lag", group === null ? NO_VALUE : formatTimeLag(group.units)),
    statTile("Members", formatCount(group?.members.length)),
    statTile(`${unitLabel(group ?? { units: [] })}s`, formatCount(group?.units.length)),
    statTile("Generation", formatCount(group?.generation)),
  ];
}

function missingPanel() {
  return element(
    "div",
    { class: "panel empty", hidden: true },
    element("h2", {}, "Group not found"),
    element("p", {}, "It was never created, or was deleted. It will appear here when a member joins."),
    element("a", { href: groupsHref() }, "All groups"),
  );
}
