/** The children of a dead job neither block nor stand in for those of a newer job with its id. */
import { expect, spyOn, test } from "bun:test";
import { unavailable } from "../../../../../src/lib/errors.ts";
import * as lookups from "../../../../../src/services/queues/coordinator/stream-lookups.ts";
import { Parents } from "../../../../../src/services/queues/workflows/children/parents.ts";
import { HOUR_MS } from "../../model/set-ups.ts";
import { Stage } from "../../service/hosting/stage.ts";
import { callAndSleep, fateOf, refsReceived, sendChild } from "./lineage.ts";

const UPKEEP_MS = 11_000;

async function start(ofChildren = {}, ofParents = {}) {
  const stage = await Stage.start();
  stage.node.setMemoryLevel("ok");
  const parents = await stage.create(ofParents, "parents");
  const children = await stage.create(ofChildren, "children");
  const pass = async (durationMs) => {
    for (let leftMs = durationMs; leftMs > 0; leftMs -= 500) await stage.node.jump(500);
  };
  const startAttempt = async () => {
    await parents.send({ id: "order" });
    return (await parents.receive(1))[0];
  };
  /** Returns the child of an attempt that has died. Unless `isListed`, the attempt has stored no call. */
  const childOfDeadAttempt = async (options, { isListed = true } = {}) => {
    const parent = await startAttempt();
    const ref = await sendChild(children, parent, options);
    if (isListed) await parents.storeStep(parent, { type: "call", name: "work", value: { queue: "children", refs: [ref] } });
    await stage.node.jump(10);
    await parents.settle({ reject: [{ receipt: parent.receipt, error: "declined" }] });
    await stage.node.jump(10);
    expect(await refsReceived(children)).toEqual([]);
    return ref;
  };
  return { stage, parents, children, pass, startAttempt, childOfDeadAttempt, [Symbol.dispose]: () => stage[Symbol.dispose]() };
}

const failCancels = () => spyOn(Parents.prototype, "cancelCalls").mockRejectedValue(unavailable("the store is slow"));

test.each([
  ["is ready", {}, true],
  ["is delayed", { delayMs: HOUR_MS }, true],
  ["is in no stored call", {}, false],
])("an old child that %s does not block the key of the new one", async (_, options, isListed) => {
  using scene = await start({ ordered: true });
  const { parents, children, pass } = scene;
  const old = await scene.childOfDeadAttempt({ key: "order", ...options }, { isListed });
  const refs = await callAndSleep(parents, await scene.startAttempt(), children, [{ key: "order" }]);
  const received = [];
  for (let round = 0; round < 4; round++) {
    await pass(500);
    received.push(...(await refsReceived(children)));
  }
  expect([received, await fateOf(children, old)]).toEqual([refs, "cancelled"]);
});

test("a new child runs in place of an old one with its id, even before that is cancelled", async () => {
  using scene = await start();
  const { parents, children, pass } = scene;
  const old = await scene.childOfDeadAttempt({ id: "ship" });
  using failure = failCancels();
  const refs = await callAndSleep(parents, await scene.startAttempt(), children, [{ id: "ship" }]);
  await pass(1000);
  expect(await refsReceived(children)).toEqual(refs);
  failure.mockRestore();
  await pass(UPKEEP_MS);
  expect(await fateOf(children, old)).toBe("cancelled");
});

test("a cancel that a crash has cut off goes on after the restart", async () => {
  using scene = await start();
  const { stage, parents, children, pass } = scene;
  const old = await scene.childOfDeadAttempt({ delayMs: HOUR_MS });
  using failure = failCancels();
  await scene.startAttempt();
  stage.node.crash();
  failure.mockRestore();
  await stage.node.start();
  await parents.call("GET", "");
  await pass(UPKEEP_MS);
  expect(await fateOf(children, old)).toBe("cancelled");
});

test.each(["without deduplication", "beside a node of release 0.11.0"])("the old children go on waiting %s", async (where) => {
  const { streamLookupsOf } = lookups;
  using patch = spyOn(lookups, "streamLookupsOf");
  if (where !== "without deduplication") {
    patch.mockImplementation((...values) => ({ ...streamLookupsOf(...values), deathFreesIdsSinceMs: () => Number.POSITIVE_INFINITY }));
  }
  using scene = await start({}, { deduplicationMs: where === "without deduplication" ? 0 : 1000 });
  const { children, pass } = scene;
  const old = await scene.childOfDeadAttempt({});
  await pass(2000);
  expect(await scene.startAttempt()).toBeDefined();
  await pass(UPKEEP_MS);
  expect([await refsReceived(children), await fateOf(children, old)]).toEqual([[], "ready"]);
});
