/** The dialogs that replace a dead job with a new one: from a step of its timeline, or with an edited body. */
import { holdDialogFor, openDialog, showToast } from "../../dialogs.js";
import { checkboxRow, element, field } from "../../dom.js";
import { formatCount, formatNumberOf } from "../../format.js";
import { errorMessage } from "../../requests.js";
import { queueHref } from "../../routes.js";
import { findJob, previewRerun, rerunJob } from "../api.js";
import { errorLineOf, nameOf } from "../job/job-facts.js";
import { findLateRedriveReason } from "../job/job-parent.js";
import { takenOverWarning } from "../job/taken-over-id.js";
import { makeBodyEditor } from "./body-editor.js";

const PAYLOAD_TEXT = "The body is a payload, which cannot be edited here. Redrive the job, or send a corrected file from a client.";
const REPLACE_TEXT = "A new job replaces this dead letter. A client that waits for this job's result gets that of the new one.";
const REPEAT_TEXT = "They repeat their effects under a new first reference, so a repeated charge charges again.";
const UNSTORED_TEXT = "Whatever it has done outside them runs again under a new first reference, so a repeated charge charges again.";
const CALL_TEXT =
  "A repeated call sends its children again, and those that still run are cancelled. " +
  "A child with an id of yours may be dropped as a duplicate of the old one, so edit that child instead.";
const UNDONE_TEXT =
  "If the job has undone any step, as with a refund, run it again from the earliest of those. A kept step still counts as done.";
const FORCE_TEXT = "This rerun forgets steps that came after a failure, and one of them may have undone a kept step.";
const MESSAGE_REMEDY = "To correct one of those, pass its reference and the new body to pico queue rerun.";
const CHILD_TEXT = "This job is a child. If its parent is dead too, redrive the parent afterwards, so that it gets the new result.";

/** `from` is the name of a step. Rejects if the job cannot be rerun from there. Opens nothing once `signal` aborts. */
export async function openRerunDialog(name, listed, { from, onReplaced, signal }) {
  const { letter, preview, parentNote } = await prepare(name, listed, from, signal);
  if (isUnwanted(signal)) return;
  const confirmation = makeConfirmation(preview);
  const content = [
    ...takenOverWarning(letter),
    element("p", {}, REPLACE_TEXT),
    finalFailureNote(preview),
    ...previewNodes(preview),
    ...confirmation.nodes,
    parentNote,
  ];
  const submit = () => replace(name, letter, { from, ...confirmation.read() }, onReplaced);
  openDialog({ title: `Rerun job ${nameOf(letter)}`, content, submitLabel: "Rerun", isDanger: true, submit });
}

/** `listed` is the letter as its row shows it, perhaps without a body. Rejects if it cannot be edited. Opens nothing once `signal` aborts. */
export async function openEditDialog(name, listed, onReplaced, signal) {
  const { letter, preview, parentNote } = await prepare(name, listed, undefined, signal);
  if (letter.payload !== undefined) throw new Error(PAYLOAD_TEXT);
  const editor = makeBodyEditor(letter);
  const ownBody = makeOwnBodyConfirmation(preview);
  const start = await makeStartChoice(name, letter, preview);
  if (isUnwanted(signal)) return;
  const content = [
    ...takenOverWarning(letter),
    element("p", { class: "job-error" }, errorLineOf(letter)),
    element("fieldset", { class: "body-editor" }, editor.nodes),
    ...ownBody.nodes,
    ...start.nodes,
    element("p", { class: "hint" }, REPLACE_TEXT),
    parentNote,
  ];
  const submit = () => replace(name, letter, { ...ownBody.read(), ...start.read(), ...editor.read() }, onReplaced);
  openDialog({
    title: `Edit job ${nameOf(letter)}`,
    subject: letter.ref,
    content,
    submitLabel: "Replace the letter",
    isDanger: true,
    submit,
  });
}

async function prepare(name, listed, from, signal) {
  const letter = await findJob(name, listed.ref, signal);
  requireSameDeath(listed, letter);
  const [preview, lateReason] = await Promise.all([previewRerun(name, letter.ref, { from }, signal), findLateRedriveReason(name, letter)]);
  if (lateReason !== null) return { letter, preview, parentNote: element("p", { class: "warning" }, lateReason) };
  return { letter, preview, parentNote: letter.parent !== undefined && element("p", { class: "hint" }, CHILD_TEXT) };
}

/** The user may have left, or clicked again, during the lookups. */
function isUnwanted(signal) {
  return signal.aborted || document.querySelector("dialog[open]") !== null;
}

/** A job that has run since may have more steps than the user was shown. */
function requireSameDeath(shown, job) {
  if (job.state === "dead" && job.deadAt === shown.deadAt) return;
  throw new Error("The job has been redriven, replaced or discarded meanwhile, so nothing was sent.");
}

async function replace(name, letter, request, onReplaced) {
  const job = await findJob(name, letter.ref);
  // If the response to an earlier confirmation was lost, the server returns the same new job. It refuses any other request.
  if (job.replacedBy === undefined) requireSameDeath(letter, job);
  const ref = await rerunJob(name, letter.ref, request);
  showToast(["A new job has replaced the letter. ", element("a", { href: queueHref(name, { job: ref }) }, "Show it")]);
  await onReplaced();
}

/**
 * Lets the user choose the step from which an edited job runs. At first, all stored steps are kept. After a final failure, nothing is
 * chosen, because only the user knows which steps the job has undone. `ofStart` is the preview that keeps no step.
 *
 * Returns `{ nodes, read() }`. `read` returns the members of the request, and throws unless their preview is shown.
 */
async function makeStartChoice(name, letter, ofStart) {
  // Waits for messages are kept in any case, but the server still asks where a job with such steps starts.
  if (ofStart.repeated.length === 0) return { nodes: [], read: () => (ofStart.kept.length > 0 ? { keepSteps: true } : {}) };
  const steps = ofStart.repeated;
  const starts = [{ keepSteps: true }, ...steps.map((step) => ({ from: step.name }))];
  const box = element("div", { class: "rerun-preview", "aria-live": "polite" });
  const chosen = () => starts[choice.selectedIndex];
  // Null until the preview of the chosen start is shown.
  let confirmation = null;
  const showChosen = async () => {
    const start = chosen();
    confirmation = null;
    const [{ value: preview, reason }] = await Promise.allSettled([previewRerun(name, letter.ref, start)]);
    if (start !== chosen()) return;
    if (preview === undefined) return box.replaceChildren(element("p", { class: "job-error" }, errorMessage(reason)));
    confirmation = makeConfirmation(preview);
    box.replaceChildren(...previewNodes(preview), ...confirmation.nodes);
  };
  const options = steps.map((step) => element("option", {}, `${step.kind} ${step.name}`));
  const onchange = () => holdDialogFor(box, showChosen());
  const choice = element("select", { onchange }, element("option", {}, "where it died, keeping all stored steps"), options);
  if (ofStart.finalFailures === undefined) await showChosen();
  else choice.selectedIndex = -1;
  const read = () => {
    if (chosen() === undefined) throw new Error("Choose the step from which the job runs again.");
    if (confirmation === null) throw new Error("The steps that would run again are not listed yet. Wait for them, or choose another step.");
    return { ...chosen(), ...confirmation.read() };
  };
  return { nodes: [finalFailureNote(ofStart), field("Run again from", choice), box], read };
}

/** Returns `{ nodes, read() }` for a rerun that may need `force`. `read` returns that member of the request, and throws unless it is confirmed. */
function makeConfirmation({ needsForce = false }) {
  if (!needsForce) return { nodes: [], read: () => ({}) };
  const checkbox = element("input", { type: "checkbox" });
  const read = () => {
    if (!checkbox.checked) throw new Error("Start at the earliest step that the job has undone, and confirm that no kept step is undone.");
    return { force: true };
  };
  return {
    nodes: [element("p", { class: "warning" }, FORCE_TEXT), checkboxRow(checkbox, "The job has undone none of the kept steps")],
    read,
  };
}

/** Like `makeConfirmation`, for a new body of a job that has taken messages. */
function makeOwnBodyConfirmation({ takenMessages }) {
  if (takenMessages === undefined) return { nodes: [], read: () => ({}) };
  const checkbox = element("input", { type: "checkbox" });
  const read = () => {
    if (!checkbox.checked) throw new Error("Confirm that the correction is meant for the job's own body, and not for a later message.");
    return { force: true };
  };
  const warning = `The job has taken ${formatNumberOf(takenMessages, "later message")}, and this edit changes none. ${MESSAGE_REMEDY}`;
  return { nodes: [element("p", { class: "warning" }, warning), checkboxRow(checkbox, "Replace only the job's own body")], read };
}

function finalFailureNote({ finalFailures: [failure] = [] }) {
  if (failure === undefined) return false;
  return element("p", { class: "warning" }, `The failure of the ${failure.kind} "${failure.name}" is final. ${UNDONE_TEXT}`);
}

function previewNodes({ kept, repeated, finalFailures, needsForce = false }) {
  const mayHaveUndoneSteps = finalFailures !== undefined || needsForce;
  const keptList = mayHaveUndoneSteps && kept.length > 0 ? [stepList("Steps that are kept", kept)] : [];
  if (repeated.length === 0)
    return [element("p", {}, "The new job keeps all the stored steps."), ...keptList, element("p", { class: "warning" }, UNSTORED_TEXT)];
  return [
    element("p", {}, `The new job keeps ${formatCount(kept.length)} of the stored steps.`),
    ...keptList,
    element("p", {}, "These are discarded, and run again:"),
    stepList("Steps that run again", repeated),
    element("p", { class: "warning" }, REPEAT_TEXT, repeated.some(({ kind }) => kind === "call") && ` ${CALL_TEXT}`),
  ];
}

function stepList(label, steps) {
  const items = steps.map(({ kind, name }) => element("li", {}, `${kind} `, element("strong", {}, name)));
  return element("ul", { class: "recovery-list", "aria-label": label, tabindex: "0" }, items);
}
