/**
 * Ends waits when a signal aborts, and explains the abort.
 *
 * An aborted call rejects with the very object that is its signal's reason, because programs compare the two. What the client knows is
 * therefore added to that object. Calls that share a signal share its reason, which says "may have been stored" if any of them may.
 */
import { describeOutcome } from "./outcome-text.ts";

/** The fields that the client adds to the reason of an aborted call, if that is an error. */
export interface AbortFacts {
  /** The origin of the server, such as `http://127.0.0.1:4437`. */
  readonly address: string;
  /** True if the call may have taken effect, or a producer may still send its records. */
  readonly isOutcomeUnknown: boolean;
}

export interface AbortedCall extends AbortFacts {
  /** Why the server could not be used, if it could not. */
  readonly lastFailure: string | null;
  /** Ends the message, instead of saying whether anything was stored. */
  readonly outcome?: string | undefined;
}

const originalMessages = new WeakMap<object, string>();
/** Each signal gets one listener, because Node warns about an eleventh and many calls may share a signal. */
const callbacksBySignal = new WeakMap<AbortSignal, Set<() => void>>();

/** Adds the facts to `reason`. The message changes only if the runtime wrote it, because a program may compare its own. */
export function explainReason(reason: unknown, { address, isOutcomeUnknown, lastFailure, outcome }: AbortedCall): void {
  if (typeof reason !== "object" || reason === null || !("message" in reason)) return;
  if (!isOutcomeUnknown && Reflect.get(reason, "isOutcomeUnknown") === true) return;
  setField(reason, "isOutcomeUnknown", isOutcomeUnknown, true);
  if (!("address" in reason)) setField(reason, "address", address, true);
  // `instanceof` would fail under a test runner that has globals of its own.
  if (Object.prototype.toString.call(reason) !== "[object DOMException]") return;
  const previous = String(reason.message);
  const original = originalMessages.get(reason) ?? previous;
  originalMessages.set(reason, original);
  const failure = lastFailure === null ? "" : ` (last failure: ${lastFailure})`;
  const message = `${original.replace(/\.$/, "")} while waiting for ${address}${failure}; ${outcome ?? describeOutcome(isOutcomeUnknown)}`;
  const stack: unknown = Reflect.get(reason, "stack");
  setField(reason, "message", message, false);
  // Loggers print the stack, which has a copy of the message.
  if (typeof stack === "string" && previous !== "") setField(reason, "stack", stack.split(previous).join(message), false);
}

/** Does nothing to a frozen object. */
function setField(target: object, name: string, value: unknown, enumerable: boolean): void {
  Reflect.defineProperty(target, name, { value, enumerable, configurable: true, writable: true });
}

/** Settles like `promise`, unless `signal` aborts first. Then it rejects with what `onAbort` returns, and the work goes on. */
export function unlessAborted<T>(
  promise: Promise<T>,
  signal: AbortSignal | undefined,
  onAbort: (signal: AbortSignal) => unknown,
): Promise<T> {
  if (!signal) return promise;
  return new Promise((resolve, reject) => {
    const callbacks = callbacksOf(signal);
    const abort = () => reject(onAbort(signal));
    promise.then(resolve, reject).finally(() => callbacks.delete(abort));
    if (signal.aborted) abort();
    else callbacks.add(abort);
  });
}

function callbacksOf(signal: AbortSignal): Set<() => void> {
  const known = callbacksBySignal.get(signal);
  if (known !== undefined) return known;
  const callbacks = new Set<() => void>();
  const callAll = (): void => {
    for (const callback of callbacks) callback();
  };
  signal.addEventListener("abort", callAll, { once: true });
  callbacksBySignal.set(signal, callbacks);
  return callbacks;
}

/** Returns a signal that aborts with the first of the two. */
export function eitherSignal(first: AbortSignal | undefined, second: AbortSignal | undefined): AbortSignal | undefined {
  return first && second ? AbortSignal.any([first, second]) : (first ?? second);
}
