/** What a purge or a change of the delay does to the messages that were sent before it. */
import { expect, test } from "bun:test";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { bodiesOf, QueueRequests } from "../queue-requests.ts";

test("a purge durably forgets the ids of earlier messages, however many there are", async () => {
  await using cluster = new PayloadCluster();
  let queue = await QueueRequests.create(cluster, { delayMs: 60_000 });
  const withId = (id: number) => ({ body: "x", headers: [{ name: "pico-message-id", value: `${id}` }] });
  for (let base = 0; base < 21_000; base += 7000) await queue.sendAll(Array.from({ length: 7000 }, (_, at) => withId(base + at)));
  expect(await queue.describe()).toMatchObject({ delayed: 21_000 });
  await queue.call("POST", "/purge");
  await queue.sendAll([withId(5)]);
  expect(await queue.describe()).toMatchObject({ delayed: 1 });
  queue = await queue.restart();
  await queue.sendAll([0, 5, 20_999].map(withId));
  expect(await queue.describe()).toMatchObject({ delayed: 3 });
});

test("each message keeps the delay that the queue had when it was sent, also after a restart", async () => {
  await using cluster = new PayloadCluster();
  let queue = await QueueRequests.create(cluster, { leaseMs: 600_000 });
  for (const seconds of [0, 5, 20, 10]) {
    await queue.call("PATCH", "", { delayMs: seconds * 1000 });
    await queue.send(`${seconds}`);
  }
  queue = await queue.restart();
  for (const due of [["0"], ["5"], ["10"], [], ["20"]]) {
    expect(bodiesOf(await queue.receive())).toEqual(due);
    await cluster.clock.advance(5000);
  }
});

test("in a FIFO queue, a new delay applies to the waiting messages that have none of their own", async () => {
  await using cluster = new PayloadCluster();
  let queue = new QueueRequests(cluster, await cluster.start(), "jobs.fifo");
  await queue.call("PUT", "", { ordered: true, delayMs: 5000 });
  for (const body of ["first", "second"]) await queue.send(body, { "pico-key": "a" });
  await queue.send("own delay", { "pico-key": "b", "pico-delay-ms": "60000" });
  expect(await queue.receive()).toEqual([]);
  await queue.call("PATCH", "", { delayMs: 60_000 });
  queue = await queue.restart();
  await cluster.clock.advance(6000);
  expect(await queue.receive()).toEqual([]);
  expect(await queue.call("PATCH", "", { delayMs: 0 })).toMatchObject({ ready: 2, delayed: 1 });
  expect(bodiesOf(await queue.receive())).toEqual(["first"]);
});
