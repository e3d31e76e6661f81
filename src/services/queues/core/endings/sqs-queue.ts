/** Recognizes a queue that was created through the SQS API. Its programs expect SQS's behaviour in a few places. Pure. */
import type { QueueSettings } from "../../../../wire/queue-settings.ts";

/** `CreateQueue` gives every queue this label, and no other API can set it. */
const SQS_LABEL = "sqs:MessageRetentionPeriod";

export function isCreatedThroughSqs({ labels }: QueueSettings): boolean {
  return SQS_LABEL in labels;
}
