/** Implements `PayloadService` for one node, on top of the object store and the command log. */

import { encodeClaimCheck } from "../../domain/claim-check.ts";
import { BATCH_PAYLOADS_MAX } from "../../domain/limits.ts";
import { AMPLE_BUDGETS, type MemoryBudgets } from "../../domain/memory/memory-budgets.ts";
import type { NewRecord } from "../../engine/records/record.ts";
import type { DiskSpace, PlannedWrite } from "../../io/disk/disk-space.ts";
import { CLUSTER_SECRET_BYTES, type SqlStore } from "../../io/sql/sql-store.ts";
import { readChunks, wrongSize } from "../../io/storage/chunks.ts";
import type { ObjectStore, Presigner } from "../../io/storage/object-store.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import type { Clock } from "../../lib/clock.ts";
import { invalidBody, isPicoError, PicoError, unavailable } from "../../lib/errors.ts";
import { type Random, randomHex } from "../../lib/random.ts";
import { scopeExists } from "../../metadata/apply/payload.ts";
import { awaitOutcome } from "../../metadata/log/await-outcome.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { refreshView, requireCurrentView } from "../../metadata/log/refresh-view.ts";
import { isRetiredName } from "../../metadata/state/final-export.ts";
import {
  isKeyNote,
  type PayloadName,
  parsePayloadPath,
  payloadKey,
  payloadPath,
  payloadsPrefix,
} from "../../metadata/state/payload-key.ts";
import { periodAt, TICKET_VALID_MS } from "../../metadata/state/payload-scope.ts";
import { expiredTicket } from "../streams/sessions/payload-rule.ts";
import { gone, notFound } from "../streams/stream-service.ts";
import { KeyNoteWriter } from "./key-notes.ts";
import type {
  CheckedRecords,
  PayloadService,
  PayloadUpload,
  Reservation,
  ReserveRequest,
  SentRecord,
  StoredPayload,
} from "./payload-service.ts";
import { openTicket, signTicket, type Ticket, ticketKeyOf } from "./ticket.ts";
import { UploadCheck } from "./upload-check.ts";

const DOWNLOAD_URL_SECONDS = 300;
/** Uploads that one append looks up at a time. */
const CONCURRENT_CHECKS_MAX = 16;

export interface PayloadsDeps {
  readonly clusterId: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly metadata: Metadata;
  readonly sql: Pick<SqlStore, "clusterSecret">;
  readonly store: ObjectStore;
  readonly space: DiskSpace;
  /** @default AMPLE_BUDGETS */
  readonly budgets?: MemoryBudgets | undefined;
  /** The store's origin for clients, `node` to send all payloads through the nodes, or null for the origin that the node uses. */
  readonly endpoint: string | null;
}

/** Counts of this process, for operators. */
export interface PayloadStats {
  readonly reservedCount: number;
  readonly reservedBytes: number;
  /** Bytes that passed through this node. */
  readonly uploadedBytes: number;
  readonly downloadedBytes: number;
  readonly hashedBytes: number;
}

export class Payloads implements PayloadService {
  readonly #deps: PayloadsDeps;
  readonly #uploadCheck: UploadCheck;
  readonly #keyNotes: KeyNoteWriter;
  readonly #counts = { reservedCount: 0, reservedBytes: 0, uploadedBytes: 0, downloadedBytes: 0 };
  #ticketKey: Uint8Array | null = null;
  #transferCount = 0;

  constructor(deps: PayloadsDeps) {
    this.#deps = deps;
    this.#uploadCheck = new UploadCheck(deps.store);
    this.#keyNotes = new KeyNoteWriter(deps.clusterId, deps.store);
  }

  get keyPrefix(): string {
    return payloadsPrefix(this.#deps.clusterId);
  }

  get stats(): PayloadStats {
    return { ...this.#counts, hashedBytes: this.#uploadCheck.hashedBytes };
  }

  async reserve({ name, sizeBytes, sha256, contentType, recordKey = null }: ReserveRequest): Promise<Reservation> {
    const { clusterId, metadata, random, endpoint: origin } = this.#deps;
    const { objectBytesMax = Number.POSITIVE_INFINITY } = this.#deps.store;
    if (sizeBytes > objectBytesMax) {
      const message = `the payload has ${sizeBytes} bytes, but this cluster's object store takes at most ${objectBytesMax}; split it into several`;
      throw invalidBody(message);
    }
    const key = await this.#loadTicketKey();
    await refreshView(metadata);
    const scopeId = this.#scopeIdOf(name);
    this.#deps.space.check(writeOf(sizeBytes));
    const nowMs = Math.floor(metadata.databaseNowMs());
    const period = periodAt(nowMs);
    await this.#note(name, scopeId, period);
    if (recordKey !== null) await this.#keyNotes.write({ scopeId, period }, recordKey);
    const presigner = this.#presigner;
    const expiresAtMs = nowMs + TICKET_VALID_MS;
    const named: PayloadName = { scopeId, period, random: randomHex(random, 16), sha256 };
    const ticket: Ticket = { ...named, sizeBytes, contentType, expiresAtMs, isDirect: presigner !== undefined };
    const direct =
      (await presigner?.upload(payloadKey(clusterId, named), ticket, { validSeconds: TICKET_VALID_MS / 1000, origin })) ?? null;
    this.#counts.reservedCount += 1;
    this.#counts.reservedBytes += sizeBytes;
    return { ticket: signTicket(key, ticket), expiresAtMs, path: payloadPath(named), direct };
  }

  #scopeIdOf(name: string): number {
    const { view } = this.#deps.metadata;
    const topic = view.topics.byName(name);
    const stream = view.streamByName(name);
    const scopeId = topic?.topicId ?? stream?.streamId;
    if (scopeId === undefined || topic?.status === "deleting") throw notFound(name);
    if (stream?.isDeleted) throw gone(name);
    if (stream?.isClosed || topic?.status === "closed") throw new PicoError("closed", `${name} is closed and accepts no more records`);
    return scopeId;
  }

  async #note(name: string, scopeId: number, period: number): Promise<void> {
    const { clock, metadata } = this.#deps;
    const scope = metadata.view.payloadScope(scopeId);
    if (scope !== null && period < scope.closedBelow) {
      throw unavailable(`the database's clock has gone back to an hour in which ${name} accepts no more payloads`);
    }
    if (scope !== null && period <= scope.lastPeriod) return;
    const outcome = await awaitOutcome(clock, metadata.propose({ type: "note_payloads", scopeId, period }), name);
    if (!outcome.applied) throw outcome.code === "unknown_stream" ? notFound(name) : unavailable(`${name} cannot take payloads now`);
  }

  async upload({ path, ticket: text, sizeBytes, chunks }: PayloadUpload): Promise<void> {
    const { clusterId, store, space } = this.#deps;
    const ticket = openTicket(await this.#loadTicketKey(), text);
    if (payloadPath(ticket) !== path) {
      throw new PicoError("invalid_ticket", "the payload ticket belongs to another upload URL; use the URL and headers of one reservation");
    }
    if (this.#isExpired(ticket)) throw expiredTicket(ticket.expiresAtMs);
    if (sizeBytes !== null && sizeBytes !== ticket.sizeBytes) throw wrongSize(String(sizeBytes), ticket);
    const key = payloadKey(clusterId, ticket);
    const create = (onWritten: (bytes: number) => void) => store.createStreamed(key, this.#received(chunks, ticket, onWritten), ticket);
    const endTransfer = this.#beginTransfer();
    try {
      if ((await store.size(key)) === null && (await space.write(writeOf(ticket.sizeBytes), create)) === "created") return;
    } finally {
      endTransfer();
    }
    throw new PicoError("payload_exists", "the payload is already uploaded and cannot be replaced; append it with its ticket");
  }

  /** An upload that outlasts its ticket could never be appended, and might arrive after its period was swept. */
  async *#received(chunks: AsyncIterable<Uint8Array>, ticket: Ticket, onWritten: (bytes: number) => void): AsyncGenerator<Uint8Array> {
    for await (const chunk of chunks) {
      if (this.#isExpired(ticket)) throw expiredTicket(ticket.expiresAtMs);
      this.#counts.uploadedBytes += chunk.length;
      yield chunk;
      onWritten(chunk.length);
    }
  }

  async check(sent: readonly SentRecord[], signal: AbortSignal): Promise<CheckedRecords> {
    const count = sent.filter(({ ticket }) => ticket !== undefined).length;
    if (count > BATCH_PAYLOADS_MAX) {
      const message = `the batch has ${count} payloads, the limit is ${BATCH_PAYLOADS_MAX} per request; send fewer at a time`;
      throw invalidBody(message);
    }
    const key = await this.#loadTicketKey();
    const tickets = new Map<string, Ticket>();
    const keyed: { readonly ticket: Ticket; readonly recordKey: Uint8Array }[] = [];
    const records = sent.map((record): NewRecord => {
      if (record.ticket === undefined) return record;
      const ticket = openTicket(key, record.ticket);
      tickets.set(record.ticket, ticket);
      if (record.key !== null) keyed.push({ ticket, recordKey: record.key });
      const body = encodeClaimCheck(payloadPath(ticket), ticket.sizeBytes, ticket.sha256, ticket.contentType);
      return { key: record.key, headers: record.headers, body, isReference: true, eventTimeMs: record.eventTimeMs };
    });
    const errors = await mapConcurrently([...tickets.values()], CONCURRENT_CHECKS_MAX, (ticket) => this.#checkUpload(ticket, signal));
    const error = errors.find((each) => each !== null) ?? null;
    if (error === null)
      await mapConcurrently(keyed, CONCURRENT_CHECKS_MAX, ({ ticket, recordKey }) => this.#keyNotes.write(ticket, recordKey));
    const terms = [...tickets.values()].map(({ scopeId, period, expiresAtMs }) => ({ scopeId, period, expiresAtMs }));
    return { records, payloads: { tickets: terms, error } };
  }

  /** Returns why the payload cannot be appended, or null if it can. Rejects if the store fails. */
  async #checkUpload(ticket: Ticket, signal: AbortSignal): Promise<PicoError | null> {
    if (this.#isExpired(ticket)) return expiredTicket(ticket.expiresAtMs);
    try {
      await this.#uploadCheck.run(payloadKey(this.#deps.clusterId, ticket), ticket, signal);
      return null;
    } catch (error) {
      if (isPicoError(error, "payload_missing") || isPicoError(error, "payload_mismatch")) return error;
      throw error;
    }
  }

  async streamsOf(path: string): Promise<readonly string[]> {
    const { metadata } = this.#deps;
    const { view } = metadata;
    const scopeId = parsePayloadPath(path)?.scopeId;
    if (scopeId === undefined) return [];
    if (!scopeExists(view, scopeId)) await requireCurrentView(metadata);
    const own = view.topics.byId(scopeId) ?? view.streamById(scopeId);
    const forks = [...view.forksOf(scopeId)];
    for (const { streamId } of forks) forks.push(...view.forksOf(streamId));
    return [...(own === null ? [] : [own]), ...forks].map(({ name }) => name);
  }

  async presignDownload(path: string, contentType: string, fileName: string): Promise<string | null> {
    const { clusterId, endpoint: origin } = this.#deps;
    const presigner = this.#presigner;
    if (presigner === undefined) return null;
    return presigner.download(
      payloadKey(clusterId, await this.#nameOf(path)),
      contentType,
      { validSeconds: DOWNLOAD_URL_SECONDS, origin },
      fileName,
    );
  }

  async locate(path: string): Promise<StoredPayload> {
    const { clusterId, store, budgets = AMPLE_BUDGETS } = this.#deps;
    const name = await this.#nameOf(path);
    const key = payloadKey(clusterId, name);
    const found = this.#presigner === undefined ? { sizeBytes: await store.size(key), etag: undefined } : await store.digest(key);
    if (found === null || found.sizeBytes === null) throw noSuchPayload();
    const { sizeBytes, etag = `"${name.sha256}"` } = found;
    const reading = { chunkBytes: budgets.payloadChunkBytes, readsMax: 1 };
    return { sizeBytes, etag, open: (range, signal) => this.#stream(readChunks(store, key, range, reading), signal) };
  }

  async #nameOf(path: string): Promise<PayloadName> {
    const { metadata } = this.#deps;
    const name = parsePayloadPath(path);
    if (name === null || isKeyNote(name)) throw noSuchPayload();
    if (!scopeExists(metadata.view, name.scopeId)) await requireCurrentView(metadata);
    const scope = metadata.view.topics.byId(name.scopeId) ?? metadata.view.streamById(name.scopeId);
    if (scope === null || isRetiredName(scope.name)) throw noSuchPayload();
    return name;
  }

  #stream(chunks: AsyncGenerator<Uint8Array>, signal: AbortSignal): ReadableStream<Uint8Array> {
    const endTransfer = this.#beginTransfer();
    // The stream of a client that has already left may be neither read nor cancelled.
    if (signal.aborted) endTransfer();
    signal.addEventListener("abort", endTransfer, { once: true });
    const pull = async (controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
      try {
        const next = await chunks.next();
        if (next.done) {
          endTransfer();
          controller.close();
          return;
        }
        this.#counts.downloadedBytes += next.value.length;
        controller.enqueue(next.value);
      } catch (error) {
        endTransfer();
        controller.error(error);
      }
    };
    return new ReadableStream({ pull, cancel: endTransfer }, { highWaterMark: 0 });
  }

  /** Returns an idempotent function that ends the transfer. */
  #beginTransfer(): () => void {
    const { payloadTransfers } = this.#deps.budgets ?? AMPLE_BUDGETS;
    if (this.#transferCount >= payloadTransfers) {
      throw unavailable(`this node has reached its limit of ${payloadTransfers} payload uploads and downloads`);
    }
    this.#transferCount += 1;
    let isOver = false;
    return () => {
      if (!isOver) this.#transferCount -= 1;
      isOver = true;
    };
  }

  get #presigner(): Presigner | undefined {
    return this.#deps.endpoint === "node" ? undefined : this.#deps.store.presigner;
  }

  #isExpired({ expiresAtMs }: Ticket): boolean {
    return this.#deps.metadata.databaseNowMs() >= expiresAtMs;
  }

  async #loadTicketKey(): Promise<Uint8Array> {
    const { sql, random } = this.#deps;
    try {
      this.#ticketKey ??= ticketKeyOf(await sql.clusterSecret(randomHex(random, CLUSTER_SECRET_BYTES)));
      return this.#ticketKey;
    } catch (error) {
      if (!isPicoError(error)) throw error;
      throw unavailable("the key for payload tickets cannot be read from the database", { cause: error });
    }
  }
}

function writeOf(bytes: number): PlannedWrite {
  return { content: "objects", purpose: "data", bytes };
}

function noSuchPayload(): PicoError {
  return new PicoError("not_found", "there is no such payload; it is removed once its record is trimmed or its stream is deleted");
}
