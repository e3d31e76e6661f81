/** How a group looks in one row of a table. */
import { element } from "../dom.js";
import { formatCount, NO_VALUE } from "../format.js";
import { groupHref } from "../routes.js";
import { formatLag, formatLagTime, totalsOf } from "./lag.js";

const STATES = {
  Empty: { label: "empty", color: "quiet" },
  PreparingRebalance: { label: "rebalancing", color: "warn" },
  CompletingRebalance: { label: "assigning", color: "warn" },
  Stable: { label: "stable", color: "good" },
};

export function groupTags({ state, kind }) {
  const { label, color } = STATES[state] ?? { label: state, color: "quiet" };
  const stateTag = element("span", { class: "tag", "data-state": color }, label);
  return kind === "kafka" ? [stateTag, " ", element("span", { class: "tag" }, "Kafka")] : [stateTag];
}

/** Turns a description into what the list of groups returns. */
export function summarizeGroup({ state, kind, members, units }) {
  return { state, kind, memberCount: members.length, ...totalsOf(units) };
}

function lagCell(format) {
  return ({ summary }) => (summary.unitCount === 0 ? NO_VALUE : format(summary));
}

export const GROUP_COLUMNS = [
  {
    key: "name",
    label: "Name",
    isText: true,
    value: ({ item }) => item,
    cell: ({ item }) => element("a", { class: "stream-name mono", href: groupHref(item) }, item),
  },
  { key: "state", label: "State", isText: true, value: ({ summary }) => summary.state, cell: ({ summary }) => groupTags(summary) },
  {
    key: "members",
    label: "Members",
    value: ({ summary }) => summary.memberCount,
    cell: ({ summary }) => formatCount(summary.memberCount),
  },
  { key: "lag", label: "Lag", value: ({ summary }) => summary.lag, cell: lagCell(formatLag) },
  { key: "time", label: "Time lag", value: ({ summary }) => summary.lagMs, cell: lagCell(formatLagTime) },
];
