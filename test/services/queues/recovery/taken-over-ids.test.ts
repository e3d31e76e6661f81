/** A bulk redrive skips a dead job whose id a newer job has taken. */
import { expect, spyOn, test } from "bun:test";
import { BacklogIndex } from "../../../../src/services/queues/core/intake/backlog-index.ts";
import { Intake } from "../../../../src/services/queues/core/intake/intake.ts";
import { DeadLetterReader } from "../../../../src/services/queues/dead-letters/reader.ts";
import { DeadIds } from "../../../../src/services/queues/state/deduplication/dead-ids.ts";
import { type Delivered, Stage, type TestQueue } from "../service/hosting/stage.ts";
import { callAndSleep, fateOf, refsReceived } from "../workflows/ancestors/lineage.ts";

/** Longer than the default `deduplicationMs`. */
const WINDOW_MS = 301_000;
const UPKEEP_MS = 11_000;

async function start(settings: object = {}) {
  const stage = await Stage.start();
  stage.node.setMemoryLevel("ok");
  return { stage, node: stage.node, queue: await stage.create(settings), [Symbol.dispose]: () => stage[Symbol.dispose]() };
}

async function kill(queue: TestQueue, { ref, receipt }: Delivered): Promise<string> {
  await queue.settle({ reject: [{ receipt, error: "bad" }] });
  await queue.node.jump(10);
  return ref;
}

const dead = async (queue: TestQueue, id?: string) => kill(queue, await queue.start({ id }));

async function succeed(queue: TestQueue, id: string): Promise<void> {
  await queue.settle({ ack: [(await queue.start({ id })).receipt] });
}

test.each([
  ["is waiting", (queue) => queue.send({ id: "order" }), 409],
  ["is running", (queue) => queue.start({ id: "order" }), 409],
  ["has succeeded", (queue) => succeed(queue, "order"), 200],
])(
  "a letter stays dead if the newer job %s, also after a restart, and a retry by reference needs that to have ended",
  async (_, sendNewer, retryStatus) => {
    using scene = await start();
    const { node, queue } = scene;
    const refs = [await dead(queue), await dead(queue, "order"), await dead(queue, "other")];
    await node.jump(WINDOW_MS);
    await sendNewer(queue);
    await node.jump(WINDOW_MS);
    node.crash();
    await node.start();
    expect(await queue.call("POST", "/abandoned", { refs })).toEqual({ refs: [refs[1]] });
    expect(await queue.call("POST", "/redrive")).toEqual({ redriven: 2, skipped: 1 });
    expect(await Promise.all(refs.map((ref) => fateOf(queue, ref)))).toEqual(["ready", "dead", "ready"]);
    const { status } = await node.request("POST", `/_sys/queues/jobs/messages/${refs[1]}/retry`);
    expect([status, (await refsReceived(queue)).includes(refs[1])]).toEqual([retryStatus, retryStatus === 200]);
  },
);

test("of two letters with one id, only the newer is redriven", async () => {
  using scene = await start();
  const { node, queue } = scene;
  await dead(queue, "order");
  await node.jump(WINDOW_MS);
  const newer = await dead(queue, "order");
  expect(await queue.call("POST", "/redrive")).toEqual({ redriven: 1, skipped: 1 });
  expect(await refsReceived(queue)).toEqual([newer]);
});

test("a newer job counts while it is in the backlog, but a duplicate there does not", async () => {
  using scene = await start();
  const { node, queue } = scene;
  const takenOver = await dead(queue, "taken");
  const running = await queue.start({ id: "repeated" });
  using _ = spyOn(Intake.prototype, "lookAhead").mockResolvedValue();
  for (const id of ["taken", "repeated"]) await queue.send({ id });
  await node.jump(10);
  const repeated = await kill(queue, running);
  expect(await queue.call("POST", "/abandoned", { refs: [takenOver, repeated] })).toEqual({ refs: [takenOver] });
  expect(await queue.call("POST", "/redrive")).toEqual({ redriven: 1, skipped: 1 });
});

test("a redrive is refused while the backlog is too long to search", async () => {
  using scene = await start();
  const { node, queue } = scene;
  const ref = await dead(queue, "order");
  using _ = spyOn(BacklogIndex.prototype, "reaches").mockReturnValue(false);
  const { status, body } = await node.request("POST", "/_sys/queues/jobs/redrive");
  expect([status, body.message]).toEqual([503, expect.stringContaining("let the workers catch up")]);
  expect(await fateOf(queue, ref)).toBe("dead");
});

test("without deduplication, no letter is skipped for its id", async () => {
  using scene = await start({ deduplicationMs: 0 });
  const { queue } = scene;
  await dead(queue, "customer");
  await succeed(queue, "customer");
  expect(await queue.call("POST", "/redrive")).toEqual({ redriven: 1 });
});

test("a takeover outlasts a time in which another stream gets the dead letters", async () => {
  using scene = await start();
  const { node, queue } = scene;
  await dead(queue, "order");
  await queue.call("PATCH", "", { deadLetters: "/elsewhere" });
  await node.jump(WINDOW_MS);
  await succeed(queue, "order");
  await node.jump(UPKEEP_MS);
  await queue.call("PATCH", "", { deadLetters: "/jobs/dead" });
  expect(await queue.call("POST", "/redrive")).toEqual({ redriven: 0, skipped: 1 });
});

test("the ids of letters that are gone are forgotten, and the others stay", async () => {
  using scene = await start();
  const { stage, node, queue } = scene;
  for (const id of ["a", "b", "c", "order"]) await dead(queue, id);
  await node.jump(WINDOW_MS);
  await succeed(queue, "order");
  await stage.trim("/jobs/dead", 3);
  await node.jump(UPKEEP_MS);
  expect(stage.loads.at(-1).deref().deadIds.size).toBe(1);
  expect(await queue.call("POST", "/redrive")).toEqual({ redriven: 0, skipped: 1 });
});

test("the ids that release 0.11.0 has evicted are read from the letters, once", async () => {
  using scene = await start();
  const { stage, node, queue } = scene;
  const restart = async () => {
    node.crash();
    await node.start();
    await queue.call("GET", "");
    await stage.pass(1000);
  };
  {
    using _ = spyOn(DeadIds.prototype, "noteDeath").mockReturnValue();
    for (const id of ["later", "running", "dead twice", "free"]) await dead(queue, id);
    await node.jump(WINDOW_MS);
    await queue.start({ id: "running" });
    await dead(queue, "dead twice");
  }
  const { deadIds } = stage.loads.at(-1).deref();
  for (let count = 0; count < 10_000; count++) deadIds.noteDeath(String(count).padEnd(16, "A"));
  await dead(queue);
  await restart();
  await succeed(queue, "later");
  await node.jump(WINDOW_MS);
  using pages = spyOn(DeadLetterReader.prototype, "pages");
  await restart();
  expect(pages).not.toHaveBeenCalled();
  expect(await queue.call("POST", "/redrive")).toEqual({ redriven: 3, skipped: 3 });
});

/** Returns a parent that has died of its children, which have these ids. */
async function deadFamily(parents: TestQueue, children: TestQueue, ids: readonly string[], parentId?: string) {
  const parent = await parents.start({ id: parentId });
  const refs = await callAndSleep(
    parents,
    parent,
    children,
    ids.map((id) => ({ id })),
  );
  for (const child of await children.receive(ids.length)) await kill(children, child);
  await parents.node.jump(1000);
  await kill(parents, (await parents.receive())[0]);
  await parents.node.jump(WINDOW_MS);
  return { ref: parent.ref, refs };
}

test.each(["one parent", "all letters"])(
  "a redrive of %s with children skips those whose ids are taken, and names their call",
  async (of) => {
    using scene = await start();
    const { stage, queue } = scene;
    const children = await stage.create({}, "children");
    const { ref, refs } = await deadFamily(queue, children, ["a", "b", "c"]);
    for (const id of ["a", "c"]) await succeed(children, id);
    const { next, skipped } = await queue.call("POST", "/family-redrive", of === "one parent" ? { ref } : {});
    await queue.call("POST", "/family-redrive", { cursor: next });
    expect(skipped).toEqual([{ queue: "jobs", ref, call: "work", dead: 2 }]);
    expect(await Promise.all(refs.map((child) => fateOf(children, child)))).toEqual(["dead", "ready", "dead"]);
  },
);

test("the children of a parent whose id is taken stay dead too, unless it is redriven by its reference", async () => {
  using scene = await start();
  const { stage, queue } = scene;
  const children = await stage.create({}, "children");
  const { ref } = await deadFamily(queue, children, ["a"], "order");
  await succeed(queue, "order");
  expect(await children.call("POST", "/redrive")).toEqual({ redriven: 0, skipped: 1 });
  expect(await queue.call("POST", "/family-redrive", {})).not.toHaveProperty("next");
  expect(await queue.call("POST", `/messages/${ref}/redrive`)).toEqual({ redriven: 2, skipped: [] });
});
