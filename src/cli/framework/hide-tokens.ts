/** Removes tokens from messages, which may quote one that was typed in the wrong place. */
import { parseToken } from "../../domain/auth/token-format.ts";

const STORED_TOKEN = /[\w-]{2,128}\.[\w-]{43}(?![\w-])/g;
/** A JSON Web Token, whose header starts with `{"`. */
const SIGNED_TOKEN = /eyJ[\w-]+\.[\w-]+\.[\w-]+/g;

export function hideTokens(text: string): string {
  return text.replace(SIGNED_TOKEN, "***").replace(STORED_TOKEN, (found) => (endsInToken(found) ? "***" : found));
}

/** The characters before a token, such as the letter of a short flag, may look like a part of its id. */
function endsInToken(text: string): boolean {
  return Array.from(text.slice(0, text.indexOf("."))).some((_, start) => parseToken(text.slice(start)) !== null);
}
