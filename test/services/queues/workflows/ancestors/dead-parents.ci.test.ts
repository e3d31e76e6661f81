/** A child does not start while its parent or an earlier ancestor is dead. */
import { describe, expect, spyOn, test } from "bun:test";
import { ParentFates } from "../../../../../src/services/queues/workflows/ancestors/parent-fates.ts";
import { HOUR_MS } from "../../model/set-ups.ts";
import { type Delivered, Stage, type TestQueue } from "../../service/hosting/stage.ts";
import { callAndSleep, cancel, fateOf, refsReceived, sendChild } from "./lineage.ts";

/** The children's queue asks about a parent twice in this time. */
const ROUNDS_MS = 1000;
const UPKEEP_MS = 11_000;

async function start({ ofChildren = {}, ofParents = {} } = {}) {
  const stage = await Stage.start();
  stage.node.setMemoryLevel("ok");
  const parents = await stage.create(ofParents, "parents");
  const children = await stage.create(ofChildren, "children");
  const pass = async (durationMs) => {
    for (let leftMs = durationMs; leftMs > 0; leftMs -= 500) await stage.node.jump(500);
  };
  return { stage, parents, children, pass, [Symbol.dispose]: () => stage[Symbol.dispose]() };
}

async function store(queue: TestQueue, { ref, receipt }: Delivered, step: object): Promise<void> {
  const { next } = await queue.call("GET", `/messages/${ref}/steps`);
  expect(await queue.call("POST", `/messages/${ref}/steps`, { receipt, from: next, step })).toMatchObject({ stored: true });
}

async function call(parents: TestQueue, parent: Delivered, children: TestQueue, all: readonly object[] = [{}], name = "work") {
  const refs: string[] = [];
  for (const options of all) refs.push(await sendChild(children, parent, options));
  await store(parents, parent, { type: "call", name, value: { queue: children.name, refs } });
  return refs;
}

async function kill(queue: TestQueue, { receipt }: Delivered): Promise<void> {
  await queue.node.jump(10);
  await queue.settle({ reject: [{ receipt, error: "bad" }] });
  await queue.node.jump(10);
}

/** Returns a dead parent, whose children have been held back from one receive. */
async function withHeldChildren({ parents, children }, all: readonly object[] = [{}]) {
  const parent = await parents.start();
  const refs = await call(parents, parent, children, all);
  await kill(parents, parent);
  expect(await refsReceived(children)).toEqual([]);
  return { ...parent, refs };
}

const retry = (queue: TestQueue, ref: string) => queue.call("POST", `/messages/${ref}/retry`);

test.each([
  ["retried", ({ parents }, { ref }) => retry(parents, ref)],
  ["redriven with its children", ({ parents }, { ref }) => parents.call("POST", `/messages/${ref}/redrive`)],
  ["redriven with all letters", ({ parents }) => parents.call("POST", "/redrive")],
])("children wait through a restart, while other jobs pass them, until their parent is %s", async (_, redrive) => {
  using scene = await start();
  const { stage, children, pass } = scene;
  const parent = await withHeldChildren(scene, [{}, { id: "own" }]);
  const other = await children.send();
  expect(await refsReceived(children, 1)).toEqual([other]);
  expect(await children.call("GET", "")).toMatchObject({ ready: 2, runnable: 0, childrenOfDeadParents: 2 });
  stage.node.crash();
  await stage.node.start();
  expect(await refsReceived(children)).toEqual([]);
  await pass(40_000);
  expect(await refsReceived(children)).toEqual([]);
  await redrive(scene, parent);
  await pass(ROUNDS_MS);
  expect(await children.call("GET", "")).not.toHaveProperty("childrenOfDeadParents");
  expect(await refsReceived(children)).toEqual(parent.refs);
});

test.each([
  ["is cancelled", ({ parents }, { ref }) => cancel(parents, ref)],
  ["is purged", ({ parents }) => parents.call("POST", "/purge", { dead: true })],
  ["is trimmed", ({ stage }) => stage.trim("/parents/dead", 1)],
  ["goes with its queue", ({ parents }) => parents.call("DELETE", "")],
])("waiting children are cancelled, and never start, if their parent's letter %s", async (_, remove) => {
  using scene = await start();
  const { children, pass } = scene;
  const parent = await withHeldChildren(scene, [{}, { id: "own" }]);
  await remove(scene, parent);
  for (let passedMs = 0; passedMs < 3 * UPKEEP_MS; passedMs += ROUNDS_MS) {
    expect(await refsReceived(children)).toEqual([]);
    await pass(ROUNDS_MS);
  }
  for (const ref of parent.refs) expect(await fateOf(children, ref)).toBe("cancelled");
});

test("a child waits while its parent's dead letter cannot be stored", async () => {
  using scene = await start();
  const { stage, parents, children } = scene;
  await stage.node.request("PUT", "/parents/dead", undefined, { "pico-closed": "true" });
  const parent = await withHeldChildren(scene);
  expect(await parents.call("GET", `/messages/${parent.ref}`)).not.toHaveProperty("deadAt");
  await stage.pass(ROUNDS_MS);
  expect(await refsReceived(children)).toEqual([]);
});

test("a running child goes on and gives its result, but a failed one is not tried again", async () => {
  using scene = await start();
  const { parents, children, pass } = scene;
  const parent = await parents.start();
  await call(parents, parent, children, [{}, {}]);
  const [succeeding, failing] = await children.receive(2);
  await kill(parents, parent);
  await children.finish(succeeding, 7);
  await children.settle({ retry: [{ receipt: failing.receipt, delayMs: 0 }] });
  await pass(ROUNDS_MS);
  expect(await refsReceived(children)).toEqual([]);
  expect((await parents.call("GET", `/messages/${parent.ref}`)).children).toMatchObject({ succeeded: 1, open: 1 });
});

test("a waiting child blocks its key in an ordered queue", async () => {
  using scene = await start({ ofChildren: { ordered: true } });
  const { parents, children, pass } = scene;
  const parent = await withHeldChildren(scene, [{ key: "a" }]);
  const later = await children.send({ key: "a" });
  const ofOtherKey = await children.send({ key: "b" });
  expect(await refsReceived(children)).toEqual([ofOtherKey]);
  await cancel(parents, parent.ref);
  await pass(ROUNDS_MS);
  expect(await refsReceived(children)).toEqual([later]);
});

test.each([{}, { fair: true }])("with %j, a job passes more waiting children than the queue reads at once", async (ofChildren) => {
  using scene = await start({ ofChildren });
  const { stage, parents, children } = scene;
  const parent = await parents.start();
  await kill(parents, parent);
  const records = Array.from({ length: 3000 }, () => ({ body: "a", headers: [{ name: "pico-parent", value: parent.ref }] }));
  await stage.node.request("POST", "/children", { records }, { "content-type": "application/vnd.picomq.batch+json" });
  const other = await children.send();
  expect(await refsReceived(children)).toEqual([other]);
});

test("a grandchild waits for a dead grandparent, also if the queues are unloaded", async () => {
  using scene = await start();
  const { stage, parents, children, pass } = scene;
  const grandchildren = await stage.create({}, "grandchildren");
  const parent = await parents.start();
  await call(parents, parent, children);
  const [child] = await children.receive();
  const refs = await callAndSleep(children, child, grandchildren);
  await kill(parents, parent);
  stage.node.setMemoryLevel("short");
  await stage.pass(ROUNDS_MS);
  expect(await refsReceived(grandchildren)).toEqual([]);
  await retry(parents, parent.ref);
  await pass(ROUNDS_MS);
  expect(await refsReceived(grandchildren)).toEqual(refs);
});

test("a child starts if it was redriven after its parent's death, but not if it was before", async () => {
  using scene = await start();
  const { parents, children } = scene;
  const parent = await parents.start();
  const [early, late] = await call(parents, parent, children, [{}, {}]);
  for (const child of await children.receive(2)) await kill(children, child);
  await retry(children, early);
  await kill(parents, parent);
  await retry(children, late);
  expect(await refsReceived(children)).toEqual([late]);
});

test("a waiting child starts once another parent shares it", async () => {
  using scene = await start();
  const { parents, children, pass } = scene;
  const { refs } = await withHeldChildren(scene, [{ id: "shared" }]);
  await callAndSleep(parents, await parents.start(), children, [{ id: "shared" }]);
  await pass(2 * ROUNDS_MS);
  expect(await refsReceived(children)).toEqual(refs);
});

test("children start once a redrive has moved their parent out of a dead-letter queue", async () => {
  using scene = await start({ ofParents: { deadLetters: "/failed" } });
  const { stage, parents, children, pass } = scene;
  await stage.create({ trim: true }, "failed");
  const parent = await withHeldChildren(scene);
  await parents.call("POST", "/redrive");
  await pass(ROUNDS_MS);
  expect(await parents.call("GET", `/messages/${parent.ref}`)).toHaveProperty("movedTo");
  expect(await refsReceived(children)).toEqual(parent.refs);
});

test("dead parents take turns in being asked about, and a redrive of all frees their children at once", async () => {
  using scene = await start();
  const { stage, parents, children, pass } = scene;
  const append = (stream, records) =>
    stage.node.request("POST", stream, { records }, { "content-type": "application/vnd.picomq.batch+json" });
  await append("/parents", Array(450).fill({ body: "a" }));
  const delivered = await parents.receive(450);
  await append(
    "/children",
    delivered.map(({ ref }) => ({ body: "a", headers: [{ name: "pico-parent", value: ref }] })),
  );
  await parents.settle({ reject: delivered.map(({ receipt }) => ({ receipt, error: "bad" })) });
  expect(await refsReceived(children, 450)).toEqual([]);
  using find = spyOn(ParentFates.prototype, "find");
  await pass(ROUNDS_MS);
  expect(Math.max(...find.mock.calls.map(([origins]) => origins.length))).toBe(100);
  await parents.call("POST", "/redrive");
  for (let step = 0; step < 20; step++) await stage.node.jump(50);
  expect(await refsReceived(children, 450)).toHaveLength(450);
});

describe("the child of a call that has lost a race", () => {
  /** The parent has refunded after its deadline, and has died. */
  async function withRefund({ parents, children }) {
    const parent = await parents.start();
    const refs = await call(parents, parent, children);
    await store(parents, parent, { type: "sleep", name: "deadline", ms: 0 });
    await store(parents, parent, { type: "elapsed", name: "deadline" });
    await store(parents, parent, { type: "step", name: "refund", value: 1 });
    await kill(parents, parent);
    expect(await refsReceived(children)).toEqual([]);
    return { ref: parent.ref, refs };
  }

  test.each([
    ["retried", {}, (parents, ref) => retry(parents, ref)],
    ["redriven with all letters", {}, (parents) => parents.call("POST", "/redrive")],
    ["moved by a redrive", { deadLetters: "/failed" }, (parents) => parents.call("POST", "/redrive")],
    ["rerun with its steps", {}, (parents, ref) => parents.call("POST", `/messages/${ref}/rerun`, { keepSteps: true })],
  ])("never starts if its parent is %s, and then succeeds", async (_, ofParents, redrive) => {
    using scene = await start({ ofParents });
    const { stage, parents, children, pass } = scene;
    if ("deadLetters" in ofParents) await stage.create({ trim: true }, "failed");
    const { ref, refs } = await withRefund(scene);
    await redrive(parents, ref);
    await pass(ROUNDS_MS);
    expect(await refsReceived(children)).toEqual([]);
    stage.node.crash();
    await stage.node.start();
    const [parent] = await parents.receive();
    await pass(ROUNDS_MS);
    expect(await refsReceived(children)).toEqual([]);
    await parents.settle({ ack: [parent.receipt] });
    await pass(ROUNDS_MS);
    expect(await refsReceived(children)).toEqual([]);
    await pass(UPKEEP_MS);
    expect(await fateOf(children, refs[0])).toBe("cancelled");
  });

  test.each([
    ["goes to sleep", ({ parents }, parent) => parents.snooze(parent)],
    ["has run for five minutes", ({ stage }) => stage.node.jump(300_000)],
  ])("starts once its redriven parent %s, since that may be waiting for it after all", async (_, wait) => {
    using scene = await start({ ofParents: { leaseMs: HOUR_MS } });
    const { parents, children, pass } = scene;
    const { ref, refs } = await withRefund(scene);
    await retry(parents, ref);
    await scene.stage.node.jump(HOUR_MS);
    const [parent] = await parents.receive();
    await pass(ROUNDS_MS);
    expect(await refsReceived(children)).toEqual([]);
    await wait(scene, parent);
    await pass(ROUNDS_MS);
    expect(await refsReceived(children)).toEqual(refs);
  });
});

describe("a rerun", () => {
  /** The parent has made the calls "kept" and "dropped", with the step "from" between them. */
  async function withTwoCalls(scene) {
    const { parents, children } = scene;
    const parent = await parents.start();
    const kept = await call(parents, parent, children, [{}, { id: "own" }], "kept");
    await store(parents, parent, { type: "step", name: "from", value: 1 });
    const [dropped] = await call(parents, parent, children, [{}], "dropped");
    await kill(parents, parent);
    expect(await refsReceived(children)).toEqual([]);
    const { ref } = await parents.call("POST", `/messages/${parent.ref}/rerun`, { from: "from" });
    return { parent, replacement: ref, kept, dropped };
  }

  test.each([false, true])("passes the children of a kept call on, and cancels the others (with restarts: %p)", async (restarts) => {
    using scene = await start();
    const { stage, parents, children, pass } = scene;
    const restart = async () => {
      if (!restarts) return;
      stage.node.crash();
      await stage.node.start();
    };
    const { replacement, kept, dropped } = await withTwoCalls(scene);
    await restart();
    const [delivered] = await parents.receive();
    await parents.call("POST", `/messages/${replacement}/steps`, { receipt: delivered.receipt, from: 0 });
    await parents.snooze(delivered, 100 * HOUR_MS);
    await restart();
    await pass(2 * UPKEEP_MS);
    expect(await fateOf(children, dropped)).toBe("cancelled");
    const started = await children.receive(10);
    expect(started.map(({ ref }) => ref)).toEqual(kept);
    for (const child of started) await children.finish(child, 7);
    await pass(UPKEEP_MS);
    expect(await parents.call("GET", `/messages/${replacement}`)).toMatchObject({ state: "ready", children: { succeeded: 2, open: 0 } });
  });

  test("collects the results of a kept call before the new job has a worker", async () => {
    using scene = await start();
    const { parents, children, pass } = scene;
    const { replacement } = await withTwoCalls(scene);
    await pass(ROUNDS_MS);
    for (const child of await children.receive(10)) await children.finish(child, 7);
    await pass(ROUNDS_MS);
    expect((await parents.call("GET", `/messages/${replacement}`)).children).toMatchObject({ succeeded: 2, open: 0 });
  });

  test("passes the kept children on if the new job is stored outside a source that others read", async () => {
    using scene = await start();
    const { stage, parents, children, pass } = scene;
    await stage.create({ source: "/parents", deadLetters: "/twin-dead" }, "twin");
    const { replacement, kept } = await withTwoCalls(scene);
    await pass(2 * UPKEEP_MS);
    const started = await children.receive(10);
    expect(started.map(({ ref }) => ref)).toEqual(kept);
    for (const child of started) await children.finish(child, 7);
    await pass(ROUNDS_MS);
    expect((await parents.call("GET", `/messages/${replacement}`)).children).toMatchObject({ succeeded: 2, open: 0 });
  });

  test("lets the kept children wait for a dead replacement, and end with it", async () => {
    using scene = await start();
    const { parents, children, pass } = scene;
    const { replacement, kept } = await withTwoCalls(scene);
    await kill(parents, (await parents.receive())[0]);
    await pass(40_000);
    expect(await refsReceived(children)).toEqual([]);
    await cancel(parents, replacement);
    await pass(ROUNDS_MS);
    for (const ref of kept) expect(await fateOf(children, ref)).toBe("cancelled");
  });

  test("keeps its children if a late worker of the old job sends the kept call again", async () => {
    using scene = await start();
    const { parents, children, pass } = scene;
    const { parent, kept } = await withTwoCalls(scene);
    const step = { type: "call", name: "kept", value: { queue: children.name, refs: kept } };
    await parents.call("POST", `/messages/${parent.ref}/steps`, { receipt: parent.receipt, from: 0, step });
    await pass(ROUNDS_MS);
    expect(await refsReceived(children)).toEqual(kept);
  });
});
