/**
 * Gives the errors of a public method the frames of its caller. They are created when a response arrives, often for a batch of calls, so
 * their own stacks show only the client.
 *
 * Invariant: every promise is delayed by exactly one `then`, even if its call records no frames. Otherwise the calls of one batch would
 * settle out of order. A handler on the original promise would add no delay, but would hide an unhandled rejection.
 */
import { programFramesOf } from "./stack-frames.ts";

/**
 * A stack costs microseconds, which matters only in a burst of calls. So only this many unfinished calls of one method on one handle record
 * theirs. The calls of a burst usually share a request, and with it the error of the first.
 */
const RECORDED_CALLS_MAX = 4;
/** Other errors, such as the reason of a signal, belong to the program. */
const CLIENT_ERRORS: readonly unknown[] = ["StreamError", "JobError"];

const hasCallerFrames = new WeakSet<Error>();
/** A method that returns the same promise again, as a producer's `close` does, must still do so. */
const explainedPromises = new WeakMap<Promise<unknown>, Promise<unknown>>();

type Method = (...given: never[]) => unknown;

/** Returns a method like `method`. It covers a promise that rejects, and the first item of an async iterator. */
export function withCallerFrames<Wrapped extends Method>(method: Wrapped): Wrapped {
  const recordedCalls = new WeakMap<object, { count: number }>();
  return function (this: unknown, ...given: unknown[]): unknown {
    const result: unknown = Reflect.apply(method, this, given);
    if (!(result instanceof Promise)) return isAsyncIterator(result) ? explainFirstItem(result, new Error()) : result;

    const handle: object = Object(this);
    const recorded = recordedCalls.get(handle) ?? { count: 0 };
    if (recorded.count >= RECORDED_CALLS_MAX) return result.then();
    const known = explainedPromises.get(result);
    if (known !== undefined) return known;

    recorded.count += 1;
    recordedCalls.set(handle, recorded);
    const explained = explainRejection(result, new Error(), () => {
      recorded.count -= 1;
    });
    explainedPromises.set(result, explained);
    return explained;
  } as Method as Wrapped;
}

function explainRejection<Result>(promise: Promise<Result>, call: Error, onEnd: () => void): Promise<Result> {
  return promise.then(
    (value) => {
      onEnd();
      return value;
    },
    (error: unknown) => {
      onEnd();
      addFrames(error, call);
      throw error;
    },
  );
}

function explainFirstItem(iterator: AsyncIterator<unknown>, call: Error): AsyncIterator<unknown> {
  const next = iterator.next.bind(iterator);
  let firstItem: "unrequested" | "pending" | "settled" = "unrequested";
  const value = (): Promise<IteratorResult<unknown>> => {
    if (firstItem === "settled") return next();
    if (firstItem === "pending") return next().then();
    firstItem = "pending";
    return explainRejection(next(), call, () => {
      firstItem = "settled";
    });
  };
  return Object.defineProperty(iterator, "next", { value, configurable: true, writable: true });
}

/** An error gets frames only once, so one that several calls share or pass on leads to the first of them. */
function addFrames(error: unknown, call: Error): void {
  if (!(error instanceof Error) || !CLIENT_ERRORS.includes(error.name) || hasCallerFrames.has(error)) return;
  const frames = programFramesOf(call);
  if (frames.length === 0) return;
  hasCallerFrames.add(error);
  Reflect.set(error, "stack", [`${error.name}: ${error.message}`, ...frames].join("\n"));
}

function isAsyncIterator(value: unknown): value is AsyncIterator<unknown> {
  return typeof value === "object" && value !== null && Symbol.asyncIterator in value && "next" in value;
}
