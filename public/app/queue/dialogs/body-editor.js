/** The field in which a job's body is edited. The body stays text throughout, so that numbers keep their digits. */

import { choiceRow, element, field } from "../../dom.js";
import { isJsonText } from "../../record-body.js";
import { BODY_FORMATS, requireJson } from "../sending.js";

const JSON_START = /^\s*[[{]/;

/**
 * `attributes` are for the text area. Returns `{ nodes, area, read() }`. `read` returns the body as the members of a send, and throws if
 * it is invalid.
 */
export function makeBodyEditor({ body = null, body_b64: encoded }, attributes = { rows: "8", autofocus: true }) {
  const text = body ?? "";
  // A text area turns every line break into \n. That can be undone only if all of them are alike.
  const lineBreaks = [...new Set(text.match(/\r\n?|\n/g))];
  // A short message of Protocol Buffers is often valid UTF-8.
  const hasControlCharacters = !isJsonText(text) && /(?![\t\r\n])\p{Cc}/u.test(text);
  if (encoded !== undefined || lineBreaks.length > 1 || hasControlCharacters)
    return makeBinaryEditor(encoded ?? toBase64(text), attributes);

  const area = makeArea(text, attributes);
  const wasJson = isJsonText(text);
  const likelyFormat = () => (wasJson || JSON_START.test(area.value) ? "json" : "text");
  let chosenFormat = null;
  const formats = choiceRow("Format", BODY_FORMATS, likelyFormat(), (chosen) => {
    chosenFormat = chosen;
  });
  const currentFormat = () => chosenFormat ?? likelyFormat();
  area.addEventListener("input", () => {
    formats.querySelector(`[value="${currentFormat()}"]`).checked = true;
  });
  const read = () => {
    if (currentFormat() === "json") requireJson(area.value);
    return { body: body === null && area.value === "" ? null : area.value.replaceAll("\n", lineBreaks[0] ?? "\n") };
  };
  return { nodes: [formats, field("Body", area)], area, read };
}

function makeBinaryEditor(encoded, attributes) {
  const area = makeArea(encoded, attributes);
  const read = () => {
    try {
      return { body_b64: btoa(atob(area.value)) };
    } catch (error) {
      throw new Error("The body is not base64. Use only letters, digits, + and /, with any = at the end.", { cause: error });
    }
  };
  return { nodes: [field("Body in base64", area, "A text field would not keep these bytes as they are.")], area, read };
}

function makeArea(text, attributes) {
  return element("textarea", { class: "mono", spellcheck: "false", autocapitalize: "off", ...attributes }, text);
}

function toBase64(text) {
  return btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));
}
