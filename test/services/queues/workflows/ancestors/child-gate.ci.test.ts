/** Before a queue leases a child, it asks what has become of the parent. The model's `removals` check this for random families. */
import { describe, expect, spyOn, test } from "bun:test";
import { AMPLE_BUDGETS } from "../../../../../src/domain/memory/memory-budgets.ts";
import { unavailable } from "../../../../../src/lib/errors.ts";
import { StateLog } from "../../../../../src/services/coordination/state-log.ts";
import { Jobs } from "../../../../../src/services/queues/jobs/jobs.ts";
import { OffsetOverrides } from "../../../../../src/services/queues/state/entries/offset-overrides.ts";
import { FateRequests } from "../../../../../src/services/queues/workflows/ancestors/fate-requests.ts";
import { KnownParents } from "../../../../../src/services/queues/workflows/ancestors/known-parents.ts";
import { ParentFates } from "../../../../../src/services/queues/workflows/ancestors/parent-fates.ts";
import { ChildCanceller } from "../../../../../src/services/queues/workflows/children/child-canceller.ts";
import { refPrefixOf } from "../../../../../src/wire/jobs.ts";
import { succeeded } from "../../model/api.ts";
import { Stage } from "../../service/hosting/stage.ts";
import { callAndSleep, cancel, failCleanups, fateOf, refsReceived, sendChild } from "./lineage.ts";

const CHILD_WAIT_MS_MAX = 30_000;
const UPKEEP_MS = 11_000;

async function start(settings = {}) {
  const stage = await Stage.start(settings);
  stage.node.setMemoryLevel("ok");
  const parents = await stage.create({}, "parents");
  const children = await stage.create({}, "children");
  const pass = async (durationMs) => {
    for (let leftMs = durationMs; leftMs > 0; leftMs -= 500) await stage.node.jump(500);
  };
  return { stage, parents, children, pass, [Symbol.dispose]: () => stage[Symbol.dispose]() };
}

/** Like `callAndSleep`, but the child's record names no queue, as in 0.10.0. So it is a job of every queue of its source. */
async function callUnaddressed(parents, parent, children) {
  const headers = Object.entries({ "pico-parent": parent.ref, "pico-message-id": `${parent.ref} work 0`, "pico-output": "true" });
  const records = [{ body: "a", headers: headers.map(([name, value]) => ({ name, value })) }];
  succeeded(
    "append",
    await children.node.request("POST", "/children", { records }, { "content-type": "application/vnd.picomq.batch+json" }),
  );
  const refs = (await children.call("GET", "/messages?state=ready")).messages.map(({ ref }) => ref);
  await parents.storeStep(parent, { type: "call", name: "work", value: { queue: children.name, refs } });
  await parents.snooze(parent);
}

test("children wait for as long as their parent's cleanup is pending, and other jobs pass them", async () => {
  using scene = await start();
  const { parents, children, pass } = scene;
  const parent = await parents.start();
  const refs = await callAndSleep(parents, parent, children, [{}, { id: "own" }]);
  {
    using _ = failCleanups();
    await cancel(parents, parent.ref);
    const other = await children.send();
    expect(await refsReceived(children, 1)).toEqual([other]);
    await pass(2 * CHILD_WAIT_MS_MAX);
    expect(await refsReceived(children)).toEqual([]);
  }
  await pass(UPKEEP_MS);
  for (const ref of refs) expect(await fateOf(children, ref)).toBe("cancelled");
});

describe("a child that no call lists", () => {
  test.each(["cancel", "purge"])("is cancelled after a %s of its parent if it has a default id", async (how) => {
    using scene = await start();
    const { parents, children } = scene;
    const parent = await parents.start();
    const child = await sendChild(children, parent);
    await (how === "cancel" ? cancel(parents, parent.ref) : parents.call("POST", "/purge"));
    expect(await refsReceived(children)).toEqual([]);
    expect(await fateOf(children, child)).toBe("cancelled");
  });

  test.each([
    ["an id of its own", { id: "own" }],
    ["no id", { id: undefined }],
  ])("starts 30 s after its parent's cancel if it has %s", async (_, options) => {
    using scene = await start();
    const { parents, children, pass } = scene;
    const parent = await parents.start();
    const child = await sendChild(children, parent, options);
    await cancel(parents, parent.ref);
    await pass(CHILD_WAIT_MS_MAX - 2000);
    expect(await refsReceived(children)).toEqual([]);
    await pass(3000);
    expect(await refsReceived(children)).toEqual([child]);
  });

  test("starts at once after its parent's success", async () => {
    using scene = await start();
    const { parents, children } = scene;
    const parent = await parents.start();
    await parents.storeStep(parent);
    const child = await sendChild(children, parent);
    await parents.settle({ ack: [parent.receipt] });
    expect(await refsReceived(children)).toEqual([child]);
  });

  test("starts if it is the original of another parent's child", async () => {
    using scene = await start();
    const { parents, children } = scene;
    const parent = await parents.start();
    const id = `${parent.ref} shared 0`;
    const child = await sendChild(children, parent, { id });
    await callAndSleep(parents, await parents.start(), children, [{ id }]);
    await cancel(parents, parent.ref);
    expect(await refsReceived(children)).toEqual([child]);
  });

  test("takes its own children with it, even if it has started before the cancel", async () => {
    using scene = await start();
    const { stage, parents, children, pass } = scene;
    const grandchildren = await stage.create({}, "grandchildren");
    const parent = await parents.start();
    await sendChild(children, parent);
    const [child] = await children.receive();
    const [grandchild] = await callAndSleep(children, child, grandchildren);
    await cancel(parents, parent.ref);
    expect(await refsReceived(grandchildren)).toEqual([]);
    await pass(1000);
    expect([await fateOf(children, child.ref), await fateOf(grandchildren, grandchild)]).toEqual(["cancelled", "cancelled"]);
  });

  test("waits for a late call after the delete of its parent's queue, and then starts", async () => {
    using scene = await start();
    const { parents, children, pass } = scene;
    const child = await sendChild(children, await parents.start());
    await parents.call("DELETE", "");
    expect(await refsReceived(children)).toEqual([]);
    await pass(CHILD_WAIT_MS_MAX + 1000);
    expect(await refsReceived(children)).toEqual([child]);
  });
});

describe("a job that only has a child's headers", () => {
  test("is delivered at once by a dead-letter queue", async () => {
    using scene = await start();
    const { stage, parents, children } = scene;
    const letters = await stage.create({ source: "/children/dead" }, "letters");
    const parent = await parents.start();
    await callAndSleep(parents, parent, children);
    await children.settle({ reject: [{ receipt: (await children.receive())[0].receipt }] });
    using _ = failCleanups();
    await cancel(parents, parent.ref);
    expect(await refsReceived(letters)).toHaveLength(1);
  });

  test("is neither cancelled nor delayed by a queue that shares the children's source", async () => {
    using scene = await start();
    const { stage, parents, children } = scene;
    const audit = await stage.create({ source: "/children" }, "audit");
    const parent = await parents.start();
    await callUnaddressed(parents, parent, children);
    await cancel(parents, parent.ref);
    expect(await refsReceived(audit)).toHaveLength(1);
  });

  test("is delivered at once by such a queue after the parent's success, while its steps are still there", async () => {
    using scene = await start();
    const { stage, parents, children } = scene;
    const audit = await stage.create({ source: "/children" }, "audit");
    await callUnaddressed(parents, await parents.start(), children);
    await children.finish((await children.receive())[0], 7);
    await parents.settle({ ack: [(await parents.receive())[0].receipt] });
    expect(await stage.node.storedSteps()).toHaveLength(1);
    expect(await refsReceived(audit)).toHaveLength(1);
  });

  test("is delivered at once if it names no queue's job, or itself", async () => {
    using scene = await start();
    const { children, stage } = scene;
    const stranger = await sendChild(children, { ref: "abc-0-0-5", receipt: "" });
    const ownRef = `${refPrefixOf("children")}-0-1-${Math.floor(stage.node.clock.nowMs())}`;
    expect(await sendChild(children, { ref: ownRef, receipt: "" })).toBe(ownRef);
    expect(await refsReceived(children)).toEqual([stranger, ownRef]);
  });
});

test("the purge of a queue whose references look the same cancels no child", async () => {
  using scene = await start();
  const { stage, children } = scene;
  const own = await stage.create({}, "queue-1256-259");
  const other = await stage.create({}, "queue-22815-881");
  const parent = await own.start();
  expect(await other.send()).toBe(parent.ref);
  await other.call("POST", "/purge");
  const child = await sendChild(children, parent);
  expect(await refsReceived(children)).toEqual([child]);
});

test.each([
  ["start in the end, if cleanups must wait until the queue has read on", true],
  ["go on waiting if no cleanup depends on that", false],
])("children that fill their queue's memory %s", async (_name, isBacklogFull) => {
  using scene = await start({ budgets: { ...AMPLE_BUDGETS, queueEntries: 4 } });
  const { parents, children, pass } = scene;
  const parent = await parents.start();
  const refs = await callAndSleep(parents, parent, children, Array(6).fill({}));
  using _cleanups = failCleanups();
  using _overrides = spyOn(OffsetOverrides.prototype, "isFull").mockReturnValue(isBacklogFull);
  await cancel(parents, parent.ref);
  expect(await refsReceived(children)).toEqual([]);
  await pass(CHILD_WAIT_MS_MAX + 1000);
  expect(await refsReceived(children, 1)).toEqual(isBacklogFull ? refs.slice(0, 1) : []);
});

test.each([
  ["fails", () => Promise.reject(unavailable("the store is down"))],
  ["hangs", () => new Promise(() => {})],
])("if the lookup of one parent %s, only its own children wait, and for 30 s", async (_name, findJobOrCopy) => {
  using scene = await start();
  const { parents, children, pass } = scene;
  const dead = await parents.start();
  const child = await sendChild(children, dead);
  await parents.settle({ reject: [{ receipt: dead.receipt }] });
  using _ = spyOn(Jobs.prototype, "findJobOrCopy").mockImplementation(findJobOrCopy);
  for (let round = 0; round < 3; round++) {
    const healthy = await callAndSleep(parents, await parents.start(), children);
    expect(await refsReceived(children)).toEqual(healthy);
    await pass(9000);
  }
  await pass(9000);
  expect(await refsReceived(children)).toEqual([child]);
});

test("a parent without an outcome holds its unlisted children back for a late call", async () => {
  using scene = await start();
  const { parents, children } = scene;
  await parents.call("PATCH", "", { historyMax: 0 });
  const parent = await parents.start();
  await parents.storeStep(parent, { type: "call", name: "work (partial 0)", value: { queue: "children", refs: [] } });
  await sendChild(children, parent);
  await cancel(parents, parent.ref);
  expect(await refsReceived(children)).toEqual([]);
});

test("if a dead parent is trimmed before a backlog, its redriven child starts at once, and the other is cancelled soon", async () => {
  using scene = await start({ budgets: { ...AMPLE_BUDGETS, queueEntries: 4 } });
  const { stage, parents, children, pass } = scene;
  const parent = await parents.start();
  const refs = [await sendChild(children, parent), await sendChild(children, parent)];
  await parents.storeStep(parent, { type: "call", name: "work", value: { queue: "children", refs } });
  await children.settle({ reject: [{ receipt: (await children.receive())[0].receipt }] });
  await parents.settle({ reject: [{ receipt: parent.receipt }] });
  for (let count = 0; count < 20; count++) await parents.send();
  await stage.trim("/parents/dead", 1);
  await pass(UPKEEP_MS);
  await children.call("POST", `/messages/${refs[0]}/retry`);
  expect(await refsReceived(children)).toEqual([refs[0]]);
  await pass(1000);
  expect([await fateOf(children, refs[0]), await fateOf(children, refs[1])]).toEqual(["leased", "cancelled"]);
});

test("the steps that a deleted queue has left do not hold up the children of another queue on its source", async () => {
  using scene = await start();
  const { stage, parents, children } = scene;
  const twin = await stage.create({ source: "/parents" }, "twin");
  const refs = await callAndSleep(parents, await parents.start(), children);
  await callAndSleep(twin, (await twin.receive())[0], children);
  using _ = spyOn(ChildCanceller.prototype, "cancel").mockImplementation(() => Promise.reject(unavailable("the queue is moving")));
  await twin.call("DELETE", "?keepSource=true");
  expect(await refsReceived(children)).toEqual(refs);
});

describe("what the questions cost", () => {
  test("a queue without children asks nothing", async () => {
    using scene = await start();
    using ask = spyOn(FateRequests.prototype, "ask");
    await scene.parents.finish(await scene.parents.start({ output: true, id: "own" }), 7);
    expect(ask).not.toHaveBeenCalled();
  });

  test("a receive asks once for all its children, and the parents' queue writes nothing", async () => {
    using scene = await start();
    const { parents, children } = scene;
    for (let count = 0; count < 3; count++) await callAndSleep(parents, await parents.start(), children, [{}, {}]);
    using findFates = spyOn(ParentFates.prototype, "find");
    using write = spyOn(StateLog.prototype, "write");
    expect(await refsReceived(children)).toHaveLength(6);
    expect(findFates).toHaveBeenCalledTimes(1);
    expect(write.mock.contexts.map(({ name }) => name)).toEqual(["queue children"]);
  });

  test("the unloaded queues of a parent and a grandparent stay unloaded, until one of the two is cancelled", async () => {
    using scene = await start();
    const { stage, parents, children } = scene;
    const grandchildren = await stage.create({}, "grandchildren");
    const parent = await parents.start({ output: true });
    await callAndSleep(parents, parent, children);
    const refs = await callAndSleep(children, (await children.receive())[0], grandchildren, [{}, {}, {}]);
    for (const ref of refs.slice(0, 2)) {
      await stage.unloadAll();
      const loadCount = stage.loads.length;
      expect(await refsReceived(grandchildren, 1)).toEqual([ref]);
      expect(stage.loads).toHaveLength(loadCount + 1);
    }
    using _ = failCleanups();
    await cancel(parents, parent.ref);
    await stage.unloadAll();
    expect(await refsReceived(grandchildren)).toEqual([]);
  });

  test("an unloaded queue gives up on its parents' queue too", async () => {
    using scene = await start();
    const { stage, parents, children } = scene;
    const refs = await callAndSleep(parents, await parents.start(), children);
    using _fates = spyOn(ParentFates.prototype, "find").mockImplementation(() => Promise.reject(unavailable("it is too large")));
    using _known = spyOn(KnownParents.prototype, "pack").mockReturnValue("[]");
    expect(await refsReceived(children)).toEqual([]);
    await stage.pass(16_000);
    const wait = await children.waitForJob();
    await stage.pass(28_000);
    expect(wait.response.body.messages).toMatchObject([{ ref: refs[0] }]);
  });

  test("a queue can be unloaded while children wait, and a waiting worker still gets them in the end", async () => {
    using scene = await start();
    const { stage, parents, children } = scene;
    const parent = await parents.start();
    const child = await sendChild(children, parent, { id: "own" });
    await cancel(parents, parent.ref);
    await stage.pass(CHILD_WAIT_MS_MAX - 10_000);
    const wait = await children.waitForJob();
    await stage.unloadAll();
    await stage.pass(CHILD_WAIT_MS_MAX - 5000);
    expect(wait.response.body.messages).toMatchObject([{ ref: child }]);
  });
});
