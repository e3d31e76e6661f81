/** The last steps of a graceful stop, once everything is uploaded and no stream is served. */

import { PROPOSAL_RETRY_MAX_MS, PROPOSAL_RETRY_MIN_MS } from "../../domain/limits.ts";
import { type RetryPolicy, retry } from "../../lib/async/retry.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { OutageLog } from "../../lib/telemetry/outage-log.ts";
import type { Outcome } from "../../metadata/commands/command.ts";
import type { Streams } from "../../services/streams/service/streams.ts";
import type { NodeContext } from "./components.ts";

/** How long a stopping cluster node responds with `503` after its registration ends. Peers redirect here until they read the end. */
export const END_NOTICE_MS = 1000;
/** The share of the stop's timeout for storing the deadlines that `idle-release.ts` has left. */
const DEADLINES_SHARE = 1 / 8;

/** `lastNumber` is the WAL's last segment. Rejects with the reason of `signal` if it aborts first. */
export async function endRegistration(
  context: NodeContext,
  streams: Streams,
  lastNumber: number,
  stopTimeoutMs: number,
  signal: AbortSignal,
): Promise<void> {
  await storeDeadlines(context, streams, stopTimeoutMs * DEADLINES_SHARE);
  const outcome = await proposeEnd(context, lastNumber, signal);
  if (!outcome.applied) throw new PicoError("internal", `the command to end the registration was rejected (${outcome.code})`);
  const self = context.metadata.registration;
  if (self !== null) await context.engine.deleteWal(self);
  await mirrorEnd(context);
}

/** A failure only delays expiry, so the stop continues. */
async function storeDeadlines({ metadata, log }: NodeContext, streams: Streams, withinMs: number): Promise<void> {
  if (streams.watchedCount === 0) return;
  try {
    // A step of the database's clock that went unnoticed would make the deadlines too early.
    await metadata.readDatabaseClock();
    await streams.storeDeadlines(withinMs);
  } catch (error) {
    if (!isPicoError(error)) throw error;
    log.warn("failed to store the deadlines of TTL streams; they expire one TTL after this stop", { error });
  }
}

/** Retries while the command has definitely failed: a registration left live keeps its streams unavailable until it is recovered. */
async function proposeEnd({ clock, random, log, metadata }: NodeContext, lastNumber: number, signal: AbortSignal): Promise<Outcome> {
  const outage = new OutageLog({ log, startMessage: "upload completed, but failed to end the registration in the database; retrying" });
  const policy: RetryPolicy = {
    clock,
    random,
    signal,
    delayMs: [PROPOSAL_RETRY_MIN_MS, PROPOSAL_RETRY_MAX_MS],
    isRetryable: (error) => isPicoError(error, "unavailable"),
    onRetry: (error) => outage.failed(error),
  };
  return retry(policy, () => metadata.end(lastNumber)).catch((error: unknown) => {
    throw signal.reason ?? error;
  });
}

/** Mirrors the last commands, so that the bucket alone is a complete copy. If this fails, the next startup catches up. */
async function mirrorEnd({ mirror, metadata, log }: NodeContext): Promise<void> {
  if (mirror === null) return;
  await mirror.stop();
  await mirror.cover(metadata.view.appliedIndex).catch((error: unknown) => {
    log.warn("failed to mirror the end of the registration", { error });
  });
}
