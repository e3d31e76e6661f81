/** A queue's view of its keys: those that are paused, and those with the largest backlogs. Each can be paused or resumed there. */
import { REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { openDialog, showToast } from "../dialogs.js";
import { element, field, ignoringRepeats, renderWhenChanged, setText, textInput } from "../dom.js";
import { formatCount, formatMoment, NO_VALUE } from "../format.js";
import { nodeNowMs } from "../node-clock.js";
import { tablePanel } from "../pages/table-panel.js";
import { errorMessage } from "../requests.js";
import { typedText } from "../typed-values.js";
import { LISTED_KEYS_MAX, listKeys, pauseKey, resumeKey } from "./api.js";
import { tracksKeys } from "./key-limits.js";

const MINUTE_MS = 60_000;
const PAUSE_MINUTES_DEFAULT = 10;
const PAUSE_MINUTES_MAX = 30 * 24 * 60;
const NOT_TRACKED = "This queue does not track keys. In its settings, turn on fair, or set a limit for each key.";

/** `refresh` reloads the queue after an action. Returns `{ node, show(queue) }`. */
export function makeKeys(name, { refresh, signal }) {
  let loadNumber = 0;
  const actions = {
    pause: (key) => openPause(key, (chosenKey, forMs) => pauseKey(name, chosenKey, forMs).then(refresh)),
    resume: (key) =>
      resumeKey(name, key)
        .then(refresh)
        .catch((error) => showToast(errorMessage(error))),
  };
  const pausedTable = makeKeyTable("Paused keys", ["Paused until"], actions);
  const backlogTable = makeKeyTable("Largest backlogs", ["Waiting", "Running", "Paused until"], actions);
  const pauseAny = element("button", { type: "button", onclick: ignoringRepeats(() => actions.pause(null)) }, "Pause a key");
  restrict(pauseAny, REQUESTS.pauseKey);
  const buttons = element("div", { class: "acts panel-buttons", hidden: true }, pauseAny);
  pausedTable.node.firstElementChild.after(buttons);

  const showProblem = (text) => {
    pausedTable.node.hidden = true;
    backlogTable.show([], { emptyText: text, note: "" });
  };
  const showPaused = (paused, count) => {
    pausedTable.node.hidden = false;
    pausedTable.show(paused.map(describePause), {
      emptyText: "No key is paused.",
      note: count > paused.length ? `These are ${paused.length} of ${formatCount(count)} paused keys.` : "",
    });
  };
  /** A pause outlasts the setting that made the queue track keys. */
  const showUntracked = ({ pausedKeys, pausedKeyCount }) => {
    if (pausedKeys === undefined) return showProblem(NOT_TRACKED);
    buttons.hidden = true;
    showPaused(pausedKeys, pausedKeyCount);
    backlogTable.show([], { emptyText: NOT_TRACKED, note: "" });
  };
  const show = async (queue) => {
    const number = ++loadNumber;
    if (!tracksKeys(queue)) return showUntracked(queue);
    const [{ value: keys, reason }] = await Promise.allSettled([listKeys(name, signal)]);
    if (signal.aborted || number !== loadNumber) return;
    if (keys === undefined) return showProblem(errorMessage(reason));
    buttons.hidden = false;
    showPaused(keys.paused, keys.pausedCount);
    const emptyText = keys.isComplete ? "No key has waiting jobs." : "No key has waiting jobs among those counted.";
    backlogTable.show(keys.backlogs.map(describeBacklog), { emptyText, note: describeCoverage(keys) });
  };
  return { node: element("div", { class: "panel-column" }, pausedTable.node, backlogTable.node), show };
}

function describeCoverage({ backlogs, isComplete }) {
  const sentences = [
    backlogs.length === LISTED_KEYS_MAX && `These are the ${LISTED_KEYS_MAX} largest. Other keys may have waiting jobs too.`,
    !isComplete && "The queue has not counted all its jobs, so a key may have more than this shows.",
  ];
  return sentences.filter(Boolean).join(" ");
}

function describePause({ key, untilMs }) {
  return { key, isPaused: true, texts: [formatMoment(untilMs, nodeNowMs())] };
}

function describeBacklog({ key, waiting, running, pausedUntilMs }) {
  const isPaused = pausedUntilMs !== null;
  const until = isPaused ? formatMoment(pausedUntilMs, nodeNowMs()) : NO_VALUE;
  return { key, isPaused, texts: [formatCount(waiting), formatCount(running), until] };
}

/** Returns `{ node, show(items, { emptyText, note }) }`. An item is `{ key, isPaused, texts }`, with a text for each of `columns`. */
function makeKeyTable(title, columns, actions) {
  const body = element("tbody");
  const panel = tablePanel(title, ["Key", ...columns, "Action"], body, "card-table");
  const noteLine = element("p", { class: "hint", hidden: true });
  panel.node.append(noteLine);
  let rowsByKey = new Map();
  const show = (items, { emptyText, note }) => {
    // A key keeps its row while the backlogs change places, so that a poll does not take the focus from its button.
    const focused = body.contains(document.activeElement) ? document.activeElement : null;
    rowsByKey = new Map(items.map(({ key }) => [key, rowsByKey.get(key) ?? makeKeyRow(key, columns, actions)]));
    renderWhenChanged(body, [...rowsByKey.keys()], () => [...rowsByKey.values()].map((row) => row.node));
    if (focused?.isConnected) focused.focus({ preventScroll: true });
    for (const item of items) rowsByKey.get(item.key).show(item);
    panel.showEmpty(items.length === 0 ? emptyText : null);
    setText(noteLine, note);
    noteLine.hidden = note === "";
  };
  return { node: panel.node, show };
}

/** Returns `{ node, show(item) }`. */
function makeKeyRow(key, columns, actions) {
  let isPaused = false;
  const cells = columns.map((label) => element("td", { "data-label": label }));
  const button = element("button", {
    type: "button",
    onclick: ignoringRepeats(() => (isPaused ? actions.resume(key) : actions.pause(key))),
  });
  const shownKey = key === "" ? element("span", { class: "hint" }, "the empty key") : key;
  const node = element("tr", {}, element("th", { scope: "row", class: "mono wrap" }, shownKey), cells, element("td", {}, button));
  const show = (item) => {
    isPaused = item.isPaused;
    for (const [at, text] of item.texts.entries()) setText(cells[at], text);
    const label = isPaused ? "Resume" : "Pause";
    setText(button, label);
    restrict(button, isPaused ? REQUESTS.resumeKey : REQUESTS.pauseKey);
    button.setAttribute("aria-label", `${label} ${key}`);
  };
  return { node, show };
}

/** If `key` is null, the dialog asks for one. A listed key does not go through a field, which would drop its line breaks. */
function openPause(key, pause) {
  const typedKey = textInput("acme");
  const range = { min: "0.01", max: String(PAUSE_MINUTES_MAX), step: "any" };
  const minutes = element("input", { type: "number", value: String(PAUSE_MINUTES_DEFAULT), required: true, ...range });
  openDialog({
    title: "Pause a key",
    subject: key,
    content: [
      key === null ? field("Key", typedKey) : element("p", { class: "name-to-type" }, element("code", {}, key)),
      field("Minutes", minutes, "No job of the key starts for this long. Running jobs finish, and a longer pause stays."),
    ],
    submitLabel: "Pause key",
    isReady: () => key !== null || typedText(typedKey) !== "",
    submit: () => pause(key ?? typedText(typedKey), Math.ceil(Number(minutes.value) * MINUTE_MS)),
  });
}
