import { expect, test } from "bun:test";
import { SAMPLE_INTERVAL_MS, SAMPLED_MAX } from "../../../../src/node/admin/metrics/coordinator-sampler.ts";
import { GroupSampler } from "../../../../src/node/admin/metrics/group-sampler.ts";
import { History } from "../../../../src/node/admin/metrics/history.ts";
import { HistorySampler } from "../../../../src/node/admin/metrics/history-sampler.ts";
import { OutcomeRates } from "../../../../src/node/admin/metrics/outcome-rates.ts";
import { QueueSampler } from "../../../../src/node/admin/metrics/queue-sampler.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { startMemoryCore } from "../../../support/memory-core.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { record } from "../../../support/test-node.ts";

const SERIES_MAX = 75;

const MINUTE_MS = 60_000;

test("a series keeps an hour, and ends an hour after its last activity", () => {
  const history = new History(SERIES_MAX);
  for (let minute = 0; minute <= 100; minute++) {
    for (const [name, value] of Object.entries({ busy: 1, idle: 0, once: Number(minute === 9) }))
      history.add(name, [minute * MINUTE_MS, value]);
    history.expire(minute * MINUTE_MS);
  }
  expect([history.names(), history.rowsOf("busy").length]).toEqual([["busy"], 61]);
});

test("a new series displaces only one that has stood still", () => {
  const history = new History(SERIES_MAX);
  for (let index = 0; index <= SERIES_MAX; index++) history.add(`s${index}`, [0, 1]);
  for (const name of history.names()) history.add(name, [10 * MINUTE_MS, name === "s0" ? 2 : 1]);
  history.add("new", [10 * MINUTE_MS, 1]);
  expect(["s0", "s1", `s${SERIES_MAX}`, "new"].map((name) => history.rowsOf(name).length)).toEqual([2, 0, 0, 1]);
});

test("only a backlog that keeps rising is growing", () => {
  const history = new History(SERIES_MAX);
  const series = {
    rising: [10, 30, 25, 40, 70, 60],
    level: [9, 9, 9, 9, 9, 9],
    cleared: [1, 50, 0, 60, 0, 70],
    spike: [1, 1, 1, 1, 1, 90],
  };
  for (const [name, values] of Object.entries(series))
    for (const [minute, value] of values.entries()) history.add(name, [minute * MINUTE_MS, value]);
  expect(history.growing(5 * MINUTE_MS)).toEqual([{ name: "rising", value: 60, perMinute: 10 }]);
  expect(history.growing(6 * MINUTE_MS)).toEqual([]);
});

test("a node sees that a group falls behind, even one without metrics, and counts all traffic", async () => {
  const clock = new ManualClock();
  const core = await startMemoryCore(clock);
  const groups = new GroupSampler(clock, silentLog, () => core);
  const history = new HistorySampler(clock, core, groups, new QueueSampler(clock, silentLog, () => core));
  groups.start();
  for (const name of ["/jobs", "/idle"]) await settled(core.cluster.ensure(name));
  const commit = (group: string, unit: string) =>
    settled(core.groups.commit(group, [{ unit, position: 0, metadata: null, streamId: null }], null));
  for (let index = 0; index < SAMPLED_MAX; index++) await commit(`idle-${index}`, "/idle");
  for (let second = 0; second < 110; second++) {
    if (second === 30) await commit("workers", "/jobs");
    await settled(core.cluster.append("/jobs", [record("ab")]));
    await clock.advance(1000);
  }
  expect((await history.read({ kind: "group" })).growing).toMatchObject([{ name: "workers", perMinute: 60 }]);
  expect((await history.read({ kind: "stream", name: "/jobs" })).samples.at(-1)?.[1]).toBeCloseTo(1, 0);
  for (const sampler of [groups, history]) sampler.stop();
}, 120_000);

test("abandoned groups, whose lag grows fastest, do not hide a live one that falls behind", async () => {
  const clock = new ManualClock();
  const core = await startMemoryCore(clock);
  const groups = new GroupSampler(clock, silentLog, () => core);
  const history = new HistorySampler(clock, core, groups, new QueueSampler(clock, silentLog, () => core));
  groups.start();
  for (const name of ["/jobs", "/busy"]) await settled(core.cluster.ensure(name));
  const offsets = [{ unit: "/busy", position: 0, metadata: null, streamId: null }];
  for (let index = 0; index < 20; index++) await settled(core.groups.commit(`abandoned-${index}`, offsets, null));
  const member = {
    memberId: null,
    instanceId: null,
    clientId: "",
    sessionTimeoutMs: 300_000,
    rebalanceTimeoutMs: 1000,
    isIncremental: true,
  };
  await settled(core.groups.join("workers", { ...member, subscription: ["/jobs"] }, new AbortController().signal));
  for (let step = 0; step < 22; step++) {
    await settled(core.cluster.append("/jobs", [record("a")]));
    await settled(core.cluster.append("/busy", [record("a"), record("b")]));
    await clock.advance(5000);
  }
  const names = (await history.read({ kind: "group" })).growing.map(({ name }) => name);
  expect(names).toContain("workers");
  expect(names.length).toBeGreaterThan(1);
  for (const sampler of [groups, history]) sampler.stop();
}, 120_000);

test("a queue that is empty at every sample has a history of its successes and failures", async () => {
  const clock = new ManualClock();
  const core = await startMemoryCore(clock);
  const queues = new QueueSampler(clock, silentLog, () => core);
  const history = new HistorySampler(clock, core, new GroupSampler(clock, silentLog, () => core), queues);
  queues.start();
  await settled(core.queues.create("jobs", {}));
  await settled(core.queues.send("jobs", ["a", "b", "c"].map(record)));
  const { messages } = await settled(core.queues.receive("jobs", { max: 3, waitMs: 0, leaseMs: null }, new AbortController().signal));
  await settled(core.queues.settle("jobs", { ack: messages.slice(1).map(({ receipt }) => receipt), reject: messages.slice(0, 1) }));
  for (let round = 0; round < 4; round++) await clock.advance(SAMPLE_INTERVAL_MS);
  const { samples } = await history.read({ kind: "queue", name: "jobs" });
  const [first, ...later] = samples.map(([_atMs, ...values]) => values);
  // An interval is a quarter of a minute.
  expect(first).toEqual([0, 0, 0, 0, 8, 4]);
  expect(later.at(-1)).toEqual([0, 0, 0, 0, 0, 0]);
  expect(queues.latest.queues).toMatchObject([{ succeeded: 2, failed: 1 }]);
  for (const sampler of [queues, history]) sampler.stop();
});

test("jobs are totalled, and the queues with dead letters are listed, most first, until they are redriven or deleted", async () => {
  const clock = new ManualClock();
  const core = await startMemoryCore(clock);
  const queues = new QueueSampler(clock, silentLog, () => core);
  const history = new HistorySampler(clock, core, new GroupSampler(clock, silentLog, () => core), queues);
  queues.start();
  for (const [name, deadCount] of Object.entries({ few: 1, many: 2, none: 0 })) {
    await settled(core.queues.create(name, { leaseMs: 10 * MINUTE_MS }));
    await settled(core.queues.send(name, ["a", "b"].map(record)));
    const { messages } = await settled(core.queues.receive(name, { max: 2, waitMs: 0, leaseMs: null }, new AbortController().signal));
    await settled(core.queues.settle(name, { reject: messages.slice(0, deadCount) }));
  }
  const listAfterSample = async () => {
    for (let round = 0; round < 2; round++) await clock.advance(SAMPLE_INTERVAL_MS);
    return (await history.read({ kind: "queue" })).dead.map(({ name, value }) => `${name} ${value}`);
  };
  const totals = async () => (await history.read({ kind: "queue" })).jobs;
  expect(await totals()).toMatchObject({ queueCount: 3, sampledCount: 0 });
  expect(await listAfterSample()).toEqual(["many 2", "few 1"]);
  expect(await totals()).toEqual({ queueCount: 3, sampledCount: 3, trendCount: 3, ready: 0, leased: 3, delayed: 0, dead: 3, succeeded: 0 });
  await settled(core.queues.redrive("many"));
  expect(await listAfterSample()).toEqual(["few 1"]);
  await settled(core.queues.delete("few"));
  expect((await history.read({ kind: "queue" })).dead).toEqual([]);
  expect(await totals()).toMatchObject({ queueCount: 2, sampledCount: 2, ready: 2, leased: 2, dead: 0 });
  for (const sampler of [queues, history]) sampler.stop();
});

test("the totals that a queue brings from another node are no rate, and a late sample repeats the last rate", () => {
  const rates = new OutcomeRates();
  const ratesAfter = (sample: Parameters<OutcomeRates["update"]>[0][number]) => {
    rates.update([sample], 10 * MINUTE_MS);
    return rates.of("moved");
  };
  const second = { queue: "moved", createdAtMs: 0, succeeded: 1010, failed: 50 };
  expect(ratesAfter({ ...second, succeeded: 1000 })).toEqual([0, 0]);
  expect(ratesAfter(second)).toEqual([40, 0]);
  expect(ratesAfter(second)).toEqual([40, 0]);
  expect(ratesAfter({ ...second, succeeded: 900 })).toEqual([0, 0]);
});
