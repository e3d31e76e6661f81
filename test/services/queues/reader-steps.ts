import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { streamsOf } from "../../../src/services/cluster/units.ts";
import { settled } from "../../support/manual-clock.ts";
import { silentLog } from "../../support/silent-log.ts";
import { joinRequest } from "../groups/classic/requests.ts";
import { HOUR_MS, type PayloadCluster } from "../payloads/payload-cluster.ts";
import { type QueueRequests, receiptsOf } from "./queue-requests.ts";

const NEVER = new AbortController().signal;
export const DAY_MS = 24 * HOUR_MS;
export const TRIM_MS = 12_000;
/** Enough for a queue or group to leave memory. */
export const IDLE_MS = 75_000;
/** Enough for a queue that is not in memory to be loaded, and to trim. */
export const WAKE_MS = 45_000;
/** Enough for a queue to store that it waits for a reader. */
export const STORE_MS = 135_000;
const SESSION = { instanceId: null, clientId: "client", sessionTimeoutMs: DAY_MS, rebalanceTimeoutMs: 10_000 };

/** Runs jobs, and gives the queue time to trim them. */
export async function finish(queue: QueueRequests, count: number): Promise<void> {
  await queue.sendAll(Array.from({ length: count }, (_, at) => ({ key: `key ${at}`, body: "job" })));
  await queue.settle({ ack: receiptsOf(await queue.receive()) });
  await queue.cluster.clock.advance(TRIM_MS);
}

export function commit({ groups }: NodeCore, position: number, unit = "/jobs", group = "audit"): Promise<void> {
  return settled(groups.commit(group, [{ unit, streamId: null, position, metadata: null }], null));
}

export function trimPoints({ node, source }: QueueRequests, name = source): number[] {
  return streamsOf(node.core.metadata.view, name).map(({ startOffset }) => startOffset);
}

/** Collects the fields of the warnings that contain the text. */
export function watchWarnings(cluster: PayloadCluster, text: string): unknown[] {
  const found: unknown[] = [];
  cluster.log = {
    ...silentLog,
    child: () => cluster.log,
    warn: (message, fields) => void (message.includes(text) && found.push(fields)),
  };
  return found;
}

export const JOINS: Record<string, (core: NodeCore, group?: string) => Promise<unknown>> = {
  http: ({ groups }, group = "audit") =>
    groups.join(group, { ...SESSION, memberId: null, subscription: ["/jobs"], isIncremental: true }, NEVER),
  classic: ({ groups }) => groups.classic.join("audit", joinRequest(null, { subscription: ["/jobs"] }), NEVER),
  consumer: ({ groups }) => {
    const member = { ...SESSION, memberId: "member", epoch: 0, clientHost: "", zone: null, assignor: null, holding: null };
    return groups.consumer.heartbeat("audit", { ...member, names: [], pattern: "jo.*", match: async () => ["/jobs"] });
  },
};

/** A consumer joins the group, commits nothing and leaves. */
export async function visit(core: NodeCore, protocol = "http"): Promise<void> {
  const { memberId = "member" } = (await settled(JOINS[protocol]?.(core))) as { memberId?: string };
  const member = { memberId, instanceId: null, generation: null };
  await settled<unknown>(protocol === "http" ? core.groups.leave("audit", member) : core.groups.classic.leave("audit", [member]));
}

/** Lets the hour pass that a running queue gives to a reader whose 7 days are over. */
export async function passLastHour({ clock }: PayloadCluster): Promise<void> {
  clock.stall(HOUR_MS);
  await clock.advance(2 * TRIM_MS);
}

export async function waitDays(cluster: PayloadCluster, days: number): Promise<void> {
  await cluster.skip(days * DAY_MS);
  await cluster.clock.advance(WAKE_MS);
  await passLastHour(cluster);
}
