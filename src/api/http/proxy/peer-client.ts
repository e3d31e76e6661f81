/** Carries the messages of the peer channel to other nodes, as `POST /_sys/peer` with the cluster secret. */

import type { IncomingMessage } from "node:http";
import { decodeUtf8 } from "../../../lib/bytes.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isObject, tryParseJson } from "../../../lib/encoding/json-value.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { OwnerDownError } from "../../../services/ownership/owner-down.ts";
import type { PeerTransport } from "../../../services/ownership/peer-channel.ts";
import type { RouteElsewhere } from "../../../services/ownership/router.ts";
import { FORWARD_HEADERS } from "../server/forward-headers.ts";
import { ConnectionPool, type PeerTls } from "./connection-pool.ts";
import { HANDOVER_HEADER } from "./headers.ts";
import { ConnectionLost, OwnerRequest } from "./owner-request.ts";

export const PEER_PATH = "/_sys/peer";

export class PeerClient implements PeerTransport {
  readonly #pool: ConnectionPool;

  constructor(
    private readonly clock: Clock,
    /** Returns null until the cluster secret is loaded. */
    private readonly secret: () => string | null,
    tls: PeerTls | null = null,
    private readonly onHandover: () => void = () => {},
  ) {
    this.#pool = new ConnectionPool(tls);
  }

  /** Closes the idle connections, and the others when their requests end. */
  close(): void {
    this.#pool.close();
  }

  async send({ address, node }: RouteElsewhere, message: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
    const { nodeId } = node;
    const secret = this.secret();
    if (secret === null) throw unavailable("this node cannot reach other nodes yet");
    const url = new URL(address);
    const headers = {
      [FORWARD_HEADERS.secret]: secret,
      "content-type": "application/octet-stream",
      "content-length": String(message.length),
    };
    const path = (url.pathname === "/" ? "" : url.pathname) + PEER_PATH;
    const body = { length: message.length, chunks: once(message) };
    const request = new OwnerRequest(this.#pool.request(url, { method: "POST", path, headers }), body, this.clock, () => {});
    const abort = () => request.abort("the node does not respond");
    signal.addEventListener("abort", abort, { once: true });
    try {
      const response = await request.response;
      if (HANDOVER_HEADER in response.headers) this.onHandover();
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
    } finally {
      signal.removeEventListener("abort", abort);
    }
  }
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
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
  if (status === 413) return new PicoError("payload_too_large", `${owner} has a lower --max-request-size; send less at a time`);
  // A gateway may send its own 503 after it has delivered the message.
  if (status === 503 && errorCodeOf(body) === "unavailable") return unavailable(`${owner} cannot serve requests now`);
  if (status < 500) return unavailable(`${owner} rejected this node's request with status ${status}; check its advertised address`);
  return responseLost(nodeId, `status ${status}`);
}

function errorCodeOf(body: Uint8Array): unknown {
  const document = tryParseJson(decodeUtf8(body) ?? "");
  return isObject(document) ? document.error : undefined;
}

function responseLost(nodeId: number, cause: unknown): PicoError {
  const message = `the response from node ${nodeId} was lost: the request may or may not have taken effect`;
  return new PicoError("unknown_outcome", message, { nodeId }, cause);
}
