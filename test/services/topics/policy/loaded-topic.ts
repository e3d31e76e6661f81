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

export class LoadedTopic {
  readonly group = new NodeGroup();
  #keyCount = 0;

  static async start(nodeCount: number, scaling: Partial<Scaling>): Promise<LoadedTopic> {
    const loaded = new LoadedTopic();
    for (let nodeId = 1; nodeId <= nodeCount; nodeId++) await loaded.group.start(nodeId);
    const shape = { minSegments: scaling.minSegments ?? 1, maxSegments: scaling.maxSegments ?? 64 };
    await settled(loaded.first.topics.create({ name: NAME, contentType: "text/plain", retention: undefined, shape }));
    await loaded.configure(scaling);
    return loaded;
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

  /** Each record has a new key, unless `onlyKey` is given. */
  async run(seconds: number, recordsPerSec: number, onlyKey?: string): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      const keys = Array.from({ length: recordsPerSec }, () => new TextEncoder().encode(onlyKey ?? `key-${this.#keyCount++}`));
      for (const entry of this.active) await this.#append(entry, keys);
      await this.group.clock.advance(1000);
    }
  }

  /** Sends a segment's keys straight to its owner. Skips a segment that is changing, whose clients would be waiting. */
  async #append({ name, streamId, segment }: SegmentEntry, keys: readonly Uint8Array[]): Promise<void> {
    const { nodes } = this.group;
    const owner = nodes.find((node, at) => node.isReady && ownerOf(node, name) === at + 1);
    const entries = nodes.filter(({ isReady }) => isReady).map(({ metadata }) => metadata.view.streamById(streamId));
    if (owner === undefined || entries.some((entry) => entry?.transfer !== null || entry.segment?.seal !== null)) return;
    const records = keys.filter((key) => hashKey(key) >= segment.lo && hashKey(key) < segment.hi).map((key) => ({ ...record("x"), key }));
    const request = { name: NAME, records, producer: null, partitionCount: null, mimeType: null, mayRedirect: false };
    if (records.length > 0) await settled(owner.topics.append({ ...request, listener: "pico" }));
  }

  [Symbol.dispose](): void {
    this.group[Symbol.dispose]();
  }
}
