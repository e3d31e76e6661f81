/** Changes a queue's settings, and prepares the messages that were sent under the old ones. */
import { hasFeature } from "../../../metadata/commands/features.ts";
import { enableFeature } from "../../../metadata/log/enable-feature.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { isFifoQueue, type QueueSettingsInput } from "../../../wire/queue-settings.ts";
import type { QueueContext } from "../messages/context.ts";
import { applyDelay, keepDelay } from "../messages/delays.ts";
import { changedSettings } from "../settings.ts";
import type { Limiter } from "./limiter.ts";

interface SettingsChangeDeps {
  readonly metadata: Metadata;
  readonly limiter: Limiter;
  readonly lookAhead: () => Promise<void>;
}

/** The caller must store the change. */
export async function changeSettings(context: QueueContext, deps: SettingsChangeDeps, input: QueueSettingsInput): Promise<void> {
  const { state, queue, nowMs } = context;
  const isFifo = isFifoQueue(queue, state.config.settings);
  // The messages that have been sent keep the old deduplication, as far as the queue reads ahead.
  if (input.deduplicationMs !== undefined) await deps.lookAhead();
  if (!isFifo && input.delayMs !== undefined && input.delayMs !== state.config.settings.delayMs) await keepOldDelay(context, deps);
  if (input.keyConcurrencyMax && !state.config.settings.keyConcurrencyMax) await deps.limiter.learnKeys();
  const settings = changedSettings(queue, state.config.settings, input);
  if (settings.deadLetters !== state.config.settings.deadLetters) state.setTotals({ dead: 0 });
  state.configure({ ...state.config, settings, updatedAtMs: nowMs() });
  state.entries.limitKeys(settings.keyConcurrencyMax);
  if (isFifo && input.delayMs !== undefined) await applyDelay(context);
}

/** While an older node is live, only the messages that the queue reads ahead can keep it. */
async function keepOldDelay({ state, cluster, view, clock }: QueueContext, { metadata, lookAhead }: SettingsChangeDeps): Promise<void> {
  if (!hasFeature(view, "secondQueueRecord")) return lookAhead();
  await enableFeature(metadata, "secondQueueRecord", clock);
  keepDelay(state, await cluster.requireTails(state.config.settings.source));
}
