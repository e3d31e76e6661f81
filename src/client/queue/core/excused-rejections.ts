/**
 * Keeps the errors with which the worker interrupts a handler from ending the process.
 *
 * A handler may start two async functions that wait, and await them in turn. When the job goes to sleep, both reject, and nothing ever
 * awaits the second. The client cannot reach that promise, so the runtime's event for unhandled rejections is the only place to excuse it.
 * Any other unhandled rejection has the effect that it would have without the client.
 */
import { printWarning } from "../../core/environment.ts";
import { errorReport } from "./error-text.ts";

/** All copies of the client share one map and one listener, because each of two listeners would leave the program's errors to the other. */
const EXCUSED = Symbol.for("picomq.excusedRejections");
/** Also ends a cycle of causes. */
const CAUSE_DEPTH_MAX = 8;

/** For each excused error, what is called if it goes unhandled. */
type Excuses = WeakMap<object, () => void>;

interface NodeProcess {
  readonly execArgv?: readonly string[];
  readonly env?: Readonly<Record<string, string | undefined>>;
  exitCode?: unknown;
  prependListener(event: "unhandledRejection" | "rejectionHandled", listener: (reason: unknown) => void): unknown;
  listenerCount?(event: "unhandledRejection"): number;
}

interface Runtime {
  [EXCUSED]?: Excuses;
  readonly process?: NodeProcess;
  addEventListener?(event: "unhandledrejection", listener: (event: { readonly reason: unknown; preventDefault(): void }) => void): void;
}

/** From now on, a promise may reject unhandled with this error, or with one that has it as a cause. That only calls `onUnhandled`. */
export function excuseRejectionsWith(error: unknown, onUnhandled: () => void = () => {}): void {
  if (typeof error !== "object" || error === null) return;
  const runtime = globalThis as unknown as Runtime;
  runtime[EXCUSED] ??= listen(runtime);
  runtime[EXCUSED].set(error, onUnhandled);
}

/**
 * Whether a worker has interrupted a handler with this error or one of its causes, for example because the job went to sleep or lost its
 * lease. The worker deals with the job, so a program's listener for `unhandledRejection` can ignore such an error.
 */
export function isJobInterruption(error: unknown): boolean {
  const excused = (globalThis as unknown as Runtime)[EXCUSED];
  return excused !== undefined && findExcuse(error, excused) !== undefined;
}

function listen(runtime: Runtime): Excuses {
  const excused = new WeakMap<object, () => void>();
  const nodeProcess = runtime.process;
  if (nodeProcess?.listenerCount !== undefined) {
    // It comes first, because a listener that was added with `once` can no longer be counted after its call.
    nodeProcess.prependListener("unhandledRejection", (reason) => {
      const isOnlyListener = nodeProcess.listenerCount?.("unhandledRejection") === 1;
      const onUnhandled = findExcuse(reason, excused);
      if (onUnhandled !== undefined) onUnhandled();
      else if (isOnlyListener) actAsWithoutListener(nodeProcess, reason);
    });
    // The handler may still get to await such a promise, of which Node would warn at every sleep.
    nodeProcess.prependListener("rejectionHandled", () => {});
  } else {
    runtime.addEventListener?.("unhandledrejection", (event) => {
      const onUnhandled = findExcuse(event.reason, excused);
      if (onUnhandled === undefined) return;
      event.preventDefault();
      onUnhandled();
    });
  }
  return excused;
}

function findExcuse(error: unknown, excused: Excuses, depth = 0): (() => void) | undefined {
  if (typeof error !== "object" || error === null || depth > CAUSE_DEPTH_MAX) return undefined;
  // `Promise.any` rejects with a list of its branches' errors.
  const { cause, errors } = error as { readonly cause?: unknown; readonly errors?: unknown };
  const inner: unknown[] = Array.isArray(errors) ? [cause, ...errors] : [cause];
  return excused.get(error) ?? inner.map((each) => findExcuse(each, excused, depth + 1)).find((excuse) => excuse !== undefined);
}

/** Any listener turns off two modes of the flag `--unhandled-rejections`, among them the default. The other modes ignore listeners. */
function actAsWithoutListener(nodeProcess: NodeProcess, reason: unknown): void {
  const flags = [nodeProcess.env?.NODE_OPTIONS ?? "", ...(nodeProcess.execArgv ?? [])].join(" ");
  const mode = [...flags.matchAll(/--unhandled[-_]rejections[= ]"?([a-z-]+)/g)].at(-1)?.[1] ?? "throw";
  if (mode === "throw") throw reason;
  if (mode !== "warn-with-error-code") return;
  printWarning(`unhandled rejection: ${errorReport(reason)}`);
  nodeProcess.exitCode = 1;
}
