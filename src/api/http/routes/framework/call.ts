/** What a route's handler gets. The query and the body are checked when it asks for them, so it can report other errors first. */

import { type Static, type TSchema, Type as t } from "@sinclair/typebox";
import type { MaybePromise } from "../../../../lib/async/maybe-promise.ts";
import type { LineName } from "../../../../lib/async/turn-queue.ts";
import { isJson } from "../../../../lib/encoding/json-text.ts";
import type { JsonObject } from "../../../../lib/encoding/json-value.ts";
import { unavailable } from "../../../../lib/errors.ts";
import type { Act, ActsOf } from "../../../../services/audit/acts.ts";
import { findJsonExcess } from "../../../../wire/bounded-json.ts";
import { BODY_BYTES_MAX, decodeBody, parseObject, parseObjectText } from "../../../../wire/json-object.ts";
import { readValue } from "../../../../wire/schemas/read-value.ts";
import { auditRequest } from "../../access/audit.ts";
import type { StreamProtocol } from "../../pipeline/stream-protocol.ts";
import type { Exchange, ResponseHeaders } from "../../server/exchange.ts";
import { withoutJobValues } from "../../server/json-values.ts";
import { suspendIdleTimer } from "../../server/listener.ts";
import { DOCUMENT_BYTES, jsonWorkBytes, releasePermit, withPermit } from "../../server/request-permits.ts";
import { NO_STORE } from "../../server/response.ts";
import { type QuerySpec, type QueryValues, readQuery } from "./parameters.ts";

interface Poll<T> {
  readonly waitMs: number;
  readonly read: (waitMs: number, signal: AbortSignal) => Promise<T>;
  /** Whether the result would have ended the wait. */
  readonly isFound: (result: T) => boolean;
  readonly lineName?: LineName;
  /** Returns an empty result, for a poll that has no room even to look. @default it looks regardless */
  readonly skip?: (() => Promise<T>) | undefined;
}

/** What the declarations say about a request. */
interface Expectations<Query, Body> {
  /** Its requests wait for permits in one line. */
  readonly route: object;
  readonly query: Query;
  readonly schema: Body;
  readonly example: unknown;
  readonly bodyBytesMax: number | undefined;
  readonly isBodyOptional?: boolean | undefined;
}

export type FieldReader<Value> = <Name extends keyof Value & string>(name: Name) => Value[Name];

export class Call<Params, Query extends QuerySpec = QuerySpec, Body extends TSchema = TSchema> {
  readonly context: StreamProtocol["context"];
  /** The wait that a poll has had no room for. Its response is held back instead, which takes next to no memory. */
  skippedWaitMs = 0;

  /** `root` is the decoded path in front of the route's own. It is empty unless the family's `locate` returns one. */
  constructor(
    readonly protocol: StreamProtocol,
    readonly exchange: Exchange,
    readonly root: string,
    readonly params: Params,
    private readonly expected: Expectations<Query, Body>,
  ) {
    this.context = protocol.context;
  }

  readonly query = (): QueryValues<Query> => readQuery(this.expected.query, this.exchange);

  /** Reads the body, and checks all of it. */
  readonly body = async (): Promise<Static<Body>> => readValue(this.expected.schema, await this.uncheckedBody(), "the body");

  /** Like `body`, but checks only the fields that the handler asks for. Use it if one field decides whether another is ignored. */
  readonly fields = async (): Promise<FieldReader<Static<Body>>> => {
    const body = await this.uncheckedBody();
    const { properties } = this.expected.schema;
    return (name) => readValue(properties[name] ?? t.Never(), body[name], name);
  };

  /** Checks only that the body is a JSON object. */
  readonly uncheckedBody = async (): Promise<JsonObject> => this.#parse(await this.#readBody());

  /**
   * Like `body`, for a request with a job's own values, and also returns its JSON text. Take those values from the text: only that has the
   * digits of a number that a double cannot hold, and a large list or object is left empty in `body`.
   */
  readonly bodyWithText = async (): Promise<{ readonly body: Static<Body>; readonly text: string }> => {
    const bytes = await this.#readBody();
    const example = JSON.stringify(this.expected.example);
    const text = decodeBody(bytes, example, this.expected.bodyBytesMax);
    const parsedText = findJsonExcess(text) !== null && isJson(text) ? withoutJobValues(bytes) : text;
    return { body: readValue(this.expected.schema, parseObjectText(parsedText, example), "the body"), text };
  };

  /** Resolves once the body may be parsed. The response to a settlement or an append is no larger than its body suggests. */
  #readBody(): MaybePromise<Uint8Array> {
    const { exchange } = this;
    const responseBytes = exchange.traffic === "settle" || exchange.traffic === "append" ? 0 : DOCUMENT_BYTES;
    return this.context.bodies.readSmallThen(exchange, this.expected.bodyBytesMax ?? BODY_BYTES_MAX, (body) =>
      withPermit(exchange, this.expected.route, Math.max(responseBytes, jsonWorkBytes(exchange, body)), () => body),
    );
  }

  #parse(body: Uint8Array): JsonObject {
    const { example, bodyBytesMax, isBodyOptional } = this.expected;
    return isBodyOptional === true && body.length === 0 ? {} : parseObject(body, JSON.stringify(example), bodyBytesMax);
  }

  /** Builds a response with a status or headers of the handler's choice. It has no body if `document` is undefined. */
  readonly respond = (status: number, document?: unknown, head: ResponseHeaders = {}): Response =>
    jsonResponse(this.protocol, this.exchange, status, document, head);

  /** Responds with 200 and a document that is JSON text already. */
  readonly respondWithText = (text: string): Response =>
    this.protocol.respond(this.exchange, 200, text, { "content-type": "application/json", "cache-control": NO_STORE });

  /** Runs `perform`, and logs the acts unless it fails without effect. */
  readonly audit = <T>(acts: readonly Act[], perform: () => Promise<T>, actsOf?: ActsOf<T>): Promise<T> =>
    auditRequest(this.context, this.protocol.listener, this.exchange, acts, perform, actsOf);

  /**
   * Holds the request open during `wait`. That counts as a live read, and ends like one when the client leaves or the node stops. By
   * default, it takes turns with the other requests for its path, because one event wakes them all.
   */
  readonly holdOpen = async <T>(wait: (signal: AbortSignal) => Promise<T>, lineName: LineName = this.exchange.rawPath): Promise<T> => {
    const { context, exchange } = this;
    const resume = suspendIdleTimer(context, exchange);
    releasePermit(exchange);
    try {
      return await context.liveReads.wait(exchange.request.signal, wait, exchange.grant, lineName);
    } finally {
      resume();
    }
  };

  /**
   * Like `holdOpen`, for a request that may find what it wants at once. A node whose memory is too full for another wait still serves it,
   * or the readers of outputs could keep out the workers for which they are waiting.
   *
   * A poll of many streams or queues also needs room for what it keeps while it waits. Without that, it only looks, and responds after a pause.
   */
  readonly poll = async <T>({ waitMs, read, isFound, lineName, skip }: Poll<T>): Promise<T> => {
    const { liveReads } = this.context;
    const { lacksMemory } = liveReads;
    const { permits, body, request } = this.exchange;
    using room = lacksMemory ? null : permits?.reserveWait(body, this.context.memoryPressure?.level);
    if (room !== null) return await this.holdOpen((signal) => read(waitMs, signal), lineName);
    liveReads.checkOpen();
    using lookRoom = permits?.reserveLook(body);
    const isSkipped = lookRoom === null && skip !== undefined;
    const result = await (isSkipped ? skip() : read(0, request.signal));
    if (isFound(result) || (waitMs === 0 && !isSkipped)) return result;
    // A client that does not wait may take an empty response to mean that there is nothing.
    if (waitMs === 0)
      throw unavailable("this node is serving too many polls of many streams or queues", { details: { subcode: "overloaded" } });
    // After an empty response, the client would ask again at once.
    if (lacksMemory) throw liveReads.memoryRejection();
    this.skippedWaitMs = waitMs;
    return result;
  };
}

export function jsonResponse(
  protocol: StreamProtocol,
  exchange: Exchange,
  status: number,
  document: unknown,
  head: ResponseHeaders,
): Response {
  if (document === undefined) return protocol.respond(exchange, status, null, { "cache-control": NO_STORE, ...head });
  const headers = { "content-type": "application/json", "cache-control": NO_STORE, ...head };
  return protocol.respond(exchange, status, JSON.stringify(document), headers);
}
