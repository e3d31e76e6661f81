/** The stored keys that a key given by a user stands for. Searches and erasures share this rule, so that what is found is erased. Pure. */
import { isUtf8 } from "node:buffer";
import { utf8Encoder } from "../lib/bytes.ts";

/** A byte order mark is a part of the key. */
const exactDecoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Returns the key itself and, if it is text, the same as a JSON string, which is how a producer with a JSON serializer writes it. */
export function spellingsOfKey(key: Uint8Array): Uint8Array[] {
  return isUtf8(key) ? [key, utf8Encoder.encode(JSON.stringify(exactDecoder.decode(key)))] : [key];
}
