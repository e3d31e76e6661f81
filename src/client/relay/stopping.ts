/**
 * Stops a run from any process, and waits for its source.
 *
 * A stopped source usually saves its chat. If the next run began before that, the outdated chat would replace the newer one. So the run
 * confirms the stop once its source has ended, and both `stop` and `start` wait for that.
 */

import type { ClientClock } from "../core/environment.ts";
import { eitherSignal } from "../core/errors/abort.ts";
import { isStreamError } from "../core/errors/stream-error.ts";
import type { CallOptions } from "../core/options.ts";
import type { PicoStream } from "../pico/stream.ts";
import { CONFIRMATION_RECORD, endRecord, kindOf } from "./format.ts";
import type { OpenFeeds } from "./run-feed.ts";
import { addToSurvey, type Survey } from "./survey.ts";
import { SOURCE_END_MS_MAX } from "./timing.ts";

export interface StopDeps {
  readonly stream: PicoStream;
  readonly clock: ClientClock;
  readonly randomId: () => string;
  readonly feeds: OpenFeeds;
}

/** Stops the run if it is running, and also waits for a run that another caller has stopped. Adds the records that it reads to `survey`. */
export async function stopAndWait({ stream, clock, randomId, feeds }: StopDeps, survey: Survey, call: CallOptions): Promise<void> {
  closeFeed(feeds, survey);
  const waitMs = survey.isRunning ? SOURCE_END_MS_MAX : remainingWaitMs(survey, clock);
  if (waitMs <= 0) return;
  // The append is not conditional, because a busy run would move the tail before each attempt.
  if (survey.isRunning) await stream.append(endRecord("stopped"), { producer: { id: randomId(), epoch: 0, seq: 0 }, ...call });

  const deadline = new AbortController();
  const timer = clock.schedule(waitMs, () => deadline.abort());
  const signal = eitherSignal(call.signal, deadline.signal) ?? deadline.signal;
  const stopped = survey.latest;
  try {
    for await (const { records } of stream.follow({ from: survey.tail, live: "sse", signal })) {
      addToSurvey(survey, records);
      // The stop may have ended a run that began after the survey.
      if (!survey.isRunning) closeFeed(feeds, survey);
      if (survey.latest !== stopped || (!survey.isRunning && survey.unconfirmedStopAtMs === null)) return;
    }
  } catch {
    // The stop is stored, so an error or the caller's abort only ends the wait.
  } finally {
    timer.cancel();
  }
}

/**
 * If the latest run is of this client, makes its first response follow the stream. That response then ends as soon as the stop is durable,
 * even if the stop's acknowledgement is lost, and goes on if the stop fails.
 */
function closeFeed(feeds: OpenFeeds, { beginning }: Survey): void {
  if (beginning !== null) feeds.get(beginning.text())?.close();
}

function remainingWaitMs({ unconfirmedStopAtMs }: Survey, clock: ClientClock): number {
  return unconfirmedStopAtMs === null ? 0 : SOURCE_END_MS_MAX - Math.max(0, clock.nowMs() - unconfirmedStopAtMs);
}

/**
 * Confirms the stop that is stored at `position`. Returns false if a later run has begun. The append is conditional, because an `end` would
 * end that run.
 */
export async function confirmStop({ stream, randomId }: StopDeps, position: number): Promise<boolean> {
  for (let tail = position; ; ) {
    try {
      // Several callers may have stopped the run at the same time.
      const { records, next } = await stream.read({ from: tail });
      tail = next;
      if (records.some((record) => kindOf(record) !== "end")) return false;
      await stream.append(CONFIRMATION_RECORD, { producer: { id: randomId(), epoch: 0, seq: 0 }, expectedTail: next });
      return true;
    } catch (error) {
      if (isStreamError(error, "offset_gone")) return false;
      if (!isStreamError(error, "match_failed")) throw error;
    }
  }
}
