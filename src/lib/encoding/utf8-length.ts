import { isAscii, utf8Encoder } from "../bytes.ts";

/** Up to this length, a loop over the characters is faster than calling the encoder. */
const SHORT_TEXT_LENGTH = 256;

/** Returns the number of bytes that the text has in UTF-8. Unlike `Buffer.byteLength`, it also works in a browser. */
export function utf8LengthOf(text: string): number {
  return text.length <= SHORT_TEXT_LENGTH && isAscii(text) ? text.length : utf8Encoder.encode(text).length;
}
