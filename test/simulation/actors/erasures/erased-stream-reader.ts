/** Asks for the records of erased streams in every way that returns records, and shows the responses to the checker. */
import type { StreamEntry } from "../../../../src/metadata/state/entries.ts";
import { payloadsPrefix } from "../../../../src/metadata/state/payload-key.ts";
import type { ReadPage, ReadRequest } from "../../../../src/services/streams/stream-service.ts";
import type { TopicStart } from "../../../../src/services/topics/topic-service.ts";
import type { Reading } from "../../checkers/erased-read-checker.ts";
import type { ClientResponse } from "../../clients/client.ts";
import { CLUSTER_ID } from "../../cluster/cluster.ts";
import { describeRecord, type MarkedRecord } from "../../model/erasures/erasure-model.ts";
import { ERASED_TOPIC } from "../../scenario/erasure-options.ts";
import { ErasureActor } from "./erasure-stage.ts";

/** Few sizes, so that readers often ask for a page that the node has kept. */
const PAGE_BYTES = [300, 5000, 1_000_000];
const LARGE_PAGE_BYTES = 1_000_000;
const WAIT_MS = 2000;
const MATCHES_MAX = 100;
const FAILED_READS_MAX = 20;

export class ErasedStreamReader extends ErasureActor {
  /** Where its live reads are, by stream id. */
  readonly #positions = new Map<number, number>();

  protected async act(): Promise<void> {
    const { createdNames } = this.shared;
    if (createdNames.length > 0) await this.prng.pick(this.#waysToRead(this.prng.pick(createdNames)))();
  }

  async readInEveryWay(name: string): Promise<void> {
    await Promise.all(this.#waysToRead(name).map((read) => read()));
  }

  /** Returns all of the records. Call it once the faults have ended. */
  async readWhole(name: string): Promise<MarkedRecord[]> {
    const { world } = this.stage;
    const records: MarkedRecord[] = [];
    for (const stream of this.streamsOf(name)) {
      let from: number | "start" = "start";
      for (let failures = 0; this.shared.log.state.streamById(stream.streamId) !== null; ) {
        const request: ReadRequest = { name: stream.name, from, recordsMax: 0, bytesMax: LARGE_PAGE_BYTES, isUncommitted: true };
        const reading = this.#begin("whole read", name);
        const response = await this.askOwner(reading.what, stream.name, ({ service }) => service.read(request));
        records.push(...this.#check(reading, stream, request, response));
        if (response.kind === "value" && response.value.isUpToDate) {
          this.#checkTail(name, stream, response.value);
          break;
        }
        from = response.kind === "value" ? response.value.next : "start";
        if (response.kind === "value") continue;
        world.check(++failures < FAILED_READS_MAX, () => `${stream.name} cannot be read, though all faults have ended`);
        await this.sleep(500);
      }
    }
    return records;
  }

  /** Returns whether the payload is there. */
  async download(record: MarkedRecord): Promise<boolean> {
    const { world } = this.stage;
    const { payloadPath } = record;
    if (payloadPath === null) return false;
    const isUnreadable = this.shared.model.isUnreadable(record, world.nowMs);
    const response = await this.askAnyNode("payload download", payloadPath, ({ payloads }) => payloads.locate(payloadPath));
    const isFound = response.kind === "value";
    // A skip of the database's clock lets a payload be deleted while a repeat of its upload is still on its way.
    const isRevived = this.shared.cluster.bucket.lateCreates.isUnforeseen(payloadsPrefix(CLUSTER_ID) + payloadPath, world.nowMs);
    world.check(
      !isFound || !isUnreadable || isRevived,
      () => `the payload of ${describeRecord(record)} can be downloaded, but is unreadable`,
    );
    if (isUnreadable && response.kind === "rejected") world.trace.count("erased payload not found");
    return isFound;
  }

  #waysToRead(name: string): (() => Promise<unknown>)[] {
    const stream = this.prng.pick(this.streamsOf(name));
    return [
      () => this.#readAtOwner(name, stream, false),
      () => this.#readAtOwner(name, stream, true),
      () => this.#readStore(name, stream),
      () => this.#follow(name, stream),
      () => this.#search(name),
      () => Promise.all(this.#pickPayloads(name).map((record) => this.download(record))),
      ...(name === ERASED_TOPIC ? [() => this.#readTopic()] : []),
    ];
  }

  async #readAtOwner(name: string, stream: StreamEntry, isUncommitted: boolean): Promise<void> {
    const request = { ...this.#drawRequest(name, stream), isUncommitted };
    const reading = this.#begin(isUncommitted ? "uncommitted read" : "committed read", name);
    this.#check(reading, stream, request, await this.askOwner(reading.what, stream.name, ({ service }) => service.read(request)));
  }

  /** Any node reads the data objects, even if another owns the stream. */
  async #readStore(name: string, stream: StreamEntry): Promise<void> {
    const request = this.#drawRequest(name, stream);
    const reading = this.#begin("read of the store", name);
    this.#check(reading, stream, request, await this.askAnyNode(reading.what, stream.name, ({ built }) => built.committed?.read(request)));
  }

  /** Its pages are short, so it often lags behind records that are then erased. */
  async #follow(name: string, stream: StreamEntry): Promise<void> {
    const { streamId } = stream;
    const from = Math.max(this.#positions.get(streamId) ?? 0, stream.startOffset);
    const request: ReadRequest = { name: stream.name, from, recordsMax: this.prng.between(1, 20), bytesMax: LARGE_PAGE_BYTES };
    const reading = this.#begin("live read", name);
    const response = await this.askOwner(reading.what, stream.name, async ({ service }) => {
      await service.wait(streamId, from, WAIT_MS, null);
      return service.read(request);
    });
    this.#check(reading, stream, request, response);
    if (response.kind === "value") this.#positions.set(streamId, response.value.next);
  }

  async #readTopic(): Promise<void> {
    const from = this.prng.pick<TopicStart>(["start", { sinceMs: this.#drawTimestampMs(ERASED_TOPIC) }]);
    const request = { name: ERASED_TOPIC, from, recordsMax: 0, bytesMax: this.prng.pick(PAGE_BYTES), listener: "pico" } as const;
    const reading = this.#begin("read of all segments", ERASED_TOPIC);
    const response = await this.askAnyNode(reading.what, ERASED_TOPIC, ({ topics }) => topics.read(request));
    if (response.kind !== "value") return;
    const lastOfKey = new Map<string, MarkedRecord>();
    for (const { segmentId, record } of response.value.records) {
      const marked = this.shared.reads.sawRecord(reading, segmentId, record);
      const isOvertaken = (marked.storedMs ?? 0) < (lastOfKey.get(marked.keyText)?.sentMs ?? 0);
      this.stage.world.check(!isOvertaken, () => `a read of the topic has ${describeRecord(marked)} after a later record of its key`);
      lastOfKey.set(marked.keyText, marked);
    }
  }

  async #search(name: string): Promise<void> {
    const terms = { text: "mark-", header: [], where: [] };
    const request = { terms, segmentId: undefined, sinceMs: null, untilMs: null, matchesMax: MATCHES_MAX, cursor: undefined };
    const reading = this.#begin("search", name);
    const response = await this.askAnyNode(reading.what, name, ({ search }) =>
      search.find(name, request, undefined, new AbortController().signal),
    );
    if (response.kind !== "value") return;
    for (const { segmentId = 0, record } of response.value.matches) this.shared.reads.sawRecord(reading, segmentId, record);
  }

  #pickPayloads(name: string): MarkedRecord[] {
    return this.shared.model.recordsOf(name).filter(({ payloadPath }) => payloadPath !== null && this.prng.chance(0.5));
  }

  #drawRequest(name: string, stream: StreamEntry): ReadRequest {
    const { prng } = this;
    const offset = stream.startOffset + prng.below(this.shared.model.recordsOf(name).length);
    const from = prng.pick<ReadRequest["from"]>(["start", "start", offset, { sinceMs: this.#drawTimestampMs(name) }]);
    return { name: stream.name, from, recordsMax: 0, bytesMax: prng.pick(PAGE_BYTES) };
  }

  #drawTimestampMs(name: string): number {
    const records = this.shared.model.recordsOf(name);
    return records[this.prng.below(records.length)]?.timestampMs ?? 0;
  }

  #begin(what: string, name: string): Reading {
    return { what, name, sentMs: this.stage.world.nowMs };
  }

  #check(reading: Reading, stream: StreamEntry, request: ReadRequest, response: ClientResponse<ReadPage | undefined>): MarkedRecord[] {
    if (response.kind !== "value" || response.value === undefined) return [];
    return this.shared.reads.sawPage(reading, stream.segment?.segmentId ?? 0, request, response.value);
  }

  /** An erased record keeps its offset, so no later record can get it. */
  #checkTail(name: string, { segment }: StreamEntry, { next }: ReadPage): void {
    for (const record of this.shared.model.recordsOf(name)) {
      const isBeyond = record.place?.segmentId === (segment?.segmentId ?? 0) && record.place.offset >= next;
      this.stage.world.check(!isBeyond, () => `${describeRecord(record)} is beyond the tail ${next}`);
    }
  }
}
