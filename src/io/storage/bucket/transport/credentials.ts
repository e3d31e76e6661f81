/**
 * Caches credentials and renews them before they expire.
 *
 * - `get` waits only if there are no unexpired credentials, and never as long as the timeout of one attempt.
 * - One load is awaited at a time. A load that times out is abandoned, and the next one gets twice as long. Its result is still
 *   used if it arrives first.
 * - Credentials that do not expire are used until `renew`.
 */
import { exponentialDelayMs } from "../../../../lib/async/backoff.ts";
import { withTimeout } from "../../../../lib/async/with-timeout.ts";
import { type Clock, sleep } from "../../../../lib/clock.ts";
import { messageOf } from "../../../../lib/errors.ts";
import type { Logger } from "../../../../lib/telemetry/log.ts";
import { OutageLog } from "../../../../lib/telemetry/outage-log.ts";
import { BucketError, credentialFailure } from "./errors.ts";
import { CREDENTIALS_LOAD_MS_MAX, CREDENTIALS_UPDATE_WAIT_MS, CREDENTIALS_WAIT_MS } from "./limits.ts";

/** The pause between the end of a load and the next one. It doubles with each failure. */
const PAUSE_MS_MIN = 100;
const PAUSE_MS_MAX = 2_000;
/** How long a refusal is repeated to callers before the source is asked again. */
const REFUSAL_MS = 1_000;
/** How long an `unclear` failure counts as an outage. */
const UNCLEAR_MS = 15_000;

export interface Expiring {
  /** @default never */
  readonly expiration?: Date;
}

/** An `outage` passes by itself, a `refusal` needs the operator, and `unclear` may be either. An `update` is an outage of known length. */
export type FailureKind = "outage" | "update" | "refusal" | "unclear";

export class CredentialError extends Error {
  override readonly name = "CredentialError";

  constructor(
    readonly kind: FailureKind,
    message: string,
  ) {
    super(message);
  }
}

export interface CredentialCacheOptions<Credentials> {
  /** Throws `CredentialError` or `BucketError`. It need not honour the signal. */
  readonly load: (signal: AbortSignal) => Promise<Credentials>;
  /** How long before their expiry credentials are renewed. */
  readonly renewAheadMs: number;
  readonly clock: Clock;
  readonly log: Logger;
}

/** Times are by the wall clock, like the expiration. */
interface Held<Credentials> {
  readonly credentials: Credentials;
  readonly renewAtMs: number;
  readonly expiresAtMs: number;
}

export class CredentialCache<Credentials extends Expiring> {
  readonly #options: CredentialCacheOptions<Credentials>;
  readonly #outage: OutageLog;
  readonly #closed = new AbortController();
  #held: Held<Credentials> | null = null;
  #loading: Promise<Credentials> | null = null;
  #loadMs = CREDENTIALS_WAIT_MS;
  #endedAtMs = Number.NEGATIVE_INFINITY;
  /** The run of failures since the last success. */
  #failures: { readonly count: number; readonly sinceMs: number; readonly hasUpdate: boolean; readonly last: BucketError } | null = null;

  constructor(options: CredentialCacheOptions<Credentials>) {
    const { clock, log } = options;
    this.#options = options;
    const end = { message: "credentials for the bucket are available again", clock, quietPeriodMs: 0 };
    this.#outage = new OutageLog({ log, startMessage: "cannot get new credentials for the bucket; retrying", end });
  }

  /** Throws `BucketError`. */
  async get(): Promise<Credentials> {
    const { clock } = this.#options;
    const nowMs = clock.nowMs();
    if (this.#held !== null && nowMs < this.#held.expiresAtMs) {
      if (nowMs >= this.#held.renewAtMs) this.renew();
      return this.#held.credentials;
    }
    return this.getRenewed();
  }

  /** Waits for new credentials, even if the current ones have not expired. Throws `BucketError`. */
  async getRenewed(): Promise<Credentials> {
    const { clock } = this.#options;
    const last = this.#failures?.last;
    if (last?.failure.isRetryable === false && clock.monotonicMs() < this.#endedAtMs + REFUSAL_MS) throw last;
    return withTimeout(clock, CREDENTIALS_WAIT_MS, this.#loadOnce(), () => last ?? noResponse(CREDENTIALS_WAIT_MS));
  }

  /** Asks for credentials, and keeps asking while their source is being updated. Never rejects, because `get` reports what fails. */
  async waitOutUpdate(): Promise<void> {
    const { clock } = this.#options;
    const endMs = clock.monotonicMs() + CREDENTIALS_UPDATE_WAIT_MS;
    do await this.get().catch(() => {});
    while (this.#held === null && this.#failures?.hasUpdate && this.#failures.last.failure.isRetryable && clock.monotonicMs() < endMs);
  }

  /** Loads new credentials in the background. The current ones stay in use until that succeeds. */
  renew(): void {
    // `#load` logs the failure.
    if (this.#loading === null) this.#loadOnce().catch(() => {});
  }

  close(): void {
    this.#outage.stop();
    this.#closed.abort();
  }

  #loadOnce(): Promise<Credentials> {
    this.#loading ??= this.#load().finally(() => {
      this.#loading = null;
      this.#endedAtMs = this.#options.clock.monotonicMs();
    });
    return this.#loading;
  }

  async #load(): Promise<Credentials> {
    const { clock } = this.#options;
    const pauseMs = exponentialDelayMs((this.#failures?.count ?? 0) + 1, PAUSE_MS_MIN, PAUSE_MS_MAX);
    const remainingMs = this.#endedAtMs + pauseMs - clock.monotonicMs();
    if (remainingMs > 0) await sleep(clock, remainingMs, this.#closed.signal);
    try {
      return await this.#ask();
    } catch (error) {
      throw this.#noteFailure(error);
    }
  }

  async #ask(): Promise<Credentials> {
    const { clock, load } = this.#options;
    this.#closed.signal.throwIfAborted();
    const before = this.#held;
    const ended = new AbortController();
    const loaded = load(ended.signal).then((credentials) => {
      if (!ended.signal.aborted || this.#held === before) this.#hold(credentials);
      return credentials;
    });
    const loadMs = this.#loadMs;
    const settled = new AbortController();
    const timedOut = sleep(clock, loadMs, AbortSignal.any([settled.signal, this.#closed.signal])).then(() => null);
    try {
      const credentials = await Promise.race([loaded, timedOut]);
      if (credentials !== null) return credentials;
      this.#loadMs = Math.min(2 * loadMs, CREDENTIALS_LOAD_MS_MAX);
      ended.abort();
      throw noResponse(loadMs);
    } finally {
      settled.abort();
    }
  }

  #hold(credentials: Credentials): void {
    const { clock, renewAheadMs } = this.#options;
    const nowMs = clock.nowMs();
    // If our clock says that new credentials have already expired, the store decides.
    const validMs = Math.max((credentials.expiration?.getTime() ?? Number.POSITIVE_INFINITY) - nowMs, 2 * PAUSE_MS_MAX);
    const renewInMs = validMs > renewAheadMs ? validMs - renewAheadMs : validMs / 2;
    this.#held = { credentials, renewAtMs: nowMs + renewInMs, expiresAtMs: nowMs + validMs };
    this.#loadMs = CREDENTIALS_WAIT_MS;
    this.#failures = null;
    this.#outage.succeeded();
  }

  #noteFailure(error: unknown): BucketError {
    const nowMs = this.#options.clock.monotonicMs();
    const { count = 0, sinceMs = nowMs, hasUpdate = false } = this.#failures ?? {};
    const kind = error instanceof CredentialError ? error.kind : "refusal";
    // A source that has worked before is expected to work again.
    const isOutage = this.#held !== null || kind === "outage" || kind === "update" || (kind === "unclear" && nowMs - sinceMs < UNCLEAR_MS);
    const last = error instanceof BucketError ? error : credentialFailure(messageOf(error), isOutage);
    this.#failures = { count: count + 1, sinceMs, hasUpdate: hasUpdate || kind === "update", last };
    if (last.failure.isRetryable || this.#held !== null) this.#outage.failed(last.failure.message);
    return last;
  }
}

function noResponse(afterMs: number): BucketError {
  return credentialFailure(`the source of the credentials did not respond within ${afterMs} ms`, true);
}
