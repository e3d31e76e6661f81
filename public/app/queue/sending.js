/** Sends a new job, or a finished one again. */
import { holdDialogFor, openDialog, showToast } from "../dialogs.js";
import { checkboxRow, choiceRow, element, field, setText, textInput } from "../dom.js";
import { findJsonProblem } from "../json-problem.js";
import { queueHref } from "../routes.js";
import { typedText } from "../typed-values.js";
import { findJob, sendJob } from "./api.js";
import { headerOf, ownIdOf } from "./job/job-facts.js";
import { TAKEN_OVER_TEXT } from "./job/taken-over-id.js";
import { isStillStored, NOT_STORED_TEXT } from "./still-stored.js";

const COPY_TEXT =
  "It gets the same id, key, priority and headers, except pico-* headers such as a subject, schedule or file name. " +
  "It runs from the start, without its old delay and any messages or signals that it got, and no other reader of the source gets it.";
export const SEND_AGAIN_TEXT = `A new job is sent with the same body. ${COPY_TEXT}`;
/** The server knows this prefix, and lets such an id outlast its job's death. */
const GENERATED_ID_PREFIX = "pico-dashboard-";
/** SQS consumers tell messages apart by this header. */
const SQS_ID_HEADER = "sqs:id";
const SENT_TEXT = "The job is sent.";
const PRIORITY_MAX = 100;
export const BODY_FORMATS = [
  ["json", "JSON"],
  ["text", "Text"],
];

/** A browser repeats a request whose connection breaks, and a user one that times out. With an id, the queue drops the second job. */
export function newJobId() {
  const [random] = crypto.getRandomValues(new BigUint64Array(1));
  return GENERATED_ID_PREFIX + random.toString(36);
}

export function canSendAgain({ state, outcome, body, body_b64: encoded, payload, movedTo, duplicateOf }) {
  // The body of a job with a payload is only a claim check.
  const hasOwnBody = payload === undefined && (body ?? encoded) !== undefined;
  const isWorkElsewhere = movedTo !== undefined || duplicateOf !== undefined || outcome === "duplicate" || outcome === "taken";
  return state === "done" && hasOwnBody && !isWorkElsewhere;
}

/**
 * The new job takes over the id that the sender gave, or else gets `generatedId`. Returns `{ ref, isIdTaken }`. If the id is taken, nothing
 * was sent, and `ref` is the newer job that has it.
 */
export async function sendAgain(name, job, generatedId) {
  const { ref, body, body_b64, key, key_b64, headers, priority, hasOutput } = job;
  // The id of a finished job from SQS is its `MessageId`, which no sender has given.
  const ownId = headerOf(job, SQS_ID_HEADER) === undefined ? ownIdOf(job) : undefined;
  const ownHeaders = headers.filter((header) => !header.name.startsWith("pico-") && header.name !== SQS_ID_HEADER);
  const sent = await sendJob(name, {
    body,
    body_b64,
    key,
    key_b64,
    headers: ownHeaders,
    ...(ownId ? { id: ownId, resends: ref } : { id: generatedId }),
    priority,
    private: true,
    ...(hasOutput && { output: true }),
  });
  return { ref: sent.ref, isIdTaken: Boolean(ownId) && sent.isDuplicate === true };
}

/** The record of a death stays after a redrive, so only the queue knows whether the job is still dead. */
export async function describeFateOfDead(name, ref) {
  const [{ value: job }] = await Promise.allSettled([findJob(name, ref)]);
  if (job === undefined) return "The job could not be looked up. It may have been redriven since it died.";
  if (job.isIdTakenOver === true) return TAKEN_OVER_TEXT;
  if (job.state === "dead") return "Its dead letter stays. To go on from its last step, redrive that instead.";
  if (job.state !== "done") return `The job was redriven, and is now ${job.state}. Its work would be done twice.`;
  if (job.replacedBy !== undefined) return `A rerun has replaced this job with ${job.replacedBy}. Its work may be done twice.`;
  if (job.movedTo !== undefined) return `The job was redriven as ${job.movedTo}. Its work may be done twice.`;
  if (job.outcome === "succeeded") return "The job was redriven, and has succeeded. Its work would be done twice.";
  return "Its dead letter is gone. It may have been redriven, or replaced by a rerun, so its work may be done twice.";
}

export function openSendAgainDialog(name, job, onSent) {
  const id = newJobId();
  const hasDied = job.outcome === "dead" || job.wasDead === true;
  const deadNote = hasDied && element("p", { class: "warning", role: "status" }, "Looking for its dead letter…");
  const showFate = async () => setText(deadNote, await describeFateOfDead(name, job.ref));
  if (deadNote) void holdDialogFor(deadNote, showFate());
  openDialog({
    title: "Send this job again",
    content: [element("p", {}, SEND_AGAIN_TEXT), deadNote],
    submitLabel: "Send",
    submit: async ({ isInDoubt }) => {
      if (!(await isStillStored(name, job))) throw new Error(NOT_STORED_TEXT);
      const { ref, isIdTaken } = await sendAgain(name, job, id);
      showJob(name, ref, isIdTaken ? describeTakenId(isInDoubt) : SENT_TEXT);
      await onSent();
    },
  });
}

export function openSendDialog(name, { isFair }, onSent) {
  let format = "json";
  let generatedId = newJobId();
  const formats = choiceRow("Format", BODY_FORMATS, format, (chosen) => {
    format = chosen;
  });
  const body = element("textarea", { class: "mono", rows: "5", spellcheck: "false", autocapitalize: "off", autofocus: true });
  const key = textInput();
  const id = textInput();
  const delay = element("input", { type: "number", min: "0", step: "any" });
  const priority = element("input", { type: "number", min: String(-PRIORITY_MAX), max: String(PRIORITY_MAX), placeholder: "0" });
  const output = element("input", { type: "checkbox" });
  const submit = async ({ isInDoubt }) => {
    if (format === "json") requireJson(body.value);
    const job = {
      body: body.value,
      id: typedText(id) || generatedId,
      ...(typedText(key) !== "" && { key: typedText(key) }),
      ...(delay.value !== "" && { delayMs: Math.round(1000 * Number(delay.value)) }),
      ...(priority.value !== "" && { priority: Number(priority.value) }),
      ...(output.checked && { output: true }),
    };
    const hasOwnId = job.id !== generatedId;
    const { ref } = await sendJob(name, job);
    // A generated id is taken only by an earlier attempt to send this very job.
    showJob(name, ref, hasOwnId ? await describeSend(name, ref, job.id, isInDoubt) : SENT_TEXT);
    await onSent();
  };
  const content = [
    formats,
    field("Body", body),
    field("Key (optional)", key),
    field("Id (optional)", id, "The job is dropped if one with this id is unfinished, or was sent recently and has succeeded."),
    field("Delay in seconds (optional)", delay),
    isFair && field("Priority (optional)", priority, `From -${PRIORITY_MAX} to ${PRIORITY_MAX}. Higher goes first.`),
    checkboxRow(output, "Store its progress and result"),
  ];
  const dialog = openDialog({ title: "Send a job", content, submitLabel: "Send", submit });
  // After an edit it is another job, which must not be dropped as a repeat.
  dialog.addEventListener("input", () => {
    generatedId = newJobId();
  });
}

export function requireJson(text) {
  const problem = findJsonProblem(text);
  if (problem !== null) throw new Error(`The body ${problem}. Correct it, or choose Text.`);
}

/** The send of a duplicate succeeds, so only a lookup tells. Throws if the job was dropped, unless it may only repeat an earlier request. */
async function describeSend(name, ref, id, isInDoubt) {
  const [{ value: job }] = await Promise.allSettled([findJob(name, ref)]);
  if (job === undefined) return `${SENT_TEXT} It could not be looked up, and is dropped if its id is taken.`;
  if (job.outcome !== "duplicate" && job.duplicateOf === undefined) return SENT_TEXT;
  if (isInDoubt) return describeTakenId(isInDoubt);
  const original = job.duplicateOf ?? "an earlier job";
  throw new Error(`The job was dropped as a duplicate of ${original}, which has the id "${id}". To send it, enter another id.`);
}

function describeTakenId(isInDoubt) {
  return isInDoubt
    ? "The queue has a job with this id, probably from the earlier request, so no second one runs."
    : "A newer job has this id, so no other was sent.";
}

function showJob(name, ref, text) {
  showToast([`${text} `, element("a", { href: queueHref(name, { job: ref }) }, "Show it")]);
}
