/** The form of a scenario, and what the runner exchanges with the worker of each language. */
import type { PicoQueue, WorkBatchOptions } from "../../../src/client/index.ts";
import type { Fault } from "../../client/case-stage.ts";

export type Language = "typescript" | "python";

/** `receive` is a poll, `settle` carries an acknowledgement, `step` stores a step's value, and `take` takes a message. */
export type RequestKind = "receive" | "settle" | "extend" | "snooze" | "step" | "take" | "report" | "result";

export type Value =
  /** A string whose JSON has this size. */
  | { readonly kind: "text"; readonly bytes: number }
  | { readonly kind: "nested"; readonly levels: number }
  /** A list with the values of two functions that return nothing. */
  | { readonly kind: "nothings" }
  | { readonly kind: "cycle" };

/** A handler is a list of these. After the last, it returns "done". */
export type Action =
  /** Its function has an effect, then runs `body`, and returns `value` or else 1. */
  | { readonly do: "step"; readonly name: string; readonly body?: readonly Action[]; readonly value?: Value }
  /** In the first delivery, a timer of the handler's own wins a race against the running step. Later ones get the step's value in time. */
  | { readonly do: "time out"; readonly name: string; readonly body: readonly Action[]; readonly fallback: readonly Action[] }
  /** Waits until the job's result is stored. */
  | { readonly do: "await the result" }
  | { readonly do: "concurrent steps"; readonly count: number }
  | { readonly do: "sleep"; readonly name: string; readonly ms: number }
  /** Notes the text of the message, or the timeout. `rejects` is the text of a message that fails the queue's schema. */
  | { readonly do: "next"; readonly name: string; readonly ms: number | string; readonly rejects?: string }
  /** Races a `next` with a step, a sleep or a plain timer, or leaves it open and goes on. */
  | { readonly do: "misuse next"; readonly beside: "step" | "sleep" | "timer" | "nothing" }
  /** A sleep of 0 ms wins a race. The loser lasts for `ms`, and is not cancelled. Then the handler performs `sequel`. */
  | { readonly do: "leave a loser"; readonly loser: "sleep" | "wait" | "call"; readonly ms: number; readonly sequel: readonly Action[] }
  | { readonly do: "report"; readonly value?: Value }
  | { readonly do: "throw" }
  | { readonly do: "snooze once" }
  /** Pauses the job's key in the job's queue. */
  | { readonly do: "pause the key"; readonly ms: number }
  | { readonly do: "note the paused keys" }
  | { readonly do: "cancel the job" }
  | { readonly do: "stop the worker" }
  /** Makes the handler return this instead of "done". */
  | { readonly do: "set the result"; readonly value: Value }
  /** Waits until the worker has sent the extensions that the scenario expects. */
  | { readonly do: "await extensions" }
  /** Tells the proxy which job runs, and waits for its response. */
  | { readonly do: "await the runner" }
  /** Ignores a request to stop. */
  | { readonly do: "pause"; readonly ms: number }
  /** Waits forever, with the job's signal in TypeScript, and in a coroutine in Python. It must be the last action. */
  | { readonly do: "end with a cancellable call" }
  /** Waits until `onError` has had a failure. */
  | { readonly do: "await a failure" }
  | { readonly do: "note"; readonly text: string }
  | { readonly do: "await a note" }
  /** Sends another job, whose body is its handler. */
  | { readonly do: "send"; readonly to: "urgent" | "own"; readonly handler: readonly Action[] }
  /** Calls a child, by default in the job's own queue, and notes its result. */
  | {
      readonly do: "call";
      readonly name: string;
      readonly handler: readonly Action[];
      readonly id?: string;
      readonly key?: string;
      readonly queue?: string;
      /** Calls it in the worker's second queue. */
      readonly isUrgent?: boolean;
      readonly priority?: number;
    }
  /** Performs `before` in the first delivery, and `after` in all others. */
  | { readonly do: "change"; readonly before: Action; readonly after: Action }
  /** Notes each child's result or reason. The first list is for the first delivery, and the last for all others. */
  | { readonly do: "call each"; readonly name: string; readonly lists: readonly (readonly Child[])[] }
  /** Notes a child's id, with PARENT in place of its parent's reference. */
  | { readonly do: "note the id" }
  /** Notes the job's priority, and the text of its header. */
  | { readonly do: "note the priority" }
  /** Notes the name and the digests of each stored call. */
  | { readonly do: "note the digests" }
  /** Catches everything, keeps the error's text as `caught`, and rethrows it. */
  | { readonly do: "catch and rethrow"; readonly body: readonly Action[] }
  /** Catches everything. */
  | { readonly do: "swallow"; readonly body: readonly Action[] }
  /** Catches everything, and repeats the body until it succeeds or the handler is told to stop. */
  | { readonly do: "retry until stopped"; readonly body: readonly Action[] };

export interface Child {
  /** Its handler. */
  readonly value: readonly Action[];
  readonly id?: string;
  readonly key?: string;
  readonly unique?: string;
  readonly priority?: number;
}

/** What is compared once the worker has ended. */
export interface Ending {
  /** Whether `work` has returned or thrown. */
  readonly worker: "returns" | "throws";
  /** The job's outcome, or its state if it has none. */
  readonly job: string;
  readonly deliveries: number;
  /** How often the function of a step was called. */
  readonly effects: number;
  /** The number of stored reports. */
  readonly reports: number;
  readonly hasResult: boolean;
  /** The error of a caller that has waited since the send, if the job has succeeded without a result. A scenario gives a part of it. */
  readonly callerError: string;
  /** The job's last error. A scenario gives a part of it. */
  readonly error: string;
  /** The text of the last error that a handler has caught and rethrown. A scenario gives a part of it. */
  readonly caught: string;
  /** What the handlers and the hook have noted, in order. */
  readonly notes: string;
  /** A `failure`, an `outage` or a `warning` for each call of `onError`, sorted. */
  readonly reported: string;
  readonly urgentJobsLeft: number;
  /** Whether some delivery has not asked the server for the job's steps from their start. */
  readonly hasSavedRead: boolean;
}

export interface WorkerOptions {
  readonly concurrency?: number;
  /** Only for a worker of several queues. */
  readonly fair?: boolean;
  /** Only for a worker that a scenario directs. Any other always ends once its queues are empty. */
  readonly untilEmpty?: boolean;
  readonly untilIdle?: boolean;
  readonly timeoutMs?: number;
  readonly sleepAfterMs?: number;
  /** What `tracing.attempt` or `around` does. */
  readonly hook?: "swallows" | "throws before" | "throws after";
  readonly onErrorThrows?: boolean;
  /** Only Python needs an option for this. */
  readonly cancelsCoroutines?: boolean;
  /** The worker prefers a second queue, whose name ends in `-urgent`. */
  readonly hasUrgentQueue?: boolean;
}

/** The options of `workBatch`. */
export type BatchOptions = Pick<WorkBatchOptions, "size" | "waitMs" | "concurrency" | "timeoutMs" | "untilEmpty">;

/** What a handler of batches does when it comes to a job. `succeed` and `report` pass the job's name. */
export type BatchAction =
  | "nothing"
  | "succeed"
  | "report"
  | "throw"
  | "throw permanent"
  | "count the leases"
  | "succeed with a reused list"
  | "fail"
  | "fail permanently"
  | "retry in an hour"
  | "snooze once"
  | "cancel"
  | "await the timeout"
  /** These two wait until `onError` has had the timeout. The second then looks at its job's signal. */
  | "outlast the timeout"
  | "outlast the timeout and check the job"
  | "step"
  /** Keeps the error of the second call as `caught`. */
  | "fail and succeed"
  /** These two use the worker's very first job, with the current batch and with its own. */
  | "fail the first job"
  | "use the first batch";

/** The body of a job for a handler of batches. */
export interface BatchJob {
  readonly name: string;
  readonly action: BatchAction;
  readonly padding: string;
}

export interface Failure {
  readonly fault: Fault;
  /** How many requests get it. With `token`, all that have the same token as the first. */
  readonly times: number | "token";
}

export interface Rule {
  readonly expected: Partial<Ending>;
  /** One language expects something else. */
  readonly exception?: { readonly language: Language; readonly expected: Partial<Ending>; readonly why: string };
}

export interface Scenario extends Rule {
  readonly name: string;
  readonly handler: readonly Action[];
  readonly options?: WorkerOptions;
  /** The priority of the job. */
  readonly priority?: number;
  /** The texts of jobs with the same key, which are sent after the job. One that runs by itself notes its text. */
  readonly messages?: readonly string[];
  readonly hasNoKey?: boolean;
  /** The job gets this many signals before the worker starts, to use up its records. */
  readonly signalCount?: number;
  readonly settings?: Parameters<PicoQueue["create"]>[0];
  readonly failure?: Failure & { readonly request: RequestKind };
}

/** A line of a worker's input. It works on the queue until that is empty. */
export interface Assignment {
  readonly url: string;
  readonly queue: string;
  /** The worker serves these instead, until it is stopped. `queue` then only names the assignment. */
  readonly queues?: readonly string[];
  /** The function returns another token at each call. */
  readonly hasTokenFunction: boolean;
  readonly options: WorkerOptions;
  readonly handler: readonly Action[];
  /** The worker runs batches instead, and has no other options (`batches/`). */
  readonly batch?: BatchOptions;
}

/** A line of a worker's input, which stops the assignment with this `queue`. */
export interface StopRequest {
  readonly stop: string;
}

/** A line of a worker's output. */
export interface WorkerReport extends Pick<Ending, "worker" | "deliveries" | "effects" | "caught" | "notes" | "reported"> {
  readonly queue: string;
}
