/** Changes a queue's settings, and prepares the messages that were sent under the old ones. */
import type { Logger } from "../../../lib/telemetry/log.ts";
import { hasFeature } from "../../../metadata/commands/features.ts";
import { enableFeature } from "../../../metadata/log/enable-feature.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { isFifoQueue, type QueueSettingsInput } from "../../../wire/queue-settings.ts";
import type { QueueContext } from "../messages/context.ts";
import type { DeadLetters } from "../messages/dead-letters.ts";
import { applyDelay, keepDelay } from "../messages/delays.ts";
import { changedSettings } from "../settings.ts";
import type { Limiter } from "./limiter.ts";

interface SettingsChangeDeps {
  readonly metadata: Metadata;
  readonly log: Logger;
  readonly limiter: Limiter;
  readonly deadLetters: DeadLetters;
  readonly lookAhead: () => Promise<void>;
}

interface LetterCounts {
  /** The letters in the stream that the queue has used so far. */
  readonly before: number;
  /** Those in the new stream, from an earlier use of it. */
  readonly after: number;
}

/** The caller must store the change. */
export async function changeSettings(context: QueueContext, deps: SettingsChangeDeps, input: QueueSettingsInput): Promise<void> {
  const { state, queue, nowMs } = context;
  const isFifo = isFifoQueue(queue, state.config.settings);
  // The messages that have been sent keep the old deduplication, as far as the queue reads ahead.
  if (input.deduplicationMs !== undefined) await deps.lookAhead();
  if (!isFifo && input.delayMs !== undefined && input.delayMs !== state.config.settings.delayMs) await keepOldDelay(context, deps);
  if (input.keyConcurrencyMax && !state.config.settings.keyConcurrencyMax) await deps.limiter.learnKeys();
  const letters = await countLetters(context, deps, input);
  const settings = changedSettings(queue, state.config.settings, input);
  const stream = state.config.settings.deadLetters;
  if (settings.deadLetters !== stream) {
    state.setTotals({ dead: letters.after });
    const message = "a queue's dead letters stay in its previous stream; to redrive or purge them, set deadLetters back to it";
    if (letters.before > 0) deps.log.warn(message, { queue, stream, count: letters.before });
  }
  state.configure({ ...state.config, settings, updatedAtMs: nowMs() });
  state.entries.limitKeys(settings.keyConcurrencyMax);
  if (isFifo && input.delayMs !== undefined) await applyDelay(context);
}

/** Reads nothing if the input keeps the stream of dead letters. */
async function countLetters(
  { state, queue }: QueueContext,
  { deadLetters }: SettingsChangeDeps,
  input: QueueSettingsInput,
): Promise<LetterCounts> {
  const settings = changedSettings(queue, state.config.settings, input);
  if (settings.deadLetters === state.config.settings.deadLetters) return { before: state.totals.dead, after: state.totals.dead };
  const [before, after] = await Promise.all([deadLetters.countStored(), deadLetters.countWith(settings)]);
  return { before, after };
}

/** While an older node is live, only the messages that the queue reads ahead can keep it. */
async function keepOldDelay({ state, cluster, view, clock }: QueueContext, { metadata, lookAhead }: SettingsChangeDeps): Promise<void> {
  if (!hasFeature(view, "secondQueueRecord")) return lookAhead();
  await enableFeature(metadata, "secondQueueRecord", clock);
  keepDelay(state, await cluster.requireTails(state.config.settings.source));
}
