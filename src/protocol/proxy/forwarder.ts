/**
 * Passes requests on to the nodes that own their streams, and their answers back: with `--routing proxy`, and always for
 * the pages of the admin listener. Pages and hosts are judged here, at the edge; the owner believes that by the mark
 * (`protocol/http/forward-headers.ts`), and makes an answer that fits the address by which the client reached this node.
 *
 * - A request is sent once. A second time only a safe one is, and only where a kept connection turned out to be closed.
 * - Where the owner cannot be reached, or was lost before it had the whole request, nothing was done: `unavailable`. Where its answer is lost, a safe request is
 *   `unavailable` too, and any other has an unknown outcome.
 * - An owner that is fenced, or not heard of, is not waited for: it may never answer, and never close the connection.
 */
import type { Clock, Timer } from "../../lib/clock.ts";
import { isPicoError, messageOf, PicoError, unavailable } from "../../lib/errors.ts";
import type { RegistrationName } from "../../lib/identity/registration.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { RouteElsewhere, Router } from "../../ownership/router.ts";
import { type Exchange, NEEDS_LENGTH_HEADER, needsContentLength, targetOf } from "../http/exchange.ts";
import { FORWARD_HEADERS, type ForwardMarks } from "../http/forward-headers.ts";
import { suspendIdleTimer } from "../http/listener.ts";
import type { BodyPieces, RequestBodies } from "../http/request-body.ts";
import { bodyOf, bodyOfUnknownLength } from "../http/response.ts";
import { roomOf, takeRoom } from "../http/response-budget.ts";
import { LostConnection, NoConnection, type OwnerAnswer, type OwnerConnection } from "./connection.ts";
import { OwnerConnections } from "./connection-pool.ts";
import { FORWARD_SILENCE_MS } from "./limits.ts";
import { type AnswerHead, MalformedAnswer } from "./response-parser.ts";

/** Requests of a node that it has passed on and not answered yet, live reads included: each has a connection of its own. */
const FORWARDED_REQUESTS_MAX = 10_000;
/** How often it is looked whether the owners of what is passed on are still there. */
export const FORWARD_LOOK_MS = 500;

export interface RequestForwarderParts {
  readonly marks: ForwardMarks;
  readonly router: Pick<Router, "isLost">;
  readonly bodies: RequestBodies;
  readonly clock: Clock;
  readonly log: Pick<Logger, "warn">;
  /** The longest that an answer may keep its reader waiting for its head. */
  readonly longPollSeconds: number;
  /** Aborts when the node begins to stop: live reads end. */
  readonly stopping: AbortSignal;
  /** @default FORWARDED_REQUESTS_MAX */
  readonly countMax?: number;
  /** As of the listeners. */
  readonly idleSeconds?: number;
}

/** A request that is passed on, until its answer is complete. */
interface Forward {
  readonly exchange: Exchange;
  readonly node: RegistrationName;
  connection: OwnerConnection | null;
  /** Its answer streams events. */
  isEventStream: boolean;
  /** Puts the idle timer of the client's connection back; null where it never stopped. */
  resumeTimer: (() => void) | null;
  /** Its answer is complete, or never will be. */
  readonly end: () => void;
}

/** Fields that are about one connection (RFC 9110 7.6.1), and those that this node or the next writes anew. */
const NOT_PASSED_ON: ReadonlySet<string> = new Set([
  "connection",
  "keep-alive",
  "proxy-connection",
  "proxy-authenticate",
  "proxy-authorization",
  "te",
  "trailer",
  "transfer-encoding",
  "upgrade",
  "http2-settings",
  "content-length",
]);
/** Of requests. What a browser says of its page is judged here; bodies are answered as to any client. */
const REQUEST_FIELDS_NOT_PASSED_ON: ReadonlySet<string> = new Set([
  "host",
  "expect",
  "origin",
  NEEDS_LENGTH_HEADER,
  ...Object.values(FORWARD_HEADERS),
]);
const FETCH_FIELD = /^sec-fetch-/;

export class RequestForwarder {
  readonly #parts: RequestForwarderParts;
  readonly #connections: OwnerConnections;
  readonly #forwards = new Set<Forward>();
  #lookTimer: Timer | null = null;

  constructor(parts: RequestForwarderParts) {
    this.#parts = parts;
    this.#connections = new OwnerConnections(parts.clock);
    parts.stopping.addEventListener("abort", () => this.#stop(), { once: true });
  }

  /** Requests that are not answered yet. */
  get count(): number {
    return this.#forwards.size;
  }

  /** Rejects with `unavailable`, `unknown_outcome`, and what reading the request's body throws. */
  async forward(exchange: Exchange, { address, node }: RouteElsewhere): Promise<Response> {
    const { bodies, countMax = FORWARDED_REQUESTS_MAX, stopping } = this.#parts;
    if (this.#forwards.size >= countMax) {
      throw unavailable(`this node forwards ${countMax} requests, which is its limit`);
    }
    // A new event stream would last beyond the stop.
    if (stopping.aborted && isLive(exchange)) throw unavailable("this node is stopping");
    const body = bodies.pieces(exchange);
    const forward = this.#begin(exchange, node);
    try {
      return await this.#answer(forward, address, body);
    } catch (error) {
      forward.end();
      throw this.#worded(error, forward);
    } finally {
      // An answer that begins is for the client to take; and something comes of each, also of a quiet event stream.
      forward.resumeTimer?.();
    }
  }

  #begin(exchange: Exchange, node: RegistrationName): Forward {
    const { signal } = exchange.request;
    const leave = () => forward.connection?.destroy("its client has gone");
    const forward: Forward = {
      exchange,
      node,
      connection: null,
      isEventStream: false,
      resumeTimer: null,
      end: () => {
        signal.removeEventListener("abort", leave);
        this.#forwards.delete(forward);
      },
    };
    signal.addEventListener("abort", leave, { once: true });
    this.#forwards.add(forward);
    this.#look();
    return forward;
  }

  async #answer(forward: Forward, address: string, body: BodyPieces | null): Promise<Response> {
    try {
      return await this.#attempt(forward, address, body, false);
    } catch (error) {
      const wasKept = (forward.connection?.answeredCount ?? 0) > 0;
      const isRepeatable = error instanceof LostConnection && !error.isAnswerBegun && wasKept && isSafe(forward) && !this.#isOver(forward);
      if (!isRepeatable) throw error;
      return this.#attempt(forward, address, null, true);
    }
  }

  async #attempt(forward: Forward, address: string, body: BodyPieces | null, isFresh: boolean): Promise<Response> {
    const { exchange } = forward;
    const head = this.#requestHead(exchange, new URL(address), body);
    const connection = await this.#connections.take(address, isFresh);
    forward.connection = connection;
    const isStopping = this.#parts.stopping.aborted && isLive(exchange);
    if (isClientGone(forward) || isStopping) {
      this.#connections.giveBack(address, connection);
      throw unavailable(isStopping ? "this node is stopping" : "the client has gone");
    }
    const answer = await connection.exchange({
      head,
      isHead: exchange.method === "HEAD",
      body,
      room: roomOf(exchange),
      signal: exchange.request.signal,
      // From here on until its answer begins the client waits for the owner, which has its own bounds.
      onSent: () => {
        forward.resumeTimer ??= suspendIdleTimer(this.#parts, exchange);
      },
      onEnd: () => {
        forward.end();
        this.#connections.giveBack(address, connection);
      },
    });
    return this.#toResponse(forward, answer);
  }

  async #toResponse(forward: Forward, answer: OwnerAnswer): Promise<Response> {
    const { head } = answer;
    const body = needsContentLength(forward.exchange) ? await wholeIfBounded(forward.exchange, answer) : answer.body;
    const headers = answerHeaders(head, forward.exchange.method === "HEAD");
    forward.isEventStream = head.headers.some(([name, value]) => name === "content-type" && value.startsWith("text/event-stream"));
    if (forward.exchange.method === "HEAD" && !headers.has("content-length") && head.status === 200) {
      return new Response(bodyOfUnknownLength(), { headers });
    }
    return new Response(body instanceof Uint8Array ? bodyOf(body) : body, { status: head.status, headers });
  }

  #requestHead(exchange: Exchange, { host, pathname }: URL, body: BodyPieces | null): string {
    const marks = this.#parts.marks.write(exchange);
    if (marks === null) throw unavailable("this node cannot forward yet");
    const lines = [`${exchange.method} ${pathname === "/" ? "" : pathname}${targetOf(exchange)} HTTP/1.1`, `host: ${host}`];
    const named = new Set((exchange.headers.connection ?? "").toLowerCase().split(/\s*,\s*/));
    for (const [name, value] of Object.entries(exchange.headers)) {
      if (value === undefined || NOT_PASSED_ON.has(name) || REQUEST_FIELDS_NOT_PASSED_ON.has(name)) continue;
      if (FETCH_FIELD.test(name) || named.has(name)) continue;
      lines.push(`${name}: ${value}`);
    }
    for (const [name, value] of Object.entries(marks)) lines.push(`${name}: ${value}`);
    if (needsContentLength(exchange)) lines.push(`${NEEDS_LENGTH_HEADER}: true`);
    if (body !== null) lines.push(body.length === null ? "transfer-encoding: chunked" : `content-length: ${body.length}`);
    return `${lines.join("\r\n")}\r\n\r\n`;
  }

  #isOver(forward: Forward): boolean {
    return isClientGone(forward) || this.#parts.router.isLost(forward.node);
  }

  /** Looks from time to time, while anything is passed on, whether its owner is still to be waited for. */
  #look(): void {
    if (this.#lookTimer !== null || this.#forwards.size === 0) return;
    this.#lookTimer = this.#parts.clock.schedule(FORWARD_LOOK_MS, () => {
      this.#lookTimer = null;
      const silentSinceMs = this.#parts.clock.monotonicMs() - FORWARD_SILENCE_MS - this.#parts.longPollSeconds * 1000;
      for (const forward of [...this.#forwards]) {
        const { connection, node } = forward;
        // A client that holds it up is the idle timer's; and what has come of an answer is still read where its owner is lost.
        if (connection === null || connection.isHeldByClient) continue;
        if (this.#parts.router.isLost(node)) connection.destroy("the node is not heard of");
        else if (!connection.isAwaitingClient && connection.lastByteMs < silentSinceMs) connection.destroy("nothing moves on it");
      }
      this.#look();
    });
  }

  /**
   * Live reads end, as those of this node's own streams do: behind a whole chunk, since a reader that has data without the control
   * event behind it would get that data again. What else is under way is answered.
   */
  #stop(): void {
    this.#connections.close();
    for (const { connection, exchange, isEventStream } of [...this.#forwards]) {
      if (isEventStream) connection?.cutAnswer();
      else if (isLive(exchange)) connection?.destroy("this node is stopping");
    }
  }

  #worded(error: unknown, forward: Forward): unknown {
    if (isPicoError(error)) return error;
    const { nodeId } = forward.node;
    if (error instanceof NoConnection)
      return unavailable(`the stream is owned by node ${nodeId}, which cannot be reached (${error.message})`);
    if (!(error instanceof LostConnection) && !(error instanceof MalformedAnswer)) return error;
    if (error instanceof MalformedAnswer) this.#parts.log.warn("a node gave an answer that is none", { nodeId, reason: messageOf(error) });
    if (isSafe(forward)) return unavailable(`the answer of node ${nodeId}, which owns the stream, was lost`);
    if (error instanceof LostConnection && !error.isSent)
      return unavailable(`node ${nodeId}, which owns the stream, was lost before it had the whole request`);
    return new PicoError(
      "unknown_outcome",
      `the answer of node ${nodeId}, which owns the stream, was lost: the request may have taken effect or not`,
      { nodeId },
      error,
    );
  }
}

/** May take as long as nothing comes to be read. */
function isLive({ method, rawQuery }: Exchange): boolean {
  return method === "GET" && /(^|&)live=/.test(rawQuery);
}

/** It may have left before its request came here, while the owner was looked for. */
function isClientGone({ exchange }: Forward): boolean {
  return exchange.request.signal.aborted;
}

function isSafe({ exchange }: Forward): boolean {
  return exchange.method === "GET" || exchange.method === "HEAD";
}

/** The body, gathered where the owner said how long it is: the runtime says the length only of what is there. */
async function wholeIfBounded(exchange: Exchange, { head, body }: OwnerAnswer): Promise<OwnerAnswer["body"]> {
  const length = head.headers.find(([name]) => name === "content-length")?.[1];
  if (!(body instanceof ReadableStream) || length === undefined) return body;
  try {
    takeRoom(exchange, Number(length));
  } catch (error) {
    await body.cancel();
    throw error;
  }
  return new Response(body).bytes();
}

/** A length is the runtime's to say, except of an answer that has no body by its nature. */
function answerHeaders({ headers }: AnswerHead, isHead: boolean): Headers {
  const passedOn = new Headers();
  const named = new Set(headers.flatMap(([name, value]) => (name === "connection" ? value.toLowerCase().split(/\s*,\s*/) : [])));
  for (const [name, value] of headers) {
    const isLengthOfHead = isHead && name === "content-length";
    if ((NOT_PASSED_ON.has(name) && !isLengthOfHead) || named.has(name) || name === "date") continue;
    passedOn.append(name, value);
  }
  return passedOn;
}
