import { expect, test } from "bun:test";
import { TRAFFIC_STREAMS_MAX, type TrafficReport } from "../../../../src/metadata/membership/heartbeat-traffic.ts";
import type { BalanceNode } from "../../../../src/services/ownership/balance/balance-node.ts";
import { combineReports, type TrafficSample } from "../../../../src/services/ownership/balance/cluster-traffic.ts";
import { planCountMoves } from "../../../../src/services/ownership/balance/count-plan.ts";
import {
  countLimitsOf,
  planTrafficMoves,
  type StreamMove,
  TRAFFIC_MOVES_MAX,
} from "../../../../src/services/ownership/balance/traffic-plan.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";

const BOUNDS = { drainMax: 2048, moveMax: 256 };
/** The balancer's samples overlap. They hold as much information as this many separate windows. */
const WINDOWS = 3;

interface Stream {
  readonly streamId: number;
  nodeId: number;
  rate: number;
}

/** A cluster in which moves complete at once. It has no cooldowns, so any stability comes from the plans alone. */
class Model {
  readonly streams: Stream[];
  readonly changes = new Map<number, Partial<BalanceNode>>();
  /** Nodes that send no reports. */
  readonly unreported = new Set<number>();
  readonly #nodeIds: number[];
  #samples: TrafficSample[] = [];

  /** Takes the rates of each node's streams. Node ids count from 1, and stream ids from 0. */
  constructor(...rates: readonly (readonly number[])[]) {
    this.#nodeIds = rates.map((_, at) => at + 1);
    this.streams = rates
      .flatMap((own, at) => own.map((rate) => ({ nodeId: at + 1, rate })))
      .map((each, streamId) => ({ ...each, streamId }));
  }

  get nodes(): BalanceNode[] {
    const usual = { slots: 1, listeners: ["pico", "durableStreams"], canGive: true, canTake: true } as const;
    return this.#nodeIds.map((nodeId) => ({ nodeId, streamCount: this.#on(nodeId).length, ...usual, ...this.changes.get(nodeId) }));
  }

  get totals(): number[] {
    return this.#nodeIds.map((nodeId) => this.#on(nodeId).reduce((sum, { rate }) => sum + rate, 0));
  }

  get counts(): number[] {
    return this.nodes.map(({ streamCount }) => streamCount);
  }

  observe(windows = WINDOWS, noise = () => 1): this {
    for (let window = 0; window < windows; window++) {
      const reporting = this.#nodeIds.filter((nodeId) => !this.unreported.has(nodeId));
      this.#samples = [...this.#samples, new Map(reporting.map((nodeId) => [nodeId, this.#report(nodeId, noise)]))].slice(-WINDOWS);
    }
    return this;
  }

  /** Plans as the balancer does, and carries the moves out. */
  balance(mayMove = (_streamId: number) => true): readonly StreamMove[] {
    const { nodes } = this;
    const traffic = combineReports(this.#samples, (streamId) => this.streams[streamId]?.nodeId ?? null);
    const moves = [...planTrafficMoves(nodes, traffic, mayMove)];
    for (const { streamId, toNodeId } of moves) Object.assign(this.streams[streamId] ?? {}, { nodeId: toNodeId });
    if (moves.length > 0) return moves;
    for (const { fromNodeId, toNodeId, count } of planCountMoves(nodes, BOUNDS, countLimitsOf(nodes, traffic))) {
      const quiet = this.#on(fromNodeId).filter(({ streamId }) => !traffic.busy.has(streamId));
      if (quiet.length < count) throw new Error(`node ${fromNodeId} has ${quiet.length} quiet streams, not ${count}`);
      for (const stream of quiet.slice(0, count)) {
        stream.nodeId = toNodeId;
        moves.push({ streamId: stream.streamId, fromNodeId, toNodeId });
      }
    }
    return moves;
  }

  /** Runs one plan per window, and returns all moves. */
  run(windows: number, noise = () => 1): StreamMove[] {
    return Array.from({ length: windows }, () => this.observe(1, noise).balance()).flat();
  }

  #on(nodeId: number): Stream[] {
    return this.streams.filter((stream) => stream.nodeId === nodeId);
  }

  #report(nodeId: number, noise: () => number): TrafficReport {
    const all = this.#on(nodeId).map(({ streamId, rate }) => ({ streamId, recordsPerSec: rate * noise(), bytesPerSec: 0 }));
    const active = all.filter(({ recordsPerSec }) => recordsPerSec > 0).sort((left, right) => right.recordsPerSec - left.recordsPerSec);
    const recordsPerSec = all.reduce((sum, each) => sum + each.recordsPerSec, 0);
    return { recordsPerSec, bytesPerSec: 0, streams: active.slice(0, TRAFFIC_STREAMS_MAX) };
  }
}

function times(count: number, rate: number): number[] {
  return Array.from({ length: count }, () => rate);
}

test("six busy streams on one of three nodes are spread with four moves, which count before the reports show them", () => {
  const model = new Model(times(6, 1000), times(6, 0), times(6, 0)).observe();
  expect(model.balance()).toHaveLength(4);
  expect(model.totals).toEqual([2000, 2000, 2000]);
  const later = [...model.balance(), ...model.run(10)];
  expect(later.filter(({ streamId }) => streamId < 6)).toEqual([]);
});

test("traffic is shared in proportion to slots", () => {
  const model = new Model(times(8, 1000), []);
  model.changes.set(2, { slots: 3 });
  model.observe().run(10);
  expect(model.totals).toEqual([2000, 6000]);
});

test("the stream that helps most moves, instead of several small ones", () => {
  expect(new Model([100, 100, 100, 400, 100], []).observe().balance()).toEqual([{ streamId: 3, fromNodeId: 1, toNodeId: 2 }]);
});

test("bytes count as traffic, so a few large records weigh as much as many small ones", () => {
  const large = { recordsPerSec: 1, bytesPerSec: 1_000_000 };
  const idle = { recordsPerSec: 0, bytesPerSec: 0, streams: [] };
  const report = { recordsPerSec: 2, bytesPerSec: 2_000_000, streams: [0, 1].map((streamId) => ({ streamId, ...large })) };
  const traffic = combineReports([new Map<number, TrafficReport>().set(1, report).set(2, idle)], () => 1);
  expect(planTrafficMoves(new Model([0, 0], []).nodes, traffic, () => true)).toHaveLength(1);
});

test("a huge stream stays, and its neighbours leave if that makes a difference", () => {
  expect(new Model([50_000], [], []).observe().run(10)).toEqual([]);
  expect(new Model([50_000, 20], [], []).observe().run(10)).toEqual([]);
  const model = new Model([50_000, 3000, 3000], [], []).observe();
  expect(model.run(10).map(({ streamId }) => streamId)).toEqual([1, 2]);
  expect(model.totals).toEqual([50_000, 3000, 3000]);
});

test("a small imbalance, little traffic, or a move that only swaps the roles moves nothing", () => {
  expect(new Model(times(10, 125), times(10, 100)).observe().run(10)).toEqual([]);
  expect(new Model([12, 12], []).observe().run(10)).toEqual([]);
  expect(new Model([1000, 1000], [900]).observe().run(10)).toEqual([]);
});

test("a burst that is missing from one sample moves nothing", () => {
  const model = new Model([50, 50], [50, 50]).observe();
  for (const stream of model.streams.slice(0, 2)) stream.rate = 5000;
  expect(model.run(WINDOWS - 1)).toEqual([]);
  expect(model.run(1)).toHaveLength(1);
});

test("a node without reports neither receives nor gives up busy streams", () => {
  const model = new Model(times(4, 1000), [0, 0], [0, 0]);
  model.unreported.add(2);
  model.observe().run(10);
  expect(model.totals).toEqual([2000, 0, 2000]);
  const unknown = new Model([1000, 1000], []);
  unknown.unreported.add(1);
  expect(unknown.observe().run(10)).toEqual([]);
});

test.each<[string, number, Partial<BalanceNode>]>([
  ["the target lacks a listener", 2, { listeners: ["pico"] }],
  ["the target cannot write", 2, { canTake: false }],
  ["the target is drained", 2, { slots: 0 }],
  ["the source cannot release streams", 1, { canGive: false }],
])("busy streams stay if %s", (_, nodeId, changes) => {
  const model = new Model(times(6, 1000), []);
  model.changes.set(nodeId, changes);
  expect(model.observe().run(10)).toEqual([]);
});

test("streams that may not move are passed over, and a plan is bounded", () => {
  expect(new Model([400, 300, 100], []).observe().balance((streamId) => streamId === 1)).toEqual([
    { streamId: 1, fromNodeId: 1, toNodeId: 2 },
  ]);
  expect(new Model(times(100, 100), []).observe().balance()).toHaveLength(TRAFFIC_MOVES_MAX);
});

test("counts are evened out with quiet streams only", () => {
  const model = new Model([...times(10, 100), ...times(3, 0)], [1000]).observe();
  expect(model.run(10).map(({ streamId }) => streamId)).toEqual([10, 11, 12]);
  expect(model.counts).toEqual([10, 4]);
});

test("quiet streams that add up to real traffic move only to a node that has less", () => {
  expect(new Model(times(1000, 5), [5000]).observe().run(10)).toEqual([]);
  const toIdle = new Model(times(400, 5), []).observe();
  toIdle.run(10);
  expect(toIdle.counts).toEqual([200, 200]);
  const toUnknown = new Model(times(400, 5), []);
  toUnknown.unreported.add(2);
  expect(toUnknown.observe().run(10)).toEqual([]);
});

test("more busy streams than a report lists are spread although the counts are even", () => {
  const model = new Model(times(300, 50), times(300, 0)).observe();
  model.run(30);
  expect(Math.max(...model.totals)).toBeLessThanOrEqual(1.3 * Math.min(...model.totals));
  expect(model.run(30)).toEqual([]);
});

function randomModel(random: SeededRandom): Model {
  const rateOf = () => random.pick([0, 0, 3, 30, 300, 1000, 1000, 20_000]) * (0.5 + random.fraction());
  const model = new Model(
    ...Array.from({ length: 2 + random.below(5) }, () => Array.from({ length: random.below(random.pick([2, 10, 60])) }, rateOf)),
  );
  for (const { nodeId } of model.nodes) model.changes.set(nodeId, { slots: random.pick([1, 1, 1, 2, 4]) });
  return model;
}

test("random steady loads settle after few moves, never raise the peak, and leave no node far above its share", () => {
  for (let seed = 1; seed <= 200; seed++) {
    const model = randomModel(new SeededRandom(seed)).observe();
    const peak = () => Math.max(...model.nodes.map(({ slots }, at) => (model.totals[at] ?? 0) / slots));
    const before = peak();
    const moves = model.run(20);
    expect(moves.length, `seed ${seed}`).toBeLessThanOrEqual(model.streams.length);
    expect(model.run(10), `seed ${seed}`).toEqual([]);
    // Quiet streams carry a little traffic with them.
    expect(peak(), `seed ${seed}`).toBeLessThanOrEqual(1.05 * before + 60);
    const share = model.totals.reduce((sum, total) => sum + total) / model.nodes.reduce((sum, { slots }) => sum + slots, 0);
    const largest = Math.max(0, ...model.streams.map(({ rate }) => rate));
    expect(peak(), `seed ${seed}`).toBeLessThanOrEqual(Math.max(1.3 * share, share + 1.4 * largest) + 60);
  }
});

test("random loads with 20% noise cause few moves in the hour after they settle", () => {
  let total = 0;
  for (let seed = 1; seed <= 40; seed++) {
    const random = new SeededRandom(seed);
    const noise = () => 0.8 + 0.4 * random.fraction();
    const model = randomModel(random).observe(WINDOWS, noise);
    model.run(30, noise);
    const moves = model.run(360, noise);
    const byStream = Map.groupBy(moves, ({ streamId }) => streamId);
    expect(Math.max(0, ...[...byStream.values()].map(({ length }) => length)), `seed ${seed}`).toBeLessThanOrEqual(3);
    total += moves.length;
  }
  // A few clusters settle close to a threshold, and cross it later.
  expect(total / 40).toBeLessThan(3);
});

test("equal streams that cannot be divided evenly do not circulate under noise", () => {
  for (let seed = 1; seed <= 20; seed++) {
    const random = new SeededRandom(seed);
    const noise = () => 0.85 + 0.3 * random.fraction();
    const model = new Model(times(3, 1000), times(2, 1000), times(2, 1000)).observe(WINDOWS, noise);
    expect(model.run(360, noise), `seed ${seed}`).toEqual([]);
  }
});

test("a load that rises and falls as a whole is spread like a steady one", () => {
  const model = new Model(times(6, 1000), [], []);
  for (const factor of [0.3, 1, 0.5]) model.observe(1, () => factor);
  model.balance();
  expect(model.totals).toEqual([2000, 2000, 2000]);
});
