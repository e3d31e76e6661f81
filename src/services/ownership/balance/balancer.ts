/**
 * Balances nodes in proportion to their slots: first each topic's spread over zones, then their traffic, by moving busy streams, and
 * then their stream counts, by moving quiet ones. No plan undoes an earlier one.
 *
 * The lease holder proposes the transfers, and also clears stale transfers that have no owner to finish them. A stale or
 * duplicate lease holder is harmless: `apply` rejects a second transfer of the same stream, and a later plan corrects an extra move.
 *
 * If a node finishes a transfer without releasing the stream (because its upload fails), the balancer backs off from that node,
 * since clients wait at the target for as long as a transfer is pending.
 */

import type { RegistrationName } from "../../../domain/identity/registration.ts";
import { TRANSFER_TIMEOUT_MS, TRANSFERS_PROPOSED_MAX } from "../../../domain/limits.ts";
import { BackgroundLoop } from "../../../lib/async/background-loop.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { isTransferPending } from "../../../metadata/apply/ownership.ts";
import type { Command, Outcome } from "../../../metadata/commands/command.ts";
import { isGcHeld } from "../../../metadata/log/gc-hold.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { TrafficReport } from "../../../metadata/membership/heartbeat-traffic.ts";
import type { RegistrationEntry, StreamEntry } from "../../../metadata/state/entries.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import type { OwnerLiveness } from "../owner-liveness.ts";
import { LISTENER_KINDS } from "../router.ts";
import { type BalanceNode, effectiveSlots, spareShortNodes } from "./balance-node.ts";
import { type ClusterTraffic, combineReports, type TrafficSample } from "./cluster-traffic.ts";
import { type BalanceBounds, type CountLimits, planCountMoves } from "./count-plan.ts";
import { creditSuccessors, reshapingSegments } from "./segment-traffic.ts";
import { planSpreadMoves, type SpreadMove } from "./spread-plan.ts";
import { StreamPicker } from "./stream-picker.ts";
import { TopicSpread } from "./topic-spread.ts";
import { TrafficHistory } from "./traffic-history.ts";
import { countLimitsOf, planTrafficMoves, type SpreadLookup, TRAFFIC_MOVES_MAX } from "./traffic-plan.ts";

/** Maximum number of concurrent transfers off draining nodes. */
export const DRAIN_MOVES_MAX = 2048;
/** Time between two rounds of the balancer. */
const BALANCE_INTERVAL_MS = 1000;
/** Maximum number of concurrent transfers for balancing. */
const BALANCE_MOVES_MAX = 256;
/** Balancing pauses for this long after a node joins or leaves, so that a restart does not move streams twice. */
const BALANCE_SETTLE_MS = 10_000;
/** Backoff for a node that failed to release a stream. It doubles with each further failure. */
const BALANCE_BACKOFF_MS_MIN = 30_000;
const BALANCE_BACKOFF_MS_MAX = 10 * 60_000;
/** A stream that was moved for its traffic is not moved for it again this soon, unless the nodes or their slots change. */
const TRAFFIC_COOLDOWN_MS = 5 * 60_000;
/** The same after any other transfer of a busy stream, so that an operator's move is not undone at once. A topic's spread waits as long. */
const TRANSFER_COOLDOWN_MS = 30_000;

export interface BalancerOptions {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  /** Whether this node holds the lease and is serving. */
  readonly isAllowed: () => boolean;
  readonly liveness: OwnerLiveness;
  /** Returns a live node's current traffic report, or null if it has none. */
  readonly trafficOf: (name: RegistrationName) => TrafficReport | null;
  readonly onFatal: (error: unknown) => void;
}

/** Transfers that this node has started as the lease holder, by reason. */
export type BalanceStats = Record<"traffic" | "count" | "drain", number>;

interface Backoff {
  readonly untilMs: number;
  readonly lengthMs: number;
}

/** What one round plans with. */
interface Situation {
  readonly nodes: readonly BalanceNode[];
  readonly traffic: ClusterTraffic;
  /** The node id of each segment that is left alone because of a split or merge, by stream id. */
  readonly reshaping: ReadonlyMap<number, number>;
  readonly spreadOf: SpreadLookup;
}

export class Balancer {
  readonly loop: BackgroundLoop;
  readonly stats: BalanceStats = { traffic: 0, count: 0, drain: 0 };
  readonly #options: BalancerOptions;
  /** Backoffs of the nodes that failed to release streams, by node id. Times are monotonic. */
  readonly #backoffs = new Map<number, Backoff>();
  readonly #history = new TrafficHistory();
  /** Until when each topic is not spread because it has just changed, by topic id. Times are monotonic. */
  readonly #topicCooldowns = new Map<number, number>();
  /** Checking the spread reads every partition, so it is done only with each traffic sample, after a pause, and until nothing moves. */
  #isSpreadDue = false;
  /** Whether the nodes or their slots have changed since all topics were last spread. */
  #hasNewNodes = false;
  readonly #picker: StreamPicker;
  /** The serving nodes as last seen, and the monotonic time at which that set last changed. */
  #members = "";
  #membersSinceMs = 0;
  /** Whether a segment was split or merged since the last round. Its children are then placed without waiting for a sample. */
  #hasReshaped = false;

  constructor(options: BalancerOptions) {
    this.#options = options;
    const { clock, log: logger, metadata, isAllowed, onFatal } = options;
    this.#picker = new StreamPicker({ clock, metadata, isAllowed, ownerIdOf: (streamId) => this.#ownerIdOf(streamId) });
    this.loop = new BackgroundLoop({
      name: "balance",
      task: "balancing streams",
      intervalMs: BALANCE_INTERVAL_MS,
      clock,
      logger,
      round: () => this.#round(),
      onFatal,
    });
    metadata.onApplied((commands, outcomes, proposer) => this.#noteApplied(commands, outcomes, proposer));
  }

  #noteApplied(commands: readonly Command[], outcomes: readonly Outcome[], { nodeId }: RegistrationName): void {
    for (const [at, command] of commands.entries()) {
      if (outcomes[at]?.applied !== true) continue;
      if (command.type === "start_transfer") this.#noteTransfer(command.streamId);
      else if (command.type === "reshape") this.#hasReshaped = true;
      else if (command.type === "resize") this.#noteNewNodes();
      else if (command.type === "release_stream" || command.type === "hand_over_stream" || command.type === "register")
        this.#backoffs.delete(nodeId);
      // Only a cancellation by the owner counts as a failure. Any node may finish the transfer of an unowned stream.
      else if (command.type === "finish_transfer" && this.#ownerIdOf(command.streamId) === nodeId) this.#backOff(nodeId);
    }
  }

  #noteTransfer(streamId: number): void {
    const { clock, metadata } = this.#options;
    const untilMs = clock.monotonicMs() + TRANSFER_COOLDOWN_MS;
    if (this.#history.lists(streamId)) this.#history.startCooldown(streamId, untilMs);
    const topicId = metadata.view.streamById(streamId)?.segment?.topicId;
    if (topicId !== undefined) this.#topicCooldowns.set(topicId, untilMs);
  }

  #noteNewNodes(): void {
    this.#history.endCooldowns();
    this.#topicCooldowns.clear();
    this.#picker.forgetPicks();
    this.#hasNewNodes = true;
  }

  /** Transfers that fail together count as one failure. */
  #backOff(nodeId: number): void {
    const nowMs = this.#options.clock.monotonicMs();
    const before = this.#backoffs.get(nodeId);
    if (before !== undefined && nowMs < before.untilMs) return;
    const lengthMs = before === undefined ? BALANCE_BACKOFF_MS_MIN : Math.min(before.lengthMs * 2, BALANCE_BACKOFF_MS_MAX);
    this.#backoffs.set(nodeId, { untilMs: nowMs + lengthMs, lengthMs });
  }

  async #round(): Promise<void> {
    if (!(await this.#move())) this.#picker.endScan();
  }

  /** Returns whether more streams may need to move. */
  async #move(): Promise<boolean> {
    const { isAllowed, metadata, clock } = this.#options;
    // Do not balance during a GC hold. A backup uses the database as of its start, so a moved stream would revert to its previous owner.
    const mayBalance = this.#checkMembersStable() && !isGcHeld(metadata);
    // Every node samples, so that a new lease holder can plan at once.
    const sample = this.#sample();
    const hasNews = this.#history.record(sample, clock.monotonicMs()) || this.#hasReshaped;
    this.#hasReshaped = false;
    for (const [topicId, untilMs] of this.#topicCooldowns) if (untilMs <= clock.monotonicMs()) this.#topicCooldowns.delete(topicId);
    this.#isSpreadDue ||= hasNews || !mayBalance;
    if (!isAllowed() || !metadata.isDatabaseClockSteady) return false;
    const { pending, stale } = this.#transfers();
    await this.#propose(stale);
    const bounds: BalanceBounds = {
      drainMax: Math.max(0, DRAIN_MOVES_MAX - pending.length),
      moveMax: mayBalance ? Math.max(0, BALANCE_MOVES_MAX - pending.length) : 0,
    };
    const nodes = this.#nodes(pending);
    if (nodes.length < 2) return false;
    const situation = this.#situation(nodes, [...this.#history.samples, sample]);
    if (this.#isSpreadDue && bounds.moveMax > 0) {
      this.#isSpreadDue = await this.#spreadTopics(situation, bounds.moveMax);
      if (this.#isSpreadDue) return true;
    }
    const mayMoveBusy = hasNews && this.#history.isComplete && bounds.moveMax >= TRAFFIC_MOVES_MAX;
    if (mayMoveBusy && (await this.#evenOutTraffic(situation))) return true;
    return this.#evenOutCounts(situation, bounds);
  }

  #situation(nodes: readonly BalanceNode[], samples: readonly TrafficSample[]): Situation {
    const { view } = this.#options.metadata;
    const reshaping = new Map<number, number>();
    for (const streamId of reshapingSegments(view, samples)) {
      const nodeId = this.#placeOf(streamId);
      if (nodeId !== null) reshaping.set(streamId, nodeId);
    }
    const spreads = new Map<number, TopicSpread>();
    const spreadOf: SpreadLookup = (streamId) => {
      const segment = view.streamById(streamId)?.segment;
      if (segment === undefined || segment.seal !== null) return null;
      const spread = spreads.get(segment.topicId) ?? this.#spread(nodes, view.topics.byId(segment.topicId));
      spreads.set(segment.topicId, spread);
      return spread;
    };
    return { nodes, traffic: combineReports(creditSuccessors(view, samples), (streamId) => this.#placeOf(streamId)), reshaping, spreadOf };
  }

  #spread(nodes: readonly BalanceNode[], topic: TopicEntry | null): TopicSpread {
    const places = topic?.active.map((streamId) => [streamId, this.#placeOf(streamId)] as const) ?? [];
    return new TopicSpread(nodes, places, topic?.scaling === null ? topic.active : []);
  }

  /** Returns whether it moved any partition. While a topic splits or merges, its segments are left to the plan for traffic. */
  async #spreadTopics({ nodes, traffic, reshaping }: Situation, movesMax: number): Promise<boolean> {
    const { metadata, log } = this.#options;
    const { view } = metadata;
    const changing = new Set(reshaping.keys().map((streamId) => view.streamById(streamId)?.segment?.topicId));
    const topics = Iterator.from(view.topics.all())
      .filter(({ active, status }) => active.length > 1 && status !== "deleting")
      .filter(({ topicId }) => !changing.has(topicId) && !this.#topicCooldowns.has(topicId))
      .map((topic) => this.#spread(nodes, topic));
    const { length: count } = await this.#start(planSpreadMoves(topics, traffic, movesMax, this.#hasNewNodes));
    this.#hasNewNodes &&= count > 0;
    if (count > 0) log.info("moving partitions to spread their topics", { count });
    this.stats.count += count;
    return count > 0;
  }

  #sample(): TrafficSample {
    const { metadata, trafficOf } = this.#options;
    const sample = new Map<number, TrafficReport>();
    for (const { name, state } of metadata.view.unendedRegistrations()) {
      const report = state === "live" ? trafficOf(name) : null;
      if (report !== null) sample.set(name.nodeId, report);
    }
    return sample;
  }

  /** Returns whether it moved any stream. */
  async #evenOutTraffic({ nodes, traffic, reshaping, spreadOf }: Situation): Promise<boolean> {
    const { metadata, clock, log } = this.#options;
    const nowMs = clock.monotonicMs();
    const mayMove = (streamId: number) =>
      metadata.view.streamById(streamId)?.transfer === null && !reshaping.has(streamId) && !this.#history.isCoolingDown(streamId, nowMs);
    const moves = planTrafficMoves(nodes, traffic, mayMove, spreadOf);
    for (const move of moves) log.info("moving a busy stream to even out traffic", { ...move });
    const started = await this.#start(moves);
    for (const { streamId } of started) this.#history.startCooldown(streamId, nowMs + TRAFFIC_COOLDOWN_MS);
    this.stats.traffic += started.length;
    return moves.length > 0;
  }

  /** Also drains nodes. Returns whether more streams may need to move. */
  async #evenOutCounts(situation: Situation, bounds: BalanceBounds): Promise<boolean> {
    const { nodes, traffic, reshaping, spreadOf } = situation;
    const isPinned = (streamId: number): boolean => traffic.busy.has(streamId) || reshaping.has(streamId);
    const moves = planCountMoves(nodes, bounds, this.#countLimits(situation, isPinned));
    if (moves.length === 0) return false;
    const draining = new Set(nodes.filter(({ slots }) => slots === 0).map(({ nodeId }) => nodeId));
    const found = await this.#picker.pick(moves, ({ streamId, fromNodeId, toNodeId }) => {
      if (draining.has(fromNodeId)) return true;
      if (isPinned(streamId) || spreadOf(streamId)?.allows(fromNodeId, toNodeId) === false) return false;
      spreadOf(streamId)?.move(streamId, fromNodeId, toNodeId);
      return true;
    });
    for (const move of moves) this.#options.log.info("moving streams to another node", { ...move });
    for (const { fromNodeId } of await this.#start(found)) this.stats[draining.has(fromNodeId) ? "drain" : "count"] += 1;
    return true;
  }

  /** Also rules out a pair of nodes if the source has nothing to give but partitions that must stay in their zone. */
  #countLimits({ nodes, traffic, reshaping, spreadOf }: Situation, isPinned: (streamId: number) => boolean): CountLimits {
    const limits = countLimitsOf(nodes, traffic, reshaping);
    const allows = (fromNodeId: number, toNodeId: number): boolean => {
      let movableCount = (nodes.find(({ nodeId }) => nodeId === fromNodeId)?.streamCount ?? 0) - limits.pinnedCount(fromNodeId);
      for (const { active } of this.#options.metadata.view.topics.all()) {
        const topic = active[1] === undefined ? null : spreadOf(active[1]);
        if (topic?.allows(fromNodeId, toNodeId) !== false) continue;
        for (const streamId of topic.on(fromNodeId)) if (!isPinned(streamId)) movableCount -= 1;
      }
      return movableCount > 0 && limits.allows(fromNodeId, toNodeId);
    };
    return { ...limits, allows };
  }

  /** True once the set of serving nodes has been stable for a while and no node is being recovered. */
  #checkMembersStable(): boolean {
    const { metadata, clock, liveness } = this.#options;
    const nowMs = clock.monotonicMs();
    let isRecovering = false;
    const serving: string[] = [];
    for (const { name, state } of metadata.view.unendedRegistrations()) {
      if (state === "live" && liveness.isServing(name)) serving.push(`${name.nodeId}@${name.nodeEpoch}`);
      if (state === "fenced") isRecovering = true;
    }
    const members = serving.sort().join(" ");
    if (members !== this.#members) {
      this.#members = members;
      this.#membersSinceMs = nowMs;
      this.#noteNewNodes();
    }
    return !isRecovering && nowMs - this.#membersSinceMs >= BALANCE_SETTLE_MS;
  }

  /** Returns the pending transfers, and commands to finish the stale ones that have no serving owner. */
  #transfers(): { readonly pending: readonly StreamEntry[]; readonly stale: readonly Command[] } {
    const { metadata, liveness } = this.#options;
    const { view } = metadata;
    const nowMs = metadata.databaseNowMs();
    const isServing = (owner: RegistrationEntry | undefined) => owner !== undefined && liveness.isServing(owner.name);
    const pending: StreamEntry[] = [];
    const stale: Command[] = [];
    for (const entry of view.transferringStreams()) {
      if (isTransferPending(view, entry, nowMs)) pending.push(entry);
      else if (!isServing(view.ownerOf(entry)?.owner)) stale.push({ type: "finish_transfer", streamId: entry.streamId });
    }
    return { pending, stale: stale.slice(0, TRANSFERS_PROPOSED_MAX) };
  }

  #nodes(pending: readonly StreamEntry[]): BalanceNode[] {
    const { metadata, liveness, clock } = this.#options;
    const { view } = metadata;
    const counts = new Map<number, number>();
    const add = (nodeId: number, by: number) => counts.set(nodeId, (counts.get(nodeId) ?? 0) + by);
    for (const [{ name, state }, count] of view.ownedCounts()) if (state === "live") add(name.nodeId, count);
    for (const entry of pending) {
      const owner = view.ownerOf(entry);
      if (owner !== null) add(owner.owner.name.nodeId, -1);
      if (entry.transfer !== null) add(entry.transfer.toNodeId, 1);
    }
    const nodes: BalanceNode[] = [];
    const slotsOf = effectiveSlots(view);
    for (const { nodeId } of view.nodes()) {
      const registration = view.currentRegistration(nodeId);
      if (registration === null || registration.state !== "live") continue;
      const isBackingOff = clock.monotonicMs() < (this.#backoffs.get(nodeId)?.untilMs ?? 0);
      const canGive = liveness.isServing(registration.name) && !isBackingOff;
      const canTake = liveness.takesStreams(registration.name);
      const listeners = LISTENER_KINDS.filter((kind) => registration.addresses[kind] !== null);
      const zone = liveness.zoneOf(registration.name);
      // An unreachable node still gets the streams that are created on it, and those that it recovers as it starts. So it is drained.
      const slots = liveness.isUnreachable(registration.name) ? 0 : slotsOf(nodeId);
      const memoryShortage = liveness.memoryShortageOf(registration.name);
      nodes.push({ nodeId, slots, zone, streamCount: counts.get(nodeId) ?? 0, listeners, canGive, canTake, memoryShortage });
    }
    return spareShortNodes(nodes);
  }

  /** Returns the id of the node that has the stream, or will have it after a pending transfer. */
  #placeOf(streamId: number): number | null {
    const { metadata } = this.#options;
    const entry = metadata.view.streamById(streamId);
    if (entry === null || entry.isDeleted) return null;
    const isMoving = entry.transfer !== null && isTransferPending(metadata.view, entry, metadata.databaseNowMs());
    return isMoving ? entry.transfer.toNodeId : this.#ownerIdOf(streamId);
  }

  #ownerIdOf(streamId: number): number | null {
    const { view } = this.#options.metadata;
    const entry = view.streamById(streamId);
    const ownership = entry === null ? null : view.ownerOf(entry);
    return ownership === null || ownership.recovering ? null : ownership.owner.name.nodeId;
  }

  /** Starts the transfers, and returns those that were accepted. */
  async #start<Planned extends SpreadMove>(moves: readonly Planned[]): Promise<Planned[]> {
    const deadlineMs = Math.ceil(this.#options.metadata.databaseNowMs() + TRANSFER_TIMEOUT_MS);
    const outcomes = await this.#propose(
      moves.map(({ streamId, toNodeId }) => ({ type: "start_transfer", streamId, toNodeId, deadlineMs })),
    );
    return moves.filter((_, at) => outcomes[at]?.applied === true);
  }

  /** Stops early if this node loses the lease, so there may be fewer outcomes than commands. */
  async #propose(commands: readonly Command[]): Promise<Outcome[]> {
    const { metadata, isAllowed } = this.#options;
    const outcomes: Outcome[] = [];
    for (let at = 0; at < commands.length && isAllowed(); at += TRANSFERS_PROPOSED_MAX) {
      const batch = commands.slice(at, at + TRANSFERS_PROPOSED_MAX);
      outcomes.push(...(await Promise.all(batch.map((command) => metadata.proposeUnderLease(command).outcome))));
    }
    return outcomes;
  }
}
