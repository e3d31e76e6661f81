/** Creates, changes, closes and deletes topics. Any node can, because each of these starts with one command that needs no owner. */

import type { RegistrationName } from "../../../domain/identity/registration.ts";
import { PROPOSAL_WAIT_MS } from "../../../domain/limits.ts";
import type { GrowthGate } from "../../../domain/memory/growth-gate.ts";
import { Semaphore } from "../../../lib/async/semaphore.ts";
import { type Clock, sleep } from "../../../lib/clock.ts";
import { hasMediaTypeSyntax, isDefaultType, mimeOf, OCTET_STREAM } from "../../../lib/encoding/mime.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import type { Command, Outcome, StreamSettings } from "../../../metadata/commands/command.ts";
import { sameRetention } from "../../../metadata/commands/retention.ts";
import { isCompacted } from "../../../metadata/commands/stream-options.ts";
import type { Placement, Scaling } from "../../../metadata/commands/topic-commands.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import { awaitFinalExport } from "../../../metadata/log/final-export-wait.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { refreshView, requireCurrentView } from "../../../metadata/log/refresh-view.ts";
import { type TrafficReport, weightOf } from "../../../metadata/membership/heartbeat-traffic.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import { OTHER_SETTINGS_REMEDY } from "../../../wire/existing-stream.ts";
import { byName } from "../../../wire/setting.ts";
import { differingOptions, OPTION_SETTINGS, SCALING_SETTINGS } from "../../../wire/stream-settings.ts";
import { effectiveSlots } from "../../ownership/balance/balance-node.ts";
import { servesClientsOf } from "../../ownership/failover-plan.ts";
import type { OwnerLiveness } from "../../ownership/owner-liveness.ts";
import {
  type ChangeEffects,
  checkSettingsChange,
  erasingError,
  NO_EFFECTS,
  protectedError,
  type SettingsUpdate,
  settingsOfName,
} from "../../streams/protection.ts";
import type { StreamIdAllocator } from "../../streams/service/id-allocator.ts";
import type { SegmentChanges } from "../../streams/service/segment-changes.ts";
import { describeRetention, matchesType } from "../../streams/service/settings-match.ts";
import { requireSettings } from "../../streams/setting-gate.ts";
import { notFound } from "../../streams/stream-service.ts";
import { currentTopic, requireTopic } from "../find-topic.ts";
import type { TopicChange, TopicCreateRequest, TopicShape } from "../topic-service.ts";
import type { ViewWatch } from "../view-watch.ts";
import { type Candidate, placeSegments } from "./placement.ts";

export const DEFAULT_POLICY = byName(SCALING_SETTINGS, (setting) => setting.default) as Omit<Scaling, "minSegments" | "maxSegments">;

/** How long a close or delete waits for the owners. Long enough for one of them to fail over. */
const OWNERS_WAIT_MS = 20_000;
/** A small request can add a thousand segments, which count as memory in use only once it is applied. So further requests wait. */
const PROPOSED_SEGMENTS_MAX = 2048;
const SNAPSHOT_WAIT_MS_MAX = 2000;
const SNAPSHOT_POLL_MS = 10;

export interface TopicLifecycleDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly watch: ViewWatch;
  readonly ids: StreamIdAllocator;
  readonly growth: GrowthGate;
  readonly changes: SegmentChanges;
  readonly liveness: OwnerLiveness;
  readonly trafficOf: (name: RegistrationName) => TrafficReport | null;
  readonly stopping: AbortSignal;
}

export class TopicLifecycle {
  readonly #proposedSegments = new Semaphore(PROPOSED_SEGMENTS_MAX);

  constructor(private readonly deps: TopicLifecycleDeps) {}

  async create(request: TopicCreateRequest): Promise<{ readonly isNew: boolean; readonly topic: TopicEntry }> {
    const { metadata, watch, stopping } = this.deps;
    const { view } = metadata;
    const { name, contentType, retention = null, options, shape } = request;
    if (isCompacted(request) && !("partitions" in shape)) throw elasticNotCompacted();
    const mayBeRejected = view.topics.byName(name) !== null || view.streamByName(name) !== null || !this.deps.growth.isOpen;
    if (mayBeRejected) await refreshView(metadata);
    const isFree = await watch.until(() => view.topics.byName(name)?.status !== "deleting", OWNERS_WAIT_MS, stopping);
    if (!isFree) throw unavailable(`topic ${name} is still being deleted`);
    const count = "partitions" in shape ? shape.partitions : shape.minSegments;
    const scaling = "partitions" in shape ? null : { ...DEFAULT_POLICY, ...shape };
    if (view.topics.byName(name) === null && view.streamByName(name) === null && (scaling !== null || count > 1)) {
      if (options !== undefined) requireSettings(view, OPTION_SETTINGS, options);
      const outcome = await this.#addSegments(`topic ${name}`, count, (segments) => {
        const fields = { name, contentType, retention, scaling, segments };
        return this.#propose(
          options === undefined ? { type: "create_topic", ...fields } : { type: "create_topic_with_options", ...fields, options },
          name,
        );
      });
      const topic = outcome.applied ? view.topics.byId(outcome.details.topicId ?? 0) : null;
      if (topic !== null) return { isNew: true, topic };
    }
    const topic = view.topics.byName(name);
    if (topic !== null && topic.status !== "deleting") {
      const isRetyped = view.streamById(topic.active[0] ?? 0)?.isRetyped === true;
      return { isNew: false, topic: checkSettings(topic, request, isRetyped) };
    }
    if (view.streamByName(name) === null || (scaling === null && count === 1))
      throw unavailable(`${name} changed while it was being created`);
    const remedy = scaling === null ? OTHER_SETTINGS_REMEDY : "delete it, or choose another name";
    throw new PicoError("conflict", `${name} already exists as a plain stream; ${remedy}`, { hasOtherSettings: true });
  }

  async configure(name: string, change: TopicChange): Promise<TopicEntry> {
    const { scaling, partitions } = change;
    const { metadata } = this.deps;
    await refreshView(metadata);
    if (metadata.view.topics.byName(name) === null && partitions !== null) await this.#growStream(name, partitions);
    const topic = requireTopic(metadata.view, name);
    checkScaling(topic, scaling);
    checkSettingsChange(name, topic.settings, change);
    if (partitions !== null) await this.#grow(topic, partitions);
    const retention = (await this.setOptions(name, change)) === null ? change.retention : {};
    if (Object.keys(retention).length + Object.keys(scaling).length > 0) {
      const outcome = await this.#propose({ type: "configure_topic", topicId: topic.topicId, retention, scaling }, name);
      if (!outcome.applied) checkScaling(currentTopic(metadata.view, topic), scaling);
      if (!outcome.applied) throw unavailable(`topic ${name} cannot be changed now`);
    }
    return currentTopic(metadata.view, topic);
  }

  async reviewChange(name: string, change: SettingsUpdate): Promise<ChangeEffects> {
    const { metadata } = this.deps;
    await refreshView(metadata);
    requireSettings(metadata.view, OPTION_SETTINGS, change.options ?? {});
    const settings = settingsOfName(metadata.view, name);
    return settings === null ? NO_EFFECTS : checkSettingsChange(name, settings, change);
  }

  async setOptions(name: string, { options = {}, retention }: Pick<TopicChange, "options" | "retention">): Promise<StreamSettings | null> {
    if (Object.keys(options).length === 0) return null;
    await this.reviewChange(name, { options, retention });
    const outcome = await this.#propose({ type: "set_options", scopeId: this.#scopeOf(name).scopeId, options, retention }, name);
    if (outcome.applied) return this.#scopeOf(name).settings;
    if (outcome.code === "topic_state") throw elasticNotCompacted();
    if (outcome.code === "fork_source") {
      throw new PicoError("conflict", `stream ${name} is a fork or has forks, so it cannot be compacted; copy its records to a new stream`);
    }
    throw outcome.code === "unknown_stream" ? notFound(name) : unavailable(`${name} cannot be changed now`);
  }

  async setContentType(name: string, contentType: string): Promise<void> {
    const { metadata } = this.deps;
    await refreshView(metadata);
    const before = this.#scopeOf(name);
    if (isDefaultType(before.settings.contentType) && !isDefaultType(contentType)) {
      // Stricter than a create, because a mistake cannot be undone.
      if (!hasMediaTypeSyntax(contentType))
        throw invalid("contentType", `${JSON.stringify(contentType)} is not a media type; use one such as application/json or text/plain`);
      const outcome = await this.#propose({ type: "set_content_type", scopeId: before.scopeId, contentType }, name);
      if (!outcome.applied) throw outcome.code === "unknown_stream" ? notFound(name) : unavailable(`${name} cannot be changed now`);
    }
    // A concurrent request may have come first.
    const current = this.#scopeOf(name).settings.contentType;
    if (mimeOf(current) === mimeOf(contentType)) return;
    const problem = `${name} has the content type ${current}, and only ${OCTET_STREAM} can be changed`;
    throw new PicoError("conflict", `${problem}; copy the records to a new stream of type ${contentType}`, { contentType: current });
  }

  #scopeOf(name: string): { readonly scopeId: number; readonly settings: StreamSettings } {
    const { view } = this.deps.metadata;
    const found = view.topics.byName(name) ?? view.streamByName(name);
    if (found === null) throw notFound(name);
    return { scopeId: "topicId" in found ? found.topicId : found.streamId, settings: found.settings };
  }

  async #growStream(name: string, partitions: number): Promise<void> {
    const outcome = await this.#addSegments(`partitions to ${name}`, partitions - 1, (added) => this.deps.changes.grow(name, added));
    if (!outcome.applied) throw outcome.code === "gc_held" ? layoutHeld(name) : unavailable(`stream ${name} cannot get partitions now`);
  }

  async #grow(before: TopicEntry, partitions: number): Promise<void> {
    for (;;) {
      const { topicId, name, scaling, active, status } = currentTopic(this.deps.metadata.view, before);
      if (scaling !== null)
        throw invalid("partitions", `topic ${name} is elastic and has no partitions; change minSegments or maxSegments`);
      if (partitions < active.length)
        throw invalid("partitions", `topic ${name} has ${active.length} partitions, and cannot shrink to ${partitions}`);
      if (partitions === active.length) return;
      if (status !== "open") throw new PicoError("closed", `topic ${name} is closed and cannot grow`);
      const outcome = await this.#addSegments(`partitions to ${name}`, partitions - active.length, (added) =>
        this.#propose({ type: "grow_topic", topicId, fromCount: active.length, added }, name),
      );
      if (outcome.applied) return;
      if (outcome.code === "gc_held") throw layoutHeld(name);
      if (outcome.code !== "layout" && outcome.code !== "topic_state") throw unavailable(`topic ${name} cannot grow now`);
    }
  }

  async close(name: string): Promise<TopicEntry> {
    const { view } = this.deps.metadata;
    const topic = await this.#mark(name, "close", (topicId) => view.topics.byId(topicId)?.status !== "closing");
    return currentTopic(view, topic);
  }

  async delete(name: string): Promise<void> {
    const { clock, metadata } = this.deps;
    const topic = await this.#mark(name, "delete", (topicId) => metadata.view.topics.byName(name)?.topicId !== topicId);
    await awaitFinalExport(metadata, clock, topic.topicId);
  }

  async #mark(name: string, mark: "close" | "delete", isDone: (topicId: number) => boolean): Promise<TopicEntry> {
    const { metadata, watch, stopping } = this.deps;
    // In an outdated view, an earlier topic of this name may already be closed or on its way out, and nothing would be proposed.
    await requireCurrentView(metadata);
    const topic = metadata.view.topics.byName(name) ?? requireTopic(metadata.view, name);
    const { topicId, status } = topic;
    if (status === "open" || (mark === "delete" && status !== "deleting")) {
      const outcome = await this.#propose({ type: "mark_topic", topicId, mark }, name);
      if (!outcome.applied && outcome.code === "protected") throw protectedError(name, "be deleted");
      if (!outcome.applied && outcome.code === "erasing") throw erasingError(name);
      if (!outcome.applied) throw outcome.code === "unknown_stream" ? notFound(name) : unavailable(`topic ${name} cannot be changed now`);
    }
    if (await watch.until(() => isDone(topicId), OWNERS_WAIT_MS, stopping)) return topic;
    throw new PicoError(
      "unknown_outcome",
      `the ${mark} of topic ${name} has begun, and will complete once the owners of all its segments respond`,
    );
  }

  #propose(command: Command, name: string): Promise<Outcome> {
    return awaitOutcome(this.deps.clock, this.deps.metadata.propose(command), name);
  }

  /** Waits for its turn, checks that the nodes have room, and calls `propose` with the places of `count` new segments. */
  async #addSegments(what: string, count: number, propose: (segments: Placement[]) => Promise<Outcome>): Promise<Outcome> {
    const { clock, growth } = this.deps;
    const timeout = new AbortController();
    const timer = clock.schedule(PROPOSAL_WAIT_MS, () => timeout.abort());
    const hasTurn = await this.#proposedSegments.acquire(timeout.signal, count);
    timer.cancel();
    if (!hasTurn) throw unavailable(`cannot add ${what} now, because many other partitions are being created`);
    try {
      await this.#awaitSnapshot();
      growth.check(what);
      return await propose(await this.#place(count));
    } finally {
      this.#proposedSegments.release(count);
    }
  }

  /** Otherwise each snapshot of a burst would be larger than the last. The wait is bounded, so that failing snapshots stop no create. */
  async #awaitSnapshot(): Promise<void> {
    const { clock, metadata } = this.deps;
    const untilMs = clock.monotonicMs() + SNAPSHOT_WAIT_MS_MAX;
    while (metadata.isSnapshotBehind && clock.monotonicMs() < untilMs) await sleep(clock, SNAPSHOT_POLL_MS);
  }

  /** Uses only the nodes that are least short of memory. This node takes the segments if no node takes streams. */
  async #place(count: number): Promise<Placement[]> {
    const { clock, metadata, ids, liveness, trafficOf } = this.deps;
    await ids.whenStocked(clock);
    const { view, registration } = metadata;
    const self = registration === null ? null : view.registration(registration);
    if (self === null) throw unavailable("this node is starting");
    const counts = view.ownedCounts();
    const slotsOf = effectiveSlots(view);
    const candidates: Candidate[] = [];
    for (const other of view.unendedRegistrations()) {
      const { name, state } = other;
      const slots = slotsOf(name.nodeId);
      if (state !== "live" || slots === 0 || !liveness.takesStreams(name) || !servesClientsOf(self, other)) continue;
      const traffic = trafficOf(name);
      candidates.push({
        name,
        slots,
        zone: liveness.zoneOf(name),
        traffic: traffic === null ? 0 : weightOf(traffic),
        streamCount: counts.get(other) ?? 0,
      });
    }
    const leastShortage = Math.min(...candidates.map(({ name }) => liveness.memoryShortageOf(name)));
    const preferred = candidates.filter(({ name }) => liveness.memoryShortageOf(name) === leastShortage);
    const owners = placeSegments(preferred, count);
    return Array.from({ length: count }, (_, at) => ({ streamId: ids.take(), owner: owners[at] ?? self.name }));
  }
}

export function layoutHeld(name: string): PicoError {
  return unavailable(
    `the segments of ${name} cannot change while garbage collection is held for a backup (pico admin gc release ends that)`,
  );
}

function elasticNotCompacted(): PicoError {
  return invalid("compact", "an elastic topic cannot be compacted; use a topic with partitions");
}

function checkSettings(topic: TopicEntry, request: TopicCreateRequest, isRetyped: boolean): TopicEntry {
  const { contentType, retention, shape } = request;
  const { name, settings, scaling, active, status } = topic;
  const shown = describeShape(scaling ?? { partitions: active.length });
  const isSame =
    shown === describeShape(shape) &&
    matchesType(contentType, settings.contentType, isRetyped) &&
    sameRetention(retention, settings.retention);
  const options = differingOptions(request, settings);
  if (isSame && options.length === 0 && status === "open") return topic;
  const described = [
    shown,
    `content type ${settings.contentType}`,
    describeRetention(settings.retention),
    ...options,
    ...(status === "open" ? [] : ["closed"]),
  ];
  const problem = `topic ${name} already exists with different settings (${described.join(", ")})`;
  throw new PicoError("conflict", `${problem}; ${OTHER_SETTINGS_REMEDY}`, { hasOtherSettings: true });
}

function describeShape(shape: TopicShape): string {
  return "partitions" in shape ? `${shape.partitions} partitions` : `${shape.minSegments}..${shape.maxSegments} segments`;
}

function checkScaling({ name, scaling }: TopicEntry, change: Partial<Scaling>): void {
  const [member] = Object.keys(change);
  if (member === undefined) return;
  if (scaling === null) throw invalid(member, `${member} applies only to elastic topics, and ${name} is partitioned`);
  const { minSegments, maxSegments } = { ...scaling, ...change };
  if (minSegments > maxSegments)
    throw invalid("minSegments", `minSegments (${minSegments}) must not be above maxSegments (${maxSegments})`);
}

function invalid(what: string, message: string): PicoError {
  return new PicoError("bad_request", message, { what });
}
