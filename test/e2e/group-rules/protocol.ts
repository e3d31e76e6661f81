/** The lines of JSON between the runner and the process of a client's members. A member's loop takes each step only when it is told to. */

export interface MemberOptions {
  /** The loop takes whole batches instead of single records. */
  readonly inBatches?: boolean;
  /** The loop ends once it is up to date. */
  readonly untilUpToDate?: boolean;
  /** Only the step `commit` commits. */
  readonly commitsByItself?: boolean;
  readonly startsAtTail?: boolean;
  readonly recordsMax?: number;
  readonly sessionTimeoutMs?: number;
}

export interface Start extends MemberOptions {
  readonly url: string;
  readonly group: string;
  readonly names: readonly string[];
}

/** What the loop's body does with its record or batch. After `commit` and `check` it replies, and waits for another step. */
export type Step =
  | { readonly step: "finish" | "break" | "throw" | "check" }
  /** `upTo` is an index in the batch. */
  | { readonly step: "commit"; readonly upTo?: number };

export type Command = { readonly id: number } & ({ readonly start: Start } | { readonly stop: true } | Step);

export interface Delivery {
  readonly kind: "delivery";
  readonly unit: string;
  /** The bodies of the records, which are numbers. */
  readonly values: readonly number[];
}

export interface Reply {
  readonly kind: "reply";
  /** The code of a commit's error, `lost` if a check finds that the unit is lost, or else `ok`. */
  readonly result: string;
}

export interface Ending {
  readonly kind: "ending";
  /** The code of the error that has ended the loop, or `thrown` for the body's own. */
  readonly error: string | null;
  readonly skipped: number;
  /** How often the client has reported that it was removed from the group. */
  readonly removals: number;
}

export type MemberEvent = Delivery | Reply | Ending;
