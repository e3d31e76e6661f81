/** Balancing by traffic on whole nodes: appends, heartbeats, plans and transfers, in simulated time. */
import { expect, test } from "bun:test";
import { TRAFFIC_STALE_MS } from "../../../../src/metadata/membership/heartbeat-monitor.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import { settled } from "../../../support/manual-clock.ts";
import { record } from "../../../support/test-node.ts";
import { bodies, create, entryOf, NodeGroup, nameOf, ownerOf, propose, startTransfer } from "../node-group.ts";

const TEST_MS = 120_000;
const BUSY = Array.from({ length: 6 }, (_, at) => `/busy${at}`);
const RECORDS_PER_SEC = 50;

/** Three nodes with six streams each. Those of node 1 receive appends while time passes in `run`. */
class BusyCluster {
  readonly group = new NodeGroup();
  /** Records acknowledged, by stream. */
  readonly written = new Map<string, number>();

  static async start(prepare: (node: NodeCore, nodeId: number) => void = () => {}): Promise<BusyCluster> {
    const cluster = new BusyCluster();
    for (const nodeId of [1, 2, 3]) {
      const node = await cluster.group.start(nodeId);
      prepare(node, nodeId);
      for (const name of BUSY) await create(node, nodeId === 1 ? name : `/idle${nodeId}${name}`);
    }
    return cluster;
  }

  node(nodeId: number): NodeCore {
    const node = this.group.nodes[nodeId - 1];
    if (node === undefined) throw new Error(`there is no node ${nodeId}`);
    return node;
  }

  /** The owner of each busy stream. */
  get owners(): (number | null)[] {
    return BUSY.map((name) => ownerOf(this.node(3), name));
  }

  /** How many busy streams each node owns. */
  get spread(): number[] {
    return this.group.nodes.map((_, at) => this.owners.filter((owner) => owner === at + 1).length);
  }

  async run(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      for (const name of BUSY) await this.#append(name);
      await this.group.clock.advance(1000);
    }
  }

  /** Skips a stream that is moving, whose clients would be waiting. */
  async #append(name: string): Promise<void> {
    const owner = this.group.nodes.find((node, at) => node.isReady && ownerOf(node, name) === at + 1);
    if (owner === undefined || this.group.nodes.some((node) => node.isReady && node.metadata.view.streamByName(name)?.transfer != null))
      return;
    const records = Array.from({ length: RECORDS_PER_SEC }, () => record("x"));
    const request = { name, records, close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
    await settled(Promise.resolve(owner.streams.append(request)));
    this.written.set(name, (this.written.get(name) ?? 0) + RECORDS_PER_SEC);
  }

  [Symbol.dispose](): void {
    this.group[Symbol.dispose]();
  }
}

test(
  "six busy streams on one of three nodes are spread within 60 s, then stay put, and lose nothing",
  async () => {
    using cluster = await BusyCluster.start();
    await cluster.run(15);
    expect(cluster.spread).toEqual([6, 0, 0]);
    await cluster.run(45);
    expect(cluster.spread).toEqual([2, 2, 2]);
    const { owners } = cluster;
    const moves = { ...cluster.node(1).balancer.stats };
    expect(moves).toMatchObject({ traffic: 4, drain: 0 });
    // Longer than the cooldown, which would hide a plan that keeps moving streams.
    await cluster.run(360);
    expect([cluster.owners, cluster.node(1).balancer.stats]).toEqual([owners, moves]);
    for (const [at, name] of BUSY.entries()) {
      const owner = cluster.node(owners[at] ?? 0);
      expect((await settled(Promise.resolve(owner.streams.head(name)))).nextOffset).toBe(cluster.written.get(name) ?? 0);
    }
  },
  TEST_MS,
);

test(
  "a peer sees a node's totals and busiest streams, until the report is stale",
  async () => {
    using cluster = await BusyCluster.start();
    await cluster.run(13);
    const [first, second] = [cluster.node(1), cluster.node(2)];
    const report = second.trafficOf(nameOf(first));
    expect(report?.recordsPerSec).toBeWithin(0.85 * 6 * RECORDS_PER_SEC, 1.15 * 6 * RECORDS_PER_SEC);
    expect(new Set(report?.streams.map(({ streamId }) => streamId))).toEqual(new Set(BUSY.map((name) => entryOf(first, name).streamId)));
    expect(first.trafficOf(nameOf(second))).toEqual({ recordsPerSec: 0, bytesPerSec: 0, streams: [] });

    const patient = await cluster.group.start(4, { failoverTimeoutMs: 60_000 });
    await cluster.group.until("node 2 has a report", () => second.trafficOf(nameOf(patient)) !== null);
    patient.abandon();
    await cluster.group.clock.advance(TRAFFIC_STALE_MS + 1000);
    expect(second.metadata.view.registration(nameOf(patient))?.state).toBe("live");
    expect(second.trafficOf(nameOf(patient))).toBeNull();
  },
  TEST_MS,
);

test(
  "a node whose version sends no reports gets no busy streams",
  async () => {
    using cluster = await BusyCluster.start((node, nodeId) => {
      if (nodeId === 2) Object.defineProperty(node, "traffic", { value: undefined });
    });
    await cluster.run(60);
    expect(cluster.node(1).liveness.takesStreams(nameOf(cluster.node(2)))).toBe(true);
    expect(cluster.spread).toEqual([3, 0, 3]);
  },
  TEST_MS,
);

test(
  "a new node gets busy streams although they have just moved, and a drain moves them too",
  async () => {
    using cluster = await BusyCluster.start();
    await propose(cluster.node(1), { type: "resize", nodeId: 3, slots: 0 });
    await cluster.run(45);
    expect(cluster.spread).toEqual([3, 3, 0]);
    await propose(cluster.node(1), { type: "resize", nodeId: 3, slots: 1 });
    await cluster.group.start(4);
    await cluster.run(45);
    expect(cluster.spread.toSorted()).toEqual([1, 1, 2, 2]);
    await propose(cluster.node(1), { type: "resize", nodeId: 4, slots: 0 });
    await cluster.run(5);
    expect(cluster.spread[3]).toBe(0);
  },
  TEST_MS,
);

test(
  "an operator's move of a busy stream is not undone at once",
  async () => {
    using cluster = await BusyCluster.start();
    await cluster.run(10);
    for (const name of BUSY) await startTransfer(cluster.node(1), name, 2);
    await cluster.run(28);
    expect(cluster.spread).toEqual([0, 6, 0]);
    await cluster.run(15);
    expect(cluster.spread).toEqual([2, 2, 2]);
  },
  TEST_MS,
);

test(
  "no busy streams move during a GC hold",
  async () => {
    using cluster = await BusyCluster.start();
    const first = cluster.node(1);
    await propose(first, { type: "hold_removal", untilMs: first.metadata.databaseNowMs() + 60_000 });
    await cluster.run(55);
    expect(cluster.spread).toEqual([6, 0, 0]);
    await cluster.run(20);
    expect(cluster.spread).toEqual([2, 2, 2]);
  },
  TEST_MS,
);

test(
  "counts are evened out around the busy streams",
  async () => {
    using cluster = await BusyCluster.start();
    await cluster.run(5);
    for (let at = 0; at < 12; at++) await create(cluster.node(1), `/quiet${at}`, ["kept"]);
    await cluster.run(12);
    const first = cluster.node(1);
    expect([...first.metadata.view.ownedCounts()].map(([, count]) => count)).toEqual([10, 10, 10]);
    expect([cluster.spread, first.balancer.stats]).toEqual([[6, 0, 0], { traffic: 0, count: 8, drain: 0 }]);
    expect(await bodies(cluster.node(ownerOf(first, "/quiet0") ?? 0), "/quiet0")).toEqual(["kept"]);
  },
  TEST_MS,
);
