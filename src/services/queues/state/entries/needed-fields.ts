/** Says what the entries of a queue must know about their jobs. Other queues neither compute nor store these fields. Pure. */
import type { QueueSettings } from "../../../../wire/queue-settings.ts";

/** The entries of an ordered queue have their keys as `keyHash` instead. Stored settings may lack the limit. */
export function needsSlotKeys({ ordered, fair, keyConcurrencyMax = null }: QueueSettings): boolean {
  return !ordered && (fair === true || keyConcurrencyMax !== null);
}

export function needsPriorities({ fair }: QueueSettings): boolean {
  return fair === true;
}
