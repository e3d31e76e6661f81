/** The loop of a group's consumer: joins, yields batches, joins again if the member is removed, and leaves at the end. */
import { Deadline } from "../core/async/deadline.ts";
import { eitherSignal } from "../core/errors/abort.ts";
import { StreamError } from "../core/errors/stream-error.ts";
import { type GroupBatch, toGroupBatch } from "./batch.ts";
import { type Joined, Member, type MemberDeps } from "./member.ts";
import type { ConsumerSettings } from "./options.ts";
import { isMembershipLost } from "./routes.ts";

/** After an abort, a join in flight has this long to complete, so that the new member can leave instead of timing out. */
const JOIN_GRACE_MS = 2000;

export async function* consumeBatches<Item extends { readonly seq: number }>(
  deps: MemberDeps<Item>,
  given: ConsumerSettings,
): AsyncGenerator<GroupBatch<Item>, void, undefined> {
  const { random } = deps.transport.seams;
  const instanceId = Array.from({ length: 3 }, () => Math.floor(random.fraction() * 2 ** 32).toString(36)).join("-");
  const listenerFailed = new AbortController();
  let settings = given;
  for (;;) {
    settings.signal?.throwIfAborted();
    const member = new Member(deps, settings, await join(deps, settings, instanceId));
    try {
      return yield* batchesOf(member);
    } catch (error) {
      if (!isMembershipLost(error)) throw error;
      const problem = `the consumer of ${settings.names.join(", ")} was removed from its group, so uncommitted records are read again`;
      const remedy = `if it blocks the event loop, raise sessionTimeoutMs above ${settings.sessionTimeoutMs}`;
      const returned: unknown = settings.onError(new StreamError("conflict", `${problem}; ${remedy}`, { cause: error }));
      // An async listener is not awaited, because it may wait for the loop. Its rejection ends the loop, as a throw does.
      if (returned instanceof Promise) {
        returned.catch((failure: unknown) => listenerFailed.abort(failure));
        settings = { ...given, signal: eitherSignal(given.signal, listenerFailed.signal) };
      }
    } finally {
      await member.leave();
    }
  }
}

async function* batchesOf<Item extends { readonly seq: number }>(member: Member<Item>): AsyncGenerator<GroupBatch<Item>, void, undefined> {
  for (;;) {
    const delivery = await member.next();
    if (delivery === null) return;
    yield toGroupBatch(member, delivery);
    // A loop that breaks or throws does not resume here, so its last batch is not committed.
    member.finish(delivery);
  }
}

async function join<Item>({ transport, routes }: MemberDeps<Item>, settings: ConsumerSettings, instanceId: string): Promise<Joined> {
  const { names, clientId, zone, sessionTimeoutMs, rebalanceTimeoutMs, retry, signal } = settings;
  const { clock } = transport.seams;
  const request = { subscription: names, instanceId, clientId, zone, sessionTimeoutMs, rebalanceTimeoutMs };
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
