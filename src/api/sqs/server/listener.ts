/** The SQS listener: reads a request in either protocol, checks its signature, runs its action and encodes the result. */

import { InvariantError } from "../../../lib/assert.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { type Random, randomHex } from "../../../lib/random.ts";
import { KIB, MIB } from "../../../lib/units.ts";
import type { Authenticator } from "../../../services/auth/authenticator.ts";
import { Pipeline, type PipelineDeps, type PipelineProtocol } from "../../http/pipeline/pipeline.ts";
import type { Exchange } from "../../http/server/exchange.ts";
import { createHttpListener, type HttpListener } from "../../http/server/listener.ts";
import { admitRequest } from "../../http/server/metering.ts";
import type { RequestBodies } from "../../http/server/request-body.ts";
import { rejectContentEncoding } from "../../http/server/request-decoder.ts";
import { DOCUMENT_BYTES, withPermit } from "../../http/server/request-permits.ts";
import { budgetOf, sentCheckOf } from "../../http/server/response-budget.ts";
import { ACTIONS, trafficOf } from "../actions/table.ts";
import { Call, type SqsContext } from "../call.ts";
import { rideOutOutage } from "../outage.ts";
import { MESSAGE_BYTES_MAX } from "../queue-attributes.ts";
import { formatUuid } from "../uuid.ts";
import { SqsError, shown, toSqsError } from "../wire/errors.ts";
import { JSON_PROTOCOL, TARGET_HEADER } from "../wire/json-protocol.ts";
import { type Protocol, REQUEST_ID_HEADER } from "../wire/protocol.ts";
import { QUERY_PROTOCOL } from "../wire/query-protocol.ts";
import { SignatureAuthenticator } from "./authentication.ts";
import { gatherRequests } from "./gathering.ts";
import { type SqsStats, UNKNOWN_ACTION } from "./stats.ts";

/** Escaping can triple the size of a message, and base64 adds a third to that. */
export const SQS_REQUEST_BYTES_MAX = 4 * MESSAGE_BYTES_MAX + MIB / 4;
/** Enough for a receive, or for a batch of receipts. */
const WORKER_REQUEST_BYTES_MAX = 16 * KIB;

export interface SqsListenerDeps extends Pick<PipelineDeps, "policy" | "startGate" | "onInvariantBroken"> {
  readonly context: SqsContext;
  readonly random: Random;
  readonly bodies: RequestBodies;
  /** The limit of `bodies`. It applies here only if it is the lower one. */
  readonly requestBytesMax: number;
  /** Null if auth is off. */
  readonly authenticator: Authenticator | null;
  readonly stats: SqsStats;
}

export function createSqsListener(deps: SqsListenerDeps): HttpListener {
  const { clock, log } = deps.context;
  const pipeline = new Pipeline(new SqsProtocol(deps), { ...deps, clock });
  return createHttpListener({ clock }, gatherRequests(clock, pipeline.handle), (error) => {
    log.error("request failed before it reached the protocol", { error });
    return JSON_PROTOCOL.failure(toSqsError(error), "");
  });
}

class SqsProtocol implements PipelineProtocol {
  readonly #signatures: SignatureAuthenticator | null;

  constructor(private readonly deps: SqsListenerDeps) {
    this.#signatures = deps.authenticator === null ? null : new SignatureAuthenticator(deps.authenticator, deps.context.clock);
  }

  /** The signature covers the body, so `handle` checks it, and then the token's limits. */
  authorize(): null {
    return null;
  }

  readonly handle = async (exchange: Exchange): Promise<Response> => {
    const { context, stats } = this.deps;
    const { clock } = context;
    const startedMs = clock.monotonicMs();
    const protocol = protocolOf(exchange);
    const requestId = this.#newRequestId();
    let name = UNKNOWN_ACTION;
    try {
      if (exchange.method !== "POST" && exchange.method !== "GET") throw new SqsError("InvalidAction", "SQS accepts only POST and GET.");
      if (mayBeFromWorker(exchange)) exchange.traffic = "settle";
      // Every POST begins as an append, whose body would wait for a full upload backlog.
      if (exchange.headers[TARGET_HEADER]?.includes("SendMessage") === false) exchange.operation = "other";
      const grant = (await this.#signatures?.authenticate(exchange, () => this.#readBody(exchange))) ?? null;
      const body = exchange.body ?? (await this.#readBody(exchange));
      grant?.checkValid();
      exchange.grant = grant;
      this.deps.bodies.assignToGrant(exchange);
      const request = protocol.decode(exchange, body);
      const action = ACTIONS.get(request.action);
      if (action === undefined) throw new SqsError("InvalidAction", `The action ${shown(request.action)} is not valid for this endpoint.`);
      name = request.action;
      exchange.traffic = trafficOf(name);
      admitRequest(exchange);
      if (exchange.traffic === "append") exchange.grant?.account.charge("append", body.length + exchange.rawQuery.length);
      const call = new Call(context, exchange, request.input, requestId);
      const isWanted = (): boolean => !exchange.request.signal.aborted && exchange.grant?.isValid !== false;
      // A second purge would discard the messages that were sent after the first.
      const run = () => rideOutOutage(context, () => action(call), isWanted, { isAtMostOnce: name === "PurgeQueue" });
      // The budgets for bodies and for the records of jobs bound the actions on messages.
      const output = await withPermit(exchange, action, exchange.traffic === "other" ? DOCUMENT_BYTES : 0, run);
      // A list may be long, and has changed nothing, so it can be rejected like a large page.
      if (exchange.permits !== null && name.startsWith("List")) {
        budgetOf(exchange).reserveUntil(JSON.stringify(output).length, sentCheckOf(exchange));
      }
      stats.onResponse(name, null, clock.monotonicMs() - startedMs);
      return this.#finish(exchange, protocol.success(name, output, requestId));
    } catch (error) {
      if (error instanceof InvariantError) this.deps.onInvariantBroken?.(error);
      return this.#failure(exchange, error, name, clock.monotonicMs() - startedMs);
    }
  };

  errorResponse(exchange: Exchange, error: unknown): Response {
    return this.#failure(exchange, error, UNKNOWN_ACTION, 0);
  }

  preflight(exchange: Exchange): Response {
    const headers = {
      "access-control-allow-methods": "GET, POST",
      "access-control-allow-headers": exchange.headers["access-control-request-headers"] ?? "",
      "access-control-max-age": "600",
    };
    return this.#finish(exchange, new Response(null, { status: 204, headers }));
  }

  #failure(exchange: Exchange, error: unknown, action: string, durationMs: number): Response {
    const failure = toSqsError(error);
    const requestId = this.#newRequestId();
    if (failure.status === 500) this.deps.context.log.error("SQS request failed", { action, requestId, error });
    this.deps.stats.onResponse(action, failure.type, durationMs);
    return this.#finish(exchange, protocolOf(exchange).failure(failure, requestId));
  }

  #finish({ allowOrigin }: Exchange, response: Response): Response {
    // A new connection may reach another node.
    if (this.deps.context.stopping.aborted) response.headers.set("connection", "close");
    if (allowOrigin === null) return response;
    response.headers.set("access-control-allow-origin", allowOrigin);
    response.headers.set("access-control-expose-headers", `${REQUEST_ID_HEADER}, x-amzn-query-error, date`);
    response.headers.set("vary", "origin");
    return response;
  }

  async #readBody(exchange: Exchange): Promise<Uint8Array> {
    const { bodies, requestBytesMax } = this.deps;
    rejectContentEncoding(exchange.headers);
    try {
      return await bodies.read(exchange, Math.min(0, SQS_REQUEST_BYTES_MAX - requestBytesMax));
    } catch (error) {
      if (!isPicoError(error, "payload_too_large") || requestBytesMax < SQS_REQUEST_BYTES_MAX) throw error;
      const limits = `A message or a batch may have ${MESSAGE_BYTES_MAX} bytes before encoding.`;
      throw new SqsError("InvalidParameterValue", `The request is longer than ${SQS_REQUEST_BYTES_MAX} bytes. ${limits}`);
    }
  }

  #newRequestId(): string {
    return formatUuid(randomHex(this.deps.random, 16));
  }
}

/** Whether the body may use the room that is kept for settling. The query protocol has its action in the body, so there only the size tells. */
function mayBeFromWorker({ headers }: Exchange): boolean {
  return Number(headers["content-length"]) <= WORKER_REQUEST_BYTES_MAX && !headers[TARGET_HEADER]?.includes("SendMessage");
}

function protocolOf({ headers }: Exchange): Protocol {
  return headers[TARGET_HEADER] === undefined ? QUERY_PROTOCOL : JSON_PROTOCOL;
}
