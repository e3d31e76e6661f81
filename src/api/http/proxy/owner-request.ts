/** One request to another node. It is sent once, and its body is passed on at the owner's pace. */
import type { ClientRequest, IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import type { Clock } from "../../../lib/clock.ts";
import { messageOf } from "../../../lib/errors.ts";
import type { BodyChunks } from "../server/request-body.ts";
import { describeHandshakeError } from "./handshake-errors.ts";

/** Allows for two lost packets. */
export const FORWARD_CONNECT_MS = 5000;

/** How far a request got. The owner does nothing for a request that it has not received whole. */
export type RequestStage = "connecting" | "sending" | "sent";

/** The connection failed or was given up before the response was complete. */
export class ConnectionLost extends Error {
  override readonly name = "ConnectionLost";

  constructor(
    readonly stage: RequestStage,
    cause: unknown,
  ) {
    super(describeHandshakeError(cause) ?? messageOf(cause), { cause });
  }
}

export class OwnerRequest {
  /** Resolves when the response's headers have arrived. Rejects with `ConnectionLost`, or with the error of reading the client's body. */
  readonly response: Promise<IncomingMessage>;
  stage: RequestStage = "connecting";
  /** When bytes last moved in either direction. */
  lastProgressMs: number;
  /** The client has not yet sent the next part of its body. */
  isWaitingForClient = false;
  readonly #reject: (error: unknown) => void;
  #isSettled = false;
  #wakeSender: (() => void) | null = null;

  constructor(
    private readonly request: ClientRequest,
    body: BodyChunks | null,
    private readonly clock: Clock,
    private readonly onSent: () => void,
  ) {
    const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
    this.response = promise;
    this.#reject = reject;
    this.lastProgressMs = clock.monotonicMs();
    request.on("error", (error) => this.abort(error));
    request.on("drain", () => this.#wakeSender?.());
    request.once("socket", (socket) => this.#whenConnected(socket, () => this.#send(body).catch((error: unknown) => this.#fail(error))));
    request.once("response", (response) => {
      this.#settle();
      // After an early response the rest of the body is not sent, and the owner would take the next request for it.
      if (this.stage !== "sent") response.once("close", () => request.destroy());
      resolve(response);
    });
  }

  /** The connection had served another request, so the owner may have closed it meanwhile. */
  get isOnReusedConnection(): boolean {
    return this.request.reusedSocket;
  }

  abort(cause: unknown): void {
    this.#fail(new ConnectionLost(this.stage, cause));
  }

  #fail(error: unknown): void {
    this.#settle();
    this.#reject(error);
    this.request.destroy();
  }

  #settle(): void {
    this.#isSettled = true;
    this.isWaitingForClient = false;
    this.#wakeSender?.();
  }

  #whenConnected(socket: Socket, start: () => void): void {
    if (this.request.reusedSocket) {
      start();
      return;
    }
    const timer = this.clock.schedule(FORWARD_CONNECT_MS, () => this.abort(`no connection within ${FORWARD_CONNECT_MS} ms`));
    socket.once("close", () => timer.cancel());
    socket.once(this.request.protocol === "https:" ? "secureConnect" : "connect", () => {
      timer.cancel();
      start();
    });
  }

  async #send(body: BodyChunks | null): Promise<void> {
    if (this.#isSettled) return;
    this.stage = "sending";
    if (body !== null) await this.#sendBody(body);
    if (this.#isSettled) return;
    this.stage = "sent";
    this.request.end();
    this.onSent();
  }

  async #sendBody({ length, chunks }: BodyChunks): Promise<void> {
    let size = 0;
    this.isWaitingForClient = true;
    try {
      for await (const chunk of chunks) {
        if (this.#isSettled) return;
        this.isWaitingForClient = false;
        this.lastProgressMs = this.clock.monotonicMs();
        size += chunk.length;
        // From its last byte on, the owner may act on the request.
        if (size === length) this.stage = "sent";
        const hasSpace = this.request.write(chunk);
        if (size === length) this.request.end();
        else if (!hasSpace) await this.#whenDrained();
        this.isWaitingForClient = this.stage === "sending" && !this.#isSettled;
      }
    } catch (error) {
      // After an early response, the rest of the client's body no longer matters.
      if (!this.#isSettled) throw error;
    }
    this.isWaitingForClient = false;
    if (length !== null && size !== length && !this.#isSettled) this.abort(`the body has ${size} bytes, not ${length}`);
  }

  #whenDrained(): Promise<void> {
    return new Promise((resolve) => {
      this.#wakeSender = resolve;
    });
  }
}
