/** A job that is redriven or rerun behind a taker of its key does not hold up that taker's messages. */
import { expect, test } from "bun:test";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { TakerRequests } from "../../core/intake/taker-requests.ts";
import { WITH_DEAD_LETTER_QUEUE } from "../../erasure/erasing.ts";
import { NEW_WORKER } from "../steps/failing-jobs.ts";
import { Taker } from "./takers.ts";

const redrive = (queue) => queue.call("POST", "/redrive", {});
const rerun = (queue, ref) => queue.call("POST", `/messages/${ref}/rerun`, {});

const WAYS = [
  ["redriven in place", {}, redrive],
  ["redriven out of a dead-letter queue", WITH_DEAD_LETTER_QUEUE, redrive],
  ["rerun", {}, rerun],
];

async function createDeadLetterQueue({ node }, { deadLetters }) {
  if (deadLetters !== undefined) await fetch(`${node.url}/_sys/queues/failed`, { method: "PUT", body: "{}" });
}

test.each(WAYS)("a taker passes over a job that was %s, which runs before the messages that it leaves", async (_way, settings, revive) => {
  await using cluster = new PayloadCluster();
  const old = await Taker.start(cluster, settings, { body: '"old"' });
  await createDeadLetterQueue(old.queue, settings);
  await old.step("greet");
  await old.die();
  await old.send(1);
  const asleep = await Taker.receive(old.queue);
  await asleep.wait("1");
  await asleep.snooze();
  await revive(old.queue, old.ref);
  const refs = [await asleep.send(2), await asleep.send(3), await asleep.send(4)];

  const queue = await old.queue.restart();
  const taker = await Taker.receive(queue);
  expect((await taker.exchange()).offer).toEqual({ ref: refs[0], value: 2 });
  await taker.take("1", refs[0]);
  await taker.wait("2");
  await queue.cancel(refs[1]);
  expect((await taker.exchange()).offer).toEqual({ ref: refs[2], value: 4 });
  await taker.ack();
  expect(await queue.receiveOne(NEW_WORKER)).toMatchObject({ body: '"old"' });
});

test.each(WAYS)("a message in the backlog wakes a taker behind which a job was %s", async (_way, settings, revive) => {
  await using cluster = new PayloadCluster();
  const queue = await TakerRequests.create(cluster, settings);
  await createDeadLetterQueue(queue, settings);
  const { ref, receipt } = (await queue.start()).job;
  await queue.settle({ reject: [{ receipt, error: "bad" }] });
  await queue.dead();
  const taker = await queue.start();
  await taker.beginWait();
  await taker.sleep();
  await revive(queue, ref);
  await queue.flood();
  await queue.message(1);
  await queue.pause();
  await taker.resume();
  expect(await taker.take()).toBe(1);
});

test("a taker that has died itself passes over no job, because that may be a later one", async () => {
  await using cluster = new PayloadCluster();
  const first = await Taker.start(cluster);
  const { queue } = first;
  await first.die();
  await first.send(1);
  await (await Taker.receive(queue)).die();
  await redrive(queue);
  const taker = await Taker.receive(queue);
  const ref = await taker.send(2);
  expect((await taker.wait("1")).offer).toBeUndefined();
  expect((await queue.job(ref)).notTaken).toContain("it has run before");
});
