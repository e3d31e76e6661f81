/** The tags of a queue, which are stored among its labels. */
import type { Action, Queue } from "../call.ts";
import { missingParameter, SqsError } from "../wire/errors.ts";
import { FORBIDDEN_CHARACTER } from "../wire/protocol.ts";

const LABEL_PREFIX = "sqs:tag:";
const TAGS_MAX = 50;
const KEY_LENGTH_MAX = 128;
const VALUE_LENGTH_MAX = 256;

export const listQueueTags: Action = async (call) => {
  const queue = await call.queue();
  call.authorize(queue, "view");
  const tags = tagsOf(queue);
  return { Tags: tags.size === 0 ? undefined : Object.fromEntries(tags) };
};

export const tagQueue: Action = async (call) => {
  const queue = await call.queue();
  const tags = call.input.textMap("Tags");
  if (tags.size === 0) throw missingParameter("Tags");
  await call.queues.update(queue.storedName, { labels: labelsOfTags(queue.name, tags, tagsOf(queue).keys()) });
  return null;
};

export const untagQueue: Action = async (call) => {
  const queue = await call.queue();
  const keys = call.input.texts("TagKeys");
  if (keys.length === 0) throw invalidKey();
  await call.queues.update(queue.storedName, { labels: Object.fromEntries(keys.map((key) => [labelOf(key), null])) });
  return null;
};

/** Checks tags that are added to a queue which has `existingKeys`. */
export function labelsOfTags(queue: string, tags: ReadonlyMap<string, string>, existingKeys: Iterable<string>): Record<string, string> {
  if (new Set([...existingKeys, ...tags.keys()]).size > TAGS_MAX) {
    throw new SqsError("InvalidParameterValue", `Too many tags added for queue ${queue}.`);
  }
  if (![...tags.values()].every((value) => isText(value, VALUE_LENGTH_MAX))) {
    throw new SqsError("InvalidParameterValue", `Tag values must be text of at most ${VALUE_LENGTH_MAX} characters.`);
  }
  return Object.fromEntries(Array.from(tags, ([key, value]) => [labelOf(key), value]));
}

function tagsOf({ settings }: Queue): Map<string, string> {
  const labels = Object.entries(settings.labels).filter(([name]) => name.startsWith(LABEL_PREFIX));
  return new Map(labels.map(([name, value]) => [name.slice(LABEL_PREFIX.length), value]));
}

function labelOf(key: string): string {
  if (key === "" || !isText(key, KEY_LENGTH_MAX)) throw invalidKey();
  return LABEL_PREFIX + key;
}

function isText(text: string, lengthMax: number): boolean {
  return text.length <= lengthMax && !FORBIDDEN_CHARACTER.test(text);
}

function invalidKey(): SqsError {
  return new SqsError("InvalidParameterValue", `Tag keys must be between 1 and ${KEY_LENGTH_MAX} characters in length.`);
}
