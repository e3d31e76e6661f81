/**
 * The client's interfaces to the outside world: network, time and randomness. The server receives these as arguments so that a
 * whole cluster can run in a simulator. The client runs in programs and web pages that supply none, so it defaults to the globals
 * (`fetch`, timers, `Date`, `crypto`). No other client file uses those globals.
 */

/** The subset of `fetch` that the client uses, common to browsers, Node and Bun. */
export type Fetch = (url: string, init: FetchInit) => Promise<Response>;

/** The request options that the client passes to a `Fetch`. */
export interface FetchInit {
  readonly method: string;
  readonly headers: Headers;
  readonly body?: Uint8Array<ArrayBuffer>;
  readonly redirect: "manual" | "follow";
  /** Set if the request keeps a lease or a session alive, so that it must not wait behind others. */
  readonly priority?: "high";
  /** Makes Bun use a new connection. */
  readonly keepalive?: false;
  readonly signal: AbortSignal;
}

/** Like `Fetch`, for the upload of a payload. Outside browsers, the body is a stream and the headers include its length. */
export type Upload = (url: string, init: UploadInit) => Promise<Response>;

/** The request options that the client passes to an `Upload`. */
export interface UploadInit {
  readonly method: string;
  readonly headers: Headers;
  readonly body: Blob | ReadableStream<Uint8Array>;
  readonly signal: AbortSignal;
}

/** The client's source of time and timers. */
export interface ClientClock {
  /** Wall clock: milliseconds since 1970. */
  nowMs(): number;
  /** Monotonic clock: milliseconds since an arbitrary origin. */
  monotonicMs(): number;
  /** Calls `run` once, no sooner than `delayMs` from now. */
  schedule(delayMs: number, run: () => void): ClientTimer;
}

/** A call that `ClientClock.schedule` has scheduled. */
export interface ClientTimer {
  /** Cancels the call if it has not started. */
  cancel(): void;
}

/** The client's source of randomness, for retry jitter and generated producer epochs, among other things. */
export interface ClientRandom {
  /** Returns a uniformly distributed number in [0, 1). */
  fraction(): number;
}

/** The client's replaceable dependencies, for tests and unusual runtimes. */
export interface ClientSeams {
  /** Sends every request except the upload of a payload. */
  readonly fetch: Fetch;
  /** Sends the bytes of a payload. @default the global `fetch` */
  readonly upload?: Upload;
  readonly clock: ClientClock;
  readonly random: ClientRandom;
}

/** True in a web page or a worker. Bun and Node have neither global. */
export const IS_BROWSER: boolean = "document" in globalThis || "importScripts" in globalThis;

/**
 * True in a Cloudflare Worker. Its requests share module variables, but no timers, connections or promises, and its global scope has
 * neither the time nor randomness.
 */
export const HAS_ISOLATED_REQUESTS: boolean = "WebSocketPair" in globalThis;

/** `setTimeout` fires immediately for longer delays. */
const DELAY_MS_MAX = 2 ** 31 - 1;

export const globalSeams: ClientSeams = {
  fetch: (url, init) => fetch(url, init),
  clock: {
    nowMs: () => Date.now(),
    monotonicMs: () => performance.now(),
    schedule(delayMs, run) {
      const handle = setTimeout(run, Math.min(Math.max(0, delayMs), DELAY_MS_MAX));
      return { cancel: () => clearTimeout(handle) };
    },
  },
  random: { fraction: randomFraction },
};

/** Applications' tests mock `Math.random`. Two writers would then get the same stamp, and the second's records would be dropped as a retry. */
function randomFraction(): number {
  const [high = 0, low = 0] = crypto.getRandomValues(new Uint32Array(2));
  // A double has 53 bits.
  return ((high >>> 11) * 2 ** 32 + low) / 2 ** 53;
}

/** Node keeps a copy of a streamed body unless the request can be neither redirected nor repeated with credentials. */
export const STREAMED_UPLOAD = { duplex: "half", redirect: "error", window: null } as const;

export const globalUpload: Upload = (url, init) =>
  HAS_ISOLATED_REQUESTS ? uploadFromWorker(url, init) : fetch(url, { ...init, ...STREAMED_UPLOAD });

interface WorkerRuntime {
  readonly FixedLengthStream: new (length: number) => TransformStream<Uint8Array, Uint8Array>;
}

/** A Worker rejects `redirect: "error"`, and takes the length of a body only from a stream of its own kind. */
function uploadFromWorker(url: string, init: UploadInit): Promise<Response> {
  const { FixedLengthStream } = globalThis as unknown as WorkerRuntime;
  const length = Number(init.headers.get("content-length"));
  const body = init.body instanceof Blob ? init.body : init.body.pipeThrough(new FixedLengthStream(length));
  return fetch(url, { ...init, body, redirect: "manual" });
}

export interface Hasher {
  update(bytes: Uint8Array): unknown;
  digest(encoding: "hex"): string;
}

interface Runtime {
  readonly process?: { getBuiltinModule?(name: string): unknown };
}

/** Returns the runtime's incremental SHA-256, or null in a browser, which has none. */
export function nativeSha256(): Hasher | null {
  const crypto = (globalThis as Runtime).process?.getBuiltinModule?.("node:crypto") as { createHash(name: string): Hasher } | undefined;
  return crypto?.createHash("sha256") ?? null;
}

/** Carries a value through a call and all that it awaits. */
export interface CallContext<Value> {
  run<Result>(value: Value, call: () => Result): Result;
  getStore(): Value | undefined;
}

/** Returns a new `AsyncLocalStorage`, or null in a browser, which has none. */
export function nativeCallContext<Value>(): CallContext<Value> | null {
  type Hooks = { readonly AsyncLocalStorage: new () => CallContext<Value> };
  try {
    const hooks = (globalThis as Runtime).process?.getBuiltinModule?.("node:async_hooks") as Hooks | undefined;
    return hooks === undefined ? null : new hooks.AsyncLocalStorage();
  } catch {
    // A bundler or an edge runtime may supply a `process` whose functions only throw.
    return null;
  }
}

/** The default for errors that no caller waits for. */
export function printWarning(text: string): void {
  console.warn(text);
}

/** Resolves after `delayMs`; rejects with the signal's reason as soon as it aborts. */
export function pause(clock: ClientClock, delayMs: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(signal.reason);
    const abort = () => {
      timer.cancel();
      reject(signal?.reason);
    };
    const timer = clock.schedule(delayMs, () => {
      signal?.removeEventListener("abort", abort);
      resolve();
    });
    signal?.addEventListener("abort", abort, { once: true });
  });
}
