/** The requests that actors can send. Each is reported to the model before it is sent and after its response. */

import { PAGE_BYTES_DEFAULT } from "../../../src/domain/limits.ts";
import type { Loan } from "../../../src/lib/buffer-pool.ts";
import type { RetentionChange } from "../../../src/metadata/commands/retention.ts";
import type {
  AppendResult,
  CreateRequest,
  CreateResult,
  ListRequest,
  ListResult,
  ReadPage,
  StreamInfo,
  StreamService,
  WaitOutcome,
} from "../../../src/services/streams/stream-service.ts";
import { COMPACTED_STREAM } from "../actors/compaction/compacted-stream.ts";
import { KAFKA_STREAM } from "../actors/kafka/kafka-stage.ts";
import { OUTBOX_PREFIX } from "../actors/outbox/outbox-keeper.ts";
import { COPY_PREFIX } from "../checkers/copy-checker.ts";
import type { Batch } from "../model/batch.ts";
import { isCertain, type Model } from "../model/model.ts";
import { ERASED_PREFIX } from "../scenario/erasure-options.ts";
import { PAYLOAD_PREFIX } from "../scenario/payload-options.ts";
import { QUEUE_SOURCE } from "../scenario/queue-options.ts";
import { TOPIC_PREFIX } from "../scenario/topic-options.ts";
import type { World } from "../world/world.ts";
import type { Client, ClientResponse } from "./client.ts";
import { SharedAppends } from "./shared-appends.ts";

export interface AppendConditions {
  readonly matchTail: bigint | null;
  readonly streamSeq: string | null;
  readonly timeoutMs: number;
  /** Try a shared request first, unless there is a `streamSeq`. */
  readonly isShared: boolean;
}

const NO_CONDITIONS: AppendConditions = { matchTail: null, streamSeq: null, timeoutMs: 30_000, isShared: false };

export interface ReadBounds {
  readonly recordsMax: number;
  readonly bytesMax: number;
  readonly loan?: Loan | undefined;
}

const WHOLE_PAGES: ReadBounds = { recordsMax: 0, bytesMax: PAGE_BYTES_DEFAULT };

export class Requests {
  /** The streams that each process has served a page of. */
  readonly #readIds = new WeakMap<StreamService, Set<number>>();
  readonly #shared: SharedAppends;

  constructor(
    private readonly world: World,
    private readonly client: Client,
    private readonly model: Model,
  ) {
    this.#shared = new SharedAppends(world, client);
  }

  async create(request: CreateRequest, batch: Batch | null): Promise<ClientResponse<CreateResult>> {
    const { name } = request;
    const span = this.model.begin(name);
    if (request.isClosed) this.model.willClose(name);
    if (batch !== null) batch.inFlight += 1;
    const response = await this.client.ask(
      "create",
      { name, detail: detailOf(batch), sourceName: request.fork?.sourceName ?? null },
      (service) => this.model.noteAcknowledgement(span, service.create(request)),
    );
    if (batch !== null) noteResponse(batch, response);
    if (response.kind === "value") this.model.sawCreated(span, request, batch, response.value);
    else if (response.kind === "rejected") this.model.sawCreateRejected(span, request, response.error, batch);
    return response;
  }

  async append(batch: Batch, conditions: Partial<AppendConditions> = {}): Promise<ClientResponse<AppendResult>> {
    const { name, closes, producer } = batch.plan;
    const { matchTail, streamSeq, timeoutMs, isShared } = { ...NO_CONDITIONS, ...conditions };
    const span = this.model.begin(name);
    batch.inFlight += 1;
    if (batch.status === "rejected") batch.status = "open";
    const request = { name, records: batch.records(), close: closes, producer, matchTail, streamSeq, mimeType: null };
    const shared = isShared && streamSeq === null ? await this.#shared.append({ batch, matchTail, timeoutMs }) : null;
    const response =
      shared ??
      (await this.client.ask(
        "append",
        { name, detail: detailOf(batch) },
        (service) => this.model.noteAcknowledgement(span, service.append(request)),
        timeoutMs,
      ));
    noteResponse(batch, response);
    if (response.kind === "value") this.model.sawAppend(span, batch, response.value);
    else if (response.kind === "rejected") this.model.sawRejection(span, response.error, "append", batch);
    return response;
  }

  async read(
    name: string,
    from: number | "start" | "tail",
    bounds: ReadBounds = WHOLE_PAGES,
    timeoutMs = 30_000,
  ): Promise<ClientResponse<ReadPage>> {
    const span = this.model.begin(name);
    let readIds = new Set<number>();
    const response = await this.client.ask(
      "read",
      { name, detail: ` from ${from}` },
      (service) => {
        readIds = this.#readIds.get(service) ?? new Set();
        this.#readIds.set(service, readIds);
        return service.read({ name, from, ...bounds });
      },
      timeoutMs,
    );
    if (response.kind === "value") readIds.add(response.value.info.streamId);
    if (response.kind === "value") this.model.sawPage(span, response.value, typeof from === "number" ? from : null);
    else if (response.kind === "rejected") {
      this.model.sawRejection(span, response.error, "read", null);
      if (typeof from === "number") this.model.sawPositionRejected(span, response.error, from);
    }
    return response;
  }

  async head(name: string): Promise<ClientResponse<StreamInfo>> {
    const span = this.model.begin(name);
    const response = await this.client.ask("head", { name, detail: "" }, (service) => service.head(name));
    if (response.kind === "value") this.model.sawInfo(span, response.value, "head");
    else if (response.kind === "rejected") this.model.sawRejection(span, response.error, "head", null);
    return response;
  }

  async wait(name: string, streamId: number, offset: number, timeoutMs: number): Promise<ClientResponse<WaitOutcome>> {
    const span = this.model.begin(name);
    const watch = this.#watchTail(streamId, offset);
    const response = await this.client.ask(
      "wait",
      { name, detail: ` at ${offset}`, isSticky: true },
      async (service) => {
        const outcome = await service.wait(streamId, offset, timeoutMs, null);
        // Both protocols check this before reporting a timeout, because the stream may be moving to another node.
        if (outcome === "timeout") await service.head(name);
        // The protocols wait in the process that served the read. This wait may reach another process, which does not know the stream yet.
        const isNewToProcess = this.#readIds.get(service)?.has(streamId) !== true;
        return outcome === "deleted" && isNewToProcess ? "moved" : outcome;
      },
      timeoutMs + 30_000,
    );
    const passedMs = watch.end();
    if (response.kind === "value") this.model.sawWait(span, streamId, offset, response.value, passedMs, span.startMs + timeoutMs * 0.99);
    else if (response.kind === "rejected") this.model.sawRejection(span, response.error, "wait", null);
    return response;
  }

  async trim(name: string, offset: number): Promise<ClientResponse<{ readonly startOffset: number }>> {
    const span = this.model.begin(name);
    this.model.willTrim(name, offset);
    const response = await this.client.ask("trim", { name, detail: ` to ${offset}` }, (service) => service.trim(name, BigInt(offset)));
    if (response.kind === "value") this.model.sawTrim(span, offset, response.value.startOffset);
    else if (response.kind === "rejected") this.model.sawRejection(span, response.error, "trim", null);
    return response;
  }

  async setRetention(name: string, change: RetentionChange): Promise<void> {
    const span = this.model.begin(name);
    const subject = { name, detail: ` to ${JSON.stringify(change)}` };
    const response = await this.client.ask("set retention", subject, (service) => service.setRetention(name, change));
    if (response.kind === "rejected") this.model.sawRejection(span, response.error, "set retention", null);
  }

  async delete(name: string): Promise<ClientResponse<void>> {
    const span = this.model.begin(name);
    const response = await this.client.ask("delete", { name, detail: "" }, (service) => service.delete(name));
    if (response.kind === "value") this.model.sawRemoved(span);
    else if (response.kind === "rejected") this.model.sawRejection(span, response.error, "delete", null);
    return response;
  }

  /** Lists all streams, page by page. */
  async list(pageSize: number): Promise<void> {
    const span = this.model.begin("");
    const found = new Set<string>();
    let after: string | null = null;
    for (;;) {
      const request: ListRequest = { prefix: "", after, limit: pageSize };
      const response: ClientResponse<ListResult> = await this.client.ask("list", { name: "", detail: "" }, (service) =>
        service.list(request),
      );
      if (response.kind !== "value") return;
      for (const item of response.value.items) {
        this.world.check(after === null || item.name > after, () => `list: ${item.name} is listed after ${after}`);
        if (
          ![TOPIC_PREFIX, PAYLOAD_PREFIX, QUEUE_SOURCE, COMPACTED_STREAM, KAFKA_STREAM, OUTBOX_PREFIX, COPY_PREFIX, ERASED_PREFIX].some(
            (prefix) => item.name.startsWith(prefix),
          )
        )
          found.add(item.name);
        after = item.name;
      }
      if (!response.value.hasMore) break;
    }
    this.model.sawList(span, found);
  }

  /** Reads a stream from its start. Returns the last page, or null if a read failed. */
  async readWhole(name: string, timeoutMs?: number): Promise<ReadPage | null> {
    let from: number | "start" = "start";
    for (;;) {
      const response: ClientResponse<ReadPage> = await this.read(name, from, WHOLE_PAGES, timeoutMs);
      if (response.kind !== "value") return null;
      if (response.value.isUpToDate) return response.value;
      from = response.value.next;
    }
  }

  /** Records when the tail was first known to be beyond `offset`. */
  #watchTail(streamId: number, offset: number): { readonly end: () => number | null } {
    let passedMs: number | null = null;
    const unwatch = this.model.stream(streamId).onFloor((floor) => {
      if (floor.nextOffset > offset) passedMs ??= this.world.nowMs;
    });
    return {
      end: () => {
        unwatch();
        return passedMs;
      },
    };
  }
}

function noteResponse(batch: Batch, response: ClientResponse<unknown>): void {
  batch.inFlight -= 1;
  if (response.kind === "lost" || (response.kind === "rejected" && !isCertain(response.error))) batch.isOpen = true;
}

function detailOf(batch: Batch | null): string {
  if (batch === null) return "";
  const { batchId, count, producer, closes } = batch.plan;
  const stamp = producer === null ? "" : ` by ${producer.producerId} ${producer.producerEpoch}/${producer.seq}`;
  return ` #${batchId}x${count}${stamp}${closes ? " closes" : ""}`;
}
