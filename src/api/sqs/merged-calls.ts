/**
 * Makes one call to a queue for the requests that reach it together, such as one append for many sends. Most programs send and delete one
 * message at a time, and a call costs far more than an item in it. Nothing waits for later requests.
 *
 * Invariants:
 * - The requests of one call have the same token.
 * - A call does not begin once any of its clients has gone. It then fails with `unavailable`, and the listener repeats the other requests.
 * - A request that is refused does not fail the others.
 */

import { KIB } from "../../lib/units.ts";
import type { QueueService } from "../../services/queues/definitions/queue-service.ts";
import { toRejection } from "../../wire/error-table.ts";
import type { Exchange } from "../http/server/exchange.ts";

/** With these two, a merged call is about as large as the largest message. */
const MERGED_REQUESTS_MAX = 64;
const MERGED_REQUEST_BYTES_MAX = 16 * KIB;

export type QueueCall<Item, Result> = (queues: QueueService, storedName: string, items: readonly Item[]) => Promise<Result>;

/** The result of the whole call, and the position of the request's first item among those of the call. */
export interface Merged<Result> {
  readonly result: Result;
  readonly position: number;
}

/** The parts of a `Call` that are needed here. */
interface Member {
  readonly exchange: Pick<Exchange, "body" | "grant" | "request">;
  readonly queues: QueueService;
  readonly detachedQueues: QueueService;
}

interface Target {
  readonly queueId: number;
  readonly storedName: string;
}

interface Group<Item, Result> {
  readonly members: [Member, ...Member[]];
  readonly items: Item[];
  readonly result: Promise<Result>;
}

export class MergedCalls<Item, Result> {
  /** By queue id, the call that further requests may join. */
  readonly #open = new Map<number, Group<Item, Result>>();

  constructor(private readonly callQueue: QueueCall<Item, Result>) {}

  async run(member: Member, queue: Target, items: readonly Item[]): Promise<Merged<Result>> {
    if ((member.exchange.body?.length ?? 0) <= MERGED_REQUEST_BYTES_MAX) {
      const group = this.#join(member, queue);
      const position = group.items.length;
      group.items.push(...items);
      try {
        return { result: await group.result, position };
      } catch (error) {
        if (group.members.length === 1 || !isRefusal(error)) throw error;
      }
    }
    return { result: await this.callQueue(member.queues, queue.storedName, items), position: 0 };
  }

  #join(member: Member, { queueId, storedName }: Target): Group<Item, Result> {
    const open = this.#open.get(queueId);
    if (open?.members[0].exchange.grant === member.exchange.grant && open.members.length < MERGED_REQUESTS_MAX) {
      open.members.push(member);
      return open;
    }
    // The requests that have begun together are at the same step, so they all join before this microtask runs.
    const result = Promise.resolve().then(() => {
      if (this.#open.get(queueId) === group) this.#open.delete(queueId);
      return this.callQueue(queuesFor(group.members), storedName, group.items);
    });
    const group: Group<Item, Result> = { members: [member], items: [], result };
    this.#open.set(queueId, group);
    return group;
  }
}

function queuesFor(members: readonly [Member, ...Member[]]): QueueService {
  const [first] = members;
  if (members.length === 1) return first.queues;
  return first.detachedQueues.forClient(AbortSignal.any(members.map(({ exchange }) => exchange.request.signal)));
}

/** Whether the call has had no effect, and one of its items may be the cause, as when it does not match the source's schema. */
function isRefusal(error: unknown): boolean {
  const { status, details } = toRejection(error);
  return status < 500 && details.isPartial !== true;
}
