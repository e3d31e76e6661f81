/** What a message needs to know about the steps of its delivery. */
import type { ChildJob, ChildQueue } from "./child-jobs.ts";

/**
 * What a value becomes when it is stored as JSON and parsed again. A `Date`, for example, becomes a string. The type does not show that
 * an undefined element of an array becomes null, or that the getters of a class are left out.
 */
export type Stored<Value> = unknown extends Value
  ? Value
  : Value extends { toJSON(): infer Json }
    ? Json
    : Value extends object
      ? { [Name in keyof Value]: Stored<Value[Name]> }
      : Value;

export type CallMethod = "call" | "callEach";

export interface StepMethods {
  step(name: string, run: () => unknown): Promise<unknown>;
  wait(type: "wait" | "sleep", name: string, ms: number): Promise<unknown>;
  callChildren(method: CallMethod, name: string, queue: ChildQueue, jobs: readonly ChildJob[]): Promise<unknown>;
  /** Keeps the job from going to sleep until this call of `message.report` has settled. Resolves or rejects as that call does. */
  trackReport(report: Promise<void>): Promise<void>;
}
