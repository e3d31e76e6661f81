/** Standard base64 (RFC 4648, section 4). Uses `atob` because some runtimes still lack `Uint8Array.fromBase64`. */
import { malformed } from "./errors/stream-error.ts";

/** Throws `malformed_answer` if the text is not valid base64. */
export function decodeBase64(text: string): Uint8Array {
  let binary: string;
  try {
    binary = atob(text);
  } catch (error) {
    throw malformed("the response contains invalid base64", error);
  }
  const bytes = new Uint8Array(binary.length);
  for (let at = 0; at < bytes.length; at++) bytes[at] = binary.charCodeAt(at);
  return bytes;
}

export function encodeBase64(bytes: Uint8Array): string {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}
