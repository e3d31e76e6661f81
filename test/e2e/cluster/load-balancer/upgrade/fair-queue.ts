/** The setting `fair`, which needs every live node to be new. */
import { deepStrictEqual, match, strictEqual } from "node:assert";
import type { PicoClient } from "../../../../../src/client/index.ts";
import type { TestNode } from "../../test-node.ts";
import { WAIT_MS_MAX } from "./application.ts";

/** It is created on the old release. */
export const TENANTS_QUEUE = "tenants";

/** Takes a new node. An old one may ignore a setting that it does not know. */
export async function checkFairIsRefused(node: TestNode): Promise<void> {
  for (const [method, queue] of [
    ["PUT", "never-created"],
    ["PATCH", TENANTS_QUEUE],
  ] as const) {
    const request = { method, headers: { "content-type": "application/json" }, body: JSON.stringify({ fair: true }) };
    const response = await fetch(`http://127.0.0.1:${node.ports.pico}/_sys/queues/${queue}`, request);
    match(await response.text(), /runs an older version/);
    strictEqual(response.status, 503);
  }
}

export async function fillFairQueue(client: PicoClient): Promise<void> {
  const queue = client.queue<string>(TENANTS_QUEUE);
  await queue.updateSettings({ fair: true });
  for (const key of ["large", "large", "large", "small"]) await queue.send(key, { key });
  await queue.send("urgent", { key: "urgent", priority: 1 });
}

export async function checkFairOrder(client: PicoClient): Promise<void> {
  const bodies: string[] = [];
  const options = { concurrency: 1, untilEmpty: true, signal: AbortSignal.timeout(WAIT_MS_MAX) };
  await client.queue<string>(TENANTS_QUEUE).work((message) => void bodies.push(message.json()), options);
  deepStrictEqual(bodies, ["urgent", "large", "small", "large", "large"]);
}
