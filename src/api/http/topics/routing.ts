/**
 * Decides whether a request is for a plain stream, a whole topic or one of its segments, and serves what the protocols share.
 *
 * The decision is made from this node's view, which may lag. A request that then fails without effect is decided once more if the
 * name turns out to belong to another topic, or to none.
 */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import { segmentNoun, type TopicEntry } from "../../../metadata/state/topic-entries.ts";
import { isFlagSet } from "../../../wire/field-schemas.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import { titleCase } from "../../../wire/schema-check.ts";
import { readSelector, type SegmentSelector } from "../../../wire/topic-headers.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import type { OwnerRouting } from "../pipeline/owner-routing.ts";
import { ownedElsewhere } from "../pipeline/owner-routing.ts";
import type { StreamProtocol } from "../pipeline/stream-protocol.ts";
import { isCommittedRead } from "../server/committed-read.ts";
import { type Exchange, queryOf } from "../server/exchange.ts";

/** Returns the topic that has this name, if there is one, and notes the decision for `routeAgain`. */
export function findTopic({ topics }: ProtocolContext, exchange: Exchange, name: string): TopicEntry | null {
  const topic = topics.find(name);
  exchange.name = name;
  exchange.topicId = topic?.topicId ?? null;
  // A topic's owners do their own ownership checks.
  exchange.gate = null;
  return topic;
}

/** Returns the response of another attempt after `error`, or null if the error stands. The result rejects if that fails too. */
export function routeAgain(
  context: ProtocolContext,
  routing: OwnerRouting,
  exchange: Exchange,
  error: unknown,
  serve: () => MaybePromise<Response>,
): Promise<Response> | null {
  const { name, topicId } = exchange;
  const toOwner = (failure: unknown) => routing.reroute(exchange, failure);
  if (ownedElsewhere(error) !== null) return toOwner(error);
  if (exchange.isBodyUsed && exchange.body === null) return null;
  if (name === null || !isPicoError(error) || error.details.isPartial === true) return null;
  if (error.code !== "not_found" && error.code !== "bad_request" && error.code !== "unavailable") return null;
  const hasChanged = (topic: TopicEntry | null) => (topic?.topicId ?? null) !== topicId;
  // The search for a stream catches up before it fails, but the check of a request's parameters does not.
  const mayLag = topicId === null ? error.code === "bad_request" : error.code === "not_found";
  const current = mayLag ? context.topics.lookUp(name) : context.topics.find(name);
  if (!(current instanceof Promise) && !hasChanged(current)) return null;
  return Promise.resolve(current).then(async (topic) => {
    if (!hasChanged(topic)) throw error;
    return (async () => serve())().catch(toOwner);
  });
}

/** Returns null if the request is for the whole topic. */
export function selectSegment(exchange: Exchange, topic: TopicEntry): SegmentSelector | null {
  const selector = readSelector(queryOf(exchange));
  if (selector === null && isCommittedRead(exchange)) throw needsSegment(topic, "a committed read");
  return selector;
}

/** A segment is served like a plain stream, by `serveStream`. */
export async function serveSegment(
  protocol: StreamProtocol,
  exchange: Exchange,
  topic: TopicEntry,
  selector: SegmentSelector,
  serveStream: (name: string) => MaybePromise<Response>,
): Promise<Response> {
  const { context, names } = protocol;
  checkSegmentRequest(protocol, exchange, topic, selector);
  const { name } = await context.topics.segment(topic.name, selector.id);
  const response = await serveStream(name);
  if (response.status >= 300 && response.status !== 304) return response;
  const { headers } = response;
  headers.set(titleCase(names[segmentNoun(topic)]), String(selector.id));
  if (!headers.has(names.closed) || headers.has(names.nextSegments)) return response;
  // The segment may have been sealed while the read waited.
  const children = childrenOf(context.topics.findSegment(topic.topicId, selector.id));
  if (children !== "") headers.set(titleCase(names.nextSegments), children);
  return response;
}

function childrenOf(entry: SegmentEntry | null): string {
  return entry?.segment.seal?.children.join(",") ?? "";
}

function checkSegmentRequest(
  { names }: StreamProtocol,
  { method, headers }: Exchange,
  topic: TopicEntry,
  { parameter }: SegmentSelector,
): void {
  const reject = (message: string) => new PicoError("bad_request", message, { what: parameter });
  if (method === "PUT" || method === "DELETE" || (method === "POST" && isFlagSet(headers[names.closed]))) {
    throw reject(`a topic is created, closed and deleted as a whole; leave out the parameter ${parameter}`);
  }
  const isTrim = names === PICO_HEADERS && Boolean(headers[PICO_HEADERS.trimSeq]);
  if (method === "POST" && topic.scaling !== null && !isTrim) {
    throw reject(
      `${topic.name} is an elastic topic, whose records go to segments by their keys; append to the whole topic, without ?${parameter}=`,
    );
  }
  if (topic.scaling !== null && parameter === "partition") {
    throw reject(`topic ${topic.name} is elastic and has no partitions; use segment instead, with an id from /_sys/topics${topic.name}`);
  }
}

/** The error for a header that makes an append to a whole topic depend on its tail. */
export function needsSingleTail(topic: TopicEntry, header: string): PicoError {
  const what = `header ${titleCase(header)}`;
  if (topic.scaling === null) return needsSegment(topic, what);
  return new PicoError("bad_request", `${what} does not apply to ${topic.name}: an elastic topic has no single tail`, { what: header });
}

/** The error for something that applies to one segment, not to a whole topic. */
export function needsSegment(topic: TopicEntry, what: string): PicoError {
  const noun = segmentNoun(topic);
  return new PicoError("bad_request", `${what} applies to one ${noun} of topic ${topic.name}; add ?${noun}=N`, { what: noun });
}
