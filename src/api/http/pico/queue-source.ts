/** The parameter with which an append names the queue that it is meant for. Senders remember a source, which the queue may have lost. */
import { QUEUE_PARAMETER } from "../../../wire/jobs.ts";
import { type Exchange, queryOf } from "../server/exchange.ts";
import type { PicoContext } from "./context.ts";

/** Returns null if the request names no queue. Otherwise rejects with `not_found` unless `name` is that queue's source. */
export function checkQueueSource({ queues }: PicoContext, exchange: Exchange, name: string): Promise<void> | null {
  const queue = exchange.method === "POST" ? queryOf(exchange).get(QUEUE_PARAMETER) : undefined;
  if (queue === undefined) return null;
  const { grant } = exchange;
  return queues.authorizedBy(grant).requireSource(grant?.resolve(queue) ?? queue, name);
}
