/** The result of one check of `pico doctor`. */

export interface Finding {
  /** `fail`: a node would not start, or soon stop. `warn`: it runs, and something is not as it should be. */
  readonly level: "ok" | "warn" | "fail";
  /** What was looked at, in a word or three. */
  readonly what: string;
  /** How it is; where it is not well, what to do. */
  readonly detail: string;
}
