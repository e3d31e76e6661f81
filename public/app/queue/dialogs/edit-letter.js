/**
 * Replaces a dead letter with a new job that has an edited body. That takes two requests. The send comes first, so a failure between
 * them loses nothing. The new job's id follows from the letter, so the queue drops a repeat, even one from another tab.
 */
import { openDialog, showToast } from "../../dialogs.js";
import { element } from "../../dom.js";
import { errorMessage, RequestError } from "../../requests.js";
import { queueHref } from "../../routes.js";
import { changeJob, findJob } from "../api.js";
import { errorLineOf, headerOf } from "../row/job-facts.js";
import { COPY_TEXT, GENERATED_ID_PREFIX, sendAgain } from "../sending.js";
import { makeBodyEditor } from "./body-editor.js";

const MOVED_ON = "The job has been redriven or discarded meanwhile, so nothing was sent.";
const PAYLOAD_TEXT = "The body is a payload, which cannot be edited here. Redrive the job, or send a corrected file from a client.";
const CHILD_TEXT = "This job is a child. Its parent does not get the new job's result. For that, redrive the job instead.";
const ATTEMPTS_MAX = 1_000_000;

/** `listed` is the letter as its row shows it, perhaps without a body. Rejects if it cannot be edited. */
export async function openEditDialog(name, listed, onReplaced) {
  const letter = await findSameLetter(name, listed);
  if (letter.payload !== undefined) throw new Error(PAYLOAD_TEXT);
  // The user may have clicked again during that lookup.
  if (document.querySelector("dialog[open]") !== null) return;
  const editor = makeBodyEditor(letter);
  /** It is disabled once a job may have been stored, because the queue would drop a further edit as a repeat. */
  const fields = element("fieldset", { class: "body-editor" }, editor.nodes);
  let sentRef = null;

  const send = async () => {
    const body = editor.read();
    const isRepeat = fields.disabled;
    await findSameLetter(name, letter);
    fields.disabled = true;
    try {
      sentRef = await sendAgain(name, copyOf(letter, body), `${GENERATED_ID_PREFIX}${letter.ref}-${letter.deadAt}`);
    } catch (error) {
      if (!isRepeat && error instanceof RequestError && error.status < 500) fields.disabled = false;
      throw error;
    }
    // If this lookup fails, one copy is stored all the same.
    const [{ value: sent }] = await Promise.allSettled([findJob(name, sentRef)]);
    if (sent?.duplicateOf === undefined) return;
    sentRef = sent.duplicateOf;
    if (!isRepeat)
      throw new Error(`This letter was already sent as ${sentRef}, so this edit was dropped. Confirm again to only discard the letter.`);
  };
  const discard = async () => {
    try {
      return await changeJob(name, letter, "cancel");
    } catch (error) {
      const problem = `The new job is sent, but discarding the letter failed: ${errorMessage(error)}`;
      throw new Error(`${problem}. Confirm again to only discard it.`, { cause: error });
    }
  };
  const submit = async () => {
    if (sentRef === null) await send();
    const { changed } = await discard();
    const fate = changed ? "and the letter is discarded" : "but the letter had already been redriven or discarded";
    showToast([`The new job is sent, ${fate}. `, element("a", { href: queueHref(name, { job: sentRef }) }, "Show it")]);
    await onReplaced();
  };
  const content = [
    element("p", { class: "job-error" }, errorLineOf(letter)),
    fields,
    element("p", { class: "hint" }, `A new job is sent with this body. ${COPY_TEXT}`),
    element("p", {}, "The dead letter is then permanently discarded, with its steps and any unfinished children."),
    letter.parent !== undefined && element("p", { class: "warning" }, CHILD_TEXT),
  ];
  openDialog({ title: "Edit and send again", content, submitLabel: "Replace the letter", isDanger: true, submit });
}

async function findSameLetter(name, { ref, deadAt }) {
  const job = await findJob(name, ref);
  if (job.state !== "dead" || job.deadAt !== deadAt) throw new Error(MOVED_ON);
  return job;
}

function copyOf(letter, body) {
  const { key, key_b64, headers = [], priority } = letter;
  // An invalid header may be the reason why the job has died.
  const attemptsMax = Number(headerOf(letter, "pico-attempts-max"));
  const isValid = Number.isInteger(attemptsMax) && attemptsMax >= 1 && attemptsMax <= ATTEMPTS_MAX;
  return {
    ...body,
    key,
    key_b64,
    headers,
    priority,
    hasOutput: headerOf(letter, "pico-output") === "true",
    ...(isValid && { attemptsMax }),
  };
}
