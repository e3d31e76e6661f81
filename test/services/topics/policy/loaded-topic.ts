/** An elastic topic on whole nodes, which receives keyed appends while simulated time passes. */

import { hashKey } from "../../../../src/domain/key-hash.ts";
import type { Scaling } from "../../../../src/metadata/commands/topic-commands.ts";
import type { SegmentEntry } from "../../../../src/metadata/state/entries.ts";
import type { TopicEntry } from "../../../../src/metadata/state/topic-entries.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import type { BalanceStats } from "../../../../src/services/ownership/balance/balancer.ts";
import { settled } from "../../../support/manual-clock.ts";
import { record } from "../../../support/test-node.ts";
import { NodeGroup, ownerOf } from "../../ownership/node-group.ts";

const NAME = "/orders";

export interface LoadModel {
  /** The records a second that saturate a node. */
  readonly nodeCapacity: number;
  /** Each appended record is metered as this many, so that a flood costs the test little. */
  readonly recordsPerSample: number;
  /** The clients send batches with all keys, so the busiest node slows the appends to every node. */
  readonly isCoupled: boolean;
}

const AMPLE_NODES: LoadModel = { nodeCapacity: Number.POSITIVE_INFINITY, recordsPerSample: 1, isCoupled: false };

export class LoadedTopic {
  readonly group = new NodeGroup();
  /** How long each node has been busy, by node id. */
  readonly #busyMs = new Map<number, number>();
  #keyCount = 0;

  constructor(private readonly model: LoadModel) {}

  static async start(nodeCount: number, scaling: Partial<Scaling>, model = AMPLE_NODES): Promise<LoadedTopic> {
    const loaded = new LoadedTopic(model);
    for (let count = 0; count < nodeCount; count++) await loaded.addNode();
    const shape = { minSegments: scaling.minSegments ?? 1, maxSegments: scaling.maxSegments ?? 64 };
    await settled(loaded.first.topics.create({ name: NAME, contentType: "text/plain", retention: undefined, shape }));
    await loaded.configure(scaling);
    return loaded;
  }

  async addNode(): Promise<void> {
    const nodeId = this.group.nodes.length + 1;
    const usage = () => ({ mainThreadBusyMs: this.#busyMs.get(nodeId) ?? 0, processMs: 0, quotaCores: Number.POSITIVE_INFINITY });
    this.group.cpus.set(nodeId, { usage });
    await this.group.startReachable(nodeId);
  }

  /** The lease holder. */
  get first(): NodeCore {
    const [node] = this.group.nodes;
    if (node === undefined) throw new Error("there is no node");
    return node;
  }

  get topic(): TopicEntry {
    const topic = this.first.topics.find(NAME);
    if (topic === null) throw new Error("there is no topic");
    return topic;
  }

  get active(): readonly SegmentEntry[] {
    return this.first.metadata.view.topics.activeOf(this.topic);
  }

  /** The part of the hash space that each node owns, as a multiple of an even share. */
  get shares(): number[] {
    const { nodes } = this.group;
    const widthOn = (nodeId: number) =>
      this.active.reduce((sum, { name, segment }) => sum + (ownerOf(this.first, name) === nodeId ? segment.hi - segment.lo : 0), 0);
    return nodes.map((_, at) => (widthOn(at + 1) / 2 ** 32) * nodes.length);
  }

  /** Transfers that the balancer has started, by reason. */
  get moves(): BalanceStats {
    return { ...this.first.balancer.stats };
  }

  async configure(scaling: Partial<Scaling>): Promise<void> {
    await settled(this.first.topics.configure(NAME, { retention: {}, scaling, partitions: null }));
  }

  /**
   * Offers the records to the owners of their keys, which accept as many as their capacity allows. Each record has a new key, unless
   * `keyOf` returns one for its position within the second. Returns each node's mean rate of accepted records.
   */
  async run(seconds: number, recordsPerSec: number, keyOf: (at: number) => string | undefined = () => undefined): Promise<number[]> {
    const { nodes, clock } = this.group;
    const { nodeCapacity, recordsPerSample, isCoupled } = this.model;
    const rates = nodes.map(() => 0);
    for (let second = 0; second < seconds; second++) {
      const keys = Array.from({ length: recordsPerSec / recordsPerSample }, (_, at) =>
        new TextEncoder().encode(keyOf(at) ?? `key-${this.#keyCount++}`),
      );
      const offers = nodes.map((node, at) => this.#keysFor(node, at + 1, keys));
      const fractions = offers.map(({ length }) => Math.min(1, nodeCapacity / (length * recordsPerSample)));
      for (const [at, offered] of offers.entries()) {
        const fraction = isCoupled ? Math.min(...fractions) : fractions[at];
        const accepted = offered.slice(0, Math.round(offered.length * fraction));
        await this.#append(nodes[at], accepted);
        const count = accepted.length * recordsPerSample;
        rates[at] += count / seconds;
        this.#busyMs.set(at + 1, (this.#busyMs.get(at + 1) ?? 0) + (1000 * count) / nodeCapacity);
      }
      await clock.advance(1000);
    }
    return rates;
  }

  /** Returns the keys of the node's own segments. Skips a segment that is changing, whose clients would be waiting. */
  #keysFor(node: NodeCore, nodeId: number, keys: readonly Uint8Array[]): Uint8Array[] {
    const views = this.group.nodes.filter(({ isReady }) => isReady).map(({ metadata }) => metadata.view);
    const isSteady = ({ streamId }: SegmentEntry) =>
      views.map((view) => view.streamById(streamId)).every((entry) => entry?.transfer === null && entry.segment?.seal === null);
    const owned = this.active.filter((entry) => node.isReady && ownerOf(node, entry.name) === nodeId && isSteady(entry));
    return keys.filter((key) => owned.some((entry) => holds(entry, key)));
  }

  async #append(node: NodeCore, keys: readonly Uint8Array[]): Promise<void> {
    if (keys.length === 0) return;
    for (const entry of this.active) {
      const unsentCount = keys.filter((key) => holds(entry, key)).length * (this.model.recordsPerSample - 1);
      if (unsentCount > 0) node.streams.stats.traffic.count(entry.name, unsentCount, 0);
    }
    const records = keys.map((key) => ({ ...record("x"), key }));
    const request = { name: NAME, records, producer: null, partitionCount: null, mimeType: null, mayRedirect: false };
    await settled(node.topics.append({ ...request, listener: "pico" }));
  }

  [Symbol.dispose](): void {
    this.group[Symbol.dispose]();
  }
}

function holds({ segment }: SegmentEntry, key: Uint8Array): boolean {
  const hash = hashKey(key);
  return hash >= segment.lo && hash < segment.hi;
}
