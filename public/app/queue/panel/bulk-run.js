/** Applies an action of `bulk-actions.js` in batches or job by job, for as long as its dialog is open. */
import { showToast } from "../../dialogs.js";
import { setText } from "../../dom.js";
import { formatCount, formatNumberOf } from "../../format.js";
import { mayHaveTakenEffect } from "../../lost-responses.js";
import { mapLimited } from "../../map-limited.js";
import { waitingOutLimits } from "../../requests.js";

const BATCH_JOBS_MIN = 3;
const BATCH_JOBS_MAX = 1000;

/** Returns lists of jobs. Those of one list must be taken in turn. */
function lanesOf({ keepsOrder }, jobs) {
  const lanes = new Map();
  for (const job of jobs) {
    const lane = keepsOrder ? (job.key ?? job.key_b64 ?? job) : job;
    if (!lanes.has(lane)) lanes.set(lane, []);
    lanes.get(lane).push(job);
  }
  return [...lanes.values()];
}

/**
 * Returns the dialog's `submit`. After a failure, a further call goes on with the remaining jobs. `left` names any that the action leaves.
 * A job is in doubt from a request that may have changed it, until a repeat changes it or the action's `wasApplied` decides.
 */
export function makeRun({ name, action, noun, onChanged }, chosenJobs, { dialog, progress, left }) {
  const jobs = action.narrow?.(chosenJobs) ?? chosenJobs;
  const remaining = new Set(jobs);
  const inDoubt = new Set();
  let changedCount = 0;

  const report = () => {
    const movedCount = jobs.length - remaining.size - changedCount;
    const sentences = [
      (changedCount > 0 || inDoubt.size === 0) &&
        `${action.done} ${formatNumberOf(changedCount, noun)}${action.describeOthers?.() ?? ""}${left ? `, and left ${left}` : ""}.`,
      movedCount > 0 && `${formatCount(movedCount)} ${action.unchanged ?? "had moved on"}.`,
      inDoubt.size > 0 && `${formatCount(inDoubt.size)} may be done.${dialog.open ? " Confirm again to find out." : ""}`,
      remaining.size > inDoubt.size && `${formatCount(remaining.size - inDoubt.size)} not done.`,
    ];
    return sentences.filter(Boolean).join(" ");
  };
  const noteDone = (job, isChanged) => {
    if (isChanged) changedCount += 1;
    remaining.delete(job);
    inDoubt.delete(job);
    setText(progress, `${formatCount(jobs.length - remaining.size)} of ${formatCount(jobs.length)} done`);
  };
  const noteUnchanged = async (job) => noteDone(job, inDoubt.has(job) && (await action.wasApplied(name, job)));
  const notingDoubt = (sentJobs, request) =>
    request.catch((error) => {
      if (mayHaveTakenEffect(error)) for (const job of sentJobs) inDoubt.add(job);
      throw error;
    });
  const applyTo = async (job) => {
    if (!dialog.open) return;
    if (await notingDoubt([job], action.apply(name, job))) noteDone(job, true);
    else await noteUnchanged(job);
  };
  const applyInBatches = async () => {
    while (action.applyToBatch !== undefined && remaining.size >= BATCH_JOBS_MIN && dialog.open) {
      const batch = [...remaining].slice(0, BATCH_JOBS_MAX);
      const responses = await notingDoubt(batch, action.applyToBatch(name, batch));
      const outcomes = responses.map((response, at) => ({ ...response, job: batch[at] }));
      for (const { job, mayHaveChanged } of outcomes) if (mayHaveChanged) inDoubt.add(job);
      if (outcomes.every(({ status }) => status === "alone")) return;
      for (const { job, status } of outcomes) if (status === "changed") noteDone(job, true);
      for (const { job, status } of outcomes) if (status === "unchanged") await noteUnchanged(job);
    }
  };
  return async () => {
    let failure = null;
    const applyToLane = async (lane) => {
      try {
        for (const job of lane) {
          if (failure !== null) return;
          await waitingOutLimits(() => applyTo(job));
        }
      } catch (error) {
        failure = error;
      }
    };
    const applyToRemaining = async () => {
      await waitingOutLimits(applyInBatches).catch((error) => {
        failure = error;
      });
      await mapLimited(lanesOf(action, remaining), applyToLane);
    };
    await (action.withholding && remaining.size > 1 ? action.withholding(name, [...remaining], applyToRemaining) : applyToRemaining());
    if (failure !== null) setText(progress, report());
    await onChanged(jobs.filter((job) => !remaining.has(job)));
    if (failure !== null && dialog.open) throw failure;
    (action.showReport ?? showToast)(report());
  };
}
