/** The spread of topics over nodes and zones, on whole nodes in simulated time. */
import { expect, test } from "bun:test";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import type { NodeCoreSettings } from "../../../../src/node/core/options.ts";
import { settled } from "../../../support/manual-clock.ts";
import { record } from "../../../support/test-node.ts";
import { append, create, NodeGroup, ownerOf, startTransfer } from "../node-group.ts";

const TEST_MS = 120_000;
const TOPICS = ["/a", "/b", "/c", "/d"];

/** Nodes with four topics of 12 partitions. Node 1 holds the lease. */
class Cluster extends NodeGroup {
  static async of(...settings: readonly Partial<NodeCoreSettings>[]): Promise<Cluster> {
    const cluster = new Cluster();
    for (const [at, changes] of settings.entries()) await cluster.start(at + 1, changes);
    await cluster.pass(2);
    for (const name of TOPICS) {
      await settled(cluster.node(1).topics.create({ name, contentType: "text/plain", retention: undefined, shape: { partitions: 12 } }));
    }
    return cluster;
  }

  node(nodeId: number | null): NodeCore {
    const node = this.nodes.findLast(({ metadata }) => metadata.registration?.nodeId === nodeId);
    if (node === undefined) throw new Error(`there is no node ${nodeId}`);
    return node;
  }

  partitions(topic: string): string[] {
    const { view } = this.node(1).metadata;
    return view.topics.byName(topic)?.active.flatMap((streamId) => view.streamById(streamId)?.name ?? []) ?? [];
  }

  on(nodeId: number, topic = "/a"): string[] {
    return this.partitions(topic).filter((name) => ownerOf(this.node(1), name) === nodeId);
  }

  get moveCount(): number {
    return Object.values(this.node(1).balancer.stats).reduce((sum, count) => sum + count);
  }

  /** Waits for up to a minute until every topic has these counts on nodes 1, 2 and so on. */
  reach(...counts: readonly number[]): Promise<void> {
    return this.until(`the topics stand at ${counts.join("/")}`, () =>
      TOPICS.every((topic) => counts.every((count, at) => this.on(at + 1, topic).length === count)),
    );
  }

  async pass(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) await this.clock.advance(1000);
  }
}

test(
  "topics are spread again after a failover and a return, with the fewest moves, and then stay",
  async () => {
    using cluster = await Cluster.of({}, {}, {});
    cluster.node(3).abandon();
    await cluster.reach(6, 6, 0);
    await cluster.start(3);
    await cluster.reach(4, 4, 4);
    await cluster.pass(45);
    expect(cluster.moveCount).toBe(4 * (2 + 4));
  },
  TEST_MS,
);

test(
  "the partitions of a stopped node get owners without a request, in proportion to slots",
  async () => {
    using cluster = await Cluster.of({ zone: "a" }, { zone: "a", slots: 2 }, { zone: "a", slots: 3 });
    await cluster.reach(2, 4, 6);
    await settled(cluster.node(3).stop());
    await cluster.reach(4, 8, 0);
  },
  TEST_MS,
);

test(
  "a node in the dead node's zone takes over",
  async () => {
    using cluster = await Cluster.of({ zone: "a" }, { zone: "b" }, { zone: "b" });
    cluster.node(3).abandon();
    await cluster.reach(4, 8, 0);
    expect(cluster.moveCount).toBe(0);
  },
  TEST_MS,
);

test(
  "standbys share the topics while the active zone is down, and give them back",
  async () => {
    using cluster = await Cluster.of({ zone: "b", slots: 0 }, { zone: "c", slots: 0 }, { zone: "a" });
    await cluster.reach(0, 0, 12);
    cluster.node(3).abandon();
    await cluster.reach(6, 6, 0);
    await cluster.start(3, { zone: "a" });
    await cluster.reach(0, 0, 12);
  },
  TEST_MS,
);

test(
  "stream counts are evened out with plain streams, and a manual move lasts for a while",
  async () => {
    using cluster = await Cluster.of({}, {});
    for (let at = 0; at < 20; at++) await create(cluster.node(1), `/plain-${at}`);
    await cluster.pass(15);
    expect([cluster.moveCount, ...TOPICS.map((topic) => cluster.on(1, topic).length)]).toEqual([10, 6, 6, 6, 6]);
    await startTransfer(cluster.node(1), cluster.on(1)[0] ?? "", 2);
    await cluster.pass(25);
    expect(cluster.on(2)).toHaveLength(7);
    await cluster.reach(6, 6);
  },
  TEST_MS,
);

test(
  "busy partitions on one node change places with quiet ones",
  async () => {
    using cluster = await Cluster.of({ zone: "a" }, { zone: "b" }, { zone: "c" });
    const busy = cluster.on(1).slice(0, 3);
    const records = Array.from({ length: 100 }, () => record("x"));
    for (let second = 0; second < 80; second++) {
      await cluster.pass(1);
      for (const name of busy) {
        const isMoving = cluster.nodes.some(({ metadata }) => metadata.view.streamByName(name)?.transfer !== null);
        if (!isMoving) await append(cluster.node(ownerOf(cluster.node(1), name)), name, "", { records });
      }
    }
    expect(busy.map((name) => ownerOf(cluster.node(1), name)).sort()).toEqual([1, 2, 3]);
    expect([cluster.moveCount, cluster.on(1).length, cluster.on(2).length]).toEqual([4, 4, 4]);
  },
  TEST_MS,
);
