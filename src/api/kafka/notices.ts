/** Warnings that clients can cause at any rate. Each message is logged at most once a minute. */
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/telemetry/log.ts";

export const NOTICE_INTERVAL_MS = 60_000;

export class Notices {
  readonly #loggedMs = new Map<string, number>();

  constructor(
    private readonly clock: Pick<Clock, "monotonicMs">,
    private readonly log: Pick<Logger, "warn">,
  ) {}

  /** `message` must be a constant. What varies goes in `fields`. */
  warn(message: string, fields: Readonly<Record<string, unknown>> = {}): void {
    const nowMs = this.clock.monotonicMs();
    if (nowMs - (this.#loggedMs.get(message) ?? Number.NEGATIVE_INFINITY) < NOTICE_INTERVAL_MS) return;
    this.#loggedMs.set(message, nowMs);
    this.log.warn(message, fields);
  }
}
