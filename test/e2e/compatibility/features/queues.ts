/** A queue with a message in every state, and the requests that the other features of queues share. */
import { expect } from "bun:test";
import { eventually } from "../../../support/eventually.ts";
import { WAIT_MS_MAX } from "../checkout.ts";
import { DAY_MS, HOUR_MS } from "../fixture/clock.ts";
import { call, type FixtureNode, getWithout, type RequestHeaders } from "../fixture/node.ts";
import type { Feature } from "./feature.ts";

export const LEASE_MS = 12 * HOUR_MS;
/** This many changes of a label of 60 KB make a queue store a snapshot. */
const FILLER_CHANGES = 40;

export interface Message {
  readonly body: string;
  readonly receipt: string;
  readonly attempt: number;
  /** Since 0.4.0. */
  readonly ref: string;
}

export function queueUrl({ pico }: FixtureNode, name: string): string {
  return `${pico}/_sys/queues/${name}`;
}

export async function send({ pico }: FixtureNode, name: string, body: string, headers: RequestHeaders = {}): Promise<void> {
  await call("POST", `${pico}/${name}`, body, headers);
}

export async function receive(url: string, waitMs = 0): Promise<Message[]> {
  return (await call<{ messages: Message[] }>("POST", `${url}/receive`, { max: 100, waitMs })).messages;
}

export async function receiveOne(url: string): Promise<Message> {
  const [message, ...others] = await receive(url);
  if (message === undefined || others.length > 0) throw new Error(`${url} does not have exactly one message ready`);
  return message;
}

export async function receiveAtLeast(url: string, count: number): Promise<Message[]> {
  const messages: Message[] = [];
  await eventually(
    `${url} has delivered ${count} messages`,
    async () => {
      messages.push(...(await receive(url, 1000)));
      return messages.length >= count;
    },
    WAIT_MS_MAX,
  );
  return messages;
}

/** Returns the body and the attempt of each message, sorted. */
export function deliveries(messages: readonly Message[]): string[] {
  return messages.map(({ body, attempt }) => `${body} #${attempt}`).sort();
}

export async function settle(url: string, outcomes: object): Promise<void> {
  expect(await call("POST", `${url}/settle`, outcomes)).toMatchObject({ stale: [] });
}

/** Stores the job's result, and acknowledges it. */
export async function succeed(url: string, { ref, receipt }: Pick<Message, "ref" | "receipt">, result: unknown): Promise<void> {
  await call("POST", `${url}/messages/${ref}/output`, { receipt, result });
  await settle(url, { ack: [receipt] });
}

export function describeQueue(url: string): Promise<unknown> {
  return getWithout(url, "oldestAgeMs", "nodeId", "coordinatedSinceMs", "lastReceiveAtMs");
}

export function waitForDeadLetters(url: string, count: number): Promise<void> {
  return eventually(
    "the dead letters are stored",
    async () => (await call<{ messages: [] }>("GET", `${url}/dead`)).messages.length === count,
    WAIT_MS_MAX,
  );
}

export async function snapshotQueue(node: FixtureNode, name: string): Promise<void> {
  for (let count = 0; count < FILLER_CHANGES; count++) {
    await call("PATCH", queueUrl(node, name), { labels: { filler: String(count).padEnd(60_000) } });
  }
  await call("PATCH", queueUrl(node, name), { labels: { filler: null } });
}

/** A worker holds a receipt. */
export const queues: Feature<string> = {
  async write(node, name) {
    const url = queueUrl(node, name);
    const retries = { attemptsMax: 7, backoffMs: 2000, backoffMaxMs: 90_000 };
    await call("PUT", url, { ...retries, leaseMs: LEASE_MS, ordered: true, deduplicationMs: DAY_MS, labels: { team: "shöp" } });
    const lease = async (body: string, headers: RequestHeaders = {}): Promise<string> => {
      await send(node, name, body, headers);
      return (await receiveOne(url)).receipt;
    };
    const receipt = await lease("leased", { "pico-key": "k" });
    await settle(url, { ack: [await lease("acknowledged", { "pico-message-id": "once" })] });
    await settle(url, { retry: [{ receipt: await lease("retried"), delayMs: DAY_MS, error: "try again" }] });
    await settle(url, { reject: [{ receipt: await lease("dead", { "pico-message-id": "letter" }), error: "hopeless" }] });
    await send(node, name, "blocked", { "pico-key": "k" });
    await send(node, name, "delayed", { "pico-delay-ms": String(DAY_MS) });
    await settle(url, { release: [await lease("released")] });
    await send(node, name, "ready");
    await waitForDeadLetters(url, 1);
    return receipt;
  },

  condense: snapshotQueue,

  async read(node, name) {
    const url = queueUrl(node, name);
    return { queue: await describeQueue(url), dead: await call("GET", `${url}/dead`) };
  },

  async resume(node, name, receipt) {
    const url = queueUrl(node, name);
    await send(node, name, "duplicate", { "pico-message-id": "once" });
    await send(node, name, "also blocked", { "pico-key": "k" });
    expect(deliveries(await receive(url))).toEqual(["ready #1", "released #1"]);
    await settle(url, { ack: [receipt] });
    expect(deliveries(await receive(url))).toEqual(["blocked #1"]);
    await call("POST", `${url}/redrive`);
    expect(deliveries(await receiveAtLeast(url, 1))).toEqual(["dead #1"]);
  },

  async afterYears(node, name) {
    const messages = await receiveAtLeast(queueUrl(node, name), 5);
    expect(deliveries(messages)).toEqual(["delayed #1", "leased #2", "ready #1", "released #1", "retried #2"]);
  },
};
