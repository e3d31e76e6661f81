/**
 * Decides which of its streams a queue trims. A `trim` that a request has stated applies as it is.
 *
 * By default, a queue trims the source that it has created, and its own dead letters. That default yields to a user who shows that the
 * records are wanted: by giving the stream a retention, even one without a limit, by turning on its compaction or protection, or by
 * replacing a source that the queue has named.
 */
import { supports } from "../../../metadata/commands/features.ts";
import { defaultSource } from "../../../wire/queue-settings.ts";
import { streamsOf } from "../../cluster/units.ts";
import { hasGivenRetention, queueRetentionMsOf } from "../definitions/source-retention.ts";
import type { QueueConfig } from "../state/format/record.ts";
import type { QueueContext } from "./context.ts";

type TrimContext = Pick<QueueContext, "state" | "view" | "queue">;

/**
 * Whether the queue created its source. The stream's id is compared too, because someone may have deleted that stream and created another
 * of the same name. A queue that has stored no id, or whose source is gone, relies on its flag alone.
 */
export function hasCreatedSource({ state: { config }, view }: TrimContext): boolean {
  const [first] = streamsOf(view, config.settings.source);
  return config.hasCreatedSource && (first === undefined || first.streamId === (config.sourceId ?? first.streamId));
}

/** Returns undefined if the queue was stored without that fact, and has the `trim` that is its default anyway. */
export function isTrimStated(config: QueueConfig): boolean | undefined {
  const isDefault = config.settings.trim === config.hasCreatedSource;
  return config.isTrimStated ?? (isDefault ? undefined : true);
}

export function trimsSource(context: TrimContext): boolean {
  const { state, view, queue } = context;
  const { settings } = state.config;
  if (!trimsByDefault(context)) return settings.trim;
  if (settings.source !== defaultSource(queue) && !hasCreatedSource(context)) return false;
  const [first] = streamsOf(view, settings.source);
  return first === undefined || !hasGivenRetention(first, queueRetentionMsOf(first, settings));
}

/** The stream of dead letters must also be the queue's own (`dead-letters/owned-streams.ts`). */
export function trimsDeadLetters(context: TrimContext): boolean {
  const { settings } = context.state.config;
  if (!trimsByDefault(context)) return settings.trim;
  const [first] = streamsOf(context.view, settings.deadLetters);
  return first === undefined || !hasGivenRetention(first, 0);
}

/** While a node of 0.11.0 is live, a queue cannot store that `trim` was stated, so every `trim` counts as stated. */
function trimsByDefault({ state: { config }, view }: TrimContext): boolean {
  return config.settings.trim && isTrimStated(config) !== true && supports(view, "queueRecord10");
}
