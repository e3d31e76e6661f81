/** The controls for when a queue's jobs run: its pause, its limits and its schedules. */
import { REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { confirmByName, openDialog, showToast } from "../dialogs.js";
import { element, field, ignoringRepeats, renderWhenChanged, setText } from "../dom.js";
import { formatCount, formatDuration, formatInstant, formatMoment, NO_VALUE } from "../format.js";
import { tablePanel } from "../pages/table-panel.js";
import { errorMessage } from "../requests.js";
import { deleteSchedule, hasSchedule, listSchedules, putSchedule, runSchedule, updateQueue } from "./api.js";
import { describeKeyRate } from "./key-limits.js";
import { showOutcome } from "./outcomes.js";
import { newJobId } from "./sending.js";

const PREVIEW_CHARACTERS = 200;

const button = (label, request, onclick) =>
  restrict(element("button", { type: "button", onclick: ignoringRepeats(onclick) }, label), request);
const numberInput = (value, attributes) => element("input", { type: "number", min: "1", value: String(value ?? ""), ...attributes });
const numberOf = ({ value }, scale = 1) => (value === "" ? null : Math.round(Number(value) * scale));

/** `refresh` reloads the queue after an action. Returns `{ node, show(queue) }`. The button is hidden while the queue is null. */
export function makePause(name, refresh) {
  let isPaused = false;
  const node = button("Pause", REQUESTS.changeQueue, () =>
    updateQueue(name, { paused: !isPaused })
      .then(refresh)
      .catch((error) => showToast(errorMessage(error))),
  );
  node.hidden = true;
  const show = (queue) => {
    isPaused = queue?.paused === true;
    node.hidden = queue === null;
    node.classList.toggle("primary", isPaused);
    setText(node, isPaused ? "Resume" : "Pause");
  };
  return { node, show };
}

/** Like `makePause`. Turning the protection off asks first. */
export function makeProtection(name, refresh) {
  let isProtected = false;
  const change = (value) => updateQueue(name, { protected: value }).then(refresh);
  const confirmOff = () =>
    confirmByName({
      title: "Turn off the protection",
      name,
      noun: "queue",
      consequence: "The queue, its source and any other queue of that source can then be purged and deleted.",
      submitLabel: "Turn off",
      submit: () => change(false),
    });
  const node = button("Protect", REQUESTS.protectQueue, () =>
    isProtected ? confirmOff() : change(true).catch((error) => showToast(errorMessage(error))),
  );
  node.hidden = true;
  const show = (queue) => {
    isProtected = queue?.protected === true;
    node.hidden = queue === null;
    setText(node, isProtected ? "Unprotect" : "Protect");
    restrict(node, isProtected ? REQUESTS.unprotectQueue : REQUESTS.protectQueue);
  };
  return { node, show };
}

/** Returns `{ node, show(queue) }`. */
export function makeLimits(name, refresh) {
  let shown = null;
  const summary = element("p");
  const edit = button("Change limits", REQUESTS.changeQueue, () =>
    openLimits(shown, (settings) => updateQueue(name, settings).then(refresh)),
  );
  const buttons = element("div", { class: "acts panel-buttons", hidden: true }, edit);
  const show = (queue) => {
    const { concurrencyMax, keyConcurrencyMax, rateMax, ratePeriodMs } = queue;
    const limits = [
      concurrencyMax && `${formatCount(concurrencyMax)} at a time`,
      keyConcurrencyMax && `${formatCount(keyConcurrencyMax)} at a time for each key`,
      rateMax && `${formatCount(rateMax)} in ${formatDuration(ratePeriodMs)}`,
      describeKeyRate(queue),
    ].filter(Boolean);
    shown = queue;
    buttons.hidden = false;
    setText(summary, limits.length === 0 ? "Workers get jobs as fast as they ask." : `Across all workers: ${limits.join(", ")}.`);
  };
  return { node: element("section", { class: "panel" }, element("h2", {}, "Limits"), buttons, summary), show };
}

function openLimits(queue, change) {
  const limitInput = (value) => numberInput(value, { placeholder: "no limit" });
  const periodInput = (ms) => numberInput(ms / 1000, { min: "0.01", step: "any", required: true });
  const all = limitInput(queue.concurrencyMax);
  const ofKey = limitInput(queue.keyConcurrencyMax);
  const rate = limitInput(queue.rateMax);
  const period = periodInput(queue.ratePeriodMs);
  const keyRate = limitInput(queue.keyRateMax);
  const keyPeriod = periodInput(queue.keyRatePeriodMs);
  const keyFields = queue.ordered ? [] : [field("Jobs of one key at a time", ofKey)];
  const rateFields = [field("Jobs in each period", rate), field("Period in seconds", period)];
  const keyRateFields = [field("Jobs of one key in its period", keyRate), field("A key's period in seconds", keyPeriod)];
  openDialog({
    title: "Limits across all workers",
    content: [field("Jobs at a time", all), ...keyFields, ...rateFields, ...keyRateFields],
    submitLabel: "Save",
    submit: () =>
      change({
        concurrencyMax: numberOf(all),
        keyConcurrencyMax: numberOf(ofKey),
        rateMax: numberOf(rate),
        ratePeriodMs: numberOf(period, 1000),
        keyRateMax: numberOf(keyRate),
        keyRatePeriodMs: numberOf(keyPeriod, 1000),
      }),
  });
}

/** `findJob` shows the job that has a reference. Returns `{ node, show() }`. */
export function makeSchedules(name, findJob, signal) {
  const body = element("tbody");
  const panel = tablePanel("Schedules", ["Name", "Last run", "Timing", "Next", "Last tick", "Body", "Actions"], body, "schedules");
  let rows = [];
  let cursor = "";
  let next;
  let loadNumber = 0;
  const show = async () => {
    const number = ++loadNumber;
    const [{ value: page, reason }] = await Promise.allSettled([listSchedules(name, cursor, signal)]);
    if (signal.aborted || number !== loadNumber) return;
    if (page === undefined) return panel.showEmpty(errorMessage(reason));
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
  const turnPage = () => {
    cursor = next ?? "";
    void show();
  };
  const turn = element("button", { type: "button", hidden: true, onclick: turnPage });
  const add = button("Add schedule", REQUESTS.putSchedule, () => openSchedule(name, null, show));
  panel.node.firstElementChild.after(element("div", { class: "acts panel-buttons" }, add, turn));
  return { node: panel.node, show };
}

/** Returns `{ node, showTimes(schedule) }`. */
function makeScheduleRow(queue, schedule, { reload, findJob }) {
  const { name, cron, timeZone, everyMs, body = "binary" } = schedule;
  const run = button("Run now", REQUESTS.runSchedule, () => confirmRun(queue, name, findJob));
  const edit = button("Edit", REQUESTS.putSchedule, () => openSchedule(queue, schedule, reload));
  const remove = button("Delete", REQUESTS.deleteSchedule, () =>
    openDialog({
      title: "Delete this schedule",
      content: element("p", {}, `${name} sends no more jobs. Those that it has sent stay in the queue.`),
      submitLabel: "Delete schedule",
      isDanger: true,
      submit: () => deleteSchedule(queue, name).then(reload),
    }),
  );
  const lastRun = makeLastRun(findJob);
  const nextTick = element("td");
  const lastTick = element("td");
  const node = element(
    "tr",
    {},
    element("th", { scope: "row", class: "mono wrap" }, name),
    lastRun.node,
    element("td", { class: "mono" }, cron === undefined ? `every ${formatDuration(everyMs)}` : `${cron} ${timeZone}`),
    nextTick,
    lastTick,
    element("td", { class: "mono wrap" }, (body ?? "").slice(0, PREVIEW_CHARACTERS)),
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
  return { node: element("td", {}, open, none), show };
}

/** `schedule` is null for a new one. An edit keeps the key and the headers, and the body unless it is changed. */
function openSchedule(queue, schedule, reload) {
  const { name: oldName, ...old } = schedule ?? {};
  const textInput = (value) => element("input", { type: "text", class: "mono", spellcheck: "false", value: value ?? "" });
  const [name, cron, zone] = [oldName, old.cron, old.timeZone ?? Intl.DateTimeFormat().resolvedOptions().timeZone].map(textInput);
  const every = numberInput(old.everyMs && old.everyMs / 1000, { min: "0.1", step: "any" });
  const body = element("textarea", { class: "mono", rows: "3" }, old.body ?? "");
  const shownBody = body.value;
  name.readOnly = schedule !== null;
  openDialog({
    title: schedule === null ? "Add a schedule" : "Edit this schedule",
    content: [
      field("Name", name),
      field("Cron expression", cron, "Minute, hour, day, month and weekday, such as 0 9 * * MON-FRI."),
      field("Time zone", zone),
      field("Or an interval in seconds", every),
      field("Body", body),
    ],
    submitLabel: "Save",
    isReady: () => name.value !== "",
    submit: async () => {
      if (schedule === null && (await hasSchedule(queue, name.value))) {
        throw new Error(`The queue already has a schedule named ${name.value}. Edit that one, or choose another name.`);
      }
      const timing = { cron: cron.value || null, timeZone: zone.value || null, everyMs: numberOf(every, 1000) };
      const changedBody = body.value !== shownBody && { body: body.value, body_b64: null };
      const { warning } = await putSchedule(queue, name.value, { ...old, ...timing, ...changedBody });
      if (warning !== undefined) showToast(warning);
      await reload();
    },
  });
}
