/** The part of a rerun's dialog that corrects a body: the job's own, or that of a message which it has taken. */
import { element, field } from "../../dom.js";
import { readJobSteps } from "../api.js";
import { givenNameOf } from "../messages.js";
import { makeBodyEditor } from "./body-editor.js";

export const PAYLOAD_TEXT = "The body is a payload, which cannot be edited here. Redrive the job, or send a corrected file from a client.";
const CHOICE_HINT = "The job has taken later messages. A rerun corrects one body, and keeps the others.";

/** Returns the bodies that can be corrected, oldest first, as `{ ref, label, content, isMessage }`. */
export async function listBodies(name, letter, { takenMessages }, signal) {
  const own = letter.payload === undefined ? [{ ref: letter.ref, label: "the job's own body", content: letter, isMessage: false }] : [];
  // A message that has moved to another wait has several records.
  const messages = new Map();
  for (let page = { next: 0, more: takenMessages !== undefined }; page.more; ) {
    page = await readJobSteps(name, letter.ref, page.next, signal);
    for (const record of page.steps) if (record.took !== undefined) messages.set(record.took, record);
  }
  const ofMessages = [...messages.values()].map((record, at) => ({
    ref: record.took,
    label: `message ${at + 1}, for ${givenNameOf(record)}`,
    content: { body: record.valueJson },
    isMessage: true,
  }));
  return [...own, ...ofMessages];
}

/**
 * Starts with the last body, which a job has most likely died of. `attributes` are for the text area. Returns
 * `{ nodes, chosen(), area(), read() }`, where `read` returns the members of the request.
 */
export function makeBodyChoice(bodies, { attributes, onChoose = () => {} }) {
  const box = element("fieldset", { class: "body-editor" });
  const chosen = () => bodies[choice.selectedIndex];
  let editor;
  const showEditor = () => {
    editor = makeBodyEditor(chosen().content, attributes);
    box.replaceChildren(...editor.nodes);
  };
  const onchange = () => {
    showEditor();
    onChoose(chosen());
  };
  const options = bodies.map(({ label }) => element("option", {}, label));
  const choice = element("select", { onchange }, options);
  choice.selectedIndex = bodies.length - 1;
  showEditor();
  const hasMessages = bodies.some(({ isMessage }) => isMessage);
  // The server asks whether the job's own body is really meant, which the user has answered by choosing it.
  const read = () => ({ ...editor.read(), ...(hasMessages && !chosen().isMessage && { force: true }) });
  return { nodes: [hasMessages && field("Correct", choice, CHOICE_HINT), box], chosen, area: () => editor.area, read };
}
