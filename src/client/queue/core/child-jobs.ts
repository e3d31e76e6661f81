/** The public types of `message.call` and `message.callEach`. */
import type { JobEnd } from "../../../wire/jobs.ts";
import type { JobOptions } from "./job-options.ts";

/** The options of a child job. They are those of `send`, without `signal`, and without `output`, which a child always has. */
export interface ChildOptions extends JobOptions {
  /**
   * The child is dropped if a job with this id was sent within the queue's `deduplicationMs`, and shares that job's end. The default is
   * made from the parent's `firstRef`, the call's name and, in `callEach`, a digest of the child. So a repeat is dropped.
   * In later deliveries, `callEach` recognises a child that was given an id by that alone.
   */
  readonly id?: string;
  /** An integer from -100 to 100. Higher goes first. Any but 0 needs a queue with the setting `fair`. @default the parent's, in any queue */
  readonly priority?: number;
}

/** One child of `callEach`. */
export interface ChildJob<Value = unknown> extends ChildOptions {
  /** What `send` would take: bytes, or a value for JSON. */
  readonly value: Value | Uint8Array;
}

/** The queue of a call's children: a `PicoQueue` whose client has the same `url` as the worker's. */
export interface ChildQueue<Value = unknown> {
  /** The queue's name. */
  readonly name: string;
  /** See `PicoQueue.send`. */
  send(value: Value | Uint8Array): Promise<string>;
}

/** A record of `call` or `callEach`, from `job.steps({ calls: true })`: a `call` lists its children, and each then gets an `ended`. */
export type JobCallStep = {
  /** The call's name. It ends in `(partial N)` while only N children are sent, and in `(redriven N)` if dead children were redriven. */
  readonly name: string;
  /** When it was stored, in milliseconds since 1970. */
  readonly atMs: number;
} & (
  | {
      readonly type: "call";
      readonly value: {
        readonly queue: string;
        readonly refs: readonly string[];
        readonly indexes?: readonly number[];
        readonly digests?: readonly string[];
      };
    }
  | { readonly type: "ended"; readonly value: { readonly index: number; readonly end: JobEnd } }
);
