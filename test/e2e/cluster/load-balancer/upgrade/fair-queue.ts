/** A fair queue whose jobs wait throughout the upgrade. */
import { deepStrictEqual } from "node:assert";
import type { PicoClient } from "../../../../../src/client/index.ts";
import { WAIT_MS_MAX } from "./application.ts";

const TENANTS_QUEUE = "tenants";

export async function fillFairQueue(client: PicoClient): Promise<void> {
  const queue = client.queue<string>(TENANTS_QUEUE);
  await queue.create({ fair: true });
  for (const key of ["large", "large", "large", "small"]) await queue.send(key, { key });
  await queue.send("urgent", { key: "urgent", priority: 1 });
}

export async function checkFairOrder(client: PicoClient): Promise<void> {
  const bodies: string[] = [];
  const options = { concurrency: 1, untilEmpty: true, signal: AbortSignal.timeout(WAIT_MS_MAX) };
  await client.queue<string>(TENANTS_QUEUE).work((message) => void bodies.push(message.json()), options);
  deepStrictEqual(bodies, ["urgent", "large", "small", "large", "large"]);
}
