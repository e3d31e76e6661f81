/** The overview's tables of the groups that are falling behind or stalled, and of the queues that are growing or have dead letters. */
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatCompact, formatCount, formatNumberOf } from "../format.js";
import { watchHistory } from "../history.js";
import { tablePanel } from "../pages/table-panel.js";
import { groupHref, groupsHref, queueHref, queuesHref } from "../routes.js";

const TABLES = [
  { kind: "group", title: "Groups falling behind", trouble: "falling behind", columns: ["Group", "Lag"], hrefOf: groupHref },
  { kind: "queue", title: "Growing queues", trouble: "growing", columns: ["Queue", "Ready"], hrefOf: queueHref },
];
const NOTHING_KNOWN = { growing: [], complete: false };

/** `onJobTotals` gets the totals of all queues, which come in the same response. */
export function makeBacklogs(context, allClear, onJobTotals) {
  const deadLetters = makeDeadLetters();
  const growingPanels = TABLES.map(({ kind, title, trouble, columns, hrefOf }) => {
    const body = element("tbody");
    const panel = tablePanel(title, [...columns, "Per minute"], body);
    const silence = element("p", { class: "empty-line", hidden: true }, "A node did not respond, so some may be missing.");
    const others = element("a", { href: groupsHref({ sort: "-lag" }) });
    const othersNote = element("p", { class: "empty-line", hidden: true }, others);
    panel.node.append(silence, othersNote);
    const setEmpty = allClear.standFor(panel.node, title.toLowerCase());
    const setGap = allClear.addGap();
    const show = ({ growing, dead = [], jobs, groups, complete }) => {
      if (kind === "queue") {
        deadLetters.show(dead);
        onJobTotals(jobs);
      }
      const stalled = groups?.stalled ?? [];
      const rows = [...growing, ...stalled.filter(({ name }) => !growing.some((each) => each.name === name))];
      renderWhenChanged(body, rows, () => rows.map((row) => backlogRow(row, hrefOf)));
      panel.showEmpty(rows.length === 0 && !complete ? "None known: a node did not respond." : null);
      silence.hidden = complete || rows.length === 0;
      const stalledCount = groups?.stalledCount ?? 0;
      othersNote.hidden = stalledCount <= stalled.length;
      setText(others, `${formatNumberOf(stalledCount, "group")} are stalled in all`);
      const isEmpty = rows.length === 0 && stalledCount === 0 && complete;
      const count = jobs?.queueCount ?? groups?.groupCount ?? 0;
      const checkedCount = jobs?.trendCount ?? (jobs ?? groups)?.sampledCount ?? 0;
      const isAllChecked = checkedCount >= count;
      setEmpty(isEmpty, { isAllChecked });
      setGap(isAllChecked ? null : uncheckedText(kind, { count, checkedCount }, isEmpty ? trouble : null));
    };
    watchHistory({ kind }, context, show, () => show(NOTHING_KNOWN));
    return panel.node;
  });
  return [deadLetters.node, ...growingPanels];
}

/** `absentTrouble` is what none of the checked ones has, or null. */
function uncheckedText(noun, { count, checkedCount }, absentTrouble) {
  const all = formatNumberOf(count, noun);
  if (checkedCount === 0) return `${all} ${count === 1 ? "has" : "have"} not been checked yet.`;
  const checked = `Only ${formatCount(checkedCount)} of ${all} ${checkedCount === 1 ? "was" : "were"} checked`;
  return absentTrouble === null ? `${checked}.` : `${checked}, and none was found ${absentTrouble}.`;
}

/** A stalled group has no `perMinute`. */
function backlogRow({ name, value, perMinute }, hrefOf) {
  const trend =
    perMinute === undefined ? element("span", { class: "tag", "data-state": "bad" }, "stalled") : `+${formatCompact(perMinute)}`;
  return element(
    "tr",
    {},
    nameCell(name, hrefOf),
    [formatCount(value), trend].map((content) => element("td", { class: "number" }, content)),
  );
}

/** The panel is hidden while no queue is known to have any. */
function makeDeadLetters() {
  const body = element("tbody");
  const { node, showEmpty } = tablePanel("Queues with dead letters", ["Queue", "Dead"], body);
  const all = element("a", { href: queuesHref({ sort: "-dead" }) }, "See all queues as they are now");
  node.append(element("p", { class: "empty-line" }, "The ten largest counts when the queues were last checked. ", all));
  node.classList.add("dead-letters-panel");
  node.hidden = true;
  showEmpty(null);
  const row = ({ name, value }) => element("tr", {}, nameCell(name, queueHref), element("td", { class: "number" }, formatCount(value)));
  const show = (queues) => {
    renderWhenChanged(body, queues, () => queues.map(row));
    node.hidden = queues.length === 0;
  };
  return { node, show };
}

function nameCell(name, hrefOf) {
  return element("th", { scope: "row", class: "wrap" }, element("a", { class: "stream-name mono", href: hrefOf(name) }, name));
}
