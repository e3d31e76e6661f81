/** Gives a node what months of use leave behind. */
import { PicoClient } from "../../src/client/index.ts";
import { sendAll } from "../lib/bulk.ts";
import { fetchJson } from "../lib/local-cluster.ts";
import { append, createStream, forEachParallel } from "../lib/stream-client.ts";
import { claim, finish } from "../lib/wakes.ts";
import { jsonRequest } from "../topics/requests.ts";
import type { AgedNode } from "./node.ts";

export const SUBSCRIPTION = "indexer";
export const TOPIC = "/orders";
export const QUEUE = "emails";
export const MESSAGE = "x".repeat(100);
const JOBS_PER_REQUEST = 1000;

export interface Leftovers {
  readonly streams: number;
  readonly groups: number;
  readonly deadLetters: number;
}

export function subscriptionUrl({ durableStreams }: AgedNode): string {
  return `${durableStreams}/__ds/subscriptions/${SUBSCRIPTION}`;
}

export function groupName(index: number): string {
  return `console-consumer-${index}`;
}

export async function fill(node: AgedNode, { streams, groups, deadLetters }: Leftovers): Promise<void> {
  // The groups come first, so that the node has had time to note that they are abandoned.
  await addGroups(node, groups);
  await addChats(node, streams);
  await addDeadLetters(node, deadLetters);
  await leavePendingWake(node, `/chat/${Math.floor(streams / 2)}`);
}

/** Appends to a chat, and waits until the wake is announced. No worker claims it, so it is pending at the next start. */
export async function leavePendingWake({ pico }: AgedNode, chat: string): Promise<void> {
  const wakes = new PicoClient({ url: pico }).stream("/wakes");
  const { tail } = await wakes.head();
  await append({ url: pico, protocol: "pico" }, chat, "text/plain", Buffer.from(MESSAGE));
  await wakes.read({ from: tail, wait: true });
}

/** Each chat has one message, which the subscription has acknowledged. */
async function addChats(node: AgedNode, count: number): Promise<void> {
  await createStream({ url: node.pico, protocol: "pico" }, "/wakes", "application/json");
  const config = { type: "pull-wake", pattern: "chat/*", wake_stream: "wakes", lease_ttl_ms: 600_000 };
  const url = subscriptionUrl(node);
  await fetchJson(url, jsonRequest("PUT", config));
  const headers = `Host: localhost\r\nContent-Type: text/plain\r\nContent-Length: ${MESSAGE.length}`;
  await sendAll(Number(new URL(node.durableStreams).port), count, (at) => `PUT /chat/${at} HTTP/1.1\r\n${headers}\r\n\r\n${MESSAGE}`);
  for (let acknowledged = 0; acknowledged < count; ) acknowledged += await finish(url, await claim(url));
}

/** Each group has one committed offset and no members, like that of a console consumer that has exited. */
async function addGroups({ pico }: AgedNode, count: number): Promise<void> {
  await createStream({ url: pico, protocol: "pico" }, TOPIC, "text/plain");
  await append({ url: pico, protocol: "pico" }, TOPIC, "text/plain", Buffer.from(MESSAGE));
  const client = new PicoClient({ url: pico });
  await forEachParallel(count, (at) => client.group(groupName(at)).commit({ [TOPIC]: 0 }));
}

async function addDeadLetters({ pico }: AgedNode, count: number): Promise<void> {
  const queue = new PicoClient({ url: pico }).queue(QUEUE);
  await queue.create();
  for (let sent = 0; sent < count; sent += JOBS_PER_REQUEST) {
    const jobCount = Math.min(JOBS_PER_REQUEST, count - sent);
    await Promise.all(Array.from({ length: jobCount }, () => queue.send({ text: MESSAGE })));
    for (let rejected = 0; rejected < jobCount; ) {
      const messages = await queue.receive({ max: JOBS_PER_REQUEST, waitMs: 1000 });
      await queue.settle({ reject: messages.map(({ receipt }) => ({ receipt, error: "the mailbox does not exist" })) });
      rejected += messages.length;
    }
  }
  while ((await queue.describe()).dead < count) await Bun.sleep(100);
}
