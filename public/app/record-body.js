/** Formats record bodies as text, indented JSON or hex. The output is always plain text. Large bodies are truncated, with a note. */

export const BODY_MODES = [
  ["text", "Text"],
  ["json", "JSON"],
  ["hex", "Hex"],
];

/** How much of one body is displayed. */
const SHOWN_CHARS_MAX = 32_768;
const SHOWN_BYTES_MAX = 4096;
const PREVIEW_CHARS_MAX = 240;
/** How much of one body `truncateBody` keeps. */
const RETAINED_CHARS_MAX = 64 * 1024;

const encoder = new TextEncoder();

/** Returns the default display mode for a content type. */
export function modeFor(contentType, hasSchema = false) {
  if (hasSchema || isJsonType(contentType)) return "json";
  return "text";
}

export function isJsonType(contentType) {
  return /^application\/([\w.-]+\+)?json\b/i.test(contentType.trim());
}

/** Returns the record with its decoded key and body in place of the stored ones. `stored` then has the start of the stored body. */
export function withDecoded({ decoded, decoded_key: key, ...record }) {
  const keyed = key === undefined ? record : { ...record, key };
  return decoded === undefined ? keyed : { ...keyed, body: decoded, body_b64: undefined, stored: truncateBody(record) };
}

/** Returns why a body that may have a schema is not shown decoded, or null. */
export function decodingNote(record) {
  if (record.decode_error !== undefined) return `Not decoded: ${record.decode_error}.`;
  const looksFramed = sizeOf(record) > 5 && hexOf(bytesOf(record).subarray(0, 2)) === "00 00";
  return looksFramed ? "If this is Avro or Protobuf with a schema id, set the value format to registry to decode it." : null;
}

/** Returns the record with only the start of a large body. Its `original` field then describes the whole body. */
export function truncateBody(record) {
  if (typeof record.body === "string" && record.body.length > RETAINED_CHARS_MAX) {
    const original = { bytes: sizeOf(record), chars: record.body.length, isJson: isJsonText(record.body) };
    return { ...record, body: copyOfStart(record.body), original };
  }
  if (typeof record.body_b64 === "string" && record.body_b64.length > RETAINED_CHARS_MAX) {
    return { ...record, body_b64: copyOfStart(record.body_b64), original: { bytes: sizeOf(record) } };
  }
  return record;
}

/** Copies the start of a string. A plain slice would keep the whole string in memory. */
function copyOfStart(text) {
  return new TextDecoder("utf-8", { ignoreBOM: true }).decode(encoder.encode(text.slice(0, RETAINED_CHARS_MAX)));
}

/** Returns the size in bytes of a whole body that was sent as text or base64. */
export function sizeOf(record) {
  if (record.original !== undefined) return record.original.bytes;
  if (typeof record.body === "string") return encoder.encode(record.body).length;
  if (typeof record.body_b64 === "string") return base64Size(record.body_b64);
  return 0;
}

/** Returns a one-line preview of the body. */
export function previewOf(record) {
  if (typeof record.body === "string") return record.body.slice(0, PREVIEW_CHARS_MAX).replace(/\s+/g, " ");
  if (typeof record.body_b64 === "string") return hexOf(bytesOf(record).subarray(0, 48));
  return isTombstone(record) ? "tombstone" : "no body";
}

/** A record with a key and no body, which deletes that key from a compacted stream. */
export function isTombstone(record) {
  return (record.body ?? record.body_b64 ?? null) === null && (record.key ?? record.key_b64 ?? null) !== null;
}

/**
 * Formats a body for display. Returns `{ text, note, isHex }`, with `isJson` if the text is indented JSON, and `isCut` if it is only the
 * start. `noun` names a JSON value that is not a body.
 */
export function formatBody(record, mode, noun = "body") {
  if (record.body === null || (record.body === undefined && record.body_b64 === undefined)) {
    const note = "This record has no body (null).";
    return { text: "", note: isTombstone(record) ? `${note} In a compacted stream, it deletes its key.` : note, isHex: false };
  }
  if (mode === "hex") return formatHex(record.stored ?? record);
  if (typeof record.body !== "string") {
    const hex = formatHex(record);
    return { ...hex, note: joinNotes("The body is not UTF-8 text.", hex.note) };
  }
  const indented = mode === "json" ? indentJson(record.body, record.original?.isJson) : record.body;
  const note = indented === null ? "The body is not JSON; it is shown as text." : null;
  const text = indented ?? record.body;
  const format = { isHex: false, ...(mode === "json" && indented !== null && { isJson: true }) };
  if (text.length <= SHOWN_CHARS_MAX && record.original === undefined) return { text, note, ...format };
  const total = (record.original?.chars ?? record.body.length).toLocaleString("en");
  // Indentation changes the length, so the characters shown cannot be compared with the total.
  const cut =
    mode === "json" && indented !== null
      ? `Only the start of the ${noun} is shown; it has ${total} characters.`
      : `The first ${SHOWN_CHARS_MAX.toLocaleString("en")} of ${total} characters are shown.`;
  return { text: text.slice(0, SHOWN_CHARS_MAX), note: joinNotes(note, cut), isCut: true, ...format };
}

function formatHex(record) {
  const bytes = bytesOf(record);
  const lines = [];
  for (let at = 0; at < Math.min(bytes.length, SHOWN_BYTES_MAX); at += 16) {
    const line = bytes.subarray(at, Math.min(at + 16, SHOWN_BYTES_MAX));
    const text = Array.from(line, (byte) => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "·")).join("");
    lines.push(`${at.toString(16).padStart(8, "0")}  ${hexOf(line).padEnd(48)} ${text}`);
  }
  const size = sizeOf(record);
  const isTruncated = size > SHOWN_BYTES_MAX;
  const note = isTruncated ? `The first ${SHOWN_BYTES_MAX.toLocaleString("en")} of ${size.toLocaleString("en")} bytes are shown.` : null;
  return { text: lines.join("\n"), note, isHex: true, ...(isTruncated && { isCut: true }) };
}

/**
 * Indents JSON text, or returns null if it is invalid. Works on tokens so that numbers, escapes and key order stay as written:
 * parsing and printing would round large numbers. If `text` is only the start of a body, `isValid` says whether the whole is JSON.
 */
export function indentJson(text, isValid = isJsonText(text)) {
  if (!isValid) return null;
  let out = "";
  let depth = 0;
  // True if the previous token opened an object or array. An empty one stays on one line.
  let opened = false;
  const newLine = () => `\n${"  ".repeat(depth)}`;
  // A truncated body may end inside a string, so the closing quote is optional.
  for (const [token] of text.matchAll(/"(?:[^"\\]|\\.)*"?|[{}[\],:]|[^\s{}[\],:"]+/g)) {
    const isOpened = opened;
    opened = token === "{" || token === "[";
    if (opened) {
      depth += 1;
      out += token + newLine();
    } else if (token === "}" || token === "]") {
      depth -= 1;
      out = isOpened ? out.trimEnd() + token : out + newLine() + token;
    } else if (token === ",") out += token + newLine();
    else out += token === ":" ? ": " : token;
    if (out.length > SHOWN_CHARS_MAX * 2) break;
  }
  return out;
}

export function isJsonText(text) {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

function bytesOf(record) {
  if (typeof record.body === "string") return encoder.encode(record.body.slice(0, SHOWN_CHARS_MAX));
  const binary = atob(record.body_b64.slice(0, Math.ceil(SHOWN_CHARS_MAX / 4) * 4));
  return Uint8Array.from(binary, (char) => char.charCodeAt(0));
}

function base64Size(text) {
  const padding = text.endsWith("==") ? 2 : text.endsWith("=") ? 1 : 0;
  return (text.length / 4) * 3 - padding;
}

function hexOf(bytes) {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
}

function joinNotes(first, second) {
  return [first, second].filter((note) => note !== null).join(" ");
}
