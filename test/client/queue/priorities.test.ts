import { expect, test } from "bun:test";
import { PicoClient, type QueueMessage } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";

test("a worker whose queues all get a message together keeps to its concurrency, and spends no attempts", async () => {
  await using node = await MemoryNode.start();
  const client = new PicoClient({ url: node.pico });
  const names = ["a", "b", "c"];
  for (const name of names) await client.queue(name).create({ source: "/shared" });
  const seen: string[] = [];
  let running = 0;
  const handle = async (message: QueueMessage, queue: string) => {
    seen.push(`${message.text()}${queue} attempt ${message.attempt} of ${++running} running`);
    await Bun.sleep(2);
    running -= 1;
  };
  const stopping = new AbortController();
  const stopped = client.work(names, handle, { signal: stopping.signal });
  const rounds = [1, 2, 3];
  for (const round of rounds) {
    await Bun.sleep(100);
    await client.queue("a").send(round);
    await eventually("each queue has delivered it", async () => seen.length === round * names.length);
  }
  stopping.abort();
  await stopped;
  expect(seen.sort()).toEqual(rounds.flatMap((round) => names.map((name) => `${round}${name} attempt 1 of 1 running`)));
  for (const name of names) expect(await client.queue(name).describe()).toMatchObject({ ready: 0, leased: 0 });
});
