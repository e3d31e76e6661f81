/** The public types of `message.call` and `message.callEach`. */
import type { JobEnd } from "../../../wire/jobs.ts";
import type { JobOptions } from "./job-options.ts";

/** The options of a child job. They are those of `send`, without `signal`, and without `output`, which a child always has. */
export interface ChildOptions extends JobOptions {
  /**
   * If a job with this id is unfinished, or has succeeded and ended less than `deduplicationMs` ago, the child is dropped, and the call gets
   * the end of that job instead. A child's death frees an id that you give for the children of other parents, but not for its own parent.
   *
   * The default id is made from the parent's `firstRef`, the call's name and, in `callEach`, a digest of the child. So a child that is sent
   * twice runs once. If you give an id, later deliveries of `callEach` recognise the child by that id alone.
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

/**
 * A stored record of `call` or `callEach`, as `job.steps({ calls: true })` returns it. A record of the type `call` lists the children. One
 * record of the type `ended` follows for each child that has ended.
 */
export type JobCallStep = {
  /** The call's name. It ends in `(partial N)` while only N children are sent, and in `(redriven N)` if dead children were redriven. */
  readonly name: string;
  /** When it was stored, in milliseconds since 1970. */
  readonly atMs: number;
  /** Present instead of `value` if the job is kept, and there was no room for that value. Test it if the job may have ended. */
  readonly valueOmitted?: true;
} & (
  | {
      readonly type: "call";
      readonly value: {
        readonly queue: string;
        readonly refs: readonly string[];
        readonly indexes?: readonly number[];
        readonly digests?: readonly string[];
        /** In a call that a rerun has kept, the `firstRef` of the job that sent the children. */
        readonly sentBy?: string;
      };
    }
  | { readonly type: "ended"; readonly value: { readonly index: number; readonly end: JobEnd } }
);
