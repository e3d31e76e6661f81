/** The options of a group's consumer, and their defaults. */

import { GROUP_SESSION_MS_MAX, GROUP_SESSION_MS_MIN } from "../../domain/limits.ts";
import { invalidNumber } from "../core/arguments/numbers.ts";
import { checkSignal } from "../core/arguments/option-names.ts";
import { IS_BROWSER, printWarning } from "../core/environment.ts";
import { StreamError } from "../core/errors/stream-error.ts";
import type { CallOptions } from "../core/options.ts";
import type { RetryOptions } from "../core/retry.ts";
import { toSearchParameters } from "../live/start-search.ts";

/** A browser opens six connections per host. Heartbeats and commits take one each, and one is left for the page. */
const READS_MAX_DEFAULT = IS_BROWSER ? 3 : 64;
/** A longer delay would let the session expire although the coordinator is back. */
const RETRY_PAUSE_MS_MAX = 1000;

/** The oldest record, the next new one, or the first record appended at or after a time (a `Date` or milliseconds since 1970). */
export type GroupStart = "start" | "tail" | { readonly since: Date | number };

/** Where a reset moves a group: a start, or the sequence number of the next record to read in one unit. */
export type GroupTarget = GroupStart | { readonly seq: number };

export interface ConsumerOptions extends CallOptions {
  /** Where to start in a stream or topic that is new to the group. @default "start" */
  readonly from?: GroupStart;
  /** Commits each batch, or each record of `for await (const record of batch)`, after the loop asks for the next one. If false, only `batch.commit()` commits. @default true */
  readonly autoCommit?: boolean;
  /** `off` ends the loop when the member's units are up to date, including the segments that its commits unlock. @default "long-poll" */
  readonly live?: "long-poll" | "off";
  /**
   * Maximum number of pages that are being read or are waiting for the loop. A member with more units than this waits for all of
   * them with one request, instead of a long poll for each.
   * @default 64, and 3 in a browser
   */
  readonly readsMax?: number;
  /** The start of the member's id, which the group's description shows. @default "pico" */
  readonly clientId?: string;
  /** The member gets the units of nodes with this `--zone`, as far as even shares allow. @default none */
  readonly zone?: string | undefined;
  /** The member loses its units after this many milliseconds without a heartbeat, 1,000 to 300,000. @default 30000 */
  readonly sessionTimeoutMs?: number;
  /**
   * The member is removed if the loop holds a batch for this many milliseconds after its unit was revoked. Work that takes longer is
   * done twice, unless it is committed on the way.
   * @default no limit
   */
  readonly rebalanceTimeoutMs?: number;
  /**
   * Called if the member finds that it was removed from the group, before it joins again. If it throws or rejects, the loop ends with
   * that error. It is not awaited.
   * @default prints one line with `console.warn`
   */
  readonly onError?: (error: StreamError) => void;
  /** Retry limits for each outage. @default the client's `retry`, and otherwise no limit, with attempts at most 1 s apart */
  readonly retry?: RetryOptions;
}

export type ConsumerSettings = Required<Omit<ConsumerOptions, "signal" | "zone">> & {
  readonly zone: string | undefined;
  readonly names: readonly string[];
  readonly signal: AbortSignal | undefined;
};

/** Throws `bad_request`. */
export function toConsumerSettings(names: readonly string[], options: ConsumerOptions, clientRetry: RetryOptions): ConsumerSettings {
  const { from = "start", autoCommit = true, live = "long-poll", clientId = "pico", zone } = options;
  const signal = checkSignal(options);
  const { readsMax = READS_MAX_DEFAULT, sessionTimeoutMs = 30_000, rebalanceTimeoutMs = Number.MAX_SAFE_INTEGER } = options;
  if (names.length === 0) throw new StreamError("bad_request", 'a consumer needs at least one stream or topic, such as ["/orders"]');
  if (live !== "long-poll" && live !== "off") {
    throw new StreamError("bad_request", `invalid live ${JSON.stringify(live)}: expected "long-poll" or "off"`);
  }
  checkGroupStart("from", from);
  checkInteger("readsMax", readsMax, 1);
  checkInteger("sessionTimeoutMs", sessionTimeoutMs, GROUP_SESSION_MS_MIN, GROUP_SESSION_MS_MAX);
  checkInteger("rebalanceTimeoutMs", rebalanceTimeoutMs, GROUP_SESSION_MS_MIN);
  const unlimited = { attemptsMax: Number.POSITIVE_INFINITY, totalMs: Number.POSITIVE_INFINITY, pauseMsMax: RETRY_PAUSE_MS_MAX };
  const retry = { ...unlimited, ...clientRetry, ...options.retry };
  const onError = options.onError ?? ((error: StreamError) => printWarning(error.message));
  return { names, from, autoCommit, live, readsMax, clientId, zone, sessionTimeoutMs, rebalanceTimeoutMs, onError, retry, signal };
}

/** Throws `bad_request`. */
export function checkGroupStart(option: string, start: GroupStart): void {
  if (start === "start" || start === "tail") return;
  if (start?.since === undefined) {
    throw new StreamError("bad_request", `invalid ${option} ${JSON.stringify(start)}: expected "start", "tail" or { since }`);
  }
  toSearchParameters(start);
}

/** Throws `bad_request`. */
export function checkInteger(option: string, value: number, min: number, max = Number.POSITIVE_INFINITY): void {
  if (Number.isSafeInteger(value) && value >= min && value <= max) return;
  const range = Number.isFinite(max) ? `from ${min} to ${max}` : `of at least ${min}`;
  throw invalidNumber(option, value, `an integer ${range}`);
}
