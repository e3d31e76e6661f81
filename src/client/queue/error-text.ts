import { messageOf } from "../../lib/errors.ts";

const CAUSES_MAX = 3;

/** Returns the message of what a handler threw, with its causes. Node's `fetch` says only "fetch failed", and has the reason there. */
export function errorText(error: unknown): string {
  let text = messageOf(error);
  let current = error;
  for (let count = 0; count < CAUSES_MAX && current instanceof Error && current.cause !== undefined; count++) {
    current = current.cause;
    if (!text.includes(messageOf(current))) text += `: ${messageOf(current)}`;
  }
  return text;
}
