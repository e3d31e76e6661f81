/** The loop of a group's consumer: joins, yields batches, joins again if the member is removed, and leaves at the end. */
import { Deadline } from "../core/deadline.ts";
import { type Joined, Member, type MemberDeps } from "./member.ts";
import type { ConsumerSettings } from "./options.ts";
import { isMembershipLost } from "./routes.ts";
import type { UnitLocation } from "./unit-name.ts";

/** After an abort, a join in flight has this long to complete, so that the new member can leave instead of timing out. */
const JOIN_GRACE_MS = 2000;

/** Consecutive records of one unit. */
export interface GroupBatch<Item> extends UnitLocation {
  /** For example `/logs`, `/orders?partition=1` or `/orders?segment=3`. */
  readonly unit: string;
  /** Empty only if the batch reports `skipped` or, without `autoCommit`, `isEnd`. */
  readonly records: readonly Item[];
  /** The position after the batch. */
  readonly next: number;
  /** The number of records before this batch that were trimmed before the group read them. */
  readonly skipped: number;
  /** True if the batch reached the unit's tail at the time it was read. */
  readonly isUpToDate: boolean;
  /** True at the end of a sealed segment or a closed stream. A segment's children are assigned only after its end is committed. */
  readonly isEnd: boolean;
  /**
   * Commits this batch and the earlier ones of its unit, and resolves once that is durable.
   *
   * Errors: `conflict` if the member no longer holds the unit. The loop can continue after that.
   */
  commit(): Promise<void>;
}

export async function* consumeBatches<Item>(
  deps: MemberDeps<Item>,
  settings: ConsumerSettings,
): AsyncGenerator<GroupBatch<Item>, void, undefined> {
  const { random } = deps.transport.seams;
  const instanceId = Array.from({ length: 3 }, () => Math.floor(random.fraction() * 2 ** 32).toString(36)).join("-");
  for (;;) {
    settings.signal?.throwIfAborted();
    const member = new Member(deps, settings, await join(deps, settings, instanceId));
    try {
      return yield* batchesOf(member);
    } catch (error) {
      if (!isMembershipLost(error)) throw error;
    } finally {
      await member.leave();
    }
  }
}

async function* batchesOf<Item>(member: Member<Item>): AsyncGenerator<GroupBatch<Item>, void, undefined> {
  for (;;) {
    const fetched = await member.next();
    if (fetched === null) return;
    const { unit: held, page, skipped } = fetched;
    const { unit, name, segment } = held;
    const { records, next, isUpToDate, isEnd } = page;
    yield { unit, name, segment, records, next, skipped, isUpToDate, isEnd, commit: () => member.commit(held, next) };
    // A loop that breaks or throws does not resume here, so its last batch is not committed.
    member.finish(fetched);
  }
}

async function join<Item>({ transport, routes }: MemberDeps<Item>, settings: ConsumerSettings, instanceId: string): Promise<Joined> {
  const { names, clientId, sessionTimeoutMs, rebalanceTimeoutMs, retry, signal } = settings;
  const { clock } = transport.seams;
  const request = { subscription: names, instanceId, clientId, sessionTimeoutMs, rebalanceTimeoutMs };
  const deadline = new Deadline(clock, undefined);
  const startGrace = () => deadline.set(JOIN_GRACE_MS);
  signal?.addEventListener("abort", startGrace);
  const attempt = async (): Promise<Joined> => {
    const sentMs = clock.monotonicMs();
    return { sentMs, ...(await routes.join(request, deadline.signal)) };
  };
  try {
    return await transport.repeat(attempt, signal, retry);
  } catch (error) {
    throw signal?.aborted ? signal.reason : error;
  } finally {
    signal?.removeEventListener("abort", startGrace);
    deadline.end();
  }
}
