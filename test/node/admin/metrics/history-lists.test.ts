import { expect, spyOn, test } from "bun:test";
import { SAMPLE_INTERVAL_MS } from "../../../../src/node/admin/metrics/coordinator-sampler.ts";
import { GroupSampler } from "../../../../src/node/admin/metrics/group-sampler.ts";
import { HistorySampler } from "../../../../src/node/admin/metrics/history-sampler.ts";
import { QueueSampler } from "../../../../src/node/admin/metrics/queue-sampler.ts";
import { StallDetector } from "../../../../src/node/admin/metrics/stall-detector.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { startMemoryCore } from "../../../support/memory-core.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { record } from "../../../support/test-node.ts";

async function startSamplers() {
  const clock = new ManualClock();
  const core = await startMemoryCore(clock);
  const groups = new GroupSampler(clock, silentLog, () => core);
  const queues = new QueueSampler(clock, silentLog, () => core);
  const history = new HistorySampler(clock, core, groups, queues);
  groups.start();
  queues.start();
  const stop = () => {
    for (const sampler of [groups, queues, history]) sampler.stop();
  };
  return { clock, core, history, [Symbol.dispose]: stop };
}

test("a group with a large lag and no members is stalled, although its producer is idle", async () => {
  using samplers = await startSamplers();
  const { clock, core, history } = samplers;
  await settled(core.cluster.ensure("/orders"));
  await settled(core.cluster.append("/orders", new Array(1200).fill("a").map(record)));
  for (const [group, position] of Object.entries({ billing: 0, current: 1190 })) {
    await settled(core.groups.commit(group, [{ unit: "/orders", position, metadata: null, streamId: null }], null));
  }
  expect((await history.read({ kind: "group" })).groups).toMatchObject({ groupCount: 2, sampledCount: 0 });
  for (let round = 0; round < 2; round++) await clock.advance(SAMPLE_INTERVAL_MS);
  const stalled = [{ name: "billing", value: 1200 }];
  // The other group has a small lag, whose trend is not known yet.
  expect((await history.read({ kind: "group" })).groups).toEqual({ groupCount: 2, sampledCount: 1, stalledCount: 1, stalled });
  for (let round = 0; round < 2; round++) await clock.advance(SAMPLE_INTERVAL_MS);
  expect((await history.read({ kind: "group" })).groups).toEqual({ groupCount: 2, sampledCount: 2, stalledCount: 1, stalled });
  expect((await history.read({ kind: "group" }, ["current"])).groups).toEqual({
    groupCount: 1,
    sampledCount: 1,
    stalledCount: 0,
    stalled: [],
  });
});

test("a caller who may see only some queues gets their dead letters and totals", async () => {
  using samplers = await startSamplers();
  const { clock, core, history } = samplers;
  for (const name of ["own", "foreign"]) {
    await settled(core.queues.create(name, {}));
    await settled(core.queues.send(name, [record("a")]));
    const { messages } = await settled(core.queues.receive(name, { max: 1, waitMs: 0, leaseMs: null }, new AbortController().signal));
    await settled(core.queues.settle(name, { reject: messages }));
  }
  for (let round = 0; round < 2; round++) await clock.advance(SAMPLE_INTERVAL_MS);
  const { dead, jobs } = await history.read({ kind: "queue" }, ["own"]);
  expect(dead).toEqual([{ name: "own", value: 1 }]);
  expect(jobs).toMatchObject({ queueCount: 1, sampledCount: 1, dead: 1 });
});

test("a group whose member hangs is unchecked at first, and then stalled, although its lag changes", async () => {
  using samplers = await startSamplers();
  const { clock, core, history } = samplers;
  let position = 0;
  let nextOffset = 140_000;
  spyOn(core.groups, "byUse").mockResolvedValue({ live: ["billing"], idle: [] });
  await settled(core.cluster.ensure("/orders"));
  await settled(core.groups.commit("billing", [{ unit: "/orders", position, metadata: null, streamId: null }], null));
  const description = await settled(core.groups.describe("billing"));
  spyOn(core.groups, "describe").mockImplementation(async () => ({
    ...description,
    members: new Array(1),
    units: description.units.map((unit) => ({ ...unit, position, nextOffset, lag: nextOffset - position })),
  }));
  const afterMinutes = async (minutes: number) => {
    nextOffset += 1;
    for (let ms = 0; ms < minutes * 60_000; ms += SAMPLE_INTERVAL_MS) await clock.advance(SAMPLE_INTERVAL_MS);
    return (await history.read({ kind: "group" })).groups;
  };
  expect(await afterMinutes(4)).toMatchObject({ groupCount: 1, sampledCount: 0, stalledCount: 0 });
  expect(await afterMinutes(2)).toMatchObject({ sampledCount: 1, stalled: [{ name: "billing", value: 140_002 }] });
  position += 1;
  expect(await afterMinutes(0.5)).toMatchObject({ sampledCount: 1, stalledCount: 0 });
}, 120_000);

test("the time for which a group had nothing to commit does not count as stalled", () => {
  const detector = new StallDetector();
  const healthAt = (minutes: number, lag: number) => {
    detector.add("billing", { atMs: minutes * 60_000, memberCount: 1, isLive: true, lag, positionSum: 7 });
    return detector.healthOf("billing");
  };
  expect([healthAt(0, 0), healthAt(60, 0), healthAt(61, 5000), healthAt(65, 5000)]).toEqual(["fine", "fine", "fine", "stalled"]);
  detector.keepOnly(new Set());
  expect(healthAt(66, 5000)).toBe("unknown");
});
