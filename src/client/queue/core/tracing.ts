/**
 * Calls the hooks of the client's `tracing` option, which carry a trace from a job's sender to each of its attempts.
 *
 * Invariants:
 * - A handler runs exactly once for each delivery, whatever the hook around it does.
 * - The attempt's outcome is the handler's, and does not wait for the hook.
 */
import { decodeUtf8 } from "../../../lib/bytes.ts";
import { describeValue, invalidInput } from "../../core/arguments/input.ts";
import { checkOptionNames } from "../../core/arguments/option-names.ts";
import type { ClientClock, ClientTimer } from "../../core/environment.ts";
import type { OutboxHeader } from "../../pico/outbox-statement.ts";
import type { PicoHeaderInput } from "../../pico/record-input.ts";
import { errorText } from "./error-text.ts";
import { JobWarning, type QueueMessage } from "./message.ts";

/** The handler starts anyway if the hook has not called `run` in this time. A hung hook would otherwise hold its job forever. */
const RUN_WAIT_MS = 5000;
const HOOK_NAMES = ["inject", "attempt"] satisfies (keyof Tracing)[];

/** Hooks for OpenTelemetry or another tracer. See `docs/guides/tracing.md`. */
export interface Tracing {
  /**
   * Called synchronously, once for each job of `send`, `outboxStatement` and `outboxBatchStatement`, and for each child of a call, even in
   * some replays. What it sets in `headers` replaces the job's headers of those names. If it throws, so does that call, and nothing is sent.
   */
  inject?(headers: Record<string, string>): void;
  /**
   * Called for each run of a handler. `run` starts the handler in the hook's context, and settles as the attempt does: it rejects at a
   * timeout, with a step's error if the job sleeps before that step's retry, and with `SnoozeError` for any other sleep, wait or snooze.
   * The hook cannot change the job's outcome. If it throws an error of its own or does not call `run`,
   * the worker's `onError` gets a `JobWarning`.
   */
  attempt?(attempt: TracedAttempt, run: () => Promise<void>): unknown;
}

/** The run of a handler that the hook `Tracing.attempt` is called for. */
export interface TracedAttempt {
  /** The name of the job's own queue. */
  readonly queue: string;
  /** The job that the handler gets. */
  readonly message: QueueMessage;
  /** The job's headers that are text. Of several with one name, the last counts. */
  readonly headers: Record<string, string>;
  /** Returns the last ten errors that the functions of steps have thrown in this run, even if a retry or a `catch` has dealt with them. */
  stepErrors(): unknown[];
}

/** What the tracer reads from an attempt. */
export interface TraceSource {
  /** Returns the error that the hook gets if the attempt fails with this one. */
  toTraced(error: unknown): unknown;
  stepErrors(): unknown[];
}

export interface AttemptTracerDeps {
  readonly clock: ClientClock;
  readonly tracing: Tracing;
  readonly queueOf: (message: QueueMessage) => string;
  readonly onWarning: (warning: JobWarning, message: QueueMessage) => void;
}

/** Throws `bad_request`. */
export function checkTracing(tracing: Tracing): Tracing {
  checkOptionNames("tracing", tracing, HOOK_NAMES);
  for (const name of HOOK_NAMES) {
    const hook = tracing[name];
    if (hook !== undefined && typeof hook !== "function") throw invalidInput(`tracing.${name} is ${describeValue(hook)}; pass a function`);
  }
  return tracing;
}

/**
 * Adds the headers of the current trace to a job's headers, replacing any of the same name. Malformed headers are left in the list, because
 * the caller validates it afterwards.
 */
export function withTraceHeaders<Header extends PicoHeaderInput>(headers: Header[], tracing: Tracing): (Header | OutboxHeader)[] {
  if (tracing.inject === undefined) return headers;
  const injected: Record<string, string> = {};
  tracing.inject(injected);
  // A hook in JavaScript may assign undefined while no trace is active.
  const added = Object.entries(injected).flatMap(([name, value]) => (value === undefined ? [] : [{ name, value }]));
  const others = headers.filter((header) => !added.some(({ name }) => name === header?.name));
  return [...others, ...added];
}

export class AttemptTracer {
  constructor(private readonly deps: AttemptTracerDeps) {}

  /**
   * Calls `start` exactly once, inside the `attempt` hook if there is one. The returned promise settles like that of `start`. `start` must
   * not throw synchronously.
   */
  trace(message: QueueMessage, start: () => Promise<unknown>, source: TraceSource): Promise<unknown> {
    if (this.deps.tracing.attempt === undefined) return start();
    return new Promise((resolve) => {
      void this.#callHook({ message, stepErrors: () => source.stepErrors() }, () => {
        const outcome = start();
        resolve(outcome);
        return outcome.catch((error: unknown) => Promise.reject(source.toTraced(error)));
      });
    });
  }

  /** Calls the `attempt` hook, and calls `start` itself if the hook throws, returns or hangs without doing so. It never rejects. */
  async #callHook({ message, stepErrors }: Pick<TracedAttempt, "message" | "stepErrors">, start: () => Promise<unknown>): Promise<void> {
    const { clock, tracing, queueOf, onWarning } = this.deps;
    let running: Promise<void> | undefined;
    let failure: { readonly reason: unknown } | undefined;
    let timer: ClientTimer | undefined;
    const run = (): Promise<void> => {
      if (running !== undefined) return running;
      timer?.cancel();
      running = start().then(() => {});
      // Remember the handler's error, to tell it from the hook's own. This also prevents an unhandled rejection if the hook ignores it.
      running.catch((reason: unknown) => {
        failure = { reason };
      });
      return running;
    };
    const runWithoutHook = (problem: string): void => {
      onWarning(new JobWarning(`tracing.attempt ${problem}, so the handler runs without it`), message);
      void run();
    };
    try {
      const hooked = tracing.attempt?.({ queue: queueOf(message), message, headers: textHeadersOf(message), stepErrors }, run);
      if (running === undefined) timer = clock.schedule(RUN_WAIT_MS, () => runWithoutHook(`has not called run within ${RUN_WAIT_MS} ms`));
      await hooked;
      if (running === undefined) runWithoutHook("has ended without calling run");
    } catch (cause) {
      // A hook may pass on the handler's own error, which is reported as the attempt's failure.
      if (failure !== undefined && failure.reason === cause) return;
      onWarning(new JobWarning(`tracing.attempt failed, which does not affect the job: ${errorText(cause)}`, { cause }), message);
      void run();
    }
  }
}

function textHeadersOf({ headers }: QueueMessage): Record<string, string> {
  const texts = new Map<string, string>();
  for (const { name, value } of headers) {
    const text = value === null ? null : decodeUtf8(value);
    if (text !== null) texts.set(name, text);
  }
  return Object.fromEntries(texts);
}
