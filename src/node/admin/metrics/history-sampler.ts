/** Each node records the history of what it owns. A request puts the parts of all nodes together, so a move loses nothing. */

import { sameRegistration } from "../../../domain/identity/registration.ts";
import type { Clock, Timer } from "../../../lib/clock.ts";
import type { AppendRates } from "../../../metadata/membership/heartbeat-traffic.ts";
import { groupStreamName } from "../../../services/groups/core/group-service.ts";
import type { PeerSender } from "../../../services/ownership/peer-channel.ts";
import { queueStreamName } from "../../../services/queues/definitions/queue-service.ts";
import type { NodeCore } from "../../core/node-core.ts";
import { SAMPLE_INTERVAL_MS } from "./coordinator-sampler.ts";
import { askEveryNode } from "./every-node.ts";
import type { GroupSampler } from "./group-sampler.ts";
import { History, type HistoryRow } from "./history.ts";
import { OutcomeRates } from "./outcome-rates.ts";
import type { QueueSample, QueueSampler } from "./queue-sampler.ts";

const GROWING_MAX = 10;
const LARGEST_MAX = 10;
const SAMPLE_SECONDS = SAMPLE_INTERVAL_MS / 1000;
const JOB_TOTALS = ["sampledCount", "trendCount", "ready", "leased", "delayed", "dead", "succeeded"] as const;

type Query = { readonly kind: "group" | "queue" | "stream"; readonly name?: string };
/** With `only`, a node leaves out all other groups or queues. It does so before it picks the largest, and adds up the totals. */
type PeerQuery = Query & { readonly only?: readonly string[] };
type NamedCount = { readonly name: string; readonly value: number };
type JobTotals = Record<(typeof JOB_TOTALS)[number], number>;
type Part = {
  readonly samples: HistoryRow[];
  readonly growing: ReturnType<History["growing"]>;
  readonly dead: NamedCount[];
  readonly jobs: JobTotals;
  readonly groups: { readonly sampledCount: number; readonly stalledCount: number; readonly stalled: NamedCount[] };
};
type Whole = Omit<Part, "jobs" | "groups"> & {
  readonly jobs?: JobTotals & { readonly queueCount: number };
  readonly groups?: Part["groups"] & { readonly groupCount: number };
  readonly complete: boolean;
};

export class HistorySampler {
  readonly #histories: Readonly<Record<Query["kind"], History>>;
  readonly #ask: PeerSender<PeerQuery, Part>;
  /** Records and bytes per second in the open sample, by stream or topic. */
  #rates = new Map<string, readonly [number, number]>();
  #openedMs: number;
  /** The sample before the open one. */
  #closed: { readonly openedMs: number; readonly rates: ReadonlyMap<string, readonly [number, number]> } | null = null;
  readonly #outcomes = new OutcomeRates();
  #timer: Timer;

  constructor(
    private readonly clock: Clock,
    private readonly core: NodeCore,
    private readonly groups: GroupSampler,
    private readonly queues: QueueSampler,
  ) {
    const { view } = core.metadata;
    const { historySeries } = core.budgets;
    this.#histories = { group: new History(historySeries), queue: new History(historySeries), stream: new History(historySeries) };
    this.#ask = core.peers.define("history", async (query: PeerQuery) => this.#readHere(query));
    this.#openedMs = clock.monotonicMs();
    this.#timer = this.#schedule();
    core.streams.stats.traffic.onCounted = (stream, { records, bytes }) => {
      const name = view.topics.byId(view.streamByName(stream)?.segment?.topicId ?? -1)?.name ?? stream;
      const [recordRate, byteRate] = this.#rates.get(name) ?? [0, 0];
      this.#rates.set(name, [recordRate + records / SAMPLE_SECONDS, byteRate + bytes / SAMPLE_SECONDS]);
    };
  }

  stop(): void {
    this.#timer.cancel();
  }

  /** Adds up this node's appends to the accepted streams and topics, since the start of the last closed sample. */
  appendRatesOf(accepts: (name: string) => boolean): AppendRates {
    let records = 0;
    let bytes = 0;
    for (const [name, [recordRate, byteRate]] of [...(this.#closed?.rates ?? []), ...this.#rates]) {
      if (!accepts(name)) continue;
      records += recordRate * SAMPLE_SECONDS;
      bytes += byteRate * SAMPLE_SECONDS;
    }
    const seconds = Math.max(SAMPLE_SECONDS, (this.clock.monotonicMs() - (this.#closed?.openedMs ?? this.#openedMs)) / 1000);
    return { recordsPerSec: Math.round((10 * records) / seconds) / 10, bytesPerSec: Math.round(bytes / seconds) };
  }

  /** `only` has the groups or queues that the caller may see, unless it may see all. */
  async read(query: Query, only?: readonly string[]): Promise<Whole> {
    const asked: PeerQuery = { ...query, ...(only !== undefined && { only }) };
    const replies = await askEveryNode(this.clock, this.core, {
      here: () => this.#readHere(asked),
      elsewhere: (to, signal) => this.#ask(to, asked, signal),
    });
    const parts = replies.flatMap(({ part }) => part ?? []);
    const byTime = new Map<number, HistoryRow>();
    for (const row of parts.flatMap((part) => part.samples)) {
      const other = query.kind === "stream" ? byTime.get(row[0]) : undefined;
      byTime.set(row[0], other === undefined ? row : [row[0], row[1] + other[1], (row[2] ?? 0) + (other[2] ?? 0)]);
    }
    const samples = [...byTime.values()].sort(([left], [right]) => left - right);
    const growing = parts.flatMap((part) => part.growing).sort((left, right) => right.perMinute - left.perMinute);
    const dead = largest(parts.flatMap((part) => part.dead));
    const whole = { samples, growing: growing.slice(0, GROWING_MAX), dead, complete: parts.length === replies.length };
    if (query.kind === "stream" || query.name) return whole;
    const prefix = query.kind === "queue" ? queueStreamName("") : groupStreamName("");
    const count = (only ?? this.core.metadata.view.listStreams(prefix, null, Number.POSITIVE_INFINITY)).length;
    if (query.kind === "queue") return { ...whole, jobs: { queueCount: count, ...sumOf(parts.map((part) => part.jobs)) } };
    const groups = parts.map((part) => part.groups);
    const sampledCount = groups.reduce((sum, each) => sum + each.sampledCount, 0);
    const stalledCount = groups.reduce((sum, each) => sum + each.stalledCount, 0);
    const stalled = largest(groups.flatMap((each) => each.stalled));
    return { ...whole, groups: { groupCount: count, sampledCount, stalledCount, stalled } };
  }

  #readHere({ kind, name, only }: PeerQuery): Part {
    const history = this.#histories[kind];
    const visible = only === undefined ? null : new Set(only);
    const isVisible = (each: string): boolean => visible === null || visible.has(each);
    const growing = name || kind === "stream" ? [] : history.growing(this.clock.nowMs()).filter((each) => isVisible(each.name));
    const queues = kind === "queue" && !name ? this.queues.all().filter(({ queue }) => isVisible(queue)) : [];
    const sampled = kind === "group" && !name ? this.groups.all().filter(({ group }) => isVisible(group)) : [];
    const fine = sampled.filter((sample) => this.groups.healthOf(sample) === "fine" && history.isTrendKnown(sample.group, sample.lag ?? 0));
    const stalled = sampled
      .filter((sample) => this.groups.healthOf(sample) === "stalled")
      .map(({ group, lag }) => ({ name: group, value: lag ?? 0 }));
    const totals = queues
      .filter((sample) => this.#isStillHere(sample))
      .map((sample) => ({ ...sample, sampledCount: 1, trendCount: Number(history.isTrendKnown(sample.queue, sample.ready)) }));
    return {
      samples: history.rowsOf(name ?? ""),
      growing: kind === "group" ? this.groups.withFewIdle(growing) : growing,
      dead: largest(queues.filter((sample) => sample.dead > 0).map((sample) => ({ name: sample.queue, value: sample.dead }))),
      jobs: sumOf(totals),
      groups: {
        sampledCount: fine.length + stalled.length,
        stalledCount: stalled.length,
        stalled: largest(this.groups.withFewIdle(stalled)),
      },
    };
  }

  /** The sample of a queue that has moved stays until its next check, and must not be counted on both nodes. */
  #isStillHere({ queue }: QueueSample): boolean {
    const { view, registration } = this.core.metadata;
    const entry = view.streamByName(queueStreamName(queue));
    const owner = entry === null ? undefined : view.ownerOf(entry)?.owner;
    return owner !== undefined && sameRegistration(owner.name, registration);
  }

  /** All nodes sample at the same times, so that the rates of a topic's partitions add up. */
  #schedule(): Timer {
    const atMs = (Math.round(this.clock.nowMs() / SAMPLE_INTERVAL_MS) + 1) * SAMPLE_INTERVAL_MS;
    return this.clock.schedule(Math.ceil(atMs - this.clock.nowMs()), () => {
      const { group, queue, stream } = this.#histories;
      const written = [...this.#rates].sort(([, [left]], [, [right]]) => right - left).map(([name]) => name);
      for (const name of new Set([...stream.names(), ...written])) {
        if (name.startsWith("/")) stream.add(name, [atMs, ...(this.#rates.get(name) ?? ([0, 0] as const))]);
      }
      // Every live group is sampled anyway. An abandoned one must not be kept, because its lag keeps changing.
      for (const each of this.groups.watch([], written)) if (each.lag !== null) group.add(each.group, [atMs, each.lag]);
      const queueSamples = this.queues.watch(queue.names(), written);
      this.#outcomes.update(queueSamples, atMs);
      for (const { queue: name, ready, leased, delayed, oldestAgeMs } of queueSamples) {
        queue.add(name, [atMs, ready, leased, delayed, oldestAgeMs, ...this.#outcomes.of(name)]);
      }
      for (const history of [group, queue, stream]) history.expire(atMs);
      this.#closed = { openedMs: this.#openedMs, rates: this.#rates };
      this.#rates = new Map();
      this.#openedMs = this.clock.monotonicMs();
      this.#timer = this.#schedule();
    });
  }
}

function sumOf(parts: readonly Partial<JobTotals>[]): JobTotals {
  const sum = { sampledCount: 0, trendCount: 0, ready: 0, leased: 0, delayed: 0, dead: 0, succeeded: 0 };
  for (const part of parts) for (const name of JOB_TOTALS) sum[name] += part[name] ?? 0;
  return sum;
}

/** After a move, two nodes may have a count of the same queue or group. */
function largest(counts: readonly NamedCount[]): NamedCount[] {
  const byName = new Map(counts.map((count) => [count.name, count]));
  return [...byName.values()].sort((left, right) => right.value - left.value).slice(0, LARGEST_MAX);
}
