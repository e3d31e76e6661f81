/**
 * Watches one delivery for signs of a mistake in its handler, and warns. Nothing here changes what runs or what is stored. It looks for
 * these mistakes:
 *
 * - The job went to sleep while its handler was still doing work outside steps.
 * - A replay had to skip operations of an earlier delivery (`result-order.ts`), so a race may have another winner now.
 * - The handler gave up on a slow step after a timer of its own, and ran another step as a fallback. Both steps then have their effects.
 * - The handler returned without awaiting a `call` or `callEach`, or a step that is to be retried.
 * - The worker has held back the retry of a step that may have lost a race (`retry-timing.ts`).
 */
import type { Delivery } from "../../core/delivery.ts";
import type { Operation } from "../core/operation.ts";
import {
  droppedRetryWarning,
  fallbackWarning,
  heldRetryWarning,
  interruptedWorkWarning,
  lateRetryWarning,
  skippedOperationsWarning,
  unawaitedCallWarning,
} from "../core/step-warnings.ts";
import type { ResultOrder } from "./result-order.ts";

export class StepDiagnostics {
  /** The steps whose functions have returned in this delivery. */
  readonly #finishedNames = new Set<string>();
  /**
   * Maps each skipped operation that may have been a fallback to the step that it may have replaced. The entry is removed if the handler
   * starts the operation after all, because a deployment has then only added that step in front of it.
   */
  readonly #stepsBySkippedFallback = new Map<string, string>();
  /** Whether two operations were ever open at once. If not, there is no race that a skip could change, so a skip needs no warning. */
  #hadConcurrentOperations = false;
  #hasWarnedOfSkip = false;
  #hasWarnedOfFallback = false;
  /** Set when the job goes to sleep. It is reported once, at the first sign that the handler was still working. */
  #warningIfStillWorking: string | null = null;

  constructor(
    private readonly delivery: Pick<Delivery, "warn">,
    private readonly order: Pick<ResultOrder, "seen" | "missingFallback" | "skippedNames">,
  ) {}

  noteOperation(operation: Operation, otherOperationCount: number): void {
    this.noteHandlerWorking();
    this.#hadConcurrentOperations ||= otherOperationCount > operation.enclosingSteps.length;
  }

  noteAdmitted(operation: Operation): void {
    this.#stepsBySkippedFallback.delete(operation.name);
  }

  /** Call it when a step's function has returned. */
  noteValue({ name, fallbackName }: Operation, hasHandlerReturned: boolean): void {
    this.#finishedNames.add(name);
    // Warn only if the handler has returned without this value. Until then, the step and its fallback may just be two concurrent steps that
    // are both wanted.
    if (hasHandlerReturned && fallbackName !== null) this.#warnOfFallback(name, fallbackName);
  }

  beforeSkip(): void {
    // Two cases get no warning about a fallback. If operations have run concurrently, `afterSkip` warns instead. And if the step has only
    // run in this delivery, it may be the missing operation under a new name.
    const missing = this.#hadConcurrentOperations ? null : this.order.missingFallback;
    if (missing !== null && !this.#finishedNames.has(missing.name)) this.#stepsBySkippedFallback.set(missing.fallbackName, missing.name);
  }

  afterSkip(): void {
    const { skippedNames } = this.order;
    if (skippedNames.length === 0 || !this.#hadConcurrentOperations || this.#hasWarnedOfSkip) return;
    this.#hasWarnedOfSkip = true;
    this.delivery.warn(skippedOperationsWarning(skippedNames));
  }

  noteSleep(pendingWaits: readonly Operation[], heldSteps: Iterable<Operation>, sleepAfterMs: number): void {
    const [held] = heldSteps;
    if (held !== undefined) this.delivery.warn(heldRetryWarning(held.name, pendingWaits));
    this.#warningIfStillWorking = interruptedWorkWarning(pendingWaits, sleepAfterMs);
  }

  noteLateRetries(steps: readonly Operation[], delayMs: number): void {
    for (const { name } of steps) this.delivery.warn(lateRetryWarning(name, delayMs));
  }

  /** Call it at any sign that the handler is working. It warns if the job has already gone to sleep. */
  noteHandlerWorking(): void {
    if (this.#warningIfStillWorking !== null) this.delivery.warn(this.#warningIfStillWorking);
    this.#warningIfStillWorking = null;
  }

  /**
   * Warns of a `call` or `callEach` that the handler never awaited. If the handler has received any result since it made the call, there is
   * no warning, because the call may have lost a race. It also warns of a failed step whose retry is dropped, unless that has lost a race.
   */
  noteSuccess(callsWithoutResult: Iterable<Operation>, openOperations: Iterable<Operation>): void {
    const unawaited = [...callsWithoutResult].find(({ seen, enclosingSteps }) => seen === this.order.seen && enclosingSteps.length === 0);
    if (unawaited !== undefined) this.delivery.warn(unawaitedCallWarning(unawaited.name));
    for (const { name, hasFailedBefore, isRunning, hasResult, isAwaited, overtakenAt, signal } of openOperations) {
      const isInBackoff = hasFailedBefore && !isRunning && !hasResult;
      if (isInBackoff && (overtakenAt === null || !isAwaited) && !signal?.aborted) this.delivery.warn(droppedRetryWarning(name));
    }
  }

  noteHandlerEnd(): void {
    for (const [fallbackName, name] of this.#stepsBySkippedFallback) this.#warnOfFallback(name, fallbackName);
  }

  #warnOfFallback(name: string, fallbackName: string): void {
    if (!this.#hasWarnedOfFallback) this.delivery.warn(fallbackWarning(name, fallbackName));
    this.#hasWarnedOfFallback = true;
  }
}
