/** One client's connection: splits its bytes into requests, runs them in order, and sends the responses in order. */
import { toKafkaError } from "../error-mapping.ts";
import type { Call, Handler, Handlers, KafkaContext } from "../handler.ts";
import { APIS, type ApiName } from "../wire/apis.ts";
import { FrameSplitter } from "../wire/frame-splitter.ts";
import { decodeRequest, encodeApiVersionsRefusal, encodeResponse, type KafkaRequest } from "../wire/frames.ts";
import type { ClientSocket, SocketEvents } from "./socket.ts";

const PIPELINE_DEPTH_MAX = 64;

interface Slot {
  readonly api: ApiName;
  allowsNext: boolean;
  /** Undefined until the request has finished, and null if it failed. */
  chunks?: Uint8Array[] | null;
}

export class Connection implements SocketEvents {
  readonly #splitter: FrameSplitter;
  readonly #ended = new AbortController();
  readonly #slots: Slot[] = [];
  readonly #unsent: Uint8Array[] = [];
  #next: KafkaRequest | null = null;
  #isClosed = false;

  constructor(
    private readonly socket: ClientSocket,
    private readonly context: KafkaContext,
    private readonly handlers: Handlers,
    private readonly onClosed: () => void,
  ) {
    this.#splitter = new FrameSplitter(context.settings.requestBytesMax);
  }

  onData(chunk: Uint8Array): void {
    this.#splitter.push(chunk);
    this.#advance();
  }

  onDrain(): void {
    this.#advance();
  }

  onClose(): void {
    this.#isClosed = true;
    this.#ended.abort();
    this.onClosed();
  }

  endWaits(): void {
    this.#ended.abort();
  }

  close(): void {
    this.socket.end();
    this.onClose();
  }

  #advance(): void {
    try {
      while (!this.#isClosed && this.#slots[0]?.chunks !== undefined) {
        const chunks = this.#slots.shift()?.chunks;
        if (chunks) this.#unsent.push(...chunks);
        else this.close();
        this.#flush();
      }
      this.#flush();
      while (!this.#isClosed && this.#startNext());
    } catch (error) {
      toKafkaError(this.context, error);
      this.close();
    }
  }

  #startNext(): boolean {
    while (this.#next === null) {
      const frame = this.#splitter.next();
      if (frame === null) return false;
      const request = decodeRequest(frame);
      if (request.api !== null && this.handlers[request.api] !== undefined) this.#next = request;
      else if (request.api === null && request.apiKey === APIS.ApiVersions.key) {
        this.#slots.push({ api: "ApiVersions", allowsNext: false, chunks: encodeApiVersionsRefusal(request.correlationId) });
        queueMicrotask(() => this.#advance());
      } else {
        this.close();
        return false;
      }
    }
    const request = this.#next;
    const last = this.#slots.at(-1);
    if (last !== undefined && (last.api !== request.api || !last.allowsNext || this.#slots.length >= PIPELINE_DEPTH_MAX)) return false;
    this.#next = null;
    const slot: Slot = { api: request.api, allowsNext: false };
    this.#slots.push(slot);
    void this.#run(request, slot);
    return true;
  }

  async #run(request: KafkaRequest, slot: Slot): Promise<void> {
    const startNext = () => {
      slot.allowsNext = true;
      queueMicrotask(() => this.#advance());
    };
    const call: Call = { grant: null, clientHost: this.socket.remoteAddress, signal: this.#ended.signal, startNext };
    try {
      const body = await (this.handlers[request.api] as Handler<ApiName>)(request, call);
      slot.chunks = body === null ? [] : encodeResponse<ApiName>(request, body);
    } catch (error) {
      toKafkaError(this.context, error);
      slot.chunks = null;
    }
    queueMicrotask(() => this.#advance());
  }

  #flush(): void {
    for (let chunk = this.#unsent[0]; chunk !== undefined && !this.#isClosed; chunk = this.#unsent[0]) {
      const written = Math.max(0, this.socket.write(chunk));
      if (written < chunk.length) {
        this.#unsent[0] = chunk.subarray(written);
        return;
      }
      this.#unsent.shift();
    }
  }
}
