/** A Kafka connection for tests that sends exactly the requests that it is given. Requests may be pipelined. */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import type { ApiName } from "../../../../src/api/kafka/wire/apis.ts";
import { FrameSplitter } from "../../../../src/api/kafka/wire/frame-splitter.ts";
import type { RequestBody, ResponseBody } from "../../../../src/api/kafka/wire/frames.ts";
import type { Decoded, Sparse } from "../../../../src/api/kafka/wire/schema.ts";
import { concatBytes } from "../../../../src/lib/bytes.ts";
import { decodeResponse, encodeRequest } from "./client-frames.ts";

const RESPONSE_BYTES_MAX = 256 * 1024 * 1024;

export class RawKafkaClient implements Disposable {
  /** Resolves when either side has closed the connection. */
  readonly closed: Promise<void>;
  readonly #splitter = new FrameSplitter(RESPONSE_BYTES_MAX);
  readonly #waiting: PromiseWithResolvers<Uint8Array>[] = [];
  #correlationId = 0;
  #failure: unknown;

  /** Connects to a loopback port. */
  static async connect(port: number, clientId: string | null = "raw-client"): Promise<RawKafkaClient> {
    const socket = connect({ host: "127.0.0.1", port, noDelay: true });
    await once(socket, "connect");
    return new RawKafkaClient(socket, clientId);
  }

  /** Takes a connected socket, which may use TLS. */
  constructor(
    private readonly socket: Socket,
    private readonly clientId: string | null = "raw-client",
  ) {
    socket.on("data", (chunk: Buffer) => {
      this.#splitter.push(chunk);
      this.#deliver();
    });
    socket.on("error", (error) => {
      this.#failure = error;
    });
    this.closed = new Promise((resolve) => {
      socket.on("close", () => {
        this.#deliver();
        resolve();
      });
    });
  }

  /** Rejects if the connection closes before the response. Fields that are left out get their defaults. */
  async request<Api extends ApiName>(api: Api, version: number, body: Sparse<RequestBody<Api>>): Promise<Decoded<ResponseBody<Api>>> {
    return this.receive(api, version, this.send(api, version, body));
  }

  /** Reads the response to the oldest request that `send` has sent. */
  async receive<Api extends ApiName>(api: Api, version: number, correlationId: number): Promise<Decoded<ResponseBody<Api>>> {
    return decodeResponse({ api, version, correlationId }, await this.nextFrame());
  }

  /** Sends a request without awaiting a response, as for `acks=0`. Returns its correlation id. */
  send<Api extends ApiName>(api: Api, version: number, body: Sparse<RequestBody<Api>>): number {
    const correlationId = ++this.#correlationId;
    this.write(concatBytes(encodeRequest({ api, version, correlationId }, this.clientId, body)));
    return correlationId;
  }

  write(bytes: Uint8Array): void {
    this.socket.write(bytes);
  }

  /** The next frame from the server, without its size. */
  nextFrame(): Promise<Uint8Array> {
    const waiter = Promise.withResolvers<Uint8Array>();
    this.#waiting.push(waiter);
    this.#deliver();
    return waiter.promise;
  }

  [Symbol.dispose](): void {
    this.socket.destroy();
  }

  #deliver(): void {
    while (this.#waiting.length > 0) {
      try {
        const frame = this.#splitter.next();
        if (frame === null && !this.socket.destroyed) return;
        if (frame === null) throw new Error("the connection closed before the response", { cause: this.#failure });
        this.#waiting.shift()?.resolve(frame);
      } catch (error) {
        this.#waiting.shift()?.reject(error);
      }
    }
  }
}
