/**
 * The state of one operation, which is one use of `step`, `sleep`, `waitFor`, `next`, `call` or `callEach` by a handler. An operation can be
 * nested in the function of a step, so it also knows the steps that enclose it.
 */
import { type CallContext, nativeCallContext } from "../../../core/environment.ts";
import type { Delivery } from "../../core/delivery.ts";
import type { StepAttempt } from "../../core/step-methods.ts";
import type { StepResult } from "./step-records.ts";

export type OperationKind = "step" | "sleep" | "wait" | "next" | "call";

/** One run of a step's function, or the call of `onError` for its error. Timers and promises that start there inherit it. */
interface StepContext {
  readonly operation: Operation;
  readonly attempt: Operation["attempt"];
  readonly isReport: boolean;
}

/**
 * Holds the step within whose function the current code runs. It is created when the first step runs, because an async context slows down
 * all promises in some runtimes. It is null in a browser, which has no such context.
 */
let currentStep: CallContext<StepContext> | null | undefined;

/** Whether the current code runs inside the function of a running step of this delivery. */
export function isWithinStepOf(delivery: Delivery): boolean {
  return currentStepNameOf(delivery) !== null;
}

/** Whether a step of this delivery has started the current code, even if that step has ended since. */
export function hasContextOfStep(delivery: Delivery): boolean {
  const context = currentStep?.getStore();
  return context?.operation.delivery === delivery && !context.isReport;
}

/** Returns the name of the running step of this delivery inside whose function the current code runs, or null if there is none. */
export function currentStepNameOf(delivery: Delivery): string | null {
  const operation = currentStep?.getStore()?.operation;
  return operation?.delivery === delivery && operation.isRunning ? operation.name : null;
}

/**
 * Returns the attempt of this delivery's step to whose function, or to whose call of `onError`, the current code belongs. Work that has
 * outlived the function belongs to no attempt.
 */
export function currentStepAttemptOf(delivery: Delivery): StepAttempt | null {
  const context = currentStep?.getStore();
  if (context?.operation.delivery !== delivery) return null;
  const { operation, attempt, isReport } = context;
  const isRunning = !isReport && operation.isRunning && operation.attempt === attempt;
  return isRunning || isReport ? { ...attempt, name: operation.name, isRunning } : null;
}

export class Operation {
  /** The steps inside whose functions this operation was started, outermost first. It is empty if the runtime has no async context. */
  readonly enclosingSteps: readonly Operation[];
  /** The number of the attempt of each enclosing step in which this operation was started. */
  readonly #enclosingAttempts: readonly number[];
  readonly #beganInRunningStep: boolean;
  /** In a browser, the steps whose functions were running when this operation started. */
  readonly #possiblyEnclosingSteps: readonly Operation[];
  /** True once an operation has been started inside this step's function. */
  hasInnerOperations = false;
  /** True if the delivery has halted an operation inside this step's function, so that the function can never end. */
  isInterrupted = false;
  /** True once the handler has awaited the operation, or passed it to a combinator such as `Promise.race`. */
  isAwaited = false;
  /** The latest run of the step's function in this delivery. */
  attempt = { number: 0, isLast: false };
  /** True if an attempt of the step has failed, in any delivery. */
  hasFailedBefore = false;
  /** The step's option `signal`. */
  signal: AbortSignal | null = null;
  /**
   * The value of `ResultOrder.seen` after the first result that may have made the handler give up on this step. That is the result of a
   * wait or a call, which may have won a race, or the failure of a sibling, which ends a `Promise.all`. It is null if there was none since
   * the handler started the step, or last awaited it.
   */
  overtakenAt: number | null = null;
  /** True if a sibling's failure is among those results. The handler is then probably in a `catch`. */
  hasFailedSibling = false;
  /**
   * The value of `ResultOrder.seen` when a long inactivity last showed that the handler still needs this step, in any delivery. Earlier
   * results do not overtake it.
   */
  neededAt = 0;
  /** The value of `ResultOrder.seen` after the latest failure of a step inside this one. Its function may have compensated that. */
  seenAtInnerFailure = 0;
  /** True while its children are being sent. */
  isSending = false;
  /** True once the result is known. `ResultOrder` may still hold it back. */
  hasResult = false;
  /** True if a wait or a call has returned to the handler since this operation started. The two may have been in a `Promise.race`. */
  mayHaveLostRace = false;
  /**
   * The name of a step that the handler started while this step was running, without having received any result in between. The handler may
   * have given up on this step after a timer of its own, and started the other as a fallback. Only a warning depends on it.
   */
  fallbackName: string | null = null;
  /** Makes `runFunction` stop waiting for the step's function. It is null unless that function is running. */
  #abandon: (() => void) | null = null;

  constructor(
    readonly kind: OperationKind,
    readonly name: string,
    /** The value of `ResultOrder.seen` when the operation was started. */
    readonly seen: number,
    readonly delivery: Delivery,
    openOperations: Iterable<Operation>,
  ) {
    const outer = currentStep?.getStore()?.operation;
    this.enclosingSteps = outer?.delivery === delivery ? [...outer.enclosingSteps, outer] : [];
    this.#enclosingAttempts = this.enclosingSteps.map(({ attempt }) => attempt.number);
    if (this.outer !== undefined) this.outer.hasInnerOperations = true;
    this.#beganInRunningStep = this.outer?.isRunning === true;
    this.#possiblyEnclosingSteps = currentStep === null ? [...openOperations].filter((operation) => operation.isRunning) : [];
  }

  /** The innermost enclosing step. */
  get outer(): Operation | undefined {
    return this.enclosingSteps.at(-1);
  }

  get outerName(): string | undefined {
    return this.outer?.name;
  }

  /** Whether an enclosing step has begun another attempt since this operation started. That attempt may use the same name again. */
  get isOfRetriedStep(): boolean {
    return this.enclosingSteps.some(({ attempt }, depth) => attempt.number !== this.#enclosingAttempts[depth]);
  }

  /** Whether the run of the function that has started this operation is over. */
  get hasOutlivedOuter(): boolean {
    return this.#beganInRunningStep && (!this.outer?.isRunning || this.isOfRetriedStep);
  }

  /**
   * The steps that may be unable to end before this operation does. Normally those are the enclosing steps. In a browser, which cannot tell
   * those, it is every step whose function was running.
   */
  get blockedSteps(): readonly Operation[] {
    if (currentStep === null) return this.#possiblyEnclosingSteps;
    return this.hasOutlivedOuter ? [] : this.enclosingSteps;
  }

  get isRunning(): boolean {
    return this.#abandon !== null;
  }

  /** Whether the handler may have given up on this step. One with a `signal` is told so instead. */
  get isOvertaken(): boolean {
    return this.overtakenAt !== null && this.signal === null;
  }

  /** Whether an operation with this `seen` was started after this step had been overtaken. */
  wasOvertakenBefore(seen: number): boolean {
    return this.isOvertaken && seen >= (this.overtakenAt ?? 0) && seen > this.seen;
  }

  /** Calls the step's function. Returns null if `abandon` is called before that has ended. It never rejects. */
  async runFunction(run: () => unknown): Promise<PromiseSettledResult<unknown> | null> {
    currentStep ??= nativeCallContext();
    const start = async (): Promise<unknown> => this.inContext(run, { isReport: false });
    const outcome = await new Promise<PromiseSettledResult<unknown> | null>((resolve) => {
      this.#abandon = () => resolve(null);
      start().then(
        (value) => resolve({ status: "fulfilled", value }),
        (reason: unknown) => resolve({ status: "rejected", reason }),
      );
    });
    this.#abandon = null;
    return outcome;
  }

  inContext(run: () => unknown, { isReport }: Pick<StepContext, "isReport">): unknown {
    return currentStep ? currentStep.run({ operation: this, attempt: this.attempt, isReport }, run) : run();
  }

  /** Whether this result of the operation may matter to `noteResultOf`. The value of a step matters only to the steps inside it. */
  mayAffectOthers({ start }: StepResult): boolean {
    return start.type !== "step" || start.failure !== undefined || this.hasInnerOperations;
  }

  /** Call it when another operation returns to the handler while this step is open. `seen` is `ResultOrder.seen` after that result. */
  noteResultOf(other: Operation, { start }: StepResult, seen: number): void {
    if (other === this) return;
    const canWinRace = start.type !== "step" && other.outer === undefined;
    const isFailedSibling = start.failure !== undefined && (other.outer === undefined || other.outer === this.outer);
    if (canWinRace) this.mayHaveLostRace = true;
    if (start.failure !== undefined && other.enclosingSteps.includes(this)) this.seenAtInnerFailure = seen;
    if (seen <= this.neededAt) return;
    // A step that nothing has awaited is in no race.
    if (isFailedSibling || (this.isAwaited && (canWinRace || other === this.outer))) this.overtakenAt ??= seen;
    if (isFailedSibling) this.hasFailedSibling = true;
  }

  /** Call it when the handler shows that it still needs this step. */
  forgetOvertaking(): void {
    this.overtakenAt = null;
    this.hasFailedSibling = false;
  }

  abandon(): void {
    this.#abandon?.();
  }

  interruptEnclosingSteps(): void {
    if (this.hasOutlivedOuter) return;
    for (const step of this.enclosingSteps) {
      step.isInterrupted = true;
      step.abandon();
    }
  }
}
