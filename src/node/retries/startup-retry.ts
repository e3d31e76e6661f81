/** Retries a step of startup until its database or store is reachable. */

import { START_RETRY_MS_MAX, START_RETRY_MS_MIN } from "../../domain/limits.ts";
import { retry } from "../../lib/async/retry.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import type { LogFields, Logger } from "../../lib/telemetry/log.ts";
import { OutageLog } from "../../lib/telemetry/outage-log.ts";

export interface RetryDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  /** Aborts when the node is stopping, which ends the retries. */
  readonly stopping: AbortSignal;
}

export interface StartupStep {
  /** Logged when the step first fails, and when the cause changes. */
  readonly warning: string;
  readonly fields?: LogFields;
  readonly isRetryable: (error: unknown) => boolean;
}

/** Throws `unavailable` if the node is stopping. */
export function retryAtStartup<Result>(deps: RetryDeps, step: StartupStep, call: () => Promise<Result>): Promise<Result> {
  const { clock, random, log, stopping: signal } = deps;
  const { warning, fields = {}, isRetryable } = step;
  const outage = new OutageLog({ log, startMessage: warning, fields });
  const onRetry = (error: unknown) => outage.failed(error);
  return retry({ clock, random, signal, delayMs: [START_RETRY_MS_MIN, START_RETRY_MS_MAX], isRetryable, onRetry }, call);
}
