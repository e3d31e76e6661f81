/** The requests that actors send to topics, each through any node. Their responses are reported to the model. */
import { isPicoError } from "../../../src/lib/errors.ts";
import type { ReadPage } from "../../../src/services/streams/stream-service.ts";
import type { TopicChange, TopicPage, TopicService, TopicStart } from "../../../src/services/topics/topic-service.ts";
import type { TopicRead, TopicReadChecker } from "../checkers/topic-read-checker.ts";
import type { SegmentModel } from "../model/topics/segment-model.ts";
import type { TopicBatch } from "../model/topics/topic-batch.ts";
import type { TopicModel } from "../model/topics/topic-model.ts";
import type { TopicPlan } from "../scenario/topic-options.ts";
import type { World } from "../world/world.ts";
import type { Client, ClientResponse, Subject } from "./client.ts";
import type { ReadBounds } from "./requests.ts";

const CONTENT_TYPE = "application/json";
const NO_CHANGE: TopicChange = { retention: {}, scaling: {}, partitions: null };
/** Longer than a node waits for the owners of segments. */
const TIMEOUT_MS = 60_000;
/** How soon after a record is stored a waiting reader must wake, if nothing delays messages. */
const WAKE_MS_MAX = 2000;

export interface TopicReadOptions extends ReadBounds {
  /** If the page is empty, the node waits this long for more and reads again, as for a long poll. */
  readonly waitMs: number;
  readonly timeoutMs?: number;
}

export interface TopicRequestsDeps {
  readonly world: World;
  readonly client: Client;
  readonly model: TopicModel;
  readonly reads: TopicReadChecker;
  /** Whether no fault can delay the news of an append on its way to a waiting reader. */
  readonly areWaitsPrompt: boolean;
}

export class TopicRequests {
  constructor(private readonly deps: TopicRequestsDeps) {}

  async create({ name, shape, retention }: TopicPlan): Promise<void> {
    const request = { name, contentType: CONTENT_TYPE, retention: retention ?? undefined };
    const plain = { ...request, ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [], fork: null };
    if ("partitions" in shape && shape.partitions === 1)
      await this.deps.client.ask("topic create", { name, detail: " as a stream" }, (service) => service.create(plain));
    else await this.#ask("create", { name, detail: "" }, (topics) => topics.create({ ...request, shape }));
  }

  /** Sends one attempt. */
  async append(batch: TopicBatch, mayRedirect: boolean, timeoutMs = TIMEOUT_MS): Promise<ClientResponse<unknown>> {
    const { world, model } = this.deps;
    const { name, producer } = batch.plan;
    const stamp = producer === null ? "" : ` by ${producer.producerId} ${producer.producerEpoch}/${producer.seq}`;
    const subject = { name, detail: ` #${batch.batchId}x${batch.records.length}${stamp}` };
    const sentMs = world.nowMs;
    batch.effectiveAttempts += 1;
    const isPlain = batch.plan.partitionCount === 1 && model.history.current(name)?.segments.length === 1;
    const response = isPlain
      ? await this.#appendToStream(batch, subject, timeoutMs)
      : await this.#appendByKey(batch, subject, mayRedirect, timeoutMs);
    if (response.kind === "unreachable") model.sawNoEffect(batch);
    else if (response.kind === "rejected") model.sawRejected(batch, response.error);
    else if (response.kind === "value" && response.value !== null)
      model.sawAcknowledged(batch, model.history.topic(response.value), sentMs);
    return response;
  }

  /** Returns the topic's id. */
  async #appendByKey(batch: TopicBatch, subject: Subject, mayRedirect: boolean, timeoutMs: number): Promise<ClientResponse<number>> {
    const { name, producer, partitionCount } = batch.plan;
    const request = { name, producer, partitionCount, mimeType: null, listener: "pico", mayRedirect } as const;
    const response = await this.#ask("append", subject, (topics) => topics.append({ ...request, records: batch.toSend() }), timeoutMs);
    if (response.kind !== "value") return response;
    const result = response.value;
    if (result.kind === "elsewhere") return this.#appendByKey(batch, { ...subject, address: result.address }, false, timeoutMs);
    if (result.parts.length > 1) this.deps.world.trace.count("topic append to several segments");
    if (producer?.isSender) this.deps.model.sawSenderParts(batch, this.deps.model.history.topic(result.topic.topicId), result.parts);
    return { kind: "value", value: result.topic.topicId };
  }

  /** Returns the stream's id, or null if the name has changed hands during the request. */
  async #appendToStream(batch: TopicBatch, subject: Subject, timeoutMs: number): Promise<ClientResponse<number | null>> {
    const { client, model } = this.deps;
    const { name, producer } = batch.plan;
    const before = model.history.current(name);
    const request = { name, records: batch.toSend(), close: false, producer, matchTail: null, streamSeq: null, mimeType: null };
    const response = await client.ask("topic append", subject, (service) => service.append(request), timeoutMs);
    if (response.kind !== "value") return response;
    return { kind: "value", value: before !== null && before === model.history.current(name) ? before.topicId : null };
  }

  async read(name: string, from: TopicStart, latest: TopicRead["latest"], options: TopicReadOptions): Promise<ClientResponse<TopicPage>> {
    const { reads } = this.deps;
    const { recordsMax, bytesMax, waitMs, timeoutMs } = options;
    const request = { name, recordsMax, bytesMax, listener: "pico" } as const;
    let read = reads.begin(name, from, latest);
    const readAndWait = async (topics: TopicService): Promise<TopicPage> => {
      const page = await topics.read({ ...request, from: read.from });
      if (waitMs === 0 || page.records.length > 0 || page.isEnd) return page;
      reads.sawPage(read, page);
      await this.#wait(topics, page, waitMs);
      // A woken reader may share a page that was begun earlier, so it is held to the same tails as before.
      read = { ...read, from: { position: page.position } };
      return topics.read({ ...request, from: read.from, isWoken: true });
    };
    const response = await this.#ask("read", { name, detail: ` from ${JSON.stringify(from)}` }, readAndWait, timeoutMs);
    if (response.kind === "value") reads.sawPage(read, response.value);
    if (response.kind !== "rejected") return response;
    const { code, details, message } = response.error;
    if (code === "offset_gone") reads.sawGone(read, String(details.position));
    else if (code === "bad_request") reads.sawPositionRejected(read, message);
    return response;
  }

  async #wait(topics: TopicService, page: TopicPage, waitMs: number): Promise<void> {
    const { world, model, areWaitsPrompt } = this.deps;
    const dueMs = world.nowMs + waitMs * 0.99;
    let missed: SegmentModel | null = null;
    const look = world.scheduler.schedule(waitMs - WAKE_MS_MAX, "a topic wait is checked", () => {
      const passed = page.tails.find(({ streamId, from }) => (model.history.segment(streamId)?.tail ?? 0) > from);
      missed = passed === undefined ? null : model.history.segment(passed.streamId);
    });
    await topics.wait(page, "pico", waitMs, new AbortController().signal);
    look.cancel();
    world.trace.count(world.nowMs < dueMs ? "topic wait woken" : "topic wait timeout");
    const isChecked = areWaitsPrompt && waitMs > WAKE_MS_MAX && world.nowMs >= dueMs;
    world.check(!isChecked || missed === null, () => `a wait slept through an append to ${missed?.label}`);
  }

  /** Reads one segment like a stream, by default from its trim point. */
  async readSegment(segment: SegmentModel, bounds: ReadBounds, from: number | "start" = "start"): Promise<ClientResponse<ReadPage>> {
    const { world, client, model } = this.deps;
    const name = segment.streamName;
    const { tail, label } = segment;
    const response = await client.ask("segment read", { name, detail: "" }, (service) => service.read({ name, from, ...bounds }));
    if (response.kind !== "value" || response.value.info.streamId !== segment.streamId) return response;
    const { slices, info } = response.value;
    for (const { batch, from, to } of slices)
      for (const record of batch.records(from)) if (record.offset < to) model.sawRecord(segment, record);
    world.check(info.nextOffset >= tail, () => `read of ${label}: the tail is ${info.nextOffset}, but was ${tail}`);
    const hasEnded = segment.finalOffset === null ? segment.topic.status !== "open" : info.nextOffset === segment.finalOffset;
    world.check(!info.isClosed || hasEnded, () => `read of ${label}: closed at ${info.nextOffset}, but it has not ended there`);
    return response;
  }

  async trimSegment(segment: SegmentModel, offset: number): Promise<void> {
    const name = segment.streamName;
    await this.deps.client.ask("segment trim", { name, detail: ` to ${offset}` }, (service) => service.trim(name, BigInt(offset)));
  }

  /** Splits one segment or merges two. */
  async reshape(name: string, segments: readonly SegmentModel[], timeoutMs = TIMEOUT_MS): Promise<void> {
    const { world } = this.deps;
    const ids = segments.map(({ details }) => details.segmentId);
    const response = await this.#ask("reshape", { name, detail: ` of ${ids.join()}` }, (topics) => topics.reshape(name, ids), timeoutMs);
    for (const { topic, finalOffset, label } of response.kind === "value" ? segments : [])
      world.check(finalOffset !== null || topic.status === "removed", () => `the reshape of ${label} succeeded, but it is not sealed`);
  }

  /** The request goes to the owner if the name belongs to a plain stream. */
  async configure(name: string, change: Partial<TopicChange>): Promise<void> {
    const subject = { name, detail: ` to ${JSON.stringify(change)}` };
    await this.deps.client.ask("topic configure", subject, (_, topics) => topics.configure(name, { ...NO_CHANGE, ...change }));
  }

  async close(name: string): Promise<void> {
    const { world, model } = this.deps;
    const response = await this.#ask("close", { name, detail: "" }, (topics) => topics.close(name));
    if (response.kind !== "value") return;
    world.check(model.history.topic(response.value.topicId).closedMs !== null, () => `close of ${name} succeeded, but it is not closed`);
  }

  async delete(name: string): Promise<void> {
    const { world, model } = this.deps;
    const topic = model.history.current(name);
    const response = await this.#ask("delete", { name, detail: "" }, (topics) => topics.delete(name));
    if (response.kind !== "value" || topic === null) return;
    world.check(topic.status === "removed", () => `delete of ${name} succeeded, but topic ${topic.topicId} is ${topic.status}`);
  }

  /** Like the protocols, the node looks the name up again before it responds that there is no such topic. */
  #ask<T>(
    what: string,
    subject: Subject,
    operate: (topics: TopicService) => Promise<T>,
    timeoutMs = TIMEOUT_MS,
  ): Promise<ClientResponse<T>> {
    const { name } = subject;
    const serve = async (topics: TopicService): Promise<T> => {
      const topicId = topics.find(name)?.topicId;
      try {
        return await operate(topics);
      } catch (error) {
        if (!isPicoError(error, "not_found") || error.details.isPartial === true) throw error;
        const current = await topics.lookUp(name);
        if (current === null || current.topicId === topicId) throw error;
        return operate(topics);
      }
    };
    return this.deps.client.ask(`topic ${what}`, { ...subject, isUnrouted: true }, (_, topics) => serve(topics), timeoutMs);
  }
}
