/** A topic behind the client's `fetch`. It serves the layout by itself, and holds each append until the test responds. */
import { type ClientClock, type Fetch, PicoClient, type PicoTopic } from "../../../src/client/index.ts";
import { HASH_SPACE } from "../../../src/domain/key-hash.ts";
import { utf8Decoder } from "../../../src/lib/bytes.ts";
import { decodePicoBinaryBatch } from "../../support/pico-batches.ts";
import { InstantClock } from "../instant-clock.ts";

export const ENDPOINT = "http://endpoint.test";

export interface HeldAppend {
  readonly origin: string;
  readonly lane: string;
  /** `id/epoch/seq`. */
  readonly stamp: string;
  readonly partitions: string | null;
  readonly keys: readonly (string | null)[];
  readonly bodies: readonly string[];
  /** Responds with 200. */
  accept(options?: { readonly isDuplicate?: boolean }): void;
  /** Responds with 200, and lists these partitions as its parts. */
  acceptParts(partitions: readonly number[]): void;
  reject(status: number, code: string, headers?: Readonly<Record<string, string>>): void;
  /** Breaks the connection. */
  lose(): void;
}

export class ScriptedTopic {
  /** Every append so far, and those that await a response. */
  readonly appends: HeldAppend[] = [];
  readonly held: HeldAppend[] = [];
  readonly handle: PicoTopic;
  id = 1;
  /** Changing an address moves a segment, which does not change the version. */
  addresses: readonly (string | null)[] = [];
  #version = 0;
  #kind = "stream";

  /** The topic has one segment or partition for each address. */
  constructor(kind: "elastic" | "partitioned" | "stream", addresses: readonly (string | null)[], clock: ClientClock = new InstantClock()) {
    this.reshape(kind, addresses);
    const client = new PicoClient({ url: ENDPOINT, seams: { clock, fetch: this.#fetch, random: { fraction: () => 1 } } });
    this.handle = client.topic("/t");
  }

  reshape(kind: "elastic" | "partitioned" | "stream", addresses: readonly (string | null)[]): void {
    this.#version += 1;
    this.#kind = kind;
    this.addresses = addresses;
  }

  /** Lets the client run until it waits for a response. It uses no real timer or socket, so a few turns of the event loop suffice. */
  async settle(): Promise<void> {
    for (let turn = 0; turn < 3; turn++) await new Promise((resolve) => setImmediate(resolve));
  }

  /** Returns the oldest append that awaits a response. */
  async next(): Promise<HeldAppend> {
    await this.settle();
    const [append] = this.held;
    if (append === undefined) throw new Error("no append is in flight");
    return append;
  }

  /** Accepts appends until the client sends no more. */
  async acceptAll(): Promise<void> {
    for (await this.settle(); this.held.length > 0; await this.settle()) for (const append of [...this.held]) append.accept();
  }

  readonly #fetch: Fetch = async (url, { method, headers, body = new Uint8Array(), signal }) => {
    if (method === "GET") return Response.json(this.#layout());
    const { promise, resolve, reject } = Promise.withResolvers<Response>();
    signal.addEventListener("abort", () => reject(signal.reason));
    const records = decodePicoBinaryBatch(body);
    const end = (finish: () => void) => {
      this.held.splice(this.held.indexOf(append), 1);
      finish();
    };
    const append: HeldAppend = {
      origin: new URL(url).origin,
      lane: headers.get("pico-producer-id") ?? "",
      stamp: ["id", "epoch", "seq"].map((name) => headers.get(`pico-producer-${name}`)).join("/"),
      partitions: headers.get("pico-partitions"),
      keys: records.map(({ key }) => key && utf8Decoder.decode(key)),
      bodies: records.map((record) => utf8Decoder.decode(record.body ?? new Uint8Array())),
      accept: ({ isDuplicate = false } = {}) => {
        const version = this.#kind === "stream" ? {} : { "pico-topic-version": String(this.#version) };
        const start = isDuplicate ? {} : { "pico-start-seq": "0" };
        end(() => resolve(new Response(null, { headers: { ...version, ...start, "pico-next-seq": String(records.length) } })));
      },
      acceptParts: (partitions) => {
        const parts = partitions.map((segment) => ({ segment, start_seq: 0, next_seq: 1 }));
        end(() => resolve(Response.json(parts, { headers: { "pico-topic-version": String(this.#version) } })));
      },
      reject: (status, error, extra = {}) => end(() => resolve(Response.json({ error, message: error }, { status, headers: extra }))),
      lose: () => end(() => reject(new Error("connection reset"))),
    };
    this.appends.push(append);
    this.held.push(append);
    return promise;
  };

  #layout(): object {
    const bound = (index: number) => (this.#kind === "elastic" ? Math.floor((HASH_SPACE * index) / this.addresses.length) : null);
    const segments = this.addresses.map((address, id) => {
      const owner = this.addresses.indexOf(address);
      return { id, state: "active", lo: bound(id), hi: bound(id + 1), parents: [], children: [], owner, address };
    });
    return {
      name: "/t",
      id: this.id,
      kind: this.#kind,
      version: this.#version,
      segments,
      decisions: [],
    };
  }
}
