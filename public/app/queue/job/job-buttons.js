/** The buttons that act on one job, in its row and on its page. */
import { REQUESTS } from "../../auth/permissions.js";
import { showToast } from "../../dialogs.js";
import { element, renderWhenChanged } from "../../dom.js";
import { errorMessage } from "../../requests.js";
import { actionButton } from "../action-button.js";
import { changeJob, findJob, redriveJob, timeOutWait } from "../api.js";
import { openCancelDialog, showChange } from "../dialogs/cancel-job.js";
import { confirmRedrive, lateRedriveWarning } from "../dialogs/redrive-child.js";
import { showRedriveReport } from "../dialogs/redrive-report.js";
import { openEditDialog } from "../dialogs/rerun-job.js";
import { confirmRunWithInvalidSignal, openEarlySignalDialog, openReplaceSignalDialog, openSignalDialog } from "../dialogs/send-signal.js";
import { findInvalidSignal, hasFailedOnSignal } from "../invalid-signal.js";
import { canSendAgain, openSendAgainDialog } from "../sending.js";
import { nameOf } from "./job-facts.js";
import { findLateRedriveReason } from "./job-parent.js";
import { confirmTimeout, waitsForMessage, waitsForSignal } from "./job-wait.js";
import { TAKEN_OVER_TEXT, takenOverWarning } from "./taken-over-id.js";

const RETRY_LABELS = { delayed: "Run now", dead: "Redrive" };

/**
 * `onChanged` gets the jobs that a button has acted on. `currentSignal` returns a signal that aborts when the user leaves the buttons' page,
 * so that a dialog which needs a lookup does not open over another. A row offers a signal only to a job that waits for one, because most
 * jobs never do. Returns `{ node, show(job, queue) }`.
 */
export function makeJobButtons(name, onChanged, currentSignal, { isOnPage = false } = {}) {
  let job;
  let queue;
  const node = element("div", { class: "acts" });
  const refresh = () => onChanged([job]);
  const showFailure = (failure) => showToast(errorMessage(failure));
  const openAfterLookup = (open) => {
    const signal = currentSignal();
    open(name, job, refresh, signal).catch((failure) => signal.aborted || showFailure(failure));
  };
  const retryListed = async (listed) => {
    if (listed.state === "dead") await redrive(name, listed);
    else showChange(listed, await changeJob(name, listed, "retry"), "The job is ready");
    await refresh();
  };
  const retryOrAsk = async (listed) => {
    const signal = currentSignal();
    const invalid = await findInvalidSignal(name, listed);
    // The id may have been taken over since the job was shown.
    const current = listed.state === "dead" ? await findJob(name, listed.ref) : listed;
    const lateReason = current.state === "dead" ? await findLateRedriveReason(name, current) : null;
    const warnings = [...takenOverWarning(current), ...lateRedriveWarning(lateReason)];
    if (invalid === null && warnings.length === 0) return retryListed(listed);
    if (signal.aborted) {
      const reason = lateReason ?? (current.isIdTakenOver === true ? TAKEN_OVER_TEXT : "It still has an invalid signal.");
      throw new Error(`Job ${nameOf(listed)} was left as it is. ${reason}`);
    }
    // The user may have clicked again during those lookups.
    if (document.querySelector("dialog[open]") !== null) return;
    if (invalid === null) confirmRedrive(current, warnings, () => retryListed(listed));
    else confirmRunWithInvalidSignal(invalid.name, RETRY_LABELS[listed.state], () => retryListed(listed), warnings);
  };
  const retry = () => retryOrAsk(job).catch(showFailure);
  const timeOut = () => {
    // The job may get its signal, and reach its next wait, while the dialog is open.
    const shown = job;
    confirmTimeout(shown.wait, async ({ isInDoubt }) => {
      const isTimedOut = await timeOutWait(name, shown.ref, shown.wait.name);
      if (!isTimedOut && !isInDoubt) throw new Error("the job is no longer in this wait, so nothing was changed");
      showToast(isTimedOut ? "The wait has timed out" : "The wait is over. The job's timeline shows how it has ended");
      await refresh();
    });
  };
  const makeButtons = () => {
    if (job.state === "done") {
      const onclick = () => openSendAgainDialog(name, job, refresh);
      return canSendAgain(job) ? [actionButton("Send again", REQUESTS.sendJob, onclick)] : [];
    }
    const verb = job.state === "dead" ? "Discard" : "Cancel";
    const cancel = () => openCancelDialog(name, job, queue, refresh);
    const edit = () => openAfterLookup(openEditDialog);
    if (waitsForSignal(job) || waitsForMessage(job)) {
      const send = () => openSignalDialog(name, job, refresh);
      return [
        waitsForSignal(job) && actionButton("Send signal", REQUESTS.signalJob, send),
        actionButton("Time out the wait", REQUESTS.timeOutWait, timeOut),
        actionButton(verb, REQUESTS.cancelJob, cancel),
      ].filter(Boolean);
    }
    const replaceSignal = () => openAfterLookup(openReplaceSignalDialog);
    const sendEarly = () => openEarlySignalDialog(name, job, refresh);
    const takesEarlySignal = isOnPage && job.state !== "dead" && !canReplaceSignal(job) && !mayBeMessage(job, queue);
    return [
      takesEarlySignal && actionButton("Send signal", REQUESTS.signalJob, sendEarly),
      canReplaceSignal(job) && actionButton("Replace signal", REQUESTS.signalJob, replaceSignal),
      canRetry(job) && actionButton(RETRY_LABELS[job.state], job.state === "dead" ? REQUESTS.redriveJob : REQUESTS.retryJob, retry),
      job.state === "dead" && actionButton("Edit", REQUESTS.rerunJob, edit),
      actionButton(verb, REQUESTS.cancelJob, cancel),
    ].filter(Boolean);
  };
  const show = (current, description) => {
    job = current;
    queue = description;
    const offers = [job.state, job.wait?.type === "wait" && job.wait.name, canRetry(job), canSendAgain(job), canReplaceSignal(job)];
    renderWhenChanged(node, [...offers, isOnPage && mayBeMessage(job, queue)], makeButtons);
  };
  return { node, show };
}

async function redrive(name, letter) {
  const result = await redriveJob(name, letter);
  if (result.redriven > 0) showRedriveReport(result);
  else showChange(letter, { changed: false, previousState: result.previousState });
}

/** A retry does not end a call, and would fire a timeout that races with it. */
function canRetry({ state, call }) {
  return state === "dead" || (state === "delayed" && call === undefined);
}

/** A job with a signal is never taken as a message, and would hold up the messages behind it. */
function mayBeMessage(job, { ordered }) {
  const hasKey = (job.key ?? job.key_b64 ?? null) !== null;
  return ordered && hasKey && job.state !== "leased" && job.wait === undefined && job.call === undefined;
}

function canReplaceSignal(job) {
  return job.state !== "leased" && hasFailedOnSignal(job);
}
