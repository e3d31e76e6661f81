/**
 * Keeps the errors that a job's methods throw into its handler from ending the process if they become unhandled rejections.
 *
 * For example, a handler starts two async functions that each run a step, and awaits one after the other. The second step fails while the
 * handler still awaits the first. That function's promise is the program's own, so the client cannot attach a `catch` to it, and has to
 * listen for unhandled rejections instead. Any other unhandled rejection has the effect that it would have without the client.
 *
 * The rule is that no error which a job's methods throw into its handler ends the process. Each is registered in one of these places:
 * - `Delivery.haltWith` and `abort` have the errors that already decide the outcome: sleeps, timeouts, lost leases, limits and mistakes.
 * - `QueueMessage.runForHandler` has those that the handler may catch, such as a schema's. If one goes unhandled, it fails the attempt
 *   (`JobSteps.noteUnawaitedError`).
 * - A `StepError` and a child's `JobError` are stored results (`failed-step.ts`, `child-calls.ts`). They have no effect until the handler
 *   awaits them, perhaps in a later delivery. But a `StepError` that is still unhandled when the handler returns fails the job.
 */
import { printWarning } from "../../core/environment.ts";
import { errorReport } from "./error-text.ts";

/**
 * The global key under which all copies of the client library in a process share one map and one listener. If there were two listeners,
 * each would assume that the other belongs to the program and handles real errors. Neither would then let a real error end the process.
 */
const ALLOWED_ERRORS = Symbol.for("picomq.excusedRejections");
/** How many levels of `cause` are searched. The bound also stops the recursion if the causes form a cycle. */
const CAUSE_DEPTH_MAX = 8;

/** It gets the promise that has rejected, except in a browser. */
type OnUnhandled = (promise?: object) => void;
/** Maps each error that may go unhandled to the function that is called if it does. */
type AllowedErrors = WeakMap<object, OnUnhandled>;

interface NodeProcess {
  readonly execArgv?: readonly string[];
  readonly env?: Readonly<Record<string, string | undefined>>;
  exitCode?: unknown;
  prependListener(event: "unhandledRejection", listener: (reason: unknown, promise: object) => void): unknown;
  prependListener(event: "rejectionHandled", listener: (promise: object) => void): unknown;
  listenerCount?(event: "unhandledRejection"): number;
}

interface Runtime {
  [ALLOWED_ERRORS]?: AllowedErrors;
  readonly process?: NodeProcess;
  addEventListener?(event: "unhandledrejection", listener: (event: { readonly reason: unknown; preventDefault(): void }) => void): void;
}

/** Allows promises to reject unhandled with this error, or with one that it has caused. That calls `onUnhandled` instead of crashing. */
export function allowUnhandledRejection(error: unknown, onUnhandled: OnUnhandled = () => {}): void {
  if (typeof error !== "object" || error === null) return;
  const runtime = globalThis as unknown as Runtime;
  runtime[ALLOWED_ERRORS] ??= listen(runtime);
  runtime[ALLOWED_ERRORS].set(error, onUnhandled);
}

/** The promises that were awaited after they had counted as unhandled. It is null until `watchUnhandledRejection` first needs it. */
let handledLate: WeakSet<object> | null = null;

/**
 * Like `allowUnhandledRejection`. The returned function says whether a promise has rejected with this error, and nothing has awaited it so
 * far. The runtime tells that only at the end of a turn of the event loop. In a browser, it is always false.
 */
export function watchUnhandledRejection(error: unknown): () => boolean {
  const rejected: object[] = [];
  allowUnhandledRejection(error, (promise) => {
    if (promise === undefined) return;
    rejected.push(promise);
    if (handledLate !== null) return;
    handledLate = new WeakSet();
    (globalThis as unknown as Runtime).process?.prependListener("rejectionHandled", (handled) => handledLate?.add(handled));
  });
  return () => rejected.some((promise) => !handledLate?.has(promise));
}

/**
 * Whether a worker has interrupted a handler with this error or one of its causes, for example because a step has failed, or the
 * job has lost its lease or got an invalid signal. The worker deals with the job, so a program's listener for `unhandledRejection` can
 * ignore such an error.
 */
export function isJobInterruption(error: unknown): boolean {
  const allowed = (globalThis as unknown as Runtime)[ALLOWED_ERRORS];
  return allowed !== undefined && findCallback(error, allowed) !== undefined;
}

function listen(runtime: Runtime): AllowedErrors {
  const allowed = new WeakMap<object, OnUnhandled>();
  const nodeProcess = runtime.process;
  if (nodeProcess?.listenerCount !== undefined) {
    // This listener must run first to count the program's listeners, since one that was added with `once` is removed when it runs.
    nodeProcess.prependListener("unhandledRejection", (reason, promise) => {
      const isOnlyListener = nodeProcess.listenerCount?.("unhandledRejection") === 1;
      const onUnhandled = findCallback(reason, allowed);
      if (onUnhandled !== undefined) onUnhandled(promise);
      else if (isOnlyListener) actAsWithoutListener(nodeProcess, reason);
    });
    // The handler may still await such a rejected promise later. Without this listener, Node would print a warning about that.
    nodeProcess.prependListener("rejectionHandled", () => {});
  } else {
    runtime.addEventListener?.("unhandledrejection", (event) => {
      const onUnhandled = findCallback(event.reason, allowed);
      if (onUnhandled === undefined) return;
      event.preventDefault();
      onUnhandled();
    });
  }
  return allowed;
}

/** Returns the `onUnhandled` of this error or of one of its causes, or undefined if none of them is allowed to go unhandled. */
function findCallback(error: unknown, allowed: AllowedErrors, depth = 0): OnUnhandled | undefined {
  if (typeof error !== "object" || error === null || depth > CAUSE_DEPTH_MAX) return undefined;
  // `Promise.any` rejects with a list of its branches' errors.
  const { cause, errors } = error as { readonly cause?: unknown; readonly errors?: unknown };
  const inner: unknown[] = Array.isArray(errors) ? [cause, ...errors] : [cause];
  return allowed.get(error) ?? inner.map((each) => findCallback(each, allowed, depth + 1)).find((callback) => callback !== undefined);
}

/**
 * Does what Node would do with an unhandled rejection if the client had no listener. That depends on `--unhandled-rejections`. A listener
 * turns off the modes `throw`, which is the default, and `warn-with-error-code`, so only those two are imitated here.
 */
function actAsWithoutListener(nodeProcess: NodeProcess, reason: unknown): void {
  const flags = [nodeProcess.env?.NODE_OPTIONS ?? "", ...(nodeProcess.execArgv ?? [])].join(" ");
  const mode = [...flags.matchAll(/--unhandled[-_]rejections[= ]"?([a-z-]+)/g)].at(-1)?.[1] ?? "throw";
  if (mode === "throw") throw reason;
  if (mode !== "warn-with-error-code") return;
  printWarning(`unhandled rejection: ${errorReport(reason)}`);
  nodeProcess.exitCode = 1;
}
