/**
 * Runs the steps, sleeps and waits of one delivery of a job.
 *
 * A delivery *halts* when it reaches a wait that is not over, when its lease is lost, or when a step cannot be stored.
 *
 * Invariants:
 * - A handler gets only values that are stored, and gets them as parsed JSON even in the run that has made them.
 * - After a halt, no step starts. Those that are running are still stored.
 * - The halt is the delivery's outcome, whatever the handler catches or returns.
 */
import { utf8Decoder } from "../../lib/bytes.ts";
import { type JobStep, STEP_NAME_CHARACTERS_MAX, STEP_RECORDS_MAX, STEP_VALUE_BYTES_MAX, STEP_WAIT_MS_MAX } from "../../wire/jobs.ts";
import { type CallContext, nativeCallContext } from "../core/environment.ts";
import { describeValue } from "../core/input.ts";
import { encodeJson } from "../core/json-input.ts";
import { isStreamError, type StreamErrorCode } from "../core/stream-error.ts";
import { errorText, errorWithoutStack } from "./error-text.ts";
import { PermanentError, QueueMessage, SnoozeError } from "./message.ts";
import { type NewStep, StepLog, type StepLogDeps } from "./step-log.ts";
import type { StepMethods } from "./step-methods.ts";

/** A step starts without a request of its own if the server has confirmed the lease this recently, as it has after the previous step. */
const CONFIRMED_MS = 100;
/** The server would refuse such a record in every attempt. */
const REFUSALS: readonly StreamErrorCode[] = ["bad_request", "conflict", "payload_too_large"];

/** One call of `step` or `wait`. */
interface Call {
  readonly steps: JobSteps;
  /** The step whose function has made this call, if the runtime can tell. */
  readonly parent: Call | undefined;
  /** A call within its function has been halted. If the function catches that, what it returns is only a part of its value. */
  isCutShort: boolean;
}

/** Undefined until a step runs, because tracking calls slows down all promises in some runtimes. */
let currentCall: CallContext<Call> | null | undefined;

export interface JobStepsDeps extends StepLogDeps {
  /** Aborts the message if its lease has run out. After a pause of the process, a handler goes on before any timer fires. */
  readonly checkLease: () => void;
  /** Called when the queue has started to count the job's attempts again. */
  readonly onProgress: () => void;
}

export class JobSteps implements StepMethods {
  readonly #log: StepLog;
  readonly #usedNames = new Set<string>();
  /** The promises never reject. */
  readonly #running = new Map<Call, Promise<unknown>>();
  /** What the functions of steps have thrown. */
  readonly #errors = new Set<unknown>();
  #halt: { readonly reason: unknown } | null = null;
  #loading: Promise<void> | null = null;
  #hasHandlerEnded = false;

  constructor(
    private readonly deps: JobStepsDeps,
    private readonly message: QueueMessage,
  ) {
    this.#log = new StepLog(deps, message);
  }

  step(name: string, run: () => unknown): Promise<unknown> {
    return this.#call(name, async (call) => {
      const known = this.#log.find("value", name);
      if (known !== undefined) return known.value;
      if (typeof run !== "function") this.#reject(name, `has ${describeValue(run)} in place of a function; write step(name, () => …)`);
      if (this.deps.clock.monotonicMs() - this.#log.respondedAtMs > CONFIRMED_MS) await this.#request(name, this.#log.read());
      return (this.#log.find("value", name) ?? (await this.#runAndStore(call, name, run))).value;
    });
  }

  wait(type: "wait" | "sleep", name: string, ms: number): Promise<unknown> {
    return this.#call(name, async () => {
      if (typeof ms !== "number" || Number.isNaN(ms)) this.#reject(name, `lasts ${describeValue(ms)}; pass a number of milliseconds`);
      const findEnd = (): JobStep | undefined => this.#log.find("end", name);
      if (findEnd() === undefined) {
        const start = await this.#store({ type, name, ms: Math.min(Math.max(0, Math.ceil(ms)), STEP_WAIT_MS_MAX) });
        const leftMs = start.atMs + (start.ms ?? 0) - this.#log.serverNowMs;
        if (findEnd() === undefined && leftMs > 0) this.#stop(new SnoozeError(leftMs));
      }
      return (findEnd() ?? (await this.#store({ type: "elapsed", name }))).value;
    });
  }

  /** Takes the handler's promise, and settles as the delivery does once the steps that still run are stored. */
  async finish(handler: Promise<unknown>): Promise<unknown> {
    const [outcome] = await Promise.allSettled([handler]);
    this.#hasHandlerEnded = true;
    while (this.#running.size > 0) await Promise.all(this.#running.values());
    const halt = this.#halt;
    // A step that has failed next to a wait must be tried again after its backoff, and not only once the wait is over.
    const hasFailedStep = outcome.status === "rejected" && this.#errors.has(outcome.reason);
    if (halt !== null && !(hasFailedStep && halt.reason instanceof SnoozeError)) throw halt.reason;
    return handler;
  }

  async #runAndStore(call: Call, name: string, run: () => unknown): Promise<JobStep> {
    this.#requireLease();
    if (this.#log.count >= STEP_RECORDS_MAX) {
      this.#reject(
        name,
        `cannot start: the job has ${STEP_RECORDS_MAX} records of steps, waits and signals, which is the limit; go on in a new job`,
      );
    }
    let value: unknown;
    try {
      currentCall ??= nativeCallContext();
      value = await (currentCall === null ? run() : currentCall.run(call, run));
    } catch (error) {
      if (!call.isCutShort) this.#noteFailure(name, error);
      throw error;
    }
    // A function that has obeyed its signal may have returned early, and half a value would be replayed in every later delivery.
    if (call.isCutShort || QueueMessage.isInterrupted(this.message)) this.#stop(this.#reasonToStop);
    return this.#store({ type: "step", name, value: this.#encode(name, value) });
  }

  #noteFailure(name: string, error: unknown): void {
    // The handler may catch the error and try the step again.
    this.#usedNames.delete(name);
    this.#errors.add(error);
    // After a halt, the handler is past the point where it would have seen the error.
    if (this.#halt !== null && !(error instanceof SnoozeError)) this.#noteHalt(error);
  }

  #call(name: string, body: (call: Call) => Promise<unknown>): Promise<unknown> {
    const outer = currentCall?.getStore();
    const call: Call = { steps: this, parent: outer?.steps === this ? outer : undefined, isCutShort: false };
    const working = this.#begin(name, call).then(() => body(call));
    const result = working.catch((error: unknown) => {
      // Of two waits that are started together and awaited in turn, the second is never awaited. That must not end the process.
      if (this.#halt !== null) result.catch(() => {});
      throw error;
    });
    const left = working.then(
      () => this.#leave(call, false),
      () => this.#leave(call, this.#halt !== null),
    );
    this.#running.set(call, left);
    return result;
  }

  async #begin(name: string, { parent }: Call): Promise<void> {
    if (this.#halt !== null) throw this.#halt.reason;
    if (this.#hasHandlerEnded && parent === undefined) throw errorWithoutStack("the handler has ended before this step; await each step");
    if (typeof name !== "string" || name === "" || name.length > STEP_NAME_CHARACTERS_MAX) {
      this.#stop(new PermanentError(`the name of a step is ${describeValue(name)}; pass 1 to ${STEP_NAME_CHARACTERS_MAX} characters`));
    }
    if (this.#usedNames.has(name)) this.#reject(name, "is used twice; in a loop, add the item's id to the name");
    this.#usedNames.add(name);
    this.#requireLease();
    this.#loading ??= this.#request(name, this.#log.read());
    await this.#loading;
  }

  /** Code that catches every error, such as an agent's loop over its tools, stops only for the message's signal. */
  #leave(call: Call, isHalted: boolean): void {
    this.#running.delete(call);
    for (let each = call.parent; isHalted && each !== undefined; each = each.parent) each.isCutShort = true;
    const mayStoreMore = [...this.#running.keys()].some(({ isCutShort }) => !isCutShort);
    if (this.#halt !== null && !mayStoreMore) QueueMessage.abort(this.message, this.#halt.reason as Error);
  }

  /** Returns the record that counts. A value is stored even after the lease is lost, but the handler does not get it then. */
  async #store(step: NewStep): Promise<JobStep> {
    const countBefore = this.#log.count;
    const stored = await this.#request(step.name, this.#log.store(step));
    if (this.#log.count > countBefore) this.deps.onProgress();
    this.#requireLease();
    return stored ?? this.#stop(this.#reasonToStop);
  }

  async #request<Result>(name: string, request: Promise<Result>): Promise<Result> {
    try {
      return await request;
    } catch (error) {
      if (isStreamError(error) && REFUSALS.includes(error.code)) this.#reject(name, `cannot be stored: ${error.message}`);
      return this.#stop(error);
    }
  }

  /** A retry would repeat the step's effect and then fail in the same way, so the job dies. */
  #encode(name: string, value: unknown): string | undefined {
    if (value === undefined) return undefined;
    const problem = "has run, but its value cannot be stored";
    let json: Uint8Array;
    try {
      json = encodeJson(value);
    } catch (error) {
      return this.#reject(name, `${problem}: ${isStreamError(error) ? error.message : errorText(error)}`);
    }
    if (json.length <= STEP_VALUE_BYTES_MAX) return utf8Decoder.decode(json);
    return this.#reject(
      name,
      `${problem}: it has ${json.length} bytes, and the limit is 1 MiB; store it elsewhere, and return a reference`,
    );
  }

  #requireLease(): void {
    this.deps.checkLease();
    const reason = QueueMessage.abortReasonOf(this.message);
    if (reason !== null) this.#stop(reason);
  }

  get #reasonToStop(): unknown {
    return QueueMessage.abortReasonOf(this.message) ?? this.#halt?.reason ?? errorWithoutStack("the lease was lost");
  }

  #reject(name: string, problem: string): never {
    return this.#stop(new PermanentError(`the step ${JSON.stringify(name)} ${problem}`));
  }

  #stop(reason: unknown): never {
    this.#noteHalt(reason);
    throw reason;
  }

  /** Of several snoozes the shortest counts, and any other reason comes before a snooze. */
  #noteHalt(reason: unknown): void {
    const before = this.#halt?.reason;
    const replaces = before instanceof SnoozeError && (!(reason instanceof SnoozeError) || reason.delayMs < before.delayMs);
    if (this.#halt === null || replaces) this.#halt = { reason };
  }
}
