/**
 * Lets a call take its signal wherever a caller would put it: in its options, in their place, after them, or in the object before them.
 * Nothing checks the arguments of a JavaScript program, and a signal that is ignored shows only when the server is down.
 */
import { eitherSignal } from "../errors/abort.ts";
import { withCallerFrames } from "../errors/caller-frames.ts";
import { isPlainObject } from "./input.ts";

type Call = (...given: never[]) => unknown;

/**
 * Call it in the static block of a public class. `positions` has the index of each method's options among its parameters. The errors of
 * these methods also get the frames of their callers.
 */
export function acceptSignals<Handle extends object>(
  handleClass: { readonly prototype: Handle },
  positions: { readonly [Method in keyof Handle]?: number },
): void {
  const { prototype } = handleClass;
  for (const [method, position] of Object.entries(positions) as [string, number][]) {
    Reflect.set(prototype, method, withCallerFrames(acceptingSignal(position, Reflect.get(prototype, method) as Call)));
  }
}

/** Returns a function like `call`, which gets any misplaced signal in its options, the argument at `position`. */
export function acceptingSignal<Wrapped extends Call>(position: number, call: Wrapped): Wrapped {
  return function (this: unknown, ...given: unknown[]): unknown {
    return Reflect.apply(call, this, withSignalInOptions(given, position));
  } as Call as Wrapped;
}

function withSignalInOptions(given: readonly unknown[], position: number): readonly unknown[] {
  if (!given.some((argument, index) => misplacedSignal(argument, index, position) !== undefined)) return given;
  const options = isSignal(given[position]) ? {} : (given[position] ?? {});
  // The call itself rejects these.
  if (typeof options !== "object" || Symbol.iterator in options) return given;

  let signal = signalIn(options);
  for (const [index, argument] of given.entries()) signal = eitherSignal(signal, misplacedSignal(argument, index, position));
  return [...Array.from({ length: position }, (_, index) => withoutSignal(given[index])), { ...options, signal }];
}

function misplacedSignal(argument: unknown, index: number, position: number): AbortSignal | undefined {
  if (index >= position && isSignal(argument)) return argument;
  return index === position ? undefined : signalIn(argument);
}

/** Looks only into object literals. The signal of a `Request` or a message belongs to that object, and not to the call. */
function signalIn(argument: unknown): AbortSignal | undefined {
  if (typeof argument !== "object" || argument === null || !("signal" in argument) || !isPlainObject(argument)) return undefined;
  return isSignal(argument.signal) ? argument.signal : undefined;
}

function withoutSignal(argument: unknown): unknown {
  if (signalIn(argument) === undefined) return argument;
  const { signal: _signal, ...others } = argument as { readonly signal: AbortSignal };
  return others;
}

/** Avoids `instanceof`, which fails for a signal from another realm or from a polyfill. */
function isSignal(value: unknown): value is AbortSignal {
  return typeof value === "object" && value !== null && "aborted" in value && typeof Reflect.get(value, "addEventListener") === "function";
}
