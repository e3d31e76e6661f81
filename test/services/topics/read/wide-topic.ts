/** A topic with many segments on whole nodes in simulated time, and a reader that checks each segment's order. */
import { expect } from "bun:test";
import { PAGE_BYTES_MAX } from "../../../../src/domain/limits.ts";
import { AMPLE_BUDGETS, type MemoryBudgets } from "../../../../src/domain/memory/memory-budgets.ts";
import { MIB } from "../../../../src/lib/units.ts";
import type { Retention } from "../../../../src/metadata/commands/retention.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import type { TopicPage, TopicReadRequest, TopicStart } from "../../../../src/services/topics/topic-service.ts";
import { CountingStore } from "../../../support/counting-store.ts";
import { settled } from "../../../support/manual-clock.ts";
import { record } from "../../../support/test-node.ts";
import { append, NodeGroup, ownerOf } from "../../ownership/node-group.ts";

export const NAME = "/wide";
const SETTINGS = { blockCacheBytes: 6 * MIB, uploadBytes: 16 * MIB };

interface WideTopicOptions {
  readonly nodeCount?: number;
  readonly isElastic?: boolean;
  readonly budgets?: MemoryBudgets;
  readonly retention?: Retention;
}

export class WideTopic extends NodeGroup {
  declare readonly store: CountingStore;

  static async of(
    segmentCount: number,
    { nodeCount = 1, isElastic = false, budgets = AMPLE_BUDGETS, retention }: WideTopicOptions = {},
  ): Promise<WideTopic> {
    const topic = new WideTopic((clock) => new CountingStore(clock));
    for (let nodeId = 1; nodeId <= nodeCount; nodeId++) await topic.startReachable(nodeId, { ...SETTINGS, budgets });
    await topic.clock.advance(2000);
    const shape = isElastic ? { minSegments: segmentCount, maxSegments: 2 * segmentCount } : { partitions: segmentCount };
    await settled(topic.node(1).topics.create({ name: NAME, contentType: "text/plain", retention, shape }));
    for (const node of topic.nodes) await settled(node.metadata.catchUp());
    return topic;
  }

  /** The names of the active segments' streams. */
  get streams(): string[] {
    const { view } = this.node(1).metadata;
    return view.topics.byName(NAME)?.active.flatMap((streamId) => view.streamById(streamId)?.name ?? []) ?? [];
  }

  /** The bytes that were read from data objects. */
  get fetchedBytes(): number {
    let bytes = 0;
    for (const [range, count] of this.store.reads) {
      const [, start = 0, end = 0] = / (\d+)-(\d+)$/.exec(range) ?? [];
      bytes += count * (Number(end) - Number(start));
    }
    return bytes;
  }

  node(nodeId: number): NodeCore {
    const node = this.nodes[nodeId - 1];
    if (node === undefined) throw new Error(`there is no node ${nodeId}`);
    return node;
  }

  /** Trims every segment of a topic on one node. */
  async trim(offset: number): Promise<void> {
    await settled(Promise.all(this.streams.map((name) => this.node(1).streams.trim(name, BigInt(offset)))));
  }

  /** Appends records that do not compress to each of the streams. */
  async fill(count: number, bodyBytes: number, streams: readonly string[] = this.streams): Promise<void> {
    const records = Array.from({ length: count }, () => ({ ...record(""), body: crypto.getRandomValues(new Uint8Array(bodyBytes)) }));
    for (const name of streams) await append(this.node(ownerOf(this.node(1), name) ?? 1), name, "", { records });
  }
}

export class Reader {
  from: TopicStart = "start";
  readBytes = 0;
  /** The number of records read, by segment id. */
  readonly counts = new Map<number, number>();
  readonly #nextOffsets = new Map<number, number>();

  constructor(private readonly limits: Partial<Pick<TopicReadRequest, "recordsMax" | "bytesMax">> = {}) {}

  async readPage(node: NodeCore): Promise<TopicPage> {
    const { recordsMax = 10_000, bytesMax = PAGE_BYTES_MAX } = this.limits;
    const page = await settled(node.topics.read({ name: NAME, from: this.from, recordsMax, bytesMax, listener: "pico" }));
    expect(page.records.length).toBeLessThanOrEqual(recordsMax);
    expect(page.sizeBytes).toBeLessThanOrEqual(bytesMax);
    for (const { segmentId, record } of page.records) {
      expect(record.offset).toBeGreaterThanOrEqual(this.#nextOffsets.get(segmentId) ?? 0);
      this.#nextOffsets.set(segmentId, record.offset + 1);
      this.counts.set(segmentId, (this.counts.get(segmentId) ?? 0) + 1);
    }
    this.from = { position: page.position };
    this.readBytes += page.sizeBytes;
    return page;
  }

  async catchUp(node: NodeCore): Promise<void> {
    for (let isUpToDate = false; !isUpToDate; ) isUpToDate = (await this.readPage(node)).isUpToDate;
  }
}
