/** Describes whatever a handler threw. Nothing here throws, whatever the value. */
import { messageOf } from "../../../lib/errors.ts";
import { QUEUE_ERROR_CHARACTERS_MAX } from "../../../wire/queue-settings.ts";

/** Also ends a cycle of causes. */
const DEPTH_MAX = 4;
const AGGREGATED_MAX = 3;
/** A long message leaves this much of a dead letter's error to the stack. */
const STACK_CHARACTERS_MIN = 300;
/** These choose an outcome or carry a warning, so their names and stacks explain nothing. */
const VERDICTS: readonly unknown[] = ["PermanentError", "RetryLaterError", "JobWarning"];
/** A line of a stack in Bun, Node and Chrome, or in Firefox and Safari. */
const FRAME = /^\s+at |^[^@]*@.*:\d+$/;

type Thrown = Readonly<Record<string, unknown>>;

/** Returns the name, message, code and causes. Node's `fetch` says only "fetch failed", and has the reason in its cause. */
export function errorText(error: unknown, depth = 0): string {
  if (typeof error !== "object" || error === null) return messageOf(error);
  try {
    const { name, message, code, cause, errors } = error as Thrown;
    if (typeof message !== "string") return Symbol.toStringTag in error ? describeInstance(error) : JSON.stringify(error, withBigInts);
    const isNamed = typeof name === "string" && (message === "" || (name !== "Error" && !VERDICTS.includes(name)));
    let text = [isNamed ? name : "", message].filter((part) => part !== "").join(": ");
    if ((typeof code === "string" || typeof code === "number") && !text.includes(String(code))) text += ` (${code})`;
    const inner = [...(Array.isArray(errors) ? errors.slice(0, AGGREGATED_MAX) : []), ...(cause === undefined ? [] : [cause])];
    const reasons = depth < DEPTH_MAX ? inner.map((each) => errorText(each, depth + 1)).filter((each) => !text.includes(each)) : [];
    return reasons.length === 0 ? text : `${text}: ${reasons.join("; ")}`;
  } catch {
    return messageOf(error);
  }
}

/** Returns the text for a dead letter: that of `errorText`, and then the frames of the stack. */
export function errorReport(error: unknown): string {
  const text = errorText(error);
  const frames = framesOf(error);
  return frames.length === 0 ? text : [text.slice(0, QUEUE_ERROR_CHARACTERS_MAX - STACK_CHARACTERS_MIN), ...frames].join("\n");
}

/** For a failure that the worker itself notices, whose stack would show none of the user's code. */
export function errorWithoutStack(message: string, options?: ErrorOptions): Error {
  return Object.assign(new Error(message, options), { stack: `Error: ${message}` });
}

function framesOf(error: unknown): string[] {
  try {
    const { stack, message } = (VERDICTS.includes((error as Thrown).name) ? (error as Thrown).cause : error) as Thrown;
    const lines = typeof stack === "string" ? stack.replace(String(message), "").split("\n") : [];
    return lines.filter((line) => FRAME.test(line));
  } catch {
    // The value is null or undefined, or one of its getters throws.
    return [];
  }
}

/** JSON would show a built-in object, such as a thrown `Response`, as `{}`. */
function describeInstance(value: object): string {
  return value instanceof Response ? `a response with status ${value.status}` : messageOf(value);
}

/** A replacer for `JSON.stringify`, which throws for a bigint. As a number, it would be rounded by a reader's `JSON.parse`. */
export function withBigInts(_: string, value: unknown): unknown {
  return typeof value === "bigint" ? String(value) : value;
}
