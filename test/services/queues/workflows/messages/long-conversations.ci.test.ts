/** What happens to a taker that lives for long: its record expires or is erased, its messages are forgotten, and other jobs need its slot. */
import { describe, expect, test } from "bun:test";
import { DUPLICATE_LINKS_MAX } from "../../../../../src/services/queues/state/deduplication/duplicate-links.ts";
import { ORIGINALS_MAX } from "../../../../../src/services/queues/state/deduplication/originals.ts";
import { parseRef } from "../../../../../src/wire/jobs.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { Taker } from "./takers.ts";

test("a taker sleeps until shortly before the retention of its source ends, and dies only then", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  const { queue } = taker;
  await fetch(`${queue.node.url}/_streams/jobs`, { method: "PATCH", body: JSON.stringify({ retentionMs: 100_000 }) });
  await taker.wait("1");
  await taker.snooze();
  await cluster.clock.advance(80_000);
  expect(await queue.fates(taker.ref)).toEqual(["delayed"]);

  const ref = await taker.send(1);
  const woken = await Taker.receive(queue);
  await woken.exchange();
  expect(await woken.take("1", ref)).toMatchObject({ stored: true });
  await woken.wait("2");
  await woken.snooze();
  await cluster.clock.advance(11_000);
  await (await Taker.receive(queue)).snooze();
  expect(await queue.job(taker.ref)).toMatchObject({ state: "dead", error: expect.stringMatching(/retention.*its wait "2 \(next\)"/) });
});

describe("a message that later ones have pushed out of the queue's tables", () => {
  async function forgottenMessage(cluster) {
    const taker = await Taker.start(cluster, { historyMax: 0 }, { output: true });
    const ref = await taker.send(1, { output: true, id: "m" });
    await taker.next("1");
    const repeat = await taker.send(1, { output: true, id: "m" });
    const cancelled = await taker.send(2);
    await taker.queue.cancel(cancelled);
    await cluster.clock.advance(11_000);
    const { state } = taker.queue.node.core.coordinators.all()[0].core.context;
    const original = parseRef(taker.ref);
    for (let count = 0; count <= Math.max(ORIGINALS_MAX, DUPLICATE_LINKS_MAX); count++) {
      const message = { segmentId: 0, offset: 1000 + count, timestampMs: 1 };
      state.duplicateLinks.addTaken(message, original);
      state.originals.share(message, original, { isTaken: true });
    }
    expect(state.takerOf(parseRef(ref))).toBeNull();
    return { taker, queue: taker.queue, ref, repeat, cancelled };
  }

  test("still leads to its taker, unlike a job that was not taken", async () => {
    await using cluster = new PayloadCluster();
    const { taker, queue, ref, cancelled } = await forgottenMessage(cluster);
    expect(await queue.job(ref)).toMatchObject({ outcome: "taken", takenBy: taker.ref });
    expect((await queue.job(cancelled)).takenBy).toBeUndefined();
  });

  test("still passes a signal on", async () => {
    await using cluster = new PayloadCluster();
    const { taker, queue, ref } = await forgottenMessage(cluster);
    expect(await queue.call("POST", `/messages/${ref}/signals`, { name: "approval" })).toEqual({ accepted: true, takenBy: taker.ref });
  });

  test.each(["ref", "repeat"])("still has its taker's result, by its %s", async (name) => {
    await using cluster = new PayloadCluster();
    const { taker, queue, ...refs } = await forgottenMessage(cluster);
    const path = `/messages/${refs[name]}/output`;
    expect((await queue.call("GET", path)).end).toBeUndefined();
    await queue.call("POST", `/messages/${taker.ref}/output`, { receipt: taker.job.receipt, result: "done" });
    await taker.ack();
    expect((await queue.call("GET", path)).end).toEqual({ type: "result", value: "done" });
  });
});
