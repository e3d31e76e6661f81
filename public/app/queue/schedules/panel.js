/** The table of a queue's schedules, with the buttons that run and delete them. */
import { REQUESTS } from "../../auth/permissions.js";
import { openDialog } from "../../dialogs.js";
import { element, renderWhenChanged, setText } from "../../dom.js";
import { formatDuration, formatInstant, formatMoment, NO_VALUE } from "../../format.js";
import { tablePanel } from "../../pages/table-panel.js";
import { errorMessage } from "../../requests.js";
import { actionButton } from "../action-button.js";
import { deleteSchedule, listSchedules, runSchedule } from "../api.js";
import { showOutcome } from "../outcomes.js";
import { newJobId } from "../sending.js";
import { openScheduleDialog } from "./edit-dialog.js";

const PREVIEW_CHARACTERS = 200;

/** `findJob` shows the job that has a reference. Returns `{ node, show() }`. */
export function makeSchedules(name, findJob, signal) {
  const body = element("tbody");
  const panel = tablePanel(
    "Schedules",
    ["Name", "Last run", "Timing", "Next", "Last tick", "Body", "Actions"],
    body,
    "schedules card-table",
  );
  let rows = [];
  let cursor = "";
  let next;
  let loadNumber = 0;
  const show = async () => {
    const number = ++loadNumber;
    const [{ value: page, reason }] = await Promise.allSettled([listSchedules(name, cursor, signal)]);
    if (signal.aborted || number !== loadNumber) return;
    if (page === undefined) return panel.showEmpty(errorMessage(reason));
    // The last schedule of a later page has been deleted.
    if (page.schedules.length === 0 && cursor !== "") return showPage("");
    // The times change in place, so that a tick does not take the focus from a button.
    const definitions = page.schedules.map(({ nextTimesMs: _next, lastAtMs: _last, lastRun: _run, ...definition }) => definition);
    renderWhenChanged(body, definitions, () => {
      rows = definitions.map((schedule) => makeScheduleRow(name, schedule, { reload: show, findJob }));
      return rows.map((row) => row.node);
    });
    for (const [at, schedule] of page.schedules.entries()) rows[at].showTimes(schedule);
    panel.showEmpty(definitions.length === 0 ? "A schedule sends a job at regular times. This queue has none." : null);
    next = page.next;
    turn.hidden = cursor === "" && next === undefined;
    setText(turn, next === undefined ? "First schedules" : "More schedules");
  };
  const showPage = (wanted) => {
    cursor = wanted;
    return show();
  };
  const turn = element("button", { type: "button", hidden: true, onclick: () => showPage(next ?? "") });
  const add = actionButton("Add schedule", REQUESTS.putSchedule, () => openScheduleDialog(name, null, show));
  panel.node.firstElementChild.after(element("div", { class: "acts panel-buttons" }, add, turn));
  return { node: panel.node, show };
}

/** Returns `{ node, showTimes(schedule) }`. */
function makeScheduleRow(queue, schedule, { reload, findJob }) {
  const { name, cron, timeZone, everyMs, body = "binary" } = schedule;
  const run = actionButton("Run now", REQUESTS.runSchedule, () => confirmRun(queue, name, findJob));
  const edit = actionButton("Edit", REQUESTS.putSchedule, () => openScheduleDialog(queue, schedule, reload));
  const remove = actionButton("Delete", REQUESTS.deleteSchedule, () =>
    openDialog({
      title: "Delete this schedule",
      content: element("p", {}, `${name} sends no more jobs. Those that it has sent stay in the queue.`),
      submitLabel: "Delete schedule",
      isDanger: true,
      submit: () => deleteSchedule(queue, name).then(reload),
    }),
  );
  const lastRun = makeLastRun(findJob);
  const nextTick = element("td", { "data-label": "Next" });
  const lastTick = element("td", { "data-label": "Last tick" });
  const node = element(
    "tr",
    {},
    element("th", { scope: "row", class: "mono wrap" }, name),
    lastRun.node,
    element(
      "td",
      { class: "mono", "data-label": "Timing" },
      cron === undefined ? `every ${formatDuration(everyMs)}` : `${cron} ${timeZone}`,
    ),
    nextTick,
    lastTick,
    element("td", { class: "mono wrap", "data-label": "Body" }, (body ?? "").slice(0, PREVIEW_CHARACTERS)),
    element("td", {}, element("div", { class: "acts" }, run, edit, remove)),
  );
  const showTimes = (current) => {
    const { nextTimesMs, lastAtMs } = current;
    nextTick.title = nextTimesMs.map((ms) => formatInstant(ms)).join("\n");
    setText(nextTick, formatMoment(nextTimesMs[0], Date.now()));
    setText(lastTick, lastAtMs === null ? NO_VALUE : formatMoment(lastAtMs, Date.now()));
    lastRun.show(current.lastRun ?? null);
  };
  return { node, showTimes };
}

/** All attempts of one dialog have the same id, so a second click after a lost response sends no second job. */
function confirmRun(queue, name, findJob) {
  const id = newJobId();
  openDialog({
    title: "Run this schedule now",
    content: element("p", {}, `${name} sends its job once. Its ticks stay as they are.`),
    submitLabel: "Send its job",
    submit: async () => findJob((await runSchedule(queue, name, id)).ref),
  });
}

/** Returns `{ node, show(lastRun) }` for a cell whose button looks the run's job up. */
function makeLastRun(findJob) {
  let ref = null;
  const outcome = element("span", { class: "tag" });
  const time = element("span");
  const open = element("button", { type: "button", class: "last-run", title: "Show this job", onclick: () => findJob(ref) }, outcome, time);
  const none = element("span", {}, NO_VALUE);
  const show = (lastRun) => {
    open.hidden = lastRun === null;
    none.hidden = lastRun !== null;
    if (lastRun === null) return;
    ref = lastRun.ref;
    showOutcome(outcome, lastRun.outcome);
    setText(time, formatMoment(lastRun.endedAt, Date.now()));
  };
  return { node: element("td", { "data-label": "Last run" }, open, none), show };
}
