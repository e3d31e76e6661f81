/** The part of a rerun's dialog that says which steps run again, or lets the user choose that. */
import { holdDialogFor } from "../../dialogs.js";
import { checkboxRow, element, field } from "../../dom.js";
import { formatCount } from "../../format.js";
import { errorMessage } from "../../requests.js";
import { previewRerun } from "../api.js";
import { invalidSignalNameOf } from "../invalid-signal.js";

const REPEAT_TEXT = "They repeat their effects under a new first reference, so a repeated charge charges again.";
const UNSTORED_TEXT = "Whatever it has done outside them runs again under a new first reference, so a repeated charge charges again.";
const CALL_TEXT =
  "A repeated call sends its children again, and those that still run are cancelled. " +
  "A child with an id of yours may be dropped as a duplicate of the old one, so edit that child instead.";
const UNDONE_TEXT =
  "If the job has undone any step, as with a refund, run it again from the earliest of those. A kept step still counts as done.";
const FORCE_TEXT = "This rerun forgets steps that came after a failure, and one of them may have undone a kept step.";

/** For a start that is chosen already. Returns `{ nodes, read() }`, where `read` returns the further members of the request. */
export function makeFixedStart(preview) {
  const { nodes, read } = makeConfirmation(preview);
  return { nodes: [finalFailureNote(preview), ...previewNodes(preview), ...nodes], read };
}

/**
 * Lets the user choose the step from which an edited job runs. After a final failure, nothing is preset, because only the user knows which
 * steps the job has undone. `ofStart` is the preview that keeps no step.
 *
 * Returns `{ nodes, offerFor(body), read() }`. Call `offerFor` with each body that the user chooses. `read` returns the members of the
 * request, and throws unless their preview is shown.
 */
export function makeStartChoice(name, letter, ofStart) {
  // Waits for messages are kept in any case, but the server still asks where a job with such steps starts.
  if (ofStart.repeated.length === 0)
    return { nodes: [], offerFor: () => {}, read: () => (ofStart.kept.length > 0 ? { keepSteps: true } : {}) };
  const box = element("div", { class: "rerun-preview", "aria-live": "polite" });
  let starts = [];
  const chosen = () => starts[choice.selectedIndex];
  // Null until the preview of the chosen start is shown.
  let confirmation = null;
  const showChosen = async () => {
    const start = chosen();
    confirmation = null;
    if (start === undefined) return box.replaceChildren();
    const [{ value: preview, reason }] = await Promise.allSettled([previewRerun(name, start.ref, { ...start.members, edit: true })]);
    if (start !== chosen()) return;
    if (preview === undefined) return box.replaceChildren(element("p", { class: "job-error" }, errorMessage(reason)));
    confirmation = makeConfirmation(preview);
    box.replaceChildren(...previewNodes(preview), ...confirmation.nodes);
  };
  const onchange = () => holdDialogFor(box, showChosen());
  const choice = element("select", { onchange });
  const offerFor = (body) => {
    starts = startsFor(body, letter, ofStart.repeated).map((start) => ({ ...start, ref: body.ref }));
    choice.replaceChildren(...starts.map(({ label }) => element("option", {}, label)));
    choice.selectedIndex = ofStart.finalFailures === undefined ? starts.findIndex(({ isPreset }) => isPreset) : -1;
    return onchange();
  };
  const read = () => {
    if (chosen() === undefined) throw new Error("Choose the step from which the job runs again.");
    if (confirmation === null) throw new Error("The steps that would run again are not listed yet. Wait for them, or choose another step.");
    return { ...chosen().members, ...confirmation.read() };
  };
  return { nodes: [finalFailureNote(ofStart), field("Run again from", choice), box], offerFor, read };
}

/** Returns `{ label, members, isPreset }` for each start. The first one that is preset counts. */
function startsFor(body, letter, steps) {
  // A child's death and an invalid signal are stored, so a job that keeps all its steps would die of them again.
  const isStoredFailure = ({ kind, name }) =>
    (kind === "call" && name === letter.failedStep) || (kind === "wait" && name === invalidSignalNameOf(letter));
  const hasStoredFailure = steps.some(isStoredFailure);
  const keepingAll = hasStoredFailure ? "after all stored steps, keeping their failure" : "where it died, keeping all stored steps";
  return [
    ...(body.isMessage ? [{ label: "where it got this message", members: {}, isPreset: true }] : []),
    { label: keepingAll, members: { keepSteps: true }, isPreset: !hasStoredFailure },
    ...steps.map((step) => ({ label: `${step.kind} ${step.name}`, members: { from: step.name }, isPreset: isStoredFailure(step) })),
  ];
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
