/** `ListQueues` and `ListDeadLetterSourceQueues`. They leave out queues whose names SQS does not allow. */
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { isQueueName } from "../addresses.ts";
import type { Action, Call } from "../call.ts";
import { deadLetterQueueOf } from "../queue-attributes.ts";
import { invalidParameter } from "../wire/errors.ts";

const RESULTS_MAX = 1000;
const CONCURRENT_LOOKUPS_MAX = 16;

export const listQueues: Action = async (call) => {
  const { urls, NextToken } = await listPage(call, call.input.text("QueueNamePrefix") ?? "", async () => true);
  return { QueueUrls: urls.length === 0 ? undefined : urls, NextToken };
};

/** A queue does not know which queues name it, so this asks each of them. */
export const listDeadLetterSourceQueues: Action = async (call) => {
  const { storedName } = await call.queue();
  const { urls, NextToken } = await listPage(call, "", async (name) => {
    const queue = await call.findQueue(name);
    return queue !== null && deadLetterQueueOf(queue.settings) === storedName;
  });
  return { queueUrls: urls, NextToken };
};

interface Page {
  readonly urls: readonly string[];
  /** The last name of the page. SQS gives none to a request without `MaxResults`, whose list is then cut without a sign. */
  readonly NextToken: string | undefined;
}

async function listPage(call: Call, prefix: string, isWanted: (name: string) => Promise<boolean>): Promise<Page> {
  const { input, queues } = call;
  const limit = input.integer("MaxResults", 1, RESULTS_MAX) ?? RESULTS_MAX;
  const token = input.text("NextToken") || null;
  if (token !== null && !isQueueName(token)) throw invalidParameter("NextToken", token, "It must come from the previous page.");
  const found: string[] = [];
  let after = token === null ? null : call.storedName(token);
  let hasMore = prefix === "" || /^[\w.-]{1,80}$/.test(prefix);
  while (hasMore && found.length <= limit) {
    const page = await queues.list(call.storedName(prefix), after, RESULTS_MAX);
    const names = page.queues.flatMap((stored) => call.shownName(stored) ?? []);
    const wanted = await mapConcurrently(names, CONCURRENT_LOOKUPS_MAX, isWanted);
    found.push(...names.filter((_, at) => wanted[at]));
    after = page.queues.at(-1) ?? null;
    hasMore = page.hasMore;
  }
  const names = found.slice(0, limit);
  return { urls: names.map((name) => call.urlOf(name)), NextToken: found.length > limit ? names.at(-1) : undefined };
}
