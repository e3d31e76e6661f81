/** A generated handler, as data. It is the body of its job, and `interpreter.ts` or `interpreter.py` runs it. Every name is unique. */

export type Block = readonly Instruction[];
export type Instruction = Leaf | Group;

export type Leaf =
  | Step
  | { readonly op: "sleep"; readonly name: string; readonly ms: number }
  | Wait
  | Call
  /** Its value is the name of the message that it takes. No other leaf is open beside it. */
  | { readonly op: "next"; readonly name: string; readonly ms: number }
  /** Awaits a report, whose value is `SLOW_REPORT` if it is slow. */
  | { readonly op: "report"; readonly name: string; readonly isSlow: boolean }
  /** The handler's own work, which the client cannot see. */
  | { readonly op: "pause"; readonly name: string; readonly ms: number };

/** Its function runs `inner`, takes `ms`, and returns a value that no other run returns. */
export interface Step {
  readonly op: "step";
  readonly name: string;
  readonly ms: number;
  /** The function reports every 100 ms. */
  readonly reports?: boolean;
  /** The function throws at the end of this many of its first runs in each process. So one that is wrongly repeated succeeds. */
  readonly failureCount?: number;
  /** What it throws is a `PermanentError`. */
  readonly isPermanent?: boolean;
  readonly options?: { readonly attemptsMax?: number; readonly backoffMs?: number };
  /** The step that compensates this one's failure or delay, as a refund does for a shipment. */
  readonly undoneBy?: string;
  /** Like `undoneBy`, for the compensation of a sibling's failure. This step may have succeeded before that, but must not start after it. */
  readonly droppedFor?: string;
  /** The handler starts it, and never awaits it. */
  readonly isForgotten?: boolean;
  /** A run that would throw hangs instead, until its caller cancels it, or times it out. A thread still throws. */
  readonly endedBy?: "cancel" | "timeout";
  readonly inner?: Block;
}

export interface Wait {
  readonly op: "wait";
  readonly name: string;
  readonly ms: number;
  /**
   * When the test sends the signal: with the job, this many milliseconds after the handler has reached the wait, or once the wait has lost
   * a race. In any case, and with `needed` only then, it is sent if the job cannot go on without it.
   */
  readonly signal: "early" | number | "lost" | "needed";
}

/** Its value is the ends of its children as text, so a child's death does not fail the handler. A `call` has one child. */
export interface Call {
  readonly op: "call" | "callEach";
  readonly name: string;
  readonly children: readonly Child[];
}

export interface Child {
  /** It is also the child's result or error. */
  readonly name: string;
  readonly fate: "succeeds" | "dies" | "cancelled";
  /** As `Wait.signal`, but a time counts from the child's start. A child that is never needed stays open. */
  readonly ends: number | "lost" | "needed";
  /** Until then it holds a lease, sleeps, or waits for a child of its own. A duplicate has the id of a job that the test has sent. */
  readonly kind: "running" | "sleeping" | "calling" | "duplicate";
}

/** Children go to the queue `QUEUE-children`. */
export interface ChildBody {
  /** The parent's header `family`. Unlike its reference, that is known before the parent is sent. */
  readonly family: string;
  readonly name: string;
  readonly isGrandchild?: boolean;
}

export type Group =
  | { readonly op: "all"; readonly branches: readonly Block[] }
  | Race
  | Catch
  /** Starts one block without awaiting it, runs the other, and then awaits the first. */
  | { readonly op: "start"; readonly started: Block; readonly meanwhile: Block }
  /** `cleanup` is the `finally` block. */
  | { readonly op: "try"; readonly body: Block; readonly swallows: boolean; readonly cleanup: Block };

/** Runs `handler` for whatever a plain `catch` or `except Exception` around `body` gets. */
export interface Catch {
  readonly op: "catch";
  readonly name: string;
  readonly body: Block;
  readonly handler: Block;
  readonly rethrows: boolean;
}

/** Runs the sequel of the branch that ends first. A branch ends with a recorded leaf, and a sequel begins with a step. */
export interface Race {
  readonly op: "race";
  readonly name: string;
  readonly branches: readonly Block[];
  readonly sequels: readonly Block[];
  /** In TypeScript, the steps of the branches get a `signal`, which aborts when the race has ended. */
  readonly abortsLoser?: boolean;
}

/** A program, and what happens to its job. The times count from the send. */
export interface Case {
  readonly seed: number;
  readonly program: Block;
  /** The worker is killed, and another takes its place. */
  readonly killAfterMs?: number;
  /** The worker that is killed has the client of the floor release. */
  readonly isBegunByRelease?: boolean;
  /** A worker of the floor release runs beside the one that takes its place. */
  readonly isJoinedByRelease?: boolean;
  /** The program's one failing step may make the job a dead letter, which is then redriven. */
  readonly mayDie?: boolean;
  /** The lease is taken from the worker, so that two deliveries overlap. */
  readonly releaseAfterMs?: number;
  /** The job is cancelled. This time counts from when the handler first reaches a call. */
  readonly cancelAfterMs?: number;
  /** The job dies and is rerun, and so is its replacement if there are two. The program then ends with `LAST_STEP`. */
  readonly reruns?: readonly Rerun[];
  /** The job has a key in an ordered queue, and these are sent to that key after it. The test adds one whenever the job cannot go on. */
  readonly messages?: readonly Message[];
}

export interface Message {
  readonly name: string;
  /** The time from the send before it. */
  readonly afterMs: number;
  readonly delayMs?: number;
  /** Its body, which runs if nothing takes it, and begins with a step of its name. Null cannot be taken. */
  readonly program: Block | null;
}

export interface Rerun {
  /** The job is rejected behind its worker's back, after this many results or else in its last step. So that worker goes on for a while. */
  readonly diesAfterResults: number;
  /** From 0 to 1. It chooses the top, or one of the job's listed steps. */
  readonly fromShare: number;
  /** Unless it starts at the top, the new job has a new body, which is the program with one more step. */
  readonly edits: boolean;
}

export const LAST_STEP: Step = { op: "step", name: "last step", ms: 700 };

export const HOUR_MS = 3_600_000;
/** It is below most backoffs of steps, which must double beyond it. */
export const QUEUE_BACKOFF_MAX_MS = 100;
/** The proxy delays a request that contains this text. */
export const SLOW_REPORT = "a slow report";

export function messageOf(name: string, rest: Block = []): Message {
  return { name, afterMs: 0, program: [{ op: "step", name, ms: 0 }, ...rest] };
}

export function blocksOf(instruction: Instruction): readonly Block[] {
  switch (instruction.op) {
    case "step":
      return [instruction.inner ?? []];
    case "all":
      return instruction.branches;
    case "race":
      return [...instruction.branches, ...instruction.sequels];
    case "start":
      return [instruction.started, instruction.meanwhile];
    case "try":
      return [instruction.body, instruction.cleanup];
    case "catch":
      return [instruction.body, instruction.handler];
    default:
      return [];
  }
}

/** Returns the instructions of a block at every depth. */
export function flatten(block: Block): Instruction[] {
  return block.flatMap((instruction) => [instruction, ...blocksOf(instruction).flatMap(flatten)]);
}

/** Whether the job's records show when this instruction has ended. */
export function isRecorded(instruction: Instruction | undefined): boolean {
  return ["step", "sleep", "wait", "next"].includes(instruction?.op) || isCall(instruction);
}

export function isCall(instruction: Instruction | undefined): instruction is Call {
  return instruction?.op === "call" || instruction?.op === "callEach";
}
