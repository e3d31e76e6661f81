/** Implements `TopicService` for one node, on top of its streams, the router and the command log. */

import type { RegistrationName } from "../../../domain/identity/registration.ts";
import type { GrowthGate } from "../../../domain/memory/growth-gate.ts";
import type { MemoryBudgets } from "../../../domain/memory/memory-budgets.ts";
import { AMPLE_BUDGETS } from "../../../domain/memory/memory-budgets.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { WorkPermits } from "../../../lib/async/work-permits.ts";
import type { BufferPool } from "../../../lib/buffer-pool.ts";
import type { Clock } from "../../../lib/clock.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { refreshView, requireCurrentView } from "../../../metadata/log/refresh-view.ts";
import type { TrafficReport } from "../../../metadata/membership/heartbeat-traffic.ts";
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import { segmentName, segmentNoun, type TopicEntry } from "../../../metadata/state/topic-entries.ts";
import type { TopicLayout } from "../../../wire/schemas/topic-layout.ts";
import { listenerOf } from "../../ownership/owner-listener.ts";
import type { OwnerLiveness } from "../../ownership/owner-liveness.ts";
import type { PeerChannel } from "../../ownership/peer-channel.ts";
import type { RequestHolds } from "../../ownership/request-holds.ts";
import type { ListenerKind, Router, RoutingMode } from "../../ownership/router.ts";
import type { StreamIdAllocator } from "../../streams/service/id-allocator.ts";
import type { TailSummary } from "../../streams/service/peek.ts";
import type { Streams } from "../../streams/service/streams.ts";
import type { PayloadScanPage, PayloadScanRequest } from "../../streams/stream-service.ts";
import { gone } from "../../streams/stream-service.ts";
import { requireTopic } from "../find-topic.ts";
import { TopicReader } from "../read/reader.ts";
import { findReadySegments } from "../read/ready-segments.ts";
import { TopicWaits } from "../read/waits.ts";
import { Dispatcher } from "../segments/dispatcher.ts";
import { LocalSegments } from "../segments/local-segments.ts";
import type { SegmentHotKey, StreamChange, TopicService } from "../topic-service.ts";
import { ViewWatch } from "../view-watch.ts";
import { TopicAppender } from "./appender.ts";
import { findHotKeys, HotKeyWatch } from "./hot-keys.ts";
import { findImportProducers } from "./import-producers.ts";
import { describeStream, describeTopic } from "./layout.ts";
import { TopicLifecycle } from "./lifecycle.ts";
import { reshapeByHand } from "./manual-reshape.ts";
import { SegmentWorker } from "./segment-worker.ts";

export interface TopicsDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly streams: Streams;
  readonly buffers: BufferPool;
  /** @default AMPLE_BUDGETS */
  readonly budgets?: MemoryBudgets | undefined;
  readonly ids: StreamIdAllocator;
  readonly growth: GrowthGate;
  readonly router: Router;
  readonly holds: Pick<RequestHolds, "begin">;
  readonly routing: RoutingMode;
  readonly liveness: OwnerLiveness;
  readonly trafficOf: (name: RegistrationName) => TrafficReport | null;
  readonly peers: PeerChannel;
  /** Resolves once the mirror has the command log up to this index. Undefined if there is no mirror. */
  readonly whenMirrored?: ((index: number) => Promise<void>) | undefined;
  /** Aborts when the node stops. */
  readonly stopping: AbortSignal;
  readonly onFatal: (error: unknown) => void;
}

export class Topics implements TopicService {
  /** Its loop must run while the node is serving. */
  readonly worker: SegmentWorker;
  readonly hotKeys: HotKeyWatch;
  /** Call before a graceful stop. See `TopicAppender.drain`. */
  readonly drain: () => Promise<void>;
  readonly create: TopicService["create"];
  readonly configure: TopicService["configure"];
  readonly setContentType: TopicService["setContentType"];
  readonly reviewChange: TopicService["reviewChange"];
  readonly setOptions: TopicService["setOptions"];
  readonly reshape: TopicService["reshape"];
  readonly close: TopicService["close"];
  readonly delete: TopicService["delete"];
  readonly append: TopicService["append"];
  readonly planAppend: TopicService["planAppend"];
  readonly read: TopicService["read"];
  readonly wait: TopicService["wait"];
  readonly findReady: TopicService["findReady"];
  readonly importsOf: TopicService["importsOf"];
  /** Reaches the owner of any stream, not only of a segment. */
  readonly dispatcher: Dispatcher;
  readonly #deps: TopicsDeps;

  constructor(deps: TopicsDeps) {
    const { clock, metadata, streams } = deps;
    const { view } = metadata;
    this.#deps = deps;
    const watch = new ViewWatch(metadata, clock);
    const grow = (name: string, partitions: number) => this.configure(name, { retention: {}, scaling: {}, partitions });
    const local = new LocalSegments({ ...deps, view, grow, hotKeyOf: (streamId) => this.hotKeys.hotKeyOf(streamId) });
    this.hotKeys = new HotKeyWatch({ ...deps, sampleOf: (streamId) => local.sampleOf(streamId) });
    const dispatcher = new Dispatcher({ ...deps, local, isInUse: (streamId) => streams.isNeeded(streamId) });
    this.dispatcher = dispatcher;
    const lifecycle = new TopicLifecycle({ ...deps, watch, changes: streams.segments });
    const appender = new TopicAppender({ ...deps, dispatcher });
    const { scarceBytes, pageReads } = deps.budgets ?? AMPLE_BUDGETS;
    const permits = scarceBytes === null ? null : new WorkPermits(clock, pageReads);
    const reader = new TopicReader({ ...deps, dispatcher, permits });
    const waits = new TopicWaits({ ...deps, view, watch, dispatcher });
    const cut = ({ streamId, segment }: SegmentEntry) => local.sampleOf(streamId).cut(segment);
    this.worker = new SegmentWorker({ ...deps, changes: streams.segments, hotKeys: this.hotKeys, cut, dispatcher });
    this.drain = () => appender.drain();
    this.create = (request) => lifecycle.create(request);
    this.configure = (name, change) => lifecycle.configure(name, change);
    this.setContentType = (name, contentType) => lifecycle.setContentType(name, contentType);
    this.reviewChange = (name, change) => lifecycle.reviewChange(name, change);
    this.setOptions = (name, change) => lifecycle.setOptions(name, change);
    this.reshape = (name, segmentIds) => reshapeByHand({ ...deps, watch }, name, segmentIds);
    this.close = (name) => lifecycle.close(name);
    this.delete = (name) => lifecycle.delete(name);
    this.append = (request) => appender.append(request);
    this.planAppend = (topic, records, listener) => appender.plan(topic, records, listener);
    this.read = (request) => reader.read(request);
    this.wait = (page, listener, timeoutMs, signal) => waits.wait(page, listener, timeoutMs, signal);
    this.findReady = (request) => findReadySegments({ clock, view, dispatcher, waits, permits }, request);
    this.importsOf = (name, listener) => findImportProducers({ clock, view, dispatcher }, name, listener);
  }

  /** Runs `Streams.peek` on the owners of any streams. Leaves out those for which it fails. */
  async peekTails(streamIds: readonly number[], listener: ListenerKind, withSizes = false): Promise<ReadonlyMap<number, TailSummary>> {
    const results = await this.dispatcher.send("peek", { parts: streamIds.map((streamId) => ({ streamId })), withSizes }, listener);
    return new Map(results.flatMap((result, at) => (result.kind === "done" ? [[streamIds[at] ?? 0, result.value]] : [])));
  }

  /** Runs `StreamService.scanPayloads` on the owner of any stream. */
  async scanPayloads(request: PayloadScanRequest): Promise<PayloadScanPage> {
    const { view } = this.#deps.metadata;
    const entry = view.streamById(request.streamId);
    const [result] = await this.dispatcher.send(
      "scanPayloads",
      { parts: [request] },
      listenerOf(this.#deps.metadata.view, request.streamId),
    );
    if (result?.kind === "done") return result.value;
    throw result?.kind === "failed"
      ? result.error
      : unavailable(`stream ${entry?.name ?? request.streamId} changed while it was being read`);
  }

  async changeStream(streamId: number, change: StreamChange): Promise<void> {
    const [result] = await this.dispatcher.send(
      "change",
      { parts: [{ streamId }], change },
      listenerOf(this.#deps.metadata.view, streamId),
    );
    if (result?.kind === "failed") throw result.error;
    if (result?.kind !== "done") throw unavailable("the stream was moved or changed by another request");
  }

  find(name: string): TopicEntry | null {
    return this.#deps.metadata.view.topics.byName(name);
  }

  findSegment(topicId: number, segmentId: number): SegmentEntry | null {
    return this.#deps.metadata.view.topics.segment(topicId, segmentId);
  }

  lookUp(name: string): MaybePromise<TopicEntry | null> {
    const { metadata } = this.#deps;
    const topic = this.find(name);
    if (topic === null ? metadata.view.streamByName(name) !== null : topic.status !== "deleting") return topic;
    return refreshView(metadata)?.then(() => this.find(name)) ?? topic;
  }

  async head(name: string): Promise<TopicEntry> {
    await refreshView(this.#deps.metadata);
    return requireTopic(this.#deps.metadata.view, name);
  }

  async describe(name: string, listener: ListenerKind, isActiveOnly: boolean): Promise<TopicLayout> {
    const { metadata, trafficOf, routing } = this.#deps;
    const { view } = metadata;
    await refreshView(metadata);
    const sources = { view, trafficOf, listener: routing === "redirect" ? listener : null };
    const stream = view.streamByName(name);
    if (stream?.isDeleted) throw gone(name);
    return stream === null ? describeTopic(sources, requireTopic(view, name), isActiveOnly) : describeStream(sources, stream);
  }

  hotKeysOf(topicId: number, listener: ListenerKind): Promise<readonly SegmentHotKey[]> {
    return findHotKeys({ ...this.#deps, view: this.#deps.metadata.view, dispatcher: this.dispatcher }, topicId, listener);
  }

  segment(name: string, segmentId: number): MaybePromise<SegmentEntry> {
    const { view } = this.#deps.metadata;
    const found = view.topics.segment(requireTopic(view, name).topicId, segmentId);
    if (found !== null) return found;
    // A segment that was removed stays so, but a higher id may just have been created on another node.
    const refresh = segmentId < requireTopic(view, name).nextSegmentId ? refreshView : requireCurrentView;
    return Promise.resolve(refresh(this.#deps.metadata)).then(() => {
      const topic = requireTopic(view, name);
      const entry = view.topics.segment(topic.topicId, segmentId);
      if (entry !== null) return entry;
      if (segmentId < topic.nextSegmentId)
        throw new PicoError(
          "gone",
          `${segmentName(topic, segmentId)} has been removed, as it had no records left; /_sys/topics${name} lists the others`,
        );
      const noun = segmentNoun(topic);
      throw new PicoError("not_found", `topic ${name} has no ${noun} ${segmentId}; its highest ${noun} is ${topic.nextSegmentId - 1}`);
    });
  }
}
