/**
 * Shortens the timeout of a request that is harmless if it arrives late: a read, or a write with a producer's sequence. A frozen node never
 * responds, and the retry can reach another. A late delete, change of settings or redrive could undo later work, so those wait in full.
 *
 * The cause may also be a slow link or a slow store. So the second attempt gets twice the time, and the third the full timeout. A producer
 * keeps the longer timeout for as long as its batches need it. If the retry limits leave no room for a third attempt, the second
 * gets the full timeout.
 */
import { LONG_POLL_SECONDS_DEFAULT } from "../../domain/limits.ts";
import { MIB } from "../../lib/units.ts";
import { DURABLE_STREAMS_HEADERS, PICO_HEADERS } from "../../wire/header-names.ts";
import type { ClientClock } from "../core/environment.ts";
import type { RetryOptions } from "../core/retry.ts";

/** A node holds a request for up to 10 s while its stream moves or fails over. */
const RESPONSE_MS = 12_000;
const UPLOAD_MS_PER_MIB = 4000;
const SHORT_ATTEMPTS = 2;
/** With less time for retries, none may be left after a second short attempt. */
const THIRD_ATTEMPT_MS = 30_000;
/** A request that comes this long after the last slow one is not a retry of it. */
const REMEMBER_MS = 60_000;
const REMEMBERED_MAX = 10_000;
const LONG_POLL_PARAMETER = /[?&]live=long-poll(&|$)/;

/** The parts of a request that decide its timeout. */
interface TimedRequest {
  readonly method: string;
  readonly path: string;
  readonly headers?: Readonly<Record<string, string | undefined>>;
  readonly body?: Uint8Array | undefined;
  readonly mayArriveLate?: boolean;
  readonly waitMs?: number;
}

/** The timeout of one attempt, which must be told how that attempt ends. */
export interface ShortTimeout {
  readonly durationMs: number;
  noteExpired(): void;
  noteSuccess(): void;
}

interface SlowRequest {
  readonly timeoutCount: number;
  readonly notedMs: number;
}

export class ShortTimeouts {
  readonly #clock: ClientClock;
  readonly #shortAttempts: number;
  /** The oldest is first. */
  readonly #slowRequests = new Map<string, SlowRequest>();

  constructor(clock: ClientClock, { attemptsMax = Number.POSITIVE_INFINITY, totalMs = Number.POSITIVE_INFINITY }: RetryOptions) {
    this.#shortAttempts = attemptsMax > SHORT_ATTEMPTS && totalMs >= THIRD_ATTEMPT_MS ? SHORT_ATTEMPTS : 1;
    this.#clock = clock;
  }

  /** Returns null for a request that always gets the full timeout. */
  begin(request: TimedRequest, fullMs: number): ShortTimeout | null {
    const key = keyOf(request);
    if (key === null) return null;
    const startMs = this.#clock.monotonicMs();
    const known = this.#slowRequests.get(key);
    const timeoutCount = known !== undefined && startMs - known.notedMs < REMEMBER_MS ? known.timeoutCount : 0;
    return {
      durationMs: timeoutCount < this.#shortAttempts ? Math.min(shortTimeoutMs(request, timeoutCount), fullMs) : fullMs,
      noteExpired: () => this.#remember(key, timeoutCount + 1),
      noteSuccess: () => {
        if (known === undefined) return;
        if (this.#clock.monotonicMs() - startMs < shortTimeoutMs(request, 0)) this.#slowRequests.delete(key);
        else this.#remember(key, timeoutCount);
      },
    };
  }

  #remember(key: string, timeoutCount: number): void {
    this.#slowRequests.delete(key);
    const [oldest] = this.#slowRequests.keys();
    if (oldest !== undefined && this.#slowRequests.size >= REMEMBERED_MAX) this.#slowRequests.delete(oldest);
    this.#slowRequests.set(key, { timeoutCount, notedMs: this.#clock.monotonicMs() });
  }
}

/** Returns how long the request asks the server to wait. */
export function pollMsOf({ path, waitMs }: TimedRequest): number {
  return waitMs ?? (LONG_POLL_PARAMETER.test(path) ? LONG_POLL_SECONDS_DEFAULT * 1000 : 0);
}

function shortTimeoutMs(request: TimedRequest, timeoutCount: number): number {
  const uploadMs = Math.floor(((request.body?.length ?? 0) / MIB) * UPLOAD_MS_PER_MIB);
  return pollMsOf(request) + (RESPONSE_MS + uploadMs) * 2 ** timeoutCount;
}

/** Returns what the attempts of one request have in common, or null if the request must not arrive late. */
function keyOf(request: TimedRequest): string | null {
  const { method, path } = request;
  const producerId = producerIdOf(request);
  // The query of a send changes with each retry.
  if (producerId !== undefined) return `${method} ${path.split("?", 1)[0]} ${producerId}`;
  return isHarmlessIfLate(request) ? `${method} ${path}` : null;
}

export function isHarmlessIfLate(request: TimedRequest): boolean {
  return request.method === "GET" || request.method === "HEAD" || request.mayArriveLate === true || producerIdOf(request) !== undefined;
}

function producerIdOf({ headers }: TimedRequest): string | undefined {
  return headers?.[PICO_HEADERS.producerId] ?? headers?.[DURABLE_STREAMS_HEADERS.producerId];
}
