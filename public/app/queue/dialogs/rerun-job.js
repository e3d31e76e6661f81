/** The dialogs that replace a dead job with a new one: from a step of its timeline, or with an edited body or message. */
import { openDialog, showToast } from "../../dialogs.js";
import { element } from "../../dom.js";
import { queueHref } from "../../routes.js";
import { findJob, previewRerun, rerunJob } from "../api.js";
import { errorLineOf, nameOf } from "../job/job-facts.js";
import { findLateRedriveReason } from "../job/job-parent.js";
import { takenOverWarning } from "../job/taken-over-id.js";
import { listBodies, makeBodyChoice, PAYLOAD_TEXT } from "./rerun-body.js";
import { makeFixedStart, makeStartChoice } from "./rerun-start.js";

const REPLACE_TEXT = "A new job replaces this dead letter. A client that waits for this job's result gets that of the new one.";
const CHILD_TEXT = "This job is a child. If its parent is dead too, redrive the parent afterwards, so that it gets the new result.";

/** `from` is the name of a step. Rejects if the job cannot be rerun from there. Opens nothing once `signal` aborts. */
export async function openRerunDialog(name, listed, { from, onReplaced, signal }) {
  const { letter, preview, bodies, parentNote } = await prepare(name, listed, from, signal);
  if (isUnwanted(signal)) return;
  const start = makeFixedStart(preview);
  const body = bodies.length === 0 ? null : makeBodyChoice(bodies, { attributes: { rows: "4" } });
  const content = [...takenOverWarning(letter), element("p", {}, REPLACE_TEXT), ...start.nodes, ...(body?.nodes ?? []), parentNote];
  const submit = ({ isChanged }) => {
    const request = { from, ...start.read() };
    // A body that is sent counts as an edit, and loses its sender's subject.
    if (body === null || !isChanged(body.area())) return replace(name, letter, { ref: letter.ref, request }, onReplaced);
    return replace(name, letter, { ref: body.chosen().ref, request: { ...request, ...body.read() } }, onReplaced);
  };
  openDialog({ title: `Rerun job ${nameOf(letter)}`, subject: letter.ref, content, submitLabel: "Rerun", isDanger: true, submit });
}

/** `listed` is the letter as its row shows it, perhaps without a body. Rejects if it cannot be edited. Opens nothing once `signal` aborts. */
export async function openEditDialog(name, listed, onReplaced, signal) {
  const { letter, preview, bodies, parentNote } = await prepare(name, listed, undefined, signal);
  if (bodies.length === 0) throw new Error(PAYLOAD_TEXT);
  const start = makeStartChoice(name, letter, preview);
  const body = makeBodyChoice(bodies, { onChoose: start.offerFor });
  await start.offerFor(body.chosen());
  if (isUnwanted(signal)) return;
  const content = [
    ...takenOverWarning(letter),
    element("p", { class: "job-error" }, errorLineOf(letter)),
    ...body.nodes,
    ...start.nodes,
    element("p", { class: "hint" }, REPLACE_TEXT),
    parentNote,
  ];
  const submit = () => replace(name, letter, { ref: body.chosen().ref, request: { ...start.read(), ...body.read() } }, onReplaced);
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
  const bodies = await listBodies(name, letter, preview, signal);
  if (lateReason !== null) return { letter, preview, bodies, parentNote: element("p", { class: "warning" }, lateReason) };
  return { letter, preview, bodies, parentNote: letter.parent !== undefined && element("p", { class: "hint" }, CHILD_TEXT) };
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

/** `ref` is that of the letter, or of the message that the request corrects. */
async function replace(name, letter, { ref, request }, onReplaced) {
  const job = await findJob(name, letter.ref);
  // If the response to an earlier confirmation was lost, the server returns the same new job. It refuses any other request.
  if (job.replacedBy === undefined) requireSameDeath(letter, job);
  const newRef = await rerunJob(name, ref, request);
  showToast(["A new job has replaced the letter. ", element("a", { href: queueHref(name, { job: newRef }) }, "Show it")]);
  await onReplaced();
}
