/** A take that is interrupted between its signal and the end of its message, in steps that have a stream of their own. */
import { expect, test } from "bun:test";
import { unavailable } from "../../../../../src/lib/errors.ts";
import { OwnStreams } from "../../../../../src/services/queues/results/storage/base/own-streams.ts";
import { patchMethod } from "../../../../simulation/variants/patch-method.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { LARGE_VALUE, startOf, Taker, takeOf } from "./takers.ts";

/** Replaces the next append to a stream of steps. `replace` gets a function that makes the real one. */
function interceptAppend(replace) {
  const undo = patchMethod(
    OwnStreams.prototype,
    "append",
    (append) =>
      function (...values) {
        undo();
        return replace(() => append.call(this, ...values));
      },
  );
}

async function offeredMessage(cluster) {
  const taker = await Taker.start(cluster);
  await taker.step("large", LARGE_VALUE);
  const ref = await taker.send("hello");
  await taker.wait("1");
  return { taker, ref };
}

const FAILURES = {
  "before its signal": () => Promise.reject(unavailable("the node is gone")),
  "after its signal": (append) => append().then(() => Promise.reject(unavailable("the node is gone"))),
};

/** Returns a job whose take has failed. No request about its steps has followed. */
async function interruptedTake(cluster, moment, restarts) {
  const { taker, ref } = await offeredMessage(cluster);
  interceptAppend(FAILURES[moment]);
  expect(await taker.errorOf(takeOf("1", ref))).toStartWith("503");
  if (restarts) taker.queue = await taker.queue.restart();
  return { taker, queue: taker.queue, ref };
}

const CASES = Object.keys(FAILURES).flatMap((moment) => [
  [moment, "a crash", true],
  [moment, "no crash", false],
]);

test.each(CASES)("a take that fails %s, with %s, is completed once, and its repeat gets the message", async (moment, _crash, restarts) => {
  await using cluster = new PayloadCluster();
  const { taker, queue, ref } = await interruptedTake(cluster, moment, restarts);
  expect(await taker.take("1", ref)).toMatchObject({ stored: false, steps: [{ took: ref, value: "hello" }] });
  expect(await taker.messages()).toEqual(["hello"]);
  expect(await queue.describe()).toMatchObject({ taken: 1, ready: 0 });
});

test.each(CASES)("a cancel of a message whose take has failed %s, with %s, comes too late", async (moment, _crash, restarts) => {
  await using cluster = new PayloadCluster();
  const { taker, queue, ref } = await interruptedTake(cluster, moment, restarts);
  expect(await queue.cancel(ref)).toMatchObject({ changed: false, takenBy: taker.ref });
  expect(await taker.messages()).toEqual(["hello"]);
});

const SEQUELS = {
  succeeds: (taker) => taker.ack(),
  "is cancelled": (taker) => taker.queue.cancel(taker.ref).then(() => taker.ack()),
  "is purged": (taker) => taker.queue.call("POST", "/purge"),
  dies: (taker) => taker.die(),
};

test.each(Object.keys(SEQUELS))("a message whose signal is stored does not run if its taker then %s", async (sequel) => {
  for (const restarts of [false, true]) {
    await using cluster = new PayloadCluster();
    const { taker, queue, ref } = await interruptedTake(cluster, "after its signal", restarts);
    await SEQUELS[sequel](taker);
    expect(await queue.refsReceived()).toEqual([]);
    await cluster.clock.advance(11_000);
    expect([await queue.refsReceived(), await queue.fates(ref)]).toEqual([[], ["taken"]]);
  }
});

test.each(["succeeds", "is cancelled"])("a message without a signal runs by itself if its taker then %s", async (sequel) => {
  await using cluster = new PayloadCluster();
  const { taker, queue, ref } = await interruptedTake(cluster, "before its signal", false);
  await SEQUELS[sequel](taker);
  await cluster.clock.advance(11_000);
  expect(await queue.refsReceived()).toEqual([ref]);
});

test.each(Object.keys(FAILURES))("a rerun after a take that has failed %s has the message once", async (moment) => {
  await using cluster = new PayloadCluster();
  const { taker, queue, ref } = await interruptedTake(cluster, moment, false);
  await taker.die();
  expect((await queue.job(taker.ref)).error).toContain("also holds 1 later message ");
  await queue.call("POST", `/messages/${taker.ref}/rerun`, {});
  const again = await Taker.receive(queue);
  expect([await again.messages(), await queue.fates(ref)]).toEqual([["hello"], ["taken"]]);
});

test("a wait whose timeout is stored, although that append has failed, takes no message that arrives later", async () => {
  await using cluster = new PayloadCluster();
  const taker = await Taker.start(cluster);
  await taker.step("large", LARGE_VALUE);
  await taker.exchange({ step: { ...startOf("1"), takesAny: true } });
  interceptAppend(FAILURES["after its signal"]);
  expect(await cluster.during(taker.errorOf({ type: "elapsed", name: "1 (next)" }))).toStartWith("503");
  const ref = await taker.send("hello");
  expect((await taker.exchange()).steps).toMatchObject([{ type: "elapsed" }]);
  expect(await taker.queue.fates(ref)).toEqual(["ready"]);
});

test("a taker that has gone to sleep after a failed take is woken", async () => {
  await using cluster = new PayloadCluster();
  const { taker, queue } = await interruptedTake(cluster, "before its signal", false);
  await taker.snooze();
  await cluster.clock.advance(11_000);
  expect(await (await Taker.receive(queue)).messages()).toEqual(["hello"]);
});

test.each([
  ["cancel", (queue, ref) => queue.cancel(ref), { changed: false }],
  ["purge", (queue) => queue.call("POST", "/purge"), { purged: 1 }],
])("a %s during a take waits for it, and does not count its message", async (_name, end, response) => {
  await using cluster = new PayloadCluster();
  const { taker, ref } = await offeredMessage(cluster);
  const [begun, mayGoOn] = [Promise.withResolvers(), Promise.withResolvers()];
  interceptAppend((append) => {
    begun.resolve();
    return mayGoOn.promise.then(append);
  });
  const taking = taker.take("1", ref);
  await begun.promise;
  const ending = end(taker.queue, ref);
  await taker.queue.describe();
  mayGoOn.resolve();
  expect([await ending, await taking]).toMatchObject([response, { stored: true }]);
  expect(await taker.queue.fates(ref)).toEqual(["taken"]);
});
