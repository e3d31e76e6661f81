/** The side of a job's page: its relatives, its details and its headers. */
import { element, renderWhenChanged } from "../../dom.js";
import { formatCount, formatInstant } from "../../format.js";
import { queueHref } from "../../routes.js";
import { showOutcome } from "../outcomes.js";
import { parseRef } from "../refs.js";
import { idOf, keyOf, sentAtOf, stateLabelOf } from "./job-facts.js";

const VALUE_CHARACTERS_MAX = 1000;

/** Returns `{ node, show(job, parent) }`, where `parent` is the lookup of that job, or null. */
export function makeJobDetails(queue) {
  const relatives = makeList("Related jobs", (relative) => relativeNodes(queue, relative));
  const details = makeList("Details", shortened);
  const headers = makeList("Headers", shortened);
  const show = (job, parent) => {
    relatives.show(relativesOf(job, parent));
    details.show(detailsOf(job));
    headers.show((job.headers ?? []).map(({ name, value, value_b64: encoded }) => [name, value ?? (encoded ? `base64 ${encoded}` : "")]));
  };
  return { node: element("div", { class: "panel-column" }, relatives.node, details.node, headers.node), show };
}

/** Returns `{ node, show(entries) }` for a panel of terms and values. It is hidden while it has none. */
function makeList(title, renderValue) {
  const list = element("dl", { class: "job-details" });
  const node = element("section", { class: "panel", "aria-label": title, hidden: true }, element("h2", {}, title), list);
  const itemOf = ([term, value]) => element("div", {}, element("dt", {}, term), element("dd", {}, renderValue(value)));
  const show = (entries) => {
    node.hidden = entries.length === 0;
    renderWhenChanged(list, entries, () => entries.map(itemOf));
  };
  return { node, show };
}

/**
 * A parent may be in another queue, which the page of a job finds from the reference. Any sender can set that header, to any text.
 * The timeline has the children, under the calls that sent them.
 */
function relativesOf(job, parent) {
  const relatives = [
    ["Parent", { ref: job.parent, state: parent === null ? undefined : stateLabelOf(parent) }],
    ["Duplicate of", { ref: job.replacedBy === undefined ? job.duplicateOf : undefined }],
    ["Taken by", { ref: job.takenBy }],
    ["Blocked by", { ref: job.blockedBy }],
    ["Redriven as", { ref: job.movedTo }],
    ["Replaced by", { ref: job.replacedBy }],
  ];
  return relatives.filter(([, { ref = "" }]) => parseRef(ref) !== null);
}

function relativeNodes(queue, { ref, state }) {
  const link = element("a", { href: queueHref(queue, { job: ref }) }, ref);
  if (state === undefined) return link;
  const tag = element("span", { class: "tag" });
  showOutcome(tag, state);
  return [tag, " ", link];
}

function detailsOf(job) {
  const instant = (ms) => (ms === undefined ? undefined : formatInstant(ms));
  const details = [
    ["Reference", job.ref],
    ["First reference", job.firstRef],
    ["Id", idOf(job)],
    ["Key", keyOf(job)],
    ["State", job.absence === undefined ? job.state : undefined],
    ["Attempts", job.attempts === undefined ? undefined : formatCount(job.attempts)],
    ["Sent", instant(sentAtOf(job))],
    ["Started", instant(job.startedAt)],
    ["Died", instant(job.deadAt)],
    ["Ended", instant(job.endedAt)],
  ];
  return details.filter(([, value]) => value !== undefined);
}

function shortened(text) {
  return text.length <= VALUE_CHARACTERS_MAX ? text : `${text.slice(0, VALUE_CHARACTERS_MAX)}…`;
}
