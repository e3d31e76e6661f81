/** Turns an error into JSON, to store a step's failure or an error within a returned value. Nothing here throws, whatever the value. */
import type { StoredError } from "../../../wire/jobs.ts";
import { errorText, groupedErrorsText } from "./error-text.ts";

const CAUSE_DEPTH_MAX = 4;
const TEXT_CHARACTERS_MAX = 2000;

/** Other members are left out, because an HTTP client's error may hold the request with its credentials. */
export function toStoredError(error: unknown, depth = 0): StoredError {
  try {
    const { name, message, code, stack, cause } = error as Readonly<Record<string, unknown>>;
    if (typeof message === "string") {
      // The message of an `AggregateError` does not say what has failed, and may be empty.
      const reason = cause === undefined ? groupedErrorsText(error) : cause;
      return {
        name: cut(nameOf(error, name)),
        message: cut(message),
        ...(typeof code === "string" && { code: cut(code) }),
        ...(Number.isFinite(code) && { code: code as number }),
        ...(typeof stack === "string" && { stack: cut(stack) }),
        ...(reason !== undefined && depth < CAUSE_DEPTH_MAX && { cause: toStoredError(reason, depth + 1) }),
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

/** A class that extends `Error` inherits that name, unless it sets its own. A `catch` around a step needs a way to recognize it. */
function nameOf(error: unknown, name: unknown): string {
  if (typeof name === "string" && name !== "Error") return name;
  return (error instanceof Error && error.constructor.name) || "Error";
}

function cut(text: string): string {
  const kept = text.length <= TEXT_CHARACTERS_MAX ? text : `${text.slice(0, TEXT_CHARACTERS_MAX - 1)}…`;
  return kept.toWellFormed();
}
