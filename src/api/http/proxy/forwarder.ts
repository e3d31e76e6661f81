/**
 * Forwards requests to the nodes that own their streams: with `--routing proxy`, and always for the admin listener's pages.
 * This node checks the origin and host. The owner trusts that check because of the headers in `api/http/server/forward-headers.ts`,
 * and builds its response for the address at which the client reached this node.
 * A stopping node also *relays* requests, to any peer, which treats them as a client's.
 *
 * - A call sends its request once. Only a GET or HEAD is sent again, and only if a kept connection turned out to be closed.
 * - If the owner did not receive the whole request, nothing was done: `unavailable`. If its response is lost, a read is
 *   `unavailable` too, and any other request has an unknown outcome.
 * - A request to an owner that is fenced or silent is aborted, because that owner may never respond or close the connection.
 */

import type { IncomingMessage } from "node:http";
import { PAYLOADS_PATH } from "../../../domain/claim-check.ts";
import type { RegistrationName } from "../../../domain/identity/registration.ts";
import { PAGE_BYTES_DEFAULT } from "../../../domain/limits.ts";
import type { TrustSource } from "../../../io/tls/sources.ts";
import { type Clock, sleep, type Timer } from "../../../lib/clock.ts";
import { messageOf, PicoError, unavailable } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { OwnerDownError } from "../../../services/ownership/owner-down.ts";
import { HOLD_MS_MAX } from "../../../services/ownership/request-holds.ts";
import type { RouteElsewhere, Router } from "../../../services/ownership/router.ts";
import { PICO_BINARY_BATCH_TYPE, PROXIED_HEADER } from "../../../wire/header-names.ts";
import { BRIEF_WAIT_MS } from "../live/brief-wait.ts";
import { type Exchange, needsContentLength, targetOf } from "../server/exchange.ts";
import type { ForwardHeaders } from "../server/forward-headers.ts";
import { suspendIdleTimer } from "../server/listener.ts";
import { meterBody } from "../server/metering.ts";
import type { BodyChunks, RequestBodies } from "../server/request-body.ts";
import { bodyOf } from "../server/response.ts";
import { budgetOf, reserveUntilSent } from "../server/response-budget.ts";
import { reserveUnreadBody } from "../server/unread-body.ts";
import { ConnectionPool } from "./connection-pool.ts";
import { HANDOVER_HEADER, relayMarks, requestHeaders, responseHeaders } from "./headers.ts";
import { ConnectionLost, OwnerRequest } from "./owner-request.ts";
import { isPeerRejection, PeerRejection } from "./peer-rejection.ts";
import { RelayedBody } from "./relayed-body.ts";

/** An owner that sends nothing for this long, in addition to a long poll's duration, is taken for dead. Event streams send comments meanwhile. */
export const FORWARD_SILENCE_MS = 45_000;
/** Forwarded requests in flight on one node, live reads included. Each has its own connection. */
const FORWARDED_REQUESTS_MAX = 10_000;

/** How often the owners of requests in flight are checked. */
export const FORWARD_CHECK_MS = 500;

/** An owner that renews its certificate closes its port for an instant, so a TLS connection is tried again after this pause. */
const RECONNECT_MS = 100;

/** A peer that does not shorten a relayed poll delays the stop for this long. Any other request is held for less. */
const RELAY_SILENCE_MS = HOLD_MS_MAX + 2 * BRIEF_WAIT_MS;

export interface RequestForwarderDeps {
  readonly marks: ForwardHeaders;
  readonly router: Pick<Router, "isLost">;
  readonly bodies: RequestBodies;
  readonly clock: Clock;
  readonly log: Pick<Logger, "warn">;
  /** The longest that an owner may rightly take to send a response's headers. */
  readonly longPollSeconds: number;
  /** Aborts when the node begins to stop, which ends live reads. */
  readonly stopping: AbortSignal;
  /** Called when a response reports a handover. */
  readonly onHandover?: () => void;
  /** Verifies the certificates of other nodes. @default the default roots */
  readonly trust?: TrustSource | null;
  /** @default FORWARDED_REQUESTS_MAX */
  readonly countMax?: number;
  /** The listeners' idle timeout. */
  readonly idleSeconds?: number;
}

/** A forwarded request, until its response is complete. */
interface Forward {
  readonly exchange: Exchange;
  readonly node: RegistrationName;
  readonly isRelayed: boolean;
  request: OwnerRequest | null;
  /** Null until the response streams, and for one that is sent whole. */
  body: RelayedBody | null;
  /** Restores the idle timeout of the client's connection. Null if it was never suspended. */
  resumeIdleTimer: (() => void) | null;
  readonly end: () => void;
}

export class RequestForwarder {
  readonly #deps: RequestForwarderDeps;
  readonly #pool: ConnectionPool;
  readonly #forwards = new Set<Forward>();
  #checkTimer: Timer | null = null;

  constructor(deps: RequestForwarderDeps) {
    this.#deps = deps;
    this.#pool = new ConnectionPool({ trust: deps.trust ?? null, log: deps.log });
    deps.stopping.addEventListener("abort", () => this.#stop(), { once: true });
  }

  /** The number of requests in flight. */
  get count(): number {
    return this.#forwards.size;
  }

  /**
   * Rejects with `unavailable`, which is a `PeerRejection` if the owner has responded so, with `unknown_outcome`, or with the error of reading
   * the client's body. After `OwnerDownError`, that body can be sent again.
   */
  async forward(exchange: Exchange, owner: RouteElsewhere): Promise<Response> {
    const { bodies } = this.#deps;
    // The runtime ignores the body of GET and HEAD, and the owner handles DELETE from its headers alone.
    const hasBody = !isRead(exchange) && exchange.method !== "DELETE";
    if (hasBody) await bodies.keepIfRoom(exchange);
    return this.#pass(exchange, owner, hasBody ? bodies.chunks(exchange) : null, { isRelayed: false });
  }

  /** Rejects as `forward` does. */
  async relay(exchange: Exchange, peer: RouteElsewhere): Promise<Response> {
    return this.#pass(exchange, peer, isRead(exchange) ? null : await this.#bodyToRelay(exchange), { isRelayed: true });
  }

  /** The size limit depends on the route, so it is left to the peer. */
  async #bodyToRelay(exchange: Exchange): Promise<BodyChunks | null> {
    const { bodies } = this.#deps;
    if (!exchange.rawPath.startsWith(`${PAYLOADS_PATH}/`)) await bodies.keepIfRoom(exchange);
    const isEmpty = exchange.headers["content-length"] === "0" || exchange.request.body === null;
    return exchange.body !== null || isEmpty ? bodies.chunks(exchange) : bodies.stream(exchange);
  }

  async #pass(
    exchange: Exchange,
    { address, node }: RouteElsewhere,
    body: BodyChunks | null,
    { isRelayed }: Pick<Forward, "isRelayed">,
  ): Promise<Response> {
    const { countMax = FORWARDED_REQUESTS_MAX } = this.#deps;
    if (this.#forwards.size >= countMax) throw unavailable(`this node is already forwarding ${countMax} requests, which is its limit`);
    if (body !== null) reserveUnreadBody(exchange);
    const forward = this.#begin(exchange, node, isRelayed);
    try {
      return await this.#toResponse(forward, await this.#send(forward, new URL(address), body));
    } catch (error) {
      forward.end();
      throw error instanceof ConnectionLost ? this.#toClientError(error, forward) : error;
    } finally {
      // From here on the timeout detects a client that stops reading. Even a quiet event stream sends comments.
      forward.resumeIdleTimer?.();
    }
  }

  #begin(exchange: Exchange, node: RegistrationName, isRelayed: boolean): Forward {
    const { signal } = exchange.request;
    const onClientGone = () => abort(forward, "the client disconnected");
    const end = () => {
      signal.removeEventListener("abort", onClientGone);
      this.#forwards.delete(forward);
    };
    const forward: Forward = { exchange, node, isRelayed, request: null, body: null, resumeIdleTimer: null, end };
    signal.addEventListener("abort", onClientGone, { once: true });
    this.#forwards.add(forward);
    this.#scheduleCheck();
    return forward;
  }

  async #send(forward: Forward, address: URL, body: BodyChunks | null): Promise<IncomingMessage> {
    try {
      return await this.#attempt(forward, address, body);
    } catch (error) {
      if (address.protocol === "https:" && wasTurnedAway(error)) {
        await sleep(this.#deps.clock, RECONNECT_MS);
        return this.#attempt(forward, address, body);
      }
      const mayBeStaleConnection = error instanceof ConnectionLost && forward.request?.isOnReusedConnection === true;
      if (!mayBeStaleConnection || !isRead(forward.exchange) || this.#deps.router.isLost(forward.node)) throw error;
      this.#pool.closeIdle();
      return this.#attempt(forward, address, null);
    }
  }

  #attempt(forward: Forward, address: URL, body: BodyChunks | null): Promise<IncomingMessage> {
    const { exchange } = forward;
    // The client may have left while the owner was being looked up.
    if (exchange.request.signal.aborted) throw unavailable("the client disconnected");
    // A new live read would outlast the stop.
    if (this.#deps.stopping.aborted && isLive(exchange) && !forward.isRelayed) throw unavailable("this node is stopping");
    const marks = forward.isRelayed ? relayMarks(exchange) : this.#deps.marks.write(exchange);
    if (marks === null) throw unavailable("this node cannot forward requests yet");
    const path = (address.pathname === "/" ? "" : address.pathname) + targetOf(exchange);
    const request = this.#pool.request(address, { method: exchange.method, path, headers: requestHeaders(exchange, marks, body) });
    // Once the request is sent, the client waits for the owner, which has its own time limits.
    forward.request = new OwnerRequest(request, body, this.#deps.clock, () => {
      forward.resumeIdleTimer ??= suspendIdleTimer(this.#deps, exchange);
    });
    return forward.request.response;
  }

  async #toResponse(forward: Forward, response: IncomingMessage): Promise<Response> {
    const { exchange } = forward;
    if (HANDOVER_HEADER in response.headers) this.#deps.onHandover?.();
    const isHead = exchange.method === "HEAD";
    const init = { status: response.statusCode ?? 502, headers: responseHeaders(response, isHead) };
    const isBinaryAppend = exchange.headers["content-type"] === PICO_BINARY_BATCH_TYPE && init.status === 200;
    if (isBinaryAppend && exchange.basePath !== "") init.headers.set(PROXIED_HEADER, "true");
    const length = isHead || init.status === 204 || init.status === 304 ? 0 : Number(response.headers["content-length"]);
    // The runtime sends a length only with a body that is complete.
    if (length <= PAGE_BYTES_DEFAULT || (!Number.isNaN(length) && needsContentLength(exchange))) {
      const bytes = await this.#readWhole(forward, response, length);
      forward.end();
      const body = bytes.length === 0 ? null : bodyOf(bytes);
      const whole = new Response(init.status < 300 ? meterBody(exchange, body, bytes.length) : body, init);
      if (isPeerRejection(exchange.method, whole, bytes)) throw new PeerRejection(whole);
      return whole;
    }
    forward.body = new RelayedBody(response, budgetOf(exchange), { onProgress: () => this.#noteProgress(forward), onEnd: forward.end });
    // The stop waits for the stream, but clients may take one that ends at once for the end of the data.
    if (forward.isRelayed && forward.body.isEventStream) this.#deps.clock.schedule(BRIEF_WAIT_MS, () => forward.body?.endAtEventBoundary());
    return new Response(meterBody(exchange, forward.body.stream, 0), init);
  }

  #readWhole(forward: Forward, response: IncomingMessage, length: number): Promise<Uint8Array> {
    try {
      reserveUntilSent(forward.exchange, length);
    } catch (error) {
      response.destroy();
      // `unavailable` would claim that a write has had no effect.
      throw isRead(forward.exchange) ? error : new ConnectionLost("sent", error);
    }
    return new Promise((resolve, reject) => {
      const chunks: Buffer[] = [];
      response.on("data", (chunk: Buffer) => {
        chunks.push(chunk);
        this.#noteProgress(forward);
      });
      response.on("end", () => resolve(Buffer.concat(chunks)));
      response.on("error", (error) => reject(new ConnectionLost("sent", error)));
    });
  }

  #noteProgress({ request }: Forward): void {
    if (request !== null) request.lastProgressMs = this.#deps.clock.monotonicMs();
  }

  #scheduleCheck(): void {
    if (this.#checkTimer !== null || this.#forwards.size === 0) return;
    this.#checkTimer = this.#deps.clock.schedule(FORWARD_CHECK_MS, () => {
      this.#checkTimer = null;
      this.#abortRequestsToDeadOwners();
      this.#scheduleCheck();
    });
  }

  #abortRequestsToDeadOwners(): void {
    const { clock, router, longPollSeconds } = this.#deps;
    const nowMs = clock.monotonicMs();
    for (const forward of [...this.#forwards]) {
      const { exchange, request, body, node, isRelayed } = forward;
      const silentSinceMs = nowMs - (isRelayed ? RELAY_SILENCE_MS : FORWARD_SILENCE_MS + longPollSeconds * 1000);
      // The idle timeout deals with a slow client, which may still read what arrived before its owner was lost.
      if (request === null || body?.isBlockedByClient) continue;
      if (router.isLost(node, { hasWrite: !isRead(exchange) })) abort(forward, "the node has stopped sending heartbeats");
      else if (!request.isWaitingForClient && request.lastProgressMs < silentSinceMs) abort(forward, "the connection is silent");
    }
  }

  /** Ends live reads, as for this node's own streams. Other requests in flight complete. */
  #stop(): void {
    this.#pool.close();
    for (const forward of [...this.#forwards]) {
      if (forward.body?.isEventStream) forward.body.endAtEventBoundary();
      else if (isLive(forward.exchange)) abort(forward, "this node is stopping");
    }
  }

  #toClientError(error: ConnectionLost, { exchange, node, isRelayed }: Forward): PicoError {
    const { nodeId } = node;
    if (isParseError(error.cause)) this.#deps.log.warn("malformed response from peer", { nodeId, reason: messageOf(error) });
    const owner = `node ${nodeId}, which ${isRelayed ? "stands in for this stopping node" : "owns the stream"}`;
    if (error.stage === "connecting")
      return new OwnerDownError(`the stream is owned by node ${nodeId}, which cannot be reached (${error.message})`, node, "unreachable");
    if (error.stage === "sending") return unavailable(`the connection to ${owner}, was lost before the request was sent`);
    if (isRead(exchange)) return unavailable(`the response from ${owner}, was lost`);
    return new PicoError(
      "unknown_outcome",
      `the response from ${owner}, was lost: the request may or may not have taken effect`,
      { nodeId },
      error,
    );
  }
}

function abort({ request, body }: Forward, reason: string): void {
  if (body === null) request?.abort(reason);
  else body.abort(unavailable(reason));
}

function isLive({ method, rawQuery }: Exchange): boolean {
  return method === "GET" && /(^|&)live=/.test(rawQuery);
}

function isRead({ method }: Exchange): boolean {
  return method === "GET" || method === "HEAD";
}

/** Whether the connection was refused or reset before anything was sent, which leaves the client's body unread. */
function wasTurnedAway(error: unknown): boolean {
  if (!(error instanceof ConnectionLost) || error.stage !== "connecting") return false;
  const { cause } = error;
  return cause instanceof Error && "code" in cause && (cause.code === "ECONNREFUSED" || cause.code === "ECONNRESET");
}

function isParseError(error: unknown): boolean {
  return error instanceof Error && "code" in error && String(error.code).startsWith("HPE_");
}
