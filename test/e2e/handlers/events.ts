/**
 * What an interpreter prints, one line of JSON for each event. It writes each line before it goes on, so a kill loses none.
 *
 * | type      | when                                                     | other members                         |
 * | --------- | -------------------------------------------------------- | ------------------------------------- |
 * | `ready`   | the process is about to call `work`                      | no `job` or `delivery`                |
 * | `begin`   | the handler starts                                       |                                       |
 * | `call`    | just before a leaf                                       | `name`                                |
 * | `run`     | a step's function starts, which stands for its effect    | `name`, `attempt`                     |
 * | `effect`  | a step's function is about to return                     | `name`                                |
 * | `result`  | a leaf has returned                                      | `name`, and `value` or null           |
 * | `failure` | a step has thrown a `StepError`                          | `name`, and the failure as `value`    |
 * | `error`   | a leaf has thrown anything else, other than by the       | `name`, `isSleep`, `sleepMs`, `text`  |
 * |           | program's cancel, or the worker has left the handler     |                                       |
 * | `caught`  | a `catch` runs                                           | `name`, `text`, `value` as in         |
 * |           |                                                          | `failure` or else null, and `step`    |
 * | `passed`  | the body of a `catch` has ended without an error         | `name`                                |
 * | `winner`  | a race has ended                                         | `name`, and the branch as `value`     |
 * | `end`     | the handler has returned or thrown, or was left          |                                       |
 * | `warning` | the worker has reported something, to explain a failure  | `text`                                |
 * | `stall`   | printing an event has held up a thread of the handler    | no `delivery`                         |
 * | `exit`    | an error would have ended the process                    | `text`; `job` only if it can be told  |
 */
export interface HandlerEvent {
  readonly type:
    | "ready"
    | "begin"
    | "call"
    | "run"
    | "effect"
    | "result"
    | "failure"
    | "error"
    | "caught"
    | "passed"
    | "winner"
    | "end"
    | "warning"
    | "stall"
    | "exit";
  /** The job's reference. */
  readonly job?: string;
  /** The delivery's receipt. The handler also returns it as the job's result. */
  readonly delivery?: string;
  /** Milliseconds since 1970. */
  readonly atMs: number;
  readonly name?: string;
  readonly value?: unknown;
  readonly attempt?: number;
  readonly step?: string;
  readonly isSleep?: boolean;
  /** For how long the worker puts the job to sleep. */
  readonly sleepMs?: number;
  readonly text?: string;
  /**
   * On `begin`, if the worker cannot promise law 4. With `head start`, the winner's thread gets its result some milliseconds before the
   * loser's, which a busy machine can use up.
   */
  readonly ordering?: "head start";
  /** Added by the reader of the events, if the worker has the client of the floor release. */
  readonly isReleased?: boolean;
  /** Added by the reader of the events, for the first worker of a batch. */
  readonly willBeKilled?: boolean;
}
