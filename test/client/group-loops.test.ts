import { expect, test } from "bun:test";
import { PicoClient } from "../../src/client/index.ts";
import { MemoryNode } from "../support/memory-node.ts";

async function groupWithRecords(node: MemoryNode) {
  const client = new PicoClient({ url: node.pico });
  await client.stream("/s").create();
  await client.stream("/s").append(["a", "b", "c"]);
  return client.group("g");
}

test("a second loop over a consumer is rejected, and the first goes on", async () => {
  await using node = await MemoryNode.start();
  const group = await groupWithRecords(node);
  const consumer = group.consume("/s", { live: "off", recordsMax: 1 });
  const texts: string[] = [];
  for await (const batch of consumer) {
    await expect(Array.fromAsync(consumer)).rejects.toThrow("call consume once for each loop");
    texts.push(...batch.records.map((record) => record.text()));
    if (texts.length === 2) break;
  }
  expect(texts).toEqual(["a", "b"]);
  expect(await group.describe()).toMatchObject({ members: [], units: [{ position: 1 }] });
});

test("a second loop over a batch is rejected, and the first goes on", async () => {
  await using node = await MemoryNode.start();
  const group = await groupWithRecords(node);
  for await (const batch of group.consume("/s", { live: "off" })) {
    const [first, second] = await Promise.allSettled([Array.fromAsync(batch), Array.fromAsync(batch)]);
    expect(first).toMatchObject({ value: { length: 3 } });
    expect(second).toMatchObject({ reason: { code: "bad_request" } });
  }
  expect(await group.offsets()).toMatchObject({ "/s": { position: 3 } });
});

test("a loop that ends at the tail prompts the open heartbeat of a member that holds its units", async () => {
  await using node = await MemoryNode.start();
  const group = await groupWithRecords(node);
  // Unprompted, this member's next heartbeat would come after 100 s.
  const patient = new PicoClient({ url: node.pico, timeoutMs: 600_000 });
  for await (const _ of patient.group("g").consume("/s", { sessionTimeoutMs: 300_000 })) {
    expect(await Array.fromAsync(group.consume("/s", { live: "off" }))).toEqual([]);
    break;
  }
});
