/** The panel of a queue's dead letters, a page at a time, with the buttons that redrive and discard them. */
import { confirmByName, openDialog, showToast } from "../dialogs.js";
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatInstant, formatMoment, formatNumberOf } from "../format.js";
import { tablePanel } from "../pages/table-panel.js";
import { errorMessage } from "../requests.js";
import { listDeadLetters, purgeQueue, redriveQueue } from "./api.js";

const COLUMNS = ["Message", "Died", "Attempts", "Error", "Body"];
const PAGE_LETTERS = 25;
const PREVIEW_CHARACTERS = 80;
const BODY_CHARACTERS_MAX = 20_000;

/** `refresh` reloads the queue after an action. Returns `{ node, show(queue) }`. */
export function makeDeadLetters(name, refresh, signal) {
  const body = element("tbody");
  const panel = tablePanel("Dead letters", COLUMNS, body, "dead-letters");
  /** The cursors of the pages up to the one that is shown. */
  let cursors = [""];
  let next;
  let count = 0;
  /** The count for which the page was loaded. */
  let loadedCount = null;
  let loadNumber = 0;
  const turn = (pages) => {
    cursors = pages;
    void load();
  };
  const older = element("button", { type: "button", onclick: () => turn(cursors.slice(0, -1)) }, "Older");
  const newer = element("button", { type: "button", onclick: () => turn([...cursors, next]) }, "Newer");
  const redrive = element("button", { type: "button", class: "primary", onclick: () => openRedrive(name, count, refresh) }, "Redrive all");
  const discard = element("button", { type: "button", class: "danger", onclick: () => openDiscard(name, refresh) }, "Discard all");
  const problem = element("p", { class: "form-problem", role: "alert" });
  const buttons = element("div", { class: "acts dead-letter-buttons", hidden: true }, redrive, discard, older, newer);
  panel.node.firstElementChild.after(buttons, problem);

  const load = async () => {
    const number = ++loadNumber;
    loadedCount = count;
    try {
      const page = count === 0 ? { messages: [] } : await listDeadLetters(name, { cursor: cursors.at(-1), limit: PAGE_LETTERS, signal });
      if (number !== loadNumber) return;
      next = page.next;
      setText(problem, "");
      const shown = page.messages.map(({ segment, seq, deadAt }) => [segment, seq, deadAt]);
      renderWhenChanged(body, shown, () => page.messages.map(letterRow));
      panel.showEmpty(shown.length === 0 ? "None. A message appears here after its last attempt fails." : null);
      buttons.hidden = count === 0;
      older.hidden = cursors.length === 1;
      newer.hidden = next === undefined;
    } catch (error) {
      if (signal.aborted || number !== loadNumber) return;
      loadedCount = null;
      setText(problem, errorMessage(error));
    }
  };
  const show = ({ dead }) => {
    if (dead < count) cursors = [""];
    count = dead;
    if (count !== loadedCount) void load();
  };
  return { node: panel.node, show };
}

function letterRow(letter) {
  const { segment, seq, deadAt, attempts, error } = letter;
  return element(
    "tr",
    {},
    element("th", { scope: "row", class: "mono" }, segment === undefined ? String(seq) : `${segment}:${seq}`),
    element("td", {}, element("time", { title: formatInstant(deadAt) }, formatMoment(deadAt, Date.now()))),
    element("td", { class: "number" }, String(attempts)),
    element("td", { class: "wrap" }, errorCell(error)),
    element("td", { class: "mono wrap" }, bodyCell(letter)),
  );
}

/** The lines after the first are usually a stack. */
function errorCell(error) {
  const [first, ...rest] = error.split("\n");
  if (rest.length === 0) return first;
  return element("details", {}, element("summary", {}, first), element("pre", { class: "record-text" }, rest.join("\n")));
}

function bodyCell({ body, body_b64: encoded, payload }) {
  if (payload !== undefined) return `payload, ${payload.contentType}`;
  const text = body ?? (encoded === undefined ? "null" : `base64 ${encoded}`);
  if (text.length <= PREVIEW_CHARACTERS) return text;
  const whole = text.length <= BODY_CHARACTERS_MAX ? text : `${text.slice(0, BODY_CHARACTERS_MAX)}…`;
  return element(
    "details",
    {},
    element("summary", {}, `${text.slice(0, PREVIEW_CHARACTERS)}…`),
    element("pre", { class: "record-text" }, whole),
  );
}

function openRedrive(name, count, refresh) {
  openDialog({
    title: `Redrive ${formatNumberOf(count, "dead letter")}`,
    content: element("p", {}, "Each is delivered again, with fresh attempts. Fix the cause of the errors first."),
    submitLabel: "Redrive",
    submit: async () => {
      showToast(`Redrove ${formatNumberOf(await redriveQueue(name), "dead letter")}`);
      await refresh();
    },
  });
}

function openDiscard(name, refresh) {
  confirmByName({
    title: "Discard the dead letters",
    name,
    noun: "queue",
    consequence: "They can then no longer be redriven.",
    submitLabel: "Discard permanently",
    submit: async () => {
      showToast(`Discarded ${formatNumberOf(await purgeQueue(name, true), "dead letter")}`);
      await refresh();
    },
  });
}
