/** The overview's table of the recent acts of the audit log, on all nodes. */
import { element, ignoringRepeats, renderWhenChanged, setText } from "../dom.js";
import { formatCount, formatDuration, formatInstant, formatMoment, formatNumberOf, NO_VALUE } from "../format.js";
import { POLL_MS } from "../node-feed.js";
import { tablePanel } from "../pages/table-panel.js";
import { errorMessage, sendForJson } from "../requests.js";

const ROWS_SHOWN = 10;
const INCOMPLETE = "A node did not report its acts, so some may be missing.";
const CALLER_HIDDEN = "Seeing who has acted needs the operation list_tokens for their token.";

export function makeRecentActs(signal, allClear) {
  const body = element("tbody");
  const panel = tablePanel("Recent acts", ["When", "Act", "Name", "Details", "Token", "Client"], body, "card-table");
  const toggle = element("button", { type: "button", hidden: true });
  const note = element("p", { class: "subline" });
  const footer = element("div", { class: "panel-action", hidden: true }, toggle, note);
  panel.node.append(footer);
  const setEmpty = allClear.standFor(panel.node, "acts", { isSinceStartup: true });
  let latest = null;
  let showsAll = false;
  let dueAtMs = 0;

  const render = () => {
    const { acts, complete, nowMs } = latest;
    const rows = (showsAll ? acts : oneOfEachKind(acts)).map((act) => [act, formatMoment(act.atMs, nowMs)]);
    renderWhenChanged(body, rows, () => rows.map(row));
    panel.showEmpty(acts.length === 0 ? "None since startup." : null);
    setEmpty(acts.length === 0 && complete);
    toggle.hidden = acts.length <= ROWS_SHOWN;
    const notes = [!complete && INCOMPLETE, acts.some(({ isCallerHidden }) => isCallerHidden) && CALLER_HIDDEN].filter(Boolean);
    footer.hidden = toggle.hidden && notes.length === 0;
    setText(toggle, showsAll ? "Show fewer" : `Show all ${formatCount(acts.length)}`);
    setText(note, notes.join(" "));
  };
  toggle.onclick = ignoringRepeats(() => {
    showsAll = !showsAll;
    render();
  });

  // It has its own request, because that waits for other nodes, and must not delay the rest of the page.
  const show = async ({ cluster, ready, link, nodeNowMs }) => {
    if (cluster === null || ready?.ready !== true || link !== "live" || performance.now() < dueAtMs) return;
    dueAtMs = Number.POSITIVE_INFINITY;
    try {
      latest = { ...(await sendForJson("/admin/audit", { signal })).value, nowMs: nodeNowMs };
      render();
    } catch (error) {
      renderWhenChanged(body, null, () => []);
      panel.showEmpty(errorMessage(error));
      setEmpty(false);
    }
    dueAtMs = performance.now() + POLL_MS / 2;
  };
  return { node: panel.node, show };
}

/** Fills the short list with the newest act of each kind and caller first, so that a routine cannot take it over. */
function oneOfEachKind(acts) {
  const chosen = new Set(inTurns(acts, ["protocol", "act", "kind", "token", "subject"]).slice(0, ROWS_SHOWN));
  return acts.filter((act) => chosen.has(act));
}

/** Groups the acts by a field, and takes one from each group in turn. The further fields order each group in the same way. */
function inTurns(acts, [field, ...others]) {
  if (field === undefined) return acts;
  const groups = [...Map.groupBy(acts, (act) => act[field]).values()];
  const ranked = groups.flatMap((group) => inTurns(group, others).map((act, rank) => ({ act, rank })));
  return ranked.sort((left, right) => left.rank - right.rank).map(({ act }) => act);
}

function callerOf({ token, subject, user, isCallerHidden }) {
  if (isCallerHidden) return "hidden";
  if (subject === null) return token ?? NO_VALUE;
  // Users can often choose their name, so the subject stays beside it.
  const caller = user === undefined || user === subject ? `${token} for ${subject}` : `${token} for ${user} (${subject})`;
  // A user can choose their name, and these characters would reverse the subject that follows it.
  return caller.replace(/\p{Bidi_Control}/gu, "\ufffd");
}

/** The audit log has the length of a pause in milliseconds. */
function withReadableLength(detail) {
  return detail?.replace(/(?<= for )(\d+) ms$/, (_, ms) => formatDuration(Number(ms)));
}

function row([shown, moment]) {
  const { atMs, act, name, detail, records, mayHaveGaps, jobs, address, protocol, outcome, count } = shown;
  const tags = [count > 1 && `${formatCount(count)} alike`, outcome === "unknown" && "outcome unknown"].filter(Boolean);
  const held = records !== null && `had ${mayHaveGaps ? "up to " : ""}${formatNumberOf(records, "record")}`;
  const changed = jobs !== undefined && `${act.startsWith("purge") ? "discarded " : ""}${formatNumberOf(jobs, "job")}`;
  const details = [act === "pause_key" ? withReadableLength(detail) : detail, changed || held].filter(Boolean);
  return element(
    "tr",
    {},
    element("td", {}, element("time", { title: formatInstant(atMs) }, moment)),
    element(
      "td",
      {},
      act.replaceAll("_", " "),
      tags.flatMap((tag) => [" ", element("span", { class: "tag" }, tag)]),
    ),
    element("th", { scope: "row", class: "mono wrap" }, name),
    element("td", { class: "wrap", "data-label": "Details" }, details.join("; ") || NO_VALUE),
    element("td", { class: "mono wrap", "data-label": "Token" }, callerOf(shown)),
    element("td", { "data-label": "Client" }, `${address ?? NO_VALUE} (${protocol.replaceAll("_", " ")})`),
  );
}
