/** One stream or topic of a benchmark. No request is retried, because a retry would hide a failure in the latency. */
import type { Fetch } from "../../client/core/environment.ts";
import { pathOf } from "../../client/core/stream/stream-path.ts";
import { durableStreamsError } from "../../client/durable-streams/errors.ts";
import { DurableStream } from "../../client/durable-streams/stream.ts";
import { deleteStream } from "../../client/http/delete-stream.ts";
import { Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import { PicoStream } from "../../client/pico/stream.ts";
import { PicoTopic } from "../../client/pico/topic.ts";
import { OFFSET_MAX } from "../../domain/limits.ts";
import type { NewRecord } from "../../engine/records/record.ts";
import { PicoError } from "../../lib/errors.ts";
import { toClientOptions } from "../connection/client-flags.ts";
import type { BenchSettings } from "./settings.ts";
import type { RecordSource, Wire } from "./wire.ts";

/** What the load needs from a stream. */
export interface LoadTarget {
  /** Whether the stream has acknowledged records that were not read yet. */
  readonly hasUnread: boolean;
  /** Appends one batch, and resolves on its acknowledgement with whether it was redirected. */
  append(signal: AbortSignal): Promise<boolean>;
  /** Reads the next page. */
  read(signal: AbortSignal): Promise<{ readonly records: number; readonly isUpToDate: boolean }>;
}

export interface BenchStreamDeps {
  readonly wire: Wire;
  readonly records: RecordSource;
}

interface RecordProducer {
  append(record: NewRecord): Promise<unknown>;
}

export class BenchStream implements LoadTarget {
  readonly name: string;
  readonly #settings: BenchSettings;
  readonly #deps: BenchStreamDeps;
  readonly #transport: Transport;
  readonly #path: string;
  /** The node that the last request went to. */
  #address: string | undefined;
  #producer: RecordProducer | null = null;
  #isCreated = false;
  #sentRecords = 0;
  #acknowledgedRecords = 0;
  #readRecords = 0;
  #position: string | null = null;

  constructor(name: string, settings: BenchSettings, deps: BenchStreamDeps) {
    const { client } = settings;
    this.name = name;
    this.#settings = settings;
    this.#deps = deps;
    this.#path = pathOf(name);
    const options = toClientOptions({ ...client, network: { ...client.network, fetch: this.#fetch } });
    this.#transport = new Transport(
      { ...options, retry: { attemptsMax: 1 } },
      client.protocol === "pico" ? picoError : durableStreamsError,
    );
  }

  /** Whether the server reported that this run created the stream. It can be true although `create` failed. */
  get isCreated(): boolean {
    return this.#isCreated;
  }

  get hasUnread(): boolean {
    return this.#readRecords < this.#acknowledgedRecords;
  }

  /** Throws if the stream already exists. */
  async create(): Promise<void> {
    const { client, shape } = this.#settings;
    const options = { contentType: this.#deps.wire.streamType };
    if (client.protocol === "ds") await new DurableStream(this.#transport, this.name, {}).create(options);
    else if (shape === null) await new PicoStream(this.#transport, this.name).create(options);
    else await new PicoTopic(this.#transport, this.name).create({ ...options, ...shape });
    if (this.#isCreated) return;
    throw new PicoError("bad_request", `${this.name} already exists, so it was left alone; run again, or use another --prefix`, {
      what: "stream name",
    });
  }

  async append(signal: AbortSignal): Promise<boolean> {
    const { batch, hasProducer } = this.#settings;
    const { wire, records } = this.#deps;
    const first = this.#sentRecords;
    this.#sentRecords += batch;
    let isRedirected = false;
    if (hasProducer) {
      this.#producer ??= this.#createProducer(signal);
      const producer = this.#producer;
      await Promise.all(records(first).map((record) => producer.append(record)));
    } else {
      ({ isRedirected } = await this.#transport.attempt({
        method: "POST",
        address: this.#address,
        path: this.#path,
        headers: wire.appendHeaders,
        body: wire.appendBody(first),
        isRepeatable: false,
        signal,
      }));
    }
    this.#acknowledgedRecords += batch;
    return isRedirected;
  }

  async read(signal: AbortSignal): Promise<{ readonly records: number; readonly isUpToDate: boolean }> {
    const { wire } = this.#deps;
    const path = this.#path + wire.readQuery(this.#position);
    const page = wire.countPage(await this.#transport.attempt({ method: "GET", address: this.#address, path, isRepeatable: true, signal }));
    this.#position = page.next;
    this.#readRecords += page.records;
    return page;
  }

  async delete(): Promise<void> {
    await deleteStream(this.#transport, this.#path, {});
  }

  /** The load aborts all its signals together, so that of the first append serves for the others. */
  #createProducer(signal: AbortSignal): RecordProducer {
    const { shape, batch, inFlight } = this.#settings;
    const options = {
      id: "bench",
      epoch: 0,
      batchRecordsMax: batch,
      // The appends in flight already bound the queue.
      queueRecordsMax: inFlight * batch,
      queueBytesMax: OFFSET_MAX,
      signal,
    };
    const handle = shape === null ? new PicoStream(this.#transport, this.name) : new PicoTopic(this.#transport, this.name);
    return handle.producer(options);
  }

  /**
   * Observes what the client does not report. A 201 shows that the stream is ours even if the client then rejects the response, as it
   * does for the wrong protocol. A request to another node is a redirect that the transport has checked, and later requests go
   * straight there. A topic has no single owner to remember.
   */
  readonly #fetch: Fetch = (url, init) => {
    const { client, shape } = this.#settings;
    if (shape === null && (this.#address === undefined || !url.startsWith(this.#address + this.#path))) {
      const { origin, pathname } = new URL(url);
      if (pathname.endsWith(this.#path)) this.#address = origin + pathname.slice(0, -this.#path.length);
    }
    const response = client.network.fetch(url, init);
    if (init.method !== "PUT") return response;
    return response.then((created) => {
      this.#isCreated ||= created.status === 201;
      return created;
    });
  };
}
