/** Shows arbitrary bytes to a person, on one line and without control characters. */
import { decodeUtf8 } from "../../lib/bytes.ts";
import { escapeCharacter } from "../../lib/plain-text.ts";

const SHORT_ESCAPES: Readonly<Record<string, string>> = { "\n": "\\n", "\r": "\\r", "\t": "\\t", "\\": "\\\\" };

/** Text keeps its backslashes, so that JSON stays readable. Bytes that are not UTF-8 are shown as by `escapeBinary`. */
export function escapeField(field: string | Uint8Array): string {
  if (typeof field === "string") return field.replace(/\p{Cc}/gu, escapeOne);
  const text = decodeUtf8(field);
  return text === null ? escapeBinary(field) : escapeField(text);
}

/** Keeps printable ASCII, and writes other bytes as `\xff`. */
export function escapeBinary(bytes: Uint8Array): string {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
  return text.replace(/[^ -~]|\\/g, (character) => SHORT_ESCAPES[character] ?? hexEscape(character));
}

function escapeOne(character: string): string {
  return SHORT_ESCAPES[character] ?? (character < "\u0080" ? hexEscape(character) : escapeCharacter(character));
}

function hexEscape(character: string): string {
  return `\\x${character.charCodeAt(0).toString(16).padStart(2, "0")}`;
}
