/** Creates, appends to, trims and deletes the streams and topics of queues, wherever they are. */
import type { NewRecord } from "../../engine/records/record.ts";
import type { ProducerStamp } from "../../engine/records/tail-state.ts";
import { assert } from "../../lib/assert.ts";
import { decodeClaimCheck, pathOfClaimCheck } from "../../lib/claim-check.ts";
import { isPicoError, unavailable } from "../../lib/errors.ts";
import { OCTET_STREAM } from "../../lib/mime.ts";
import { COMMAND_VERSION } from "../../metadata/commands/features.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../metadata/log/refresh-view.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { PayloadService, SentRecord } from "../payloads/payload-service.ts";
import type { Streams } from "../streams/service/streams.ts";
import type { AppendResult, PayloadTerms, StreamService } from "../streams/stream-service.ts";
import { notFound, STATE_STREAM } from "../streams/stream-service.ts";
import type { TopicService } from "../topics/topic-service.ts";
import { defineOwnerCall, type OwnerCall, type OwnerCallsDeps } from "./owner-calls.ts";
import { listenerOf, streamsOf } from "./source-reader.ts";

export interface StreamWriterDeps extends OwnerCallsDeps {
  readonly metadata: Metadata;
  readonly streams: Pick<StreamService, "create" | "append" | "head" | "trimWithoutPause"> & Pick<Streams, "inspect">;
  readonly topics: Pick<TopicService, "append" | "delete" | "changeStream">;
  readonly payloads: Pick<PayloadService, "locate" | "reserve" | "upload" | "check">;
}

export interface Sent {
  /** Of the first record. The others follow it if the source is a plain stream, or if all have the same key. */
  readonly offset: number;
  readonly timestampMs: number;
}

/** Sends one request in each epoch. */
interface Producer {
  readonly id: string;
  readonly epoch: number;
}

interface Append {
  readonly items: readonly { readonly record: NewRecord }[];
  readonly producer: Producer | null;
  readonly payloads: PayloadTerms | undefined;
}

export class StreamWriter {
  readonly #appendAtOwner: OwnerCall<Append, Sent | "partitioned">;
  readonly #trimAtOwner: OwnerCall<number, void>;
  readonly #epochAtOwner: OwnerCall<string, number>;

  constructor(private readonly deps: StreamWriterDeps) {
    this.#epochAtOwner = defineOwnerCall(deps, "producer epoch", async ({ name, streamId }, producerId: string) => {
      await deps.streams.head(name);
      const session = deps.streams.inspect(streamId);
      if (session === null) throw unavailable(`${name} is moving to another node`);
      return Number(session.producers.get(producerId)?.producerEpoch ?? 0);
    });
    this.#appendAtOwner = defineOwnerCall(deps, "queue append", (entry, append: Append) => this.#appendHere(entry, append));
    this.#trimAtOwner = defineOwnerCall(deps, "queue trim", ({ streamId }, offset: number) =>
      deps.streams.trimWithoutPause(streamId, offset),
    );
  }

  exists(name: string): boolean {
    return streamsOf(this.deps.metadata.view, name).length > 0;
  }

  /** Creates a plain stream, unless there is a stream or topic of this name. Returns its id if it is new. */
  async ensure(name: string, contentType: string = OCTET_STREAM): Promise<number | null> {
    if (this.exists(name)) return null;
    try {
      const { isNew, info } = await this.deps.streams.create({ ...STATE_STREAM, name, contentType, records: [] });
      return isNew ? info.streamId : null;
    } catch (error) {
      if (!isPicoError(error) || !this.exists(name)) throw error;
      return null;
    }
  }

  async append(name: string, records: readonly NewRecord[], producer: Producer | null = null, payloads?: PayloadTerms): Promise<Sent> {
    const { metadata, topics } = this.deps;
    if (!this.exists(name)) await requireCurrentView(metadata);
    const [first] = streamsOf(metadata.view, name);
    if (first === undefined) throw notFound(name);
    if (first.segment === undefined) {
      const done = await this.#appendAtOwner(first.streamId, { items: records.map((record) => ({ record })), producer, payloads });
      if (done !== null && done.result !== "partitioned") return done.result;
      if (done !== null) await requireCurrentView(metadata);
      return this.append(name, records, producer, payloads);
    }
    const listener = listenerOf(metadata.view, first.streamId);
    const request = { name, records, producer: stampOf(producer), partitionCount: null, mimeType: null, payloads, listener };
    const written = await topics.append({ ...request, mayRedirect: false });
    assert(written.kind === "stored" && written.parts[0] !== undefined, "an append that may not redirect stores a part");
    return sentOf(written.parts[0].result);
  }

  async #appendHere({ name, segment }: StreamEntry, { items, producer, payloads }: Append): Promise<Sent | "partitioned"> {
    if (segment !== undefined) return "partitioned";
    const records = items.map(({ record }) => record);
    const terms = { close: false, producer: stampOf(producer), matchTail: null, streamSeq: null, mimeType: null, payloads };
    return sentOf(await this.deps.streams.append({ name, records, ...terms }));
  }

  /** Appends records that were read from `source`. A payload belongs to its stream, so it is copied. Creates the stream if needed. */
  async appendCopies(name: string, source: string, records: readonly NewRecord[], producer: Producer | null): Promise<void> {
    const { metadata, payloads, stopping } = this.deps;
    await this.ensure(name, streamsOf(metadata.view, source)[0]?.settings.contentType);
    if (!records.some(({ isReference }) => isReference)) return void (await this.append(name, records, producer));
    const sent: SentRecord[] = [];
    for (const record of records) sent.push(await this.#withCopiedPayload(name, record));
    const checked = await payloads.check(sent, stopping);
    if (checked.payloads.error !== null) throw checked.payloads.error;
    await this.append(name, checked.records, producer, checked.payloads);
  }

  async #withCopiedPayload(name: string, { key, headers, body, isReference }: NewRecord): Promise<SentRecord> {
    const { payloads, stopping } = this.deps;
    if (isReference !== true || body === null) return { key, headers, body };
    const claim = decodeClaimCheck(body);
    const { size: sizeBytes, sha256, contentType } = claim;
    const stored = await payloads.locate(pathOfClaimCheck(claim)).catch((error: unknown) => {
      if (isPicoError(error, "not_found")) return null;
      throw error;
    });
    // The payload is gone for good, so the dead letter has only the text that described it.
    if (stored === null) return { key, headers, body };
    const { path, ticket } = await payloads.reserve({ name, sizeBytes, sha256, contentType });
    const done = new AbortController();
    try {
      const chunks = stored.open({ start: 0, end: sizeBytes }, AbortSignal.any([done.signal, stopping]));
      await payloads.upload({ path, ticket, sizeBytes, chunks });
    } finally {
      done.abort();
    }
    return { key, headers, body: null, ticket };
  }

  /** Returns the producer's last epoch in the stream, or 0 if it has none. Returns null if the stream is gone or its owner is too old to say. */
  async epochOf(entry: StreamEntry, producerId: string): Promise<number | null> {
    const owner = this.deps.metadata.view.ownerOf(entry)?.owner;
    if (owner !== undefined && owner.commandVersion < COMMAND_VERSION && owner.state === "live") return null;
    return (await this.#epochAtOwner(entry.streamId, producerId))?.result ?? null;
  }

  async trim(streamId: number, offset: number): Promise<void> {
    await this.#trimAtOwner(streamId, offset);
  }

  /** Does nothing if there is no stream or topic of this name. */
  async delete(name: string): Promise<void> {
    const { metadata, topics } = this.deps;
    const [first] = streamsOf(metadata.view, name);
    try {
      if (first !== undefined)
        await (first.segment === undefined ? topics.changeStream(first.streamId, { kind: "delete" }) : topics.delete(name));
    } catch (error) {
      if (!isPicoError(error) || this.exists(name)) throw error;
    }
  }
}

function stampOf(producer: Producer | null): ProducerStamp | null {
  return producer === null ? null : { producerId: producer.id, producerEpoch: BigInt(producer.epoch), seq: 0n };
}

function sentOf({ startOffset, nextOffset, timestampMs }: AppendResult): Sent {
  return { offset: startOffset ?? nextOffset, timestampMs: timestampMs ?? 0 };
}
