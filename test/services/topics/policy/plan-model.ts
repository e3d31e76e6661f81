/** Runs the plan once a second against the real metadata state, with modelled load, and owners that act at once. */
import { HASH_SPACE } from "../../../../src/domain/key-hash.ts";
import type { Command } from "../../../../src/metadata/commands/command.ts";
import type { Scaling } from "../../../../src/metadata/commands/topic-commands.ts";
import { TRAFFIC_STREAMS_MAX, type TrafficReport } from "../../../../src/metadata/membership/heartbeat-traffic.ts";
import type { SegmentEntry } from "../../../../src/metadata/state/entries.ts";
import type { ReshapeDecision, TopicEntry } from "../../../../src/metadata/state/topic-entries.ts";
import { isSegment } from "../../../../src/metadata/tables/topic-table.ts";
import { type PlanMemory, planReshapes } from "../../../../src/services/topics/policy/reshape-plan.ts";
import { nodeName, resultOf, START_MS, StateFixture } from "../../../metadata/state-fixture.ts";

const NODE = nodeName(1);
const PEER_ID = 2;
const WINDOW_SECONDS = 10;
const DEFAULTS: Scaling = {
  minSegments: 1,
  maxSegments: 64,
  splitRecordsPerSec: 1000,
  splitBytesPerSec: 2 ** 20,
  splitAfterMs: 10_000,
  mergeAfterMs: 60_000,
};

/** Returns a segment's records per second. */
export type Load = (entry: SegmentEntry) => number;

export function evenLoad(topicRecordsPerSec: number): Load {
  return ({ segment }) => (topicRecordsPerSec * (segment.hi - segment.lo)) / HASH_SPACE;
}

export class PlanModel {
  readonly fixture = new StateFixture();
  /** What owners do with a request. */
  owners: "reshape" | "skip" | "wait" = "reshape";
  isReporting = true;
  isHeld = false;
  bytesPerRecord = 100;
  /** Busier than any segment, so they come first in the report. */
  plainStreamCount = 0;
  /** Of the node that owns all segments. */
  saturation: number | undefined;
  /** A second node, which has no appends. */
  peer: { readonly saturation: number | undefined; readonly takesStreams: boolean } | null = null;
  memory: PlanMemory | null = null;
  readonly #topicId: number;
  #nextId = this.fixture.register(NODE).firstStreamId;
  /** The records of the latest seconds, by stream id. */
  #window: Map<number, number>[] = [];

  constructor(segmentCount: number, scaling: Partial<Scaling> = {}) {
    this.#topicId = this.addTopic(segmentCount, scaling);
  }

  get topic(): TopicEntry {
    const topic = this.fixture.state.topics.byId(this.#topicId);
    if (topic === null) throw new Error("there is no topic");
    return topic;
  }

  get count(): number {
    return this.topic.active.length;
  }

  /** Oldest first, with the seconds since the model started. */
  get decisions(): (ReshapeDecision & { readonly second: number })[] {
    return this.topic.decisions.map((decision) => ({ ...decision, second: (decision.atMs - START_MS) / 1000 })).reverse();
  }

  get requestedCount(): number {
    return [...this.fixture.state.topics.requested()].length;
  }

  addTopic(segmentCount: number, changes: Partial<Scaling> = {}): number {
    const topicId = this.#nextId;
    const segments = Array.from({ length: segmentCount }, () => ({ streamId: this.#nextId++, owner: NODE }));
    const scaling = { ...DEFAULTS, ...changes };
    this.apply({ type: "create_topic", name: `/${topicId}`, contentType: "text/plain", retention: null, scaling, segments });
    return topicId;
  }

  configure(scaling: Partial<Scaling>): void {
    this.apply({ type: "configure_topic", topicId: this.#topicId, retention: {}, scaling });
  }

  /** Only the first topic gets load. Throws if a planned command is rejected. */
  run(seconds: number, load: Load = () => 0): this {
    const { fixture } = this;
    for (let second = 0; second < seconds; second++) {
      const appended = new Map(fixture.state.topics.byId(this.#topicId)?.active.map((id) => [id, load(this.#segment(id))]));
      this.#window = [...this.#window, appended].slice(-WINDOW_SECONDS);
      fixture.atMs += 1000;
      const reports = new Map([[NODE.nodeId, this.isReporting ? this.#report() : null]]);
      if (this.peer !== null) reports.set(PEER_ID, { recordsPerSec: 0, bytesPerSec: 0, streams: [], saturation: this.peer.saturation });
      const takers = this.peer?.takesStreams ? [NODE.nodeId, PEER_ID] : [NODE.nodeId];
      const plan = planReshapes({ view: fixture.state, reports, takers, nowMs: fixture.atMs, isHeld: this.isHeld }, this.memory);
      this.memory = plan.memory;
      for (const command of plan.commands) this.apply(command);
      if (this.owners !== "wait") for (const entry of [...fixture.state.topics.requested()]) this.#carryOut(entry);
    }
    return this;
  }

  apply(command: Command): void {
    const result = resultOf(this.fixture.run(NODE, command));
    if (result !== "applied") throw new Error(`${command.type} was rejected: ${result}`);
  }

  #segment(streamId: number): SegmentEntry {
    const entry = this.fixture.stream(streamId);
    if (!isSegment(entry)) throw new Error(`stream ${streamId} is not a segment`);
    return entry;
  }

  #report(): TrafficReport {
    const rates = new Map(Array.from({ length: this.plainStreamCount }, (_, at) => [-at, 1e5]));
    for (const [streamId, records] of this.#window.flatMap((second) => [...second])) {
      if (records > 0) rates.set(streamId, (rates.get(streamId) ?? 0) + records / WINDOW_SECONDS);
    }
    const toRates = (recordsPerSec: number) => ({ recordsPerSec, bytesPerSec: recordsPerSec * this.bytesPerRecord });
    const busiest = [...rates].sort(([, left], [, right]) => right - left).slice(0, TRAFFIC_STREAMS_MAX);
    const total = [...rates.values()].reduce((sum, rate) => sum + rate, 0);
    const streams = busiest.map(([streamId, rate]) => ({ streamId, ...toRates(rate) }));
    return { ...toRates(total), streams, saturation: this.saturation };
  }

  #carryOut({ streamId, segment: { request, lo, hi } }: SegmentEntry): void {
    if (request?.streamIds[0] !== streamId) return;
    const { streamIds, reason } = request;
    const [, partnerId] = streamIds;
    if (this.owners === "skip") {
      this.apply({ type: "skip_reshape", action: partnerId === undefined ? "split" : "merge", streamIds, reason: "skipped by the owner" });
      return;
    }
    const bounds = partnerId === undefined ? [lo, Math.floor((lo + hi) / 2), hi] : [lo, this.#segment(partnerId).segment.hi];
    const children = bounds.slice(1).map((end, at) => ({ streamId: this.#nextId++, lo: bounds[at] ?? 0, hi: end }));
    const parents = streamIds.map((parentId) => ({ streamId: parentId, finalOffset: 1, lastTimestampMs: 0 }));
    this.apply({ type: "reshape", parents, children, reason });
  }
}
