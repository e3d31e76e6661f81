/** The buttons that act on many jobs. The jobs are chosen before the dialog opens, so any that arrive later are left alone. */
import { REQUESTS } from "../../auth/permissions.js";
import { restrict } from "../../auth/restrict.js";
import { confirmByName, openDialog, showToast } from "../../dialogs.js";
import { checkboxRow, element, setText } from "../../dom.js";
import { formatCount, formatNumberOf } from "../../format.js";
import { errorMessage } from "../../requests.js";
import { cancelJobs, changeJob, findAbandoned, listAllJobs, retryJobs, whileLettersWithheld, whileWithheld } from "../api.js";
import { hasGoneOn, isRemoved } from "../change-checks.js";
import { describeSkippedLetters } from "../dialogs/redrive-report.js";
import { PROTECTED_TEXT, purgeAndReport } from "../dialogs/removal.js";
import { keptCopiesNote, takenMessagesWarning, WORKFLOW_TEXT } from "../dialogs/what-stays.js";
import { countLines } from "../errors/groups.js";
import { takenMessagesNoteOf } from "../errors/summary.js";
import { waitsForOthers } from "../job/job-wait.js";
import { SEND_AGAIN_TEXT } from "../sending.js";
import { makeRun } from "./bulk-run.js";
import { makeRedriveOfAll } from "./redrive-all.js";
import { redriveWithChildren } from "./redrive-with-children.js";
import { describeResent, describeSuccesses, resend, selectForResend } from "./resend.js";

const LISTED_ERRORS_MAX = 5;
const IN_PARTS_TEXT = "This goes in parts, and stops if you close the dialog.";

const changing = (change) => async (name, job) => (await changeJob(name, job, change)).changed;

/**
 * `apply` returns whether it has changed the job. An action with `select` leaves the other jobs, for the reason in `left`. One with
 * `makeRunForAll` needs no list if there is no filter. One with `keepsOrder` takes the jobs of a key one after another.
 * One with `withholding` runs inside that function, so that changing one job does not start the next. One with `applyToBatch` takes
 * many jobs with each request, for as long as that gets any done. `withChildren` returns the variant that a checkbox chooses.
 * `narrow` drops the jobs that the action reaches through others, and `findSkipped` finds the children that it must leave.
 * `wasApplied` tells whether an earlier request has changed a job, and `unchanged` says why the others were not changed.
 * `describeOthers` adds to the final report, and `showReport` shows that in place of a toast.
 */
const RUN = {
  verb: "Run",
  request: REQUESTS.retryJob,
  done: "Ended the wait of",
  text: "They become ready, and their sleeps end now.",
  // A retry would not end such a wait, and would fire a timeout that races with it.
  select: (jobs) => jobs.filter((job) => !waitsForOthers(job)),
  left: "waiting for a signal or for children",
  apply: changing("retry"),
  applyToBatch: retryJobs,
  wasApplied: hasGoneOn,
};
const CANCEL = {
  verb: "Cancel",
  request: REQUESTS.cancelJob,
  done: "Cancelled",
  submitLabel: "Remove the jobs",
  text: "They end permanently, with their unfinished children. A job that has left this tab by its turn is left alone.",
  isDanger: true,
  warningFor: describeWorkflows,
  apply: changing("cancel"),
  applyToBatch: cancelJobs,
  wasApplied: isRemoved,
  withholding: whileWithheld,
};
const REDRIVE = {
  verb: "Redrive",
  request: REQUESTS.redriveJob,
  done: "Redrove",
  text: "Each is delivered again, with fresh attempts. Fix the cause of the errors first. A job stays dead if a newer one has taken its id, or if its parent may have gone on without it.",
  apply: changing("retry"),
  applyToBatch: retryJobs,
  wasApplied: hasGoneOn,
  unchanged: "had been redriven or discarded already",
  makeRunForAll: makeRedriveOfAll,
  findSkipped: findAbandoned,
  withholding: whileLettersWithheld,
  withChildren: redriveWithChildren,
  keepsOrder: true,
};
const DISCARD = {
  verb: "Discard",
  request: REQUESTS.cancelJob,
  done: "Discarded",
  submitLabel: "Discard permanently",
  text: "They are removed permanently, with their unfinished children, and can then no longer be redriven. The queue's other jobs stay.",
  isDanger: true,
  warningFor: describeTakers,
  apply: changing("cancel"),
  applyToBatch: cancelJobs,
  wasApplied: isRemoved,
  makeRunForAll:
    (name) =>
    ({ isInDoubt }) =>
      purgeAndReport(name, { dead: true, isInDoubt }),
  withholding: whileWithheld,
};
const RESEND = {
  verb: "Resend",
  request: REQUESTS.sendJob,
  done: "Resent",
  text: SEND_AGAIN_TEXT,
  warningFor: describeSuccesses,
  select: selectForResend,
  left: "(already resent, dead, with a repeated id or without a stored body)",
  apply: resend,
  wasApplied: () => true,
  unchanged: "not sent, because a newer job has the same id, or the job was erased or has expired",
  keepsOrder: true,
};
const ACTIONS = { ready: [CANCEL], leased: [CANCEL], delayed: [RUN, CANCEL], dead: [REDRIVE, DISCARD], done: [RESEND] };
const NOUNS = { ready: "ready job", leased: "leased job", delayed: "delayed job", dead: "dead letter", done: "finished job" };

const acceptedBy = ({ select }, jobs) => select?.(jobs) ?? jobs;

/**
 * `onChanged` gets the jobs that were acted on. Returns `{ node, show(selection, queue) }`, which takes the result of `selectionOf`.
 * The labels change in place, so that a button keeps the focus.
 */
export function makeBulkActions(name, onChanged, visibility) {
  let selection = null;
  let queue = null;
  let isListing = false;
  const begin = async (action) => {
    const { state, count, matches, isPartial, orderWarning, isProtected } = selection;
    const request = { name, queue, action, state, noun: NOUNS[state], isPartial, orderWarning, onChanged };
    // The server refuses a purge, but cannot tell that a cancel of every job amounts to one.
    if (action.isDanger && isProtected) return showToast(PROTECTED_TEXT);
    if (matches !== undefined) return confirmEach(request, matches);
    if (action.makeRunForAll !== undefined) return confirmAll(request, count);
    if (isListing) return;
    isListing = true;
    const { signal } = visibility;
    const [{ value: jobs, reason }] = await Promise.allSettled([listAllJobs(name, state, { signal, alternative: "purge the queue" })]);
    isListing = false;
    if (signal.aborted) return;
    if (jobs === undefined) showToast(errorMessage(reason));
    else confirmEach(request, jobs);
  };
  const buttonOf = (action) =>
    restrict(
      element("button", { type: "button", class: action.isDanger ? "danger" : "primary", onclick: () => begin(action) }),
      action.request,
    );
  const buttons = new Map([RUN, REDRIVE, RESEND, CANCEL, DISCARD].map((action) => [action, buttonOf(action)]));
  const resentNote = element("span", { class: "hint resent-note" });
  const node = element("div", { class: "acts", hidden: true }, resentNote, ...buttons.values());
  const show = (current, description) => {
    selection = current;
    queue = description;
    node.hidden = current === null;
    setText(resentNote, current?.state === "done" ? describeResent(current.matches) : "");
    resentNote.hidden = resentNote.textContent === "";
    for (const [action, button] of buttons) {
      const label = current !== null && ACTIONS[current.state].includes(action) ? labelOf(action, current) : null;
      button.hidden = label === null;
      button.disabled = current?.isRunning === true;
      setText(button, label ?? "");
    }
  };
  return { node, show };
}

/** A list shows that a job is a workflow only while it waits. Returns null if none does. */
function describeWorkflows(jobs) {
  const { length } = jobs.filter(({ wait, call }) => wait !== undefined || call !== undefined);
  return length === 0 ? null : `This ends ${formatNumberOf(length, "half-finished workflow")}.`;
}

/** Returns null if none of the letters holds messages. */
function describeTakers(letters) {
  const { length } = letters.filter((letter) => takenMessagesNoteOf(letter) !== "");
  if (length === 0) return null;
  return `This also deletes the later messages that ${formatCount(length)} of these jobs had taken, which are among their steps.`;
}

/** Returns null if the action would apply to no job. */
function labelOf(action, { count, matches }) {
  // Only the list shows how many jobs an action accepts, so that count has to wait for the dialog.
  if (matches === undefined) return action.select === undefined ? `${action.verb} all ${formatCount(count)}` : `${action.verb} all`;
  const { length } = acceptedBy(action, matches);
  return length === 0 ? null : `${action.verb} ${formatCount(length)} matching`;
}

function confirm({ name, queue, state, action: { verb, submitLabel, text, isDanger } }, title, notes, submit) {
  if (!isDanger) return openDialog({ title, content: [element("p", {}, text), ...notes], submitLabel: verb, submit });
  const fields = [element("p", {}, WORKFLOW_TEXT), keptCopiesNote(queue, { isCancel: state !== "dead" }), ...notes];
  return confirmByName({ title, name, noun: "queue", consequence: text, fields, submitLabel, submit });
}

/** Returns the checkbox of an action that can take children along, and otherwise null. */
function offerChildren({ withChildren }, { isChecked }) {
  if (withChildren === undefined) return null;
  const input = element("input", { type: "checkbox", checked: isChecked });
  return { input, node: checkboxRow(input, "Also redrive their dead children") };
}

/** The choice is final, because after a failure the dialog's button goes on with the same action. */
function takesChildren(offer) {
  if (offer === null) return false;
  offer.input.disabled = true;
  return offer.input.checked;
}

function confirmAll(request, count) {
  const { name, queue, action, noun, onChanged } = request;
  const warning = action.isDanger && takenMessagesWarning(queue);
  const note = element("p", {}, `The queue has ${formatNumberOf(count, noun)}. Any job that dies before you confirm is included.`);
  const offer = offerChildren(action, { isChecked: true });
  const progress = element("p", { class: "list-status" });
  const run = action.makeRunForAll(name, progress);
  confirm(request, `${action.verb} all ${noun}s`, [warning, note, offer?.node, progress], async ({ isInDoubt }) => {
    await run({ withChildren: offer?.input.checked === true, isInDoubt });
    await onChanged([]);
  });
}

/** A group or a search may cover more causes than its first rows show. */
function listErrors(letters) {
  const counts = countLines(letters, LISTED_ERRORS_MAX);
  const lines = counts.slice(0, LISTED_ERRORS_MAX).map(({ line, count }) => `${formatCount(count)} × ${line}`);
  if (counts.length > lines.length) lines.push(`and ${formatNumberOf(counts.length - lines.length, "other error")}`);
  const items = lines.map((line) => element("li", { class: "job-error", title: line }, line));
  return element("ul", { class: "error-counts" }, items);
}

function confirmEach(request, candidates) {
  const { action, noun } = request;
  const jobs = acceptedBy(action, candidates);
  const leftCount = candidates.length - jobs.length;
  const left = leftCount > 0 && `${formatNumberOf(leftCount, "job")} ${action.left}`;
  if (jobs.length === 0) {
    showToast(left ? `Nothing to ${action.verb.toLowerCase()}: the tab has only ${left}.` : `No ${noun} is left.`);
    return;
  }
  // Taking children along goes letter by letter, so it is preset only if a letter has died in a step or a call.
  const offer = offerChildren(action, { isChecked: jobs.some(({ failedStep }) => failedStep !== undefined) });
  const progress = element("p", { class: "list-status" }, IN_PARTS_TEXT);
  const notes = [left && element("p", {}, `This leaves ${left}.`), offer?.node, progress];
  if (request.isPartial) notes.unshift(element("p", {}, `Not every ${noun} has been looked at. Any matches among the others are left.`));
  if (request.state === "dead") notes.unshift(listErrors(jobs));
  const warning = (action.keepsOrder && request.orderWarning?.()) || action.warningFor?.(jobs);
  if (action === CANCEL) notes.unshift(takenMessagesWarning(request.queue));
  if (warning) notes.unshift(element("p", { class: "warning" }, warning));
  const startRun = async () => {
    const skipped = (await action.findSkipped?.(request.name, jobs)) ?? new Set();
    const chosen = jobs.filter(({ ref }) => !skipped.has(ref));
    const variant = takesChildren(offer) ? action.withChildren(action) : action;
    return makeRun({ ...request, action: variant }, chosen, {
      dialog,
      progress,
      left: skipped.size > 0 ? describeSkippedLetters(skipped.size) : left,
    });
  };
  let run = null;
  const dialog = confirm(request, `${action.verb} ${formatNumberOf(jobs.length, noun)}`, notes, async () => {
    run ??= await startRun();
    return run();
  });
}
