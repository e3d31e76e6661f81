/** Creates the idle groups and subscriptions of `idle.ts`. Each function throws unless all of its requests succeed. */
import { type GroupDescription, PicoClient } from "../../src/client/index.ts";
import { GROUP_SESSION_MS_MAX } from "../../src/domain/limits.ts";
import { type BenchNode, fetchJson } from "../lib/local-cluster.ts";
import { createStream, forEachParallel } from "../lib/stream-client.ts";
import { jsonRequest } from "../topics/requests.ts";

const ROOT = "/v1/stream";
/** The streams that the load appends to. Only the first subscription matches them. */
export const LOADED_PATHS: readonly string[] = Array.from({ length: 64 }, (_, at) => `${ROOT}/tenant-0/${at}`);

/** Each group has an offset in one of the loaded streams, and no members. */
export function createEmptyGroups({ pico }: BenchNode, count: number): Promise<void> {
  const client = new PicoClient({ url: pico });
  return forEachParallel(count, (at) => client.group(groupName(at)).commit({ [loadedPathOf(at)]: 0 }));
}

/** Each group also has a member that holds its stream and sends nothing. The longest session keeps it in memory for five minutes. */
export async function createJoinedGroups(node: BenchNode, count: number): Promise<void> {
  await createEmptyGroups(node, count);
  await forEachParallel(count, async (at) => {
    const request = { subscription: [loadedPathOf(at)], sessionTimeoutMs: GROUP_SESSION_MS_MAX, incremental: true };
    await fetchJson(`${node.pico}/_groups/${groupName(at)}/members`, jsonRequest("POST", request));
  });
}

/** Throws if the oldest member of `createJoinedGroups` has timed out. */
export async function assertStillJoined({ pico }: BenchNode): Promise<void> {
  const { members }: GroupDescription = await new PicoClient({ url: pico }).group(groupName(0)).describe();
  if (members.length === 0) throw new Error("the members timed out during the run; use fewer or shorter rounds");
}

/** Creates one Durable Streams subscription per tenant. Nothing claims their wakes. */
export async function createSubscriptions({ durableStreams: url }: BenchNode, count: number): Promise<void> {
  await createStream({ url, protocol: "durableStreams" }, `${ROOT}/wake`, "application/json");
  await forEachParallel(count, async (at) => {
    const subscription = { type: "pull-wake", pattern: `tenant-${at}/*`, wake_stream: "wake" };
    const response = await fetch(`${url}${ROOT}/__ds/subscriptions/tenant-${at}`, jsonRequest("PUT", subscription));
    const text = await response.text();
    if (response.status !== 201) throw new Error(`PUT ${response.url} returned ${response.status}: ${text.slice(0, 200)}`);
  });
}

function groupName(index: number): string {
  return `idle-${index}`;
}

function loadedPathOf(index: number): string {
  return LOADED_PATHS[index % LOADED_PATHS.length] ?? "";
}
