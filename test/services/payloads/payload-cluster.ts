/** Nodes with real Pico and Durable Streams listeners, on in-memory stores and a clock that only the test advances. */

import { createDurableStreamsListener } from "../../../src/api/http/durable-streams/listener.ts";
import { createPicoListener } from "../../../src/api/http/pico/listener.ts";
import type { HttpListener } from "../../../src/api/http/server/listener.ts";
import type { ClaimCheck } from "../../../src/domain/claim-check.ts";
import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import { AMPLE_BUDGETS } from "../../../src/domain/memory/memory-budgets.ts";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import { listAll } from "../../../src/io/storage/object-store.ts";
import { unavailable } from "../../../src/lib/errors.ts";
import { isKeyNote, parsePayloadKey } from "../../../src/metadata/state/payload-key.ts";
import { EXCLUSIVE_INCARNATION_LOCK } from "../../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../../src/node/core/node-core.ts";
import { OwnerDownError } from "../../../src/services/ownership/owner-down.ts";
import { MemoryDatabase, MemorySqlStore } from "../../metadata/memory-sql-store.ts";
import { coreSettings } from "../../support/core-settings.ts";
import { FaultyStore } from "../../support/faulty-store.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { startCore } from "../../support/memory-core.ts";
import { collectedLog } from "../../support/node-logs.ts";
import { registerAsVersion } from "../../support/older-version.ts";
import { digestOf } from "../../support/payload-bytes.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { testContext } from "../../support/test-listener.ts";

export const HOUR_MS = 3_600_000;

export interface Reserved {
  readonly ticket: string;
  readonly upload: { readonly url: string; readonly method: string; readonly headers: Record<string, string> };
  readonly expiresAt: string;
}

export interface JsonRecord {
  readonly key?: string;
  readonly body: string | null;
  readonly payload?: ClaimCheck;
}

/** Returns `403 invalid_ticket`, or only the status of a success. */
export async function outcomeOf(sent: Response | Promise<Response>): Promise<string> {
  const response = await sent;
  const text = await response.text();
  return response.ok ? String(response.status) : `${response.status} ${JSON.parse(text).error}`;
}

/** The requests of the protocol, as a program without a client library sends them. */
export class PayloadRequests {
  constructor(readonly url: string) {}

  async create(name: string, headers: Record<string, string> = {}): Promise<void> {
    const response = await fetch(this.url + name, { method: "PUT", headers });
    if (response.status !== 201) throw new Error(await response.text());
  }

  requestReservation(body: object): Promise<Response> {
    return fetch(`${this.url}/_sys/payloads`, { method: "POST", body: JSON.stringify(body) });
  }

  async reserve(stream: string, content: string): Promise<Reserved> {
    const { sizeBytes: size, sha256 } = digestOf(Buffer.from(content));
    const response = await this.requestReservation({ stream, size, sha256, contentType: "text/plain" });
    if (response.status !== 201) throw new Error(await response.text());
    return (await response.json()) as Reserved;
  }

  upload({ upload: { url, method, headers } }: Reserved, body: string): Promise<Response> {
    return fetch(url, { method, headers, body });
  }

  /** Reserves and uploads, and returns the ticket. */
  async prepare(stream: string, content: string): Promise<string> {
    const reserved = await this.reserve(stream, content);
    const response = await this.upload(reserved, content);
    if (!response.ok) throw new Error(await response.text());
    return reserved.ticket;
  }

  append(name: string, ticket: string, headers: Record<string, string> = {}): Promise<Response> {
    return fetch(this.url + name, { method: "POST", headers: { "pico-payload": ticket, ...headers } });
  }

  appendBatch(name: string, records: readonly object[], headers: Record<string, string> = {}): Promise<Response> {
    const all = { "content-type": "application/vnd.picomq.batch+json", ...headers };
    return fetch(this.url + name, { method: "POST", headers: all, body: JSON.stringify({ records }) });
  }

  /** Appends each content as a payload, which is also its key. */
  async store(name: string, ...contents: string[]): Promise<void> {
    for (const content of contents) {
      const response = await this.append(name, await this.prepare(name, content), { "pico-key": content });
      if (!response.ok) throw new Error(await response.text());
    }
  }

  async trim(path: string, seq: number): Promise<void> {
    const response = await fetch(this.url + path, { method: "POST", headers: { "pico-trim-seq": String(seq) } });
    if (!response.ok) throw new Error(await response.text());
  }

  async delete(name: string): Promise<void> {
    const response = await fetch(this.url + name, { method: "DELETE" });
    if (!response.ok) throw new Error(await response.text());
  }

  async records(path: string): Promise<JsonRecord[]> {
    const response = await fetch(this.url + path);
    if (!response.ok) throw new Error(await response.text());
    return (await response.json()) as JsonRecord[];
  }

  /** Downloads the payloads of a page's records. */
  async contents(path: string): Promise<string[]> {
    const urls = (await this.records(path)).flatMap(({ payload }) => payload?.url ?? []);
    return Promise.all(urls.map(async (url) => (await fetch(this.url + url)).text()));
  }
}

export class PayloadNode extends PayloadRequests {
  constructor(
    readonly core: NodeCore,
    url: string,
    readonly durableStreamsUrl: string,
  ) {
    super(url);
  }

  async fork(name: string, source: string, offset: number): Promise<void> {
    const settings = { contentType: null, ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [] };
    await this.core.streams.create({ name, ...settings, fork: { sourceName: source, offset, subOffset: 0 } });
  }
}

export class PayloadCluster {
  readonly clock = new ManualClock();
  readonly store = new FaultyStore(this.clock);
  /** Messages to these nodes fail. */
  readonly unreachable = new Set<number>();
  /** While it is true, every call of the database fails. */
  isDatabaseDown = false;
  /** Set these before a node starts. */
  log = collectedLog;
  budgets = AMPLE_BUDGETS;
  acceptsMissing = false;
  isRetentionPaused = false;
  readonly #database = new MemoryDatabase(this.clock);
  readonly #cores = new Map<number, NodeCore>();
  readonly #listeners: HttpListener[] = [];
  readonly #stopping = new AbortController();

  /** Starting an id again kills its node first. */
  async start(nodeId = 1, commandVersion?: number): Promise<PayloadNode> {
    const { clock, store } = this;
    this.#cores.get(nodeId)?.abandon();
    const sql = new MemorySqlStore(this.#database);
    sql.faultOf = () => (this.isDatabaseDown ? "refuse" : null);
    const core = await NodeCore.open({
      clock,
      random: new SeededRandom(this.#listeners.length + 1),
      log: this.log,
      sql,
      store,
      wal: new ObjectWal(store, "c"),
      settings: coreSettings({
        nodeId,
        budgets: this.budgets,
        acceptsMissing: this.acceptsMissing,
        isRetentionPaused: this.isRetentionPaused,
      }),
      secret: () => "the cluster's secret",
      incarnationLock: EXCLUSIVE_INCARNATION_LOCK,
      peers: { send: async ({ node }, message, signal) => this.#peer(node).peers.serve(message, signal) },
    });
    this.#cores.set(nodeId, core);
    if (commandVersion !== undefined) registerAsVersion(core.metadata, commandVersion);
    const { topics, payloads, queues, groups, files, subscriptions, router, holds, committed } = core;
    const context = {
      ...testContext(core.streams, this.#stopping.signal, { router, committed }),
      topics,
      payloads,
      queues,
      groups,
      files,
      subscriptions,
      holds,
    };
    const listeners = [createPicoListener(context), createDurableStreamsListener(context)];
    this.#listeners.push(...listeners);
    const [pico = "", durableStreams = ""] = listeners.map((listener) => listener.listen({ hostname: "127.0.0.1", port: 0 }).address);
    await startCore(clock, core, { pico, durableStreams, admin: null });
    await clock.advance(3000);
    return new PayloadNode(core, pico, durableStreams);
  }

  #peer(node: RegistrationName): NodeCore {
    const { nodeId } = node;
    const core = this.#cores.get(nodeId);
    if (core?.phase === "stopped") throw new OwnerDownError(`node ${nodeId} refuses connections`, node, "unreachable");
    if (core === undefined || this.unreachable.has(nodeId)) throw unavailable(`node ${nodeId} is unreachable`);
    return core;
  }

  /** Moves the wall clock, which is the database's too, and lets the nodes notice. */
  async skip(ms: number): Promise<void> {
    this.clock.stepWall(ms);
    await this.clock.advance(5000);
  }

  /** Advances time until the work, which waits for timers, is done. */
  async during<T>(work: Promise<T>): Promise<T> {
    let isOver = false;
    const over = work.finally(() => {
      isOver = true;
    });
    over.catch(() => {});
    while (!isOver) {
      await this.clock.advance(20);
      await Bun.sleep(1);
    }
    return over;
  }

  /** Leaves out the notes of record keys. */
  async payloadKeys(): Promise<string[]> {
    const keys = await Array.fromAsync(listAll(this.store.inner, "c/payloads/"), ({ key }) => key);
    return keys.filter((key) => !isKeyNote(parsePayloadKey("c", key)));
  }

  /** The contents of all payloads in the store, sorted. */
  async stored(): Promise<string[]> {
    const objects = await Promise.all((await this.payloadKeys()).map((key) => this.store.inner.read(key)));
    return objects.map((bytes) => new TextDecoder().decode(bytes ?? undefined)).sort();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stopping.abort();
    for (const core of this.#cores.values()) core.abandon();
    await Promise.all(this.#listeners.map((listener) => listener.stop(0)));
  }
}
