/**
 * The SQS API keeps a queue's attributes, tags and move tasks in labels, and the queue acts on some of them. A user's label has no effect, so
 * this API sets none of those.
 */
import { isPicoError, PicoError } from "../../../../lib/errors.ts";
import type { QueueService } from "../../../../services/queues/definitions/queue-service.ts";
import { type QueueSettingsInput, SQS_LABEL_PREFIX } from "../../../../wire/queue-settings.ts";
import { quoteInput } from "../../../../wire/quote-input.ts";

/** Throws `bad_request` if the input gives a label of SQS a new value. It may repeat one, as a program does that sends back what it has read. */
export async function checkReservedLabels(queues: QueueService, queue: string, { labels = {} }: QueueSettingsInput): Promise<void> {
  const reserved = Object.entries(labels).filter(([name, value]) => name.startsWith(SQS_LABEL_PREFIX) && value !== null);
  if (reserved.length === 0) return;
  const stored = await labelsOf(queues, queue);
  const [name] = reserved.find(([each, value]) => stored[each] !== value) ?? [];
  if (name === undefined) return;
  const problem = `label ${quoteInput(name)} begins with "${SQS_LABEL_PREFIX}", which is reserved`;
  throw new PicoError("bad_request", `${problem}; leave it out, choose another name, or set the attribute or tag through SQS`, {
    what: "labels",
  });
}

async function labelsOf(queues: QueueService, queue: string): Promise<Readonly<Record<string, string>>> {
  try {
    return (await queues.info(queue)).settings.labels;
  } catch (error) {
    if (isPicoError(error, "not_found")) return {};
    throw error;
  }
}
