/** Turns what a step's function has thrown into JSON. Nothing here throws, whatever the value. */
import type { StoredError } from "../../../../wire/jobs.ts";
import { errorText } from "../../core/error-text.ts";

const CAUSE_DEPTH_MAX = 4;
const TEXT_CHARACTERS_MAX = 2000;

/** Other members are left out, because an HTTP client's error may hold the request with its credentials. */
export function toStoredError(error: unknown, depth = 0): StoredError {
  try {
    const { name, message, code, stack, cause } = error as Readonly<Record<string, unknown>>;
    if (typeof message === "string") {
      return {
        name: typeof name === "string" ? cut(name) : "Error",
        message: cut(message),
        ...(typeof code === "string" && { code: cut(code) }),
        ...(Number.isFinite(code) && { code: code as number }),
        ...(typeof stack === "string" && { stack: cut(stack) }),
        ...(cause !== undefined && depth < CAUSE_DEPTH_MAX && { cause: toStoredError(cause, depth + 1) }),
      };
    }
  } catch {
    // The value is null or undefined, or one of its getters throws.
  }
  return toStoredText(error);
}

/** The short form, for an attempt that is retried. Only people read it. */
export function toStoredText(error: unknown): StoredError {
  return { name: "Error", message: cut(errorText(error)) };
}

function cut(text: string): string {
  return text.slice(0, TEXT_CHARACTERS_MAX).toWellFormed();
}
