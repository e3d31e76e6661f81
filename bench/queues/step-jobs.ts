/** The jobs of `steps.ts`, and what a system must offer to run them. */

export const STEP_COUNT = 5;
export const LONG_STEP_COUNT = 500;
export const CHILD_COUNT = 1000;

/** A job runs a few steps or many, or runs one and then waits for a signal, or calls its children. */
export interface StepJob {
  readonly id: number;
  readonly kind: "steps" | "long" | "wait" | "parent";
}

export interface Handlers {
  /** Called in each run of a job that is about to wait. */
  onWait(id: number): void;
  onEnd(id: number): void;
  onWrongResults(id: number, results: readonly unknown[]): void;
}

export interface StepSystem extends AsyncDisposable {
  /** Absent if the server has several processes. */
  readonly serverPid?: number;
  /** The most jobs that the benchmark may have sent and not seen end. */
  readonly unfinishedMax: number;
  /** Resolves with the job's reference once it is durable. */
  send(job: StepJob): Promise<string>;
  signal(ref: string): Promise<unknown>;
}

export interface Workflow {
  step(name: string, run: () => Promise<unknown>): Promise<unknown>;
  waitForSignal(): Promise<unknown>;
  /** Runs a child job for each number, and resolves with their results in the same order. */
  callChildren(numbers: readonly number[]): Promise<readonly unknown[]>;
}

/** The work of a child. */
export function double(number: number): number {
  return 2 * number;
}

export async function runJob({ id, kind }: StepJob, workflow: Workflow, handlers: Handlers): Promise<void> {
  const runStep = (step: number): Promise<unknown> => workflow.step(`step ${step}`, async () => ({ id, step }));
  switch (kind) {
    case "steps":
      for (let step = 0; step < STEP_COUNT; step++) await runStep(step);
      break;
    case "long":
      for (let step = 0; step < LONG_STEP_COUNT; step++) await runStep(step);
      break;
    case "wait":
      await runStep(0);
      handlers.onWait(id);
      await workflow.waitForSignal();
      break;
    case "parent": {
      const numbers = Array.from({ length: CHILD_COUNT }, (_, index) => id + index);
      const results = await workflow.callChildren(numbers);
      if (!Bun.deepEquals(results, numbers.map(double))) handlers.onWrongResults(id, results);
    }
  }
  handlers.onEnd(id);
}
