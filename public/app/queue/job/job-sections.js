/** The panels of text on a job's page. Their text changes in place, so that a box keeps the focus. One without text is hidden. */
import { element, setText } from "../../dom.js";
import { formatNumberOf } from "../../format.js";
import { jsonNodes } from "../../json-view.js";
import { formatBody, indentJson } from "../../record-body.js";
import { isFrame, splitStack } from "../errors/stack.js";
import { summarizeError } from "../errors/summary.js";
import { makeDownloadButton } from "./download-button.js";

const TEXT_CHARACTERS_MAX = 20_000;

const makeBox = () => element("pre", { class: "record-text", tabindex: "0" });
const makePanel = (title, ...content) =>
  element("section", { class: "panel", "aria-label": title, hidden: true }, element("h2", {}, title), content);
const shortened = (text) => (text.length <= TEXT_CHARACTERS_MAX ? text : `${text.slice(0, TEXT_CHARACTERS_MAX)}…`);

/** Returns `{ node, show(text, wholeText) }`, where `wholeText` is needed only if `text` is an excerpt. `noun` names the content. */
export function makeSection(title, noun) {
  let content = "";
  const box = makeBox();
  const download = makeDownloadButton(noun, () => ({ name: `${noun}.txt`, content }));
  const node = makePanel(title, box, download);
  const show = (text, wholeText = text) => {
    content = wholeText;
    download.hidden = wholeText.length <= TEXT_CHARACTERS_MAX;
    node.hidden = text === "";
    setText(box, shortened(text));
  };
  return { node, show };
}

/** Shows JSON indented, and bytes in hex. Returns `{ node, show({ body, body_b64 }), showNote(text) }`, where a note replaces the value. */
export function makeValueSection(title, noun) {
  const box = makeBox();
  const note = element("p", { class: "job-facts" });
  const download = makeDownloadButton(noun, () => fileOf(noun, shown, format));
  const node = makePanel(title, box, note, download);
  /** A value is drawn once, so that its folded parts stay folded. */
  let shown = null;
  let format;
  const show = ({ body, body_b64: encoded }) => {
    if (shown === (body ?? encoded)) return;
    shown = body ?? encoded;
    const mode = body !== undefined && indentJson(body) !== null ? "json" : "text";
    const formatted = formatBody({ body, body_b64: encoded }, mode, noun);
    format = formatted;
    download.hidden = formatted.isCut !== true;
    box.classList.toggle("hex", formatted.isHex);
    box.classList.toggle("json", formatted.isJson === true);
    box.replaceChildren(formatted.isJson ? jsonNodes(formatted.text) : formatted.text);
    setText(note, formatted.note ?? "");
    box.hidden = false;
    node.hidden = false;
  };
  const showNote = (text) => {
    shown = null;
    setText(note, text);
    box.hidden = true;
    download.hidden = true;
    node.hidden = text === "";
  };
  return { node, show, showNote };
}

/** `value` is in base64 if it is shown in hex. */
function fileOf(noun, value, { isHex, isJson }) {
  if (isHex) return { name: `${noun}.bin`, content: Uint8Array.from(atob(value), (character) => character.charCodeAt(0)) };
  return { name: `${noun}.${isJson ? "json" : "txt"}`, content: value };
}

/** Like `makeSection`. The frames of libraries are folded away below the user's. */
export function makeErrorSection(title) {
  const section = makeSection(title, "error");
  const label = element("summary");
  const box = makeBox();
  const others = element("details", { class: "library-frames" }, label, box);
  const show = (error) => {
    const { text, libraryFrames } = splitStack(shortened(error));
    section.show(text || error, error);
    if (libraryFrames.length === 0 || text === "") return others.remove();
    if (others.parentNode === null) section.node.append(others);
    setText(label, formatNumberOf(libraryFrames.length, "other frame"));
    setText(box, libraryFrames.join("\n"));
  };
  return { node: section.node, show };
}

/** Returns the text of a job's output. An error gets only one line if the page has its stack already, as it has that of `lastError`. */
export function describeOutput(events, lastError = "") {
  const stackOf = (text) => text.split("\n").filter(isFrame).join("\n") || text;
  const shownStacks = new Set([stackOf(splitStack(lastError).text)]);
  const describeError = (error) => {
    const { text } = splitStack(error);
    if (shownStacks.has(stackOf(text))) return summarizeError(error);
    shownStacks.add(stackOf(text));
    return text;
  };
  const lines = events.map(({ type, step, attempt, valueJson = "null", error, outcome, repeat, from, to }) => {
    if (type === "started") return `started: attempt ${attempt}`;
    if (type === "step_failed") return `step failed: ${step}, attempt ${attempt}`;
    if (type === "repeated") return `repeated: ${formatNumberOf(to - from, "earlier report")}`;
    if (repeat === true) return `progress (repeated): ${valueJson}`;
    return `${outcome ?? type}: ${typeof error === "string" ? describeError(error) : valueJson}`;
  });
  return lines.join("\n");
}
