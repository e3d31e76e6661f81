/** Describes whatever a handler threw. Nothing here throws, whatever the value. */
import { messageOf } from "../../../lib/errors.ts";
import { QUEUE_ERROR_CHARACTERS_MAX } from "../../../wire/queue-settings.ts";
import { framesOf } from "../../core/errors/stack-frames.ts";
import { describeChildOf, JobError } from "./job-error.ts";

/** How many levels of `cause` are described. The bound also stops the recursion if the causes form a cycle. */
const DEPTH_MAX = 4;
const AGGREGATED_MAX = 3;
/** A dead letter's error has a limited length. A long message is cut, so that this many characters remain for the stack. */
const STACK_CHARACTERS_MIN = 300;
/** If the text does not fit, a message that wraps a cause keeps this much. It may quote a whole query, and the cause says more. */
const WRAPPER_CHARACTERS_MAX = 150;
const HALF_CHARACTER = /[\ud800-\udbff]$/;
/**
 * The errors that only choose a job's outcome or carry a warning. Their names and stacks say nothing about the fault, so the name is left
 * out, and the stack is taken from their `cause`.
 */
const VERDICTS: readonly unknown[] = ["PermanentError", "RetryLaterError", "JobWarning"];

type Thrown = Readonly<Record<string, unknown>>;

/** Returns the name, message, code and causes. Node's `fetch` says only "fetch failed", and has the reason in its cause. */
export function errorText(error: unknown): string {
  return describeChain(error, 0, Number.POSITIVE_INFINITY);
}

/** The text of an error that has causes is cut to `wrapperCharactersMax`. Its causes then begin a new line. */
function describeChain(error: unknown, depth: number, wrapperCharactersMax: number): string {
  if (typeof error !== "object" || error === null) return messageOf(error);
  try {
    const { name, message, code, cause, errors } = error as Thrown;
    if (typeof message !== "string") return Symbol.toStringTag in error ? describeInstance(error) : JSON.stringify(error, withBigInts);
    const isNameUseful = typeof name === "string" && (message === "" || (name !== "Error" && !VERDICTS.includes(name)));
    const child = error instanceof JobError ? describeChildOf(error) : "";
    let text = [isNameUseful ? name : "", child, message].filter((part) => part !== "").join(": ");
    const hasCode = typeof code === "string" || typeof code === "number";
    if (hasCode && !text.includes(String(code))) text += ` (${code})`;
    if (depth >= DEPTH_MAX) return text;

    const innerErrors: unknown[] = Array.isArray(errors) ? [...errors.slice(0, AGGREGATED_MAX)] : [];
    if (cause !== undefined) innerErrors.push(cause);
    const kept = text.slice(0, wrapperCharactersMax);
    // Many errors already quote their cause in their message.
    const reasons = innerErrors
      .map((inner) => describeChain(inner, depth + 1, wrapperCharactersMax))
      .filter((reason) => !kept.includes(reason));
    if (reasons.length === 0) return text;
    return kept === text ? `${text}: ${reasons.join("; ")}` : `${kept.replace(HALF_CHARACTER, "")}…\n${reasons.join("; ")}`;
  } catch {
    return messageOf(error);
  }
}

/** Returns the text for a dead letter: that of `errorText`, and then the frames of the stack. */
export function errorReport(error: unknown): string {
  const frames = framesOfFault(error);
  const charactersMax = QUEUE_ERROR_CHARACTERS_MAX - (frames.length === 0 ? 0 : STACK_CHARACTERS_MIN);
  const whole = errorText(error);
  const text = whole.length <= charactersMax ? whole : describeChain(error, 0, WRAPPER_CHARACTERS_MAX);
  return frames.length === 0 ? text : [text.slice(0, charactersMax), ...frames].join("\n");
}

/** Creates an error for a failure that the worker itself notices, such as a timeout. A stack would show none of the user's code. */
export function errorWithoutStack(message: string, options?: ErrorOptions): Error {
  return Object.assign(new Error(message, options), { stack: `Error: ${message}` });
}

function framesOfFault(error: unknown): string[] {
  try {
    return framesOf(VERDICTS.includes((error as Thrown).name) ? (error as Thrown).cause : error);
  } catch {
    // The value is null or undefined, or one of its getters throws.
    return [];
  }
}

/** JSON would show a built-in object, such as a thrown `Response`, as `{}`. */
function describeInstance(value: object): string {
  return value instanceof Response ? `a response with status ${value.status}` : messageOf(value);
}

/** A replacer that lets `JSON.stringify` encode a bigint. It becomes a string, because `JSON.parse` would round a number. */
export function withBigInts(_: string, value: unknown): unknown {
  return typeof value === "bigint" ? String(value) : value;
}
