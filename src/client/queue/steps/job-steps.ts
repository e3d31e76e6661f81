/**
 * Runs the steps, sleeps and waits of one delivery of a job.
 *
 * A wait that is not over is *parked*, so that the handler's other branches can go on. The delivery *halts* once nothing is left but parked
 * waits, which then throw. It also halts if its lease is lost, if a step cannot be stored, or if the handler goes on after a step has failed.
 *
 * Invariants:
 * - A handler gets only values that are stored, and gets them as parsed JSON even in the run that has made them.
 * - After a halt, no step starts. Those that are running are still stored.
 * - The halt is the delivery's outcome, whatever the handler catches or returns.
 * - No step starts after another has failed, until that one is tried again. A failure is not stored, so a later delivery might not see it,
 *   and would then ship the order that this one has refunded.
 */
import { type CallContext, type ClientTimer, nativeCallContext } from "../../core/environment.ts";
import { endsWithin } from "../core/ends-within.ts";
import { errorWithoutStack } from "../core/error-text.ts";
import { JobWarning, PermanentError, QueueMessage, SnoozeError } from "../core/message.ts";
import type { StepMethods } from "../core/step-methods.ts";
import { checkMayRun, checkName, encodeValue, permanentIfRefused, toWaitMs } from "./step-checks.ts";
import { type KnownStep, type NewStep, StepLog, type StepLogDeps } from "./step-log.ts";
import { StepOrder } from "./step-order.ts";

/** A step starts without a request of its own if the server has confirmed the lease this recently, as it has after the previous step. */
const CONFIRMED_MS = 100;
/** A branch may await something else between two steps, which cannot be seen from here. So a handler with branches gets this long. */
const BRANCH_PAUSE_MS = 250;

/** One call of `step` or `wait`. */
interface Call {
  readonly steps: JobSteps;
  readonly name: string;
  /** The steps within whose functions this call was made, as far as the runtime can tell. */
  readonly ancestors: readonly Call[];
  /** The names of the calls within its own function. */
  readonly innerNames: string[];
  /** A call within its function has been halted. If the function catches that, what it returns is only a part of its value. */
  isCutShort: boolean;
}

interface ParkedWait {
  /** By the server's clock. */
  readonly untilMs: number;
  /** Makes the wait look again at whether it is over. */
  readonly resume: () => void;
}

/** Undefined until a step runs, because tracking calls slows down all promises in some runtimes. */
let currentCall: CallContext<Call> | null | undefined;

export interface JobStepsDeps extends StepLogDeps {
  /** Aborts the message if its lease has run out. After a pause of the process, a handler goes on before any timer fires. */
  readonly checkLease: () => void;
  /** Called when the queue has started to count the job's attempts again. */
  readonly onProgress: () => void;
  readonly onWarning: (warning: JobWarning) => void;
}

export class JobSteps implements StepMethods {
  readonly #log: StepLog;
  readonly #order = new StepOrder(() => this.#haltIfBlocked());
  readonly #usedNames = new Set<string>();
  /** The calls that have not ended, including the parked ones. The promises never reject. */
  readonly #calls = new Map<Call, Promise<unknown>>();
  readonly #parked = new Map<Call, ParkedWait>();
  /** What the functions of steps have thrown, by their names. */
  readonly #failures = new Map<string, unknown>();
  #halt: { readonly reason: unknown } | null = null;
  #loading: Promise<void> | null = null;
  /** Runs until a parked wait is over, or the pause for branches is. */
  #timer: ClientTimer | null = null;
  #hasBranches = false;
  #hasHandlerEnded = false;

  constructor(
    private readonly deps: JobStepsDeps,
    private readonly message: QueueMessage,
  ) {
    this.#log = new StepLog(deps, message);
  }

  step(name: string, run: () => unknown): Promise<unknown> {
    return this.#call(name, async (call) => {
      const isConfirmed = this.deps.clock.monotonicMs() - this.#log.respondedAtMs <= CONFIRMED_MS;
      if (!isConfirmed && this.#log.find("value", name) === undefined) await this.#request(name, this.#log.read());
      return this.#log.find("value", name) ?? this.#runAndStore(call, run);
    });
  }

  wait(type: "wait" | "sleep", name: string, ms: number): Promise<unknown> {
    return this.#call(name, async (call) => {
      const wholeMs = toWaitMs(name, ms);
      const findEnd = (): KnownStep | undefined => this.#log.find("end", name);
      const start = findEnd() ?? (await this.#store({ type, name, ms: wholeMs }));
      const untilMs = start.atMs + (start.ms ?? 0);
      while (findEnd() === undefined && untilMs > this.#log.serverNowMs) await this.#park(call, untilMs);
      return findEnd() ?? this.#store({ type: "elapsed", name });
    });
  }

  /** Takes the handler's promise, and settles as the delivery does once the steps that still run are stored. */
  async finish(handler: Promise<unknown>): Promise<unknown> {
    await Promise.allSettled([handler]);
    // From here on, a halt only ends what the handler has left behind, such as the wait that has lost a race.
    const wasHalted = this.#halt !== null;
    this.#hasHandlerEnded = true;
    if (this.#parked.size > 0) this.#order.wake();
    // A handler that has given up on a step, for example after a timeout of its own, must not keep its job for as long as that hangs.
    const hasAbandoned = this.#calls.size > 0 && !wasHalted && this.#failures.size === 0;
    if (!hasAbandoned) await this.#allCallsEnded();
    else await endsWithin(this.deps.clock, this.message.leaseMs, () => this.#allCallsEnded());
    this.#cancelTimer();
    // A step that has had its effect and cannot be stored must not run again, whatever else has failed.
    if (wasHalted || this.#halt?.reason instanceof PermanentError) throw this.#halt?.reason;
    return handler;
  }

  async #allCallsEnded(): Promise<void> {
    while (this.#calls.size > 0) await Promise.all(this.#calls.values());
  }

  #call(name: string, findOrStore: (call: Call) => Promise<KnownStep>): Promise<unknown> {
    const outer = currentCall?.getStore();
    const ancestors = outer?.steps === this ? [...outer.ancestors, outer] : [];
    const call: Call = { steps: this, name, ancestors, innerNames: [], isCutShort: false };
    this.#hasBranches ||= this.#calls.size > ancestors.length;
    if (this.#parked.size > 0) this.#order.wake();
    const working = this.#work(call, findOrStore);
    const result = working.catch((error: unknown) => {
      // Of two waits that are started together and awaited in turn, the second is never awaited. That must not end the process.
      if (!this.#failures.has(name)) result.catch(() => {});
      throw error;
    });
    const leave = (): void => this.#leave(call);
    this.#calls.set(call, working.then(leave, leave));
    return result;
  }

  /** Any error but that of a step's own function halts the delivery. */
  async #work(call: Call, findOrStore: (call: Call) => Promise<KnownStep>): Promise<unknown> {
    try {
      this.#admit(call);
      this.#loading ??= this.#request(call.name, this.#log.read());
      await this.#loading;
      const record = await findOrStore(call);
      await this.#order.turnOf(record.index);
      return record.value;
    } catch (error) {
      if (this.#failures.has(call.name) && this.#failures.get(call.name) === error) throw error;
      for (const ancestor of call.ancestors) ancestor.isCutShort = true;
      this.#noteHalt(error);
      throw error;
    }
  }

  #admit({ name, ancestors }: Call): void {
    if (this.#halt !== null) throw this.#halt.reason;
    if (this.#hasHandlerEnded && ancestors.length === 0) throw errorWithoutStack("the handler has ended before this step; await each step");
    this.#failures.delete(name);
    if (this.#failures.size > 0) throw this.#explainFailure();
    checkName(name, this.#usedNames);
    this.#usedNames.add(name);
    for (const { innerNames } of ancestors) innerNames.push(name);
    this.#requireLease();
  }

  /** Call it if the handler goes on after a step has failed. Returns that step's error. */
  #explainFailure(): unknown {
    const [name = ""] = this.#failures.keys();
    const problem = `the step ${JSON.stringify(name)} has failed, so the job cannot go on in this attempt, although its handler does`;
    this.deps.onWarning(
      new JobWarning(`${problem}; to go on after a failure, catch the error inside the step's function, and return a value`),
    );
    return this.#failures.get(name);
  }

  async #runAndStore(call: Call, run: () => unknown): Promise<KnownStep> {
    const { name } = call;
    this.#requireLease();
    checkMayRun(name, run, this.#log.count);
    currentCall ??= nativeCallContext();
    const [outcome] = await Promise.allSettled([(async () => (currentCall ? currentCall.run(call, run) : run()))()]);
    for (const innerName of call.innerNames) this.#failures.delete(innerName);
    // A function that has obeyed its signal may have returned early, and half a value would be replayed in every later delivery.
    if (call.isCutShort) throw this.#reasonToStop;
    if (outcome.status === "fulfilled" && QueueMessage.isInterrupted(this.message)) throw this.#reasonToStop;
    if (outcome.status === "fulfilled") return this.#store({ type: "step", name, value: encodeValue(name, outcome.value) });
    // The handler may try the step again.
    for (const usedName of [name, ...call.innerNames]) this.#usedNames.delete(usedName);
    this.#failures.set(name, outcome.reason);
    throw outcome.reason;
  }

  /** Resolves when the wait may be over, and rejects if the delivery halts first. */
  async #park(call: Call, untilMs: number): Promise<void> {
    if (this.#halt === null) {
      this.#order.wake();
      await new Promise<void>((resume) => this.#parked.set(call, { untilMs, resume }));
    }
    if (this.#halt !== null) throw this.#halt.reason;
  }

  #resumeWaits(isWanted: (name: string, untilMs: number) => boolean): void {
    for (const [call, { untilMs, resume }] of this.#parked) {
      if (!isWanted(call.name, untilMs)) continue;
      this.#parked.delete(call);
      resume();
    }
  }

  #resumeEndedWaits(): void {
    this.#resumeWaits((name, untilMs) => this.#log.find("end", name) !== undefined || untilMs <= this.#log.serverNowMs);
  }

  /** Puts the job to sleep if nothing is left that could go on. */
  #haltIfBlocked(hasPaused = false): void {
    this.#cancelTimer();
    this.#resumeEndedWaits();
    if (this.#parked.size === 0 || !this.#order.isIdle) return;
    const blocked = new Set([...this.#parked.keys()].flatMap((call) => [call, ...call.ancestors]));
    // Without a context, a step that is running may be the one that contains the wait.
    const isBusy = currentCall !== null && [...this.#calls.keys()].some((call) => !blocked.has(call));
    const leftMs = Math.min(...Array.from(this.#parked.values(), ({ untilMs }) => untilMs)) - this.#log.serverNowMs;
    const { clock } = this.deps;
    if (isBusy) this.#timer = clock.schedule(leftMs, () => this.#haltIfBlocked());
    else if (this.#hasHandlerEnded) this.#noteHalt(errorWithoutStack("the handler has ended before this wait; await each wait"));
    else if (this.#hasBranches && !hasPaused) this.#timer = clock.schedule(BRANCH_PAUSE_MS, () => this.#haltIfBlocked(true));
    else this.#noteHalt(this.#failures.size > 0 ? this.#explainFailure() : new SnoozeError(leftMs));
  }

  #cancelTimer(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  /** Code that catches every error, such as an agent's loop over its tools, stops only for the message's signal. */
  #leave(call: Call): void {
    this.#calls.delete(call);
    if (this.#parked.size > 0) this.#order.wake();
    if (this.#halt === null || this.#hasHandlerEnded) return;
    const mayStoreMore = [...this.#calls.keys()].some(({ isCutShort }) => !isCutShort);
    if (!mayStoreMore) QueueMessage.abort(this.message, this.#halt.reason as Error);
  }

  /** Returns the record that counts. A value is stored even after the lease is lost, but the handler does not get it then. */
  async #store(step: NewStep): Promise<KnownStep> {
    const countBefore = this.#log.count;
    const stored = await this.#request(step.name, this.#log.store(step));
    if (this.#log.count > countBefore) this.deps.onProgress();
    this.#requireLease();
    if (stored === null) throw this.#reasonToStop;
    return stored;
  }

  async #request<Result>(name: string, request: Promise<Result>): Promise<Result> {
    const result = await request.catch((error: unknown) => Promise.reject(permanentIfRefused(name, error)));
    // The response may have brought a signal, whose record then comes before that of the request.
    this.#resumeEndedWaits();
    return result;
  }

  #requireLease(): void {
    this.deps.checkLease();
    const reason = QueueMessage.abortReasonOf(this.message);
    if (reason !== null) throw reason;
  }

  get #reasonToStop(): unknown {
    return QueueMessage.abortReasonOf(this.message) ?? this.#halt?.reason ?? errorWithoutStack("the lease was lost");
  }

  /** The first reason counts, except that any other comes before a snooze. */
  #noteHalt(reason: unknown): void {
    const replacesSnooze = this.#halt?.reason instanceof SnoozeError && !(reason instanceof SnoozeError);
    if (this.#halt === null || replacesSnooze) this.#halt = { reason };
    this.#cancelTimer();
    this.#resumeWaits(() => true);
  }
}
