/** Carries the messages of the peer channel to other nodes, as `POST /_sys/peer` with the cluster secret. */

import type { IncomingMessage } from "node:http";
import { decodeUtf8 } from "../../../lib/bytes.ts";
import { type Clock, settlesWithin, type Timer } from "../../../lib/clock.ts";
import { isObject } from "../../../lib/encoding/json-value.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { OwnerDownError } from "../../../services/ownership/owner-down.ts";
import { emptyPeerMessage, type PeerTransport } from "../../../services/ownership/peer-channel.ts";
import type { RouteElsewhere } from "../../../services/ownership/router.ts";
import { tryParseBoundedJson } from "../../../wire/bounded-json.ts";
import { FORWARD_HEADERS } from "../server/forward-headers.ts";
import { singleChunk } from "../server/request-body.ts";
import { ConnectionPool, type PeerTls } from "./connection-pool.ts";
import { HANDOVER_HEADER } from "./headers.ts";
import { ConnectionLost, OwnerRequest } from "./owner-request.ts";

export const PEER_PATH = "/_sys/peer";

/** Identifies the process that has sent a message. */
export const SENDER_HEADER = "pico-sender";
/** Asks the receiver to end the waits of the sender's other messages, and so to reply to them now. */
export const END_WAITS_HEADER = "pico-end-waits";
/** How long a stopping node waits for those replies. */
const LAST_REPLY_MS = 3000;

export interface HandoverOptions {
  /** Unique in the cluster. */
  readonly senderId: string;
  /** Called when a response reports a handover. */
  readonly onHandover: () => void;
}

export class PeerClient implements PeerTransport {
  readonly #pool: ConnectionPool;
  /** The addresses of the nodes that are being asked to end their waits. */
  readonly #ending = new Set<string>();
  #isClosed = false;

  constructor(
    private readonly clock: Clock,
    /** Returns null until the cluster secret is loaded. */
    private readonly secret: () => string | null,
    tls: PeerTls | null = null,
    private readonly handover: HandoverOptions | null = null,
  ) {
    this.#pool = new ConnectionPool(tls);
  }

  /** Closes the idle connections, and the others when their requests end. */
  close(): void {
    this.#isClosed = true;
    this.#pool.close();
  }

  /**
   * A stopping node aborts the waits of clients that are still there. If it cut the connection, they could not learn what a receive has
   * settled or leased. So after `close`, an abort first asks the receiver for its reply.
   */
  async send(to: RouteElsewhere, message: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
    const request = this.#begin(to, message, {});
    const cut = () => request.abort("the node does not respond");
    let timer: Timer | undefined;
    const abort = (): void => {
      if (this.#isClosed) {
        timer = this.clock.schedule(LAST_REPLY_MS, cut);
        void this.#endWaitsAt(to);
      } else cut();
    };
    signal.addEventListener("abort", abort, { once: true });
    try {
      return await this.#replyTo(request, to);
    } finally {
      timer?.cancel();
      signal.removeEventListener("abort", abort);
    }
  }

  async #endWaitsAt(to: RouteElsewhere): Promise<void> {
    if (this.#ending.has(to.address)) return;
    this.#ending.add(to.address);
    const request = this.#begin(to, emptyPeerMessage(), { [END_WAITS_HEADER]: "true" });
    // If this fails, the waits are cut, and report that themselves.
    if (!(await settlesWithin(this.clock, Promise.allSettled([this.#replyTo(request, to)]), LAST_REPLY_MS))) request.abort("no response");
    this.#ending.delete(to.address);
  }

  #begin({ address }: RouteElsewhere, message: Uint8Array, moreHeaders: Readonly<Record<string, string>>): OwnerRequest {
    const secret = this.secret();
    if (secret === null) throw unavailable("this node cannot reach other nodes yet");
    const url = new URL(address);
    const headers = {
      [FORWARD_HEADERS.secret]: secret,
      ...(this.handover !== null && { [SENDER_HEADER]: this.handover.senderId }),
      ...moreHeaders,
      "content-type": "application/octet-stream",
      "content-length": String(message.length),
    };
    const path = (url.pathname === "/" ? "" : url.pathname) + PEER_PATH;
    const body = { length: message.length, chunks: singleChunk(message) };
    return new OwnerRequest(this.#pool.request(url, { method: "POST", path, headers }), body, this.clock, () => {});
  }

  async #replyTo(request: OwnerRequest, { node }: RouteElsewhere): Promise<Uint8Array> {
    const { nodeId } = node;
    try {
      const response = await request.response;
      if (HANDOVER_HEADER in response.headers) this.handover?.onHandover();
      const reply = await readWhole(response);
      if (response.statusCode === 200) return reply;
      throw toError(nodeId, response.statusCode ?? 0, reply);
    } catch (error) {
      if (!(error instanceof ConnectionLost)) throw error;
      // The other idle connections to a node that has restarted are dead too.
      if (request.isOnReusedConnection) this.#pool.closeIdle();
      if (error.stage !== "sent")
        throw new OwnerDownError(`node ${nodeId} cannot be reached from this node (${error.message})`, node, "unreachable");
      throw responseLost(nodeId, error);
    }
  }
}

function readWhole(response: IncomingMessage): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    response.on("data", (chunk: Buffer) => chunks.push(chunk));
    response.on("end", () => resolve(Buffer.concat(chunks)));
    response.on("error", (error) => reject(new ConnectionLost("sent", error)));
    response.on("close", () => response.complete || reject(new ConnectionLost("sent", "the connection was closed")));
  });
}

function toError(nodeId: number, status: number, body: Uint8Array): PicoError {
  const owner = `node ${nodeId}`;
  if (status === 413)
    return new PicoError(
      "payload_too_large",
      `${owner} has a lower --max-request-size; send less at a time, or upload a large body as a payload`,
    );
  // A gateway may send its own 503 after it has delivered the message.
  if (status === 503 && errorCodeOf(body) === "unavailable") return unavailable(`${owner} cannot serve requests now`);
  if (status < 500) return unavailable(`${owner} rejected this node's request with status ${status}; check its advertised address`);
  return responseLost(nodeId, `status ${status}`);
}

function errorCodeOf(body: Uint8Array): unknown {
  const document = tryParseBoundedJson(decodeUtf8(body) ?? "");
  return isObject(document) ? document.error : undefined;
}

function responseLost(nodeId: number, cause: unknown): PicoError {
  const message = `the response from node ${nodeId} was lost: the request may or may not have taken effect`;
  return new PicoError("unknown_outcome", message, { nodeId }, cause);
}
