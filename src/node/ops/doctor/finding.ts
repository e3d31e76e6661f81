/** The result of one check of `pico doctor`. */

export interface Finding {
  /** `fail`: a node would not start, would stop soon, or could not relay its outbox correctly. `warn`: it would run, but something needs attention. */
  readonly level: "ok" | "warn" | "fail";
  /** A short label for what was checked. */
  readonly what: string;
  /** The result, with a remedy if there is a problem. */
  readonly detail: string;
  /** Something that could still keep a node from starting, and that this check could not examine. The summary names it. */
  readonly unchecked?: string;
}
