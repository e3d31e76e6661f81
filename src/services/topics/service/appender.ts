/**
 * Routes the records of an append to a topic's segments by key, and follows segments that are sealed or moved meanwhile.
 *
 * Invariant: a segment that gets any record of a producer's request gets all of that request's records in its range. It then
 * remembers the request for its whole range, so a record that was left out could never be added.
 *
 * Once a part is stored, a client without a producer cannot retry the request. So from then on this node retries the parts whose
 * owners are unavailable, and it finishes its appends before it stops.
 */

import { HASH_SPACE, hashKey, hashKeyless, partitionOf, rangeIndexOf } from "../../../domain/key-hash.ts";
import { type NewRecords, PackedRecords } from "../../../engine/records/packed-records.ts";
import type { NewRecord } from "../../../engine/records/record.ts";
import { assert } from "../../../lib/assert.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import { type Clock, sleep } from "../../../lib/clock.ts";
import { isPicoError, nodeStopping, PicoError } from "../../../lib/errors.ts";
import { type Random, randomBelow } from "../../../lib/random.ts";
import { isCompacted } from "../../../metadata/commands/stream-options.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import type { SegmentDetails, TopicEntry } from "../../../metadata/state/topic-entries.ts";
import { requireClient } from "../../ownership/client-gone.ts";
import type { RequestHolds } from "../../ownership/request-holds.ts";
import { Reroutes } from "../../ownership/reroutes.ts";
import type { ListenerKind, RouteElsewhere, Router } from "../../ownership/router.ts";
import type { Streams } from "../../streams/service/streams.ts";
import { checkKeys } from "../../streams/sessions/key-rule.ts";
import { currentTopic, requireTopic } from "../find-topic.ts";
import { PartlyFencedError, PartlyStoredError } from "../partly-stored.ts";
import { type Dispatcher, keepsMoving } from "../segments/dispatcher.ts";
import type { AppendPart } from "../segments/messages.ts";
import type { AppendPlan, StoredPart, StoredParts, TopicAppendRequest, TopicAppendResult } from "../topic-service.ts";
import { findSenderParts } from "./sender-parts.ts";

export interface TopicAppenderDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly metadata: Pick<Metadata, "view" | "catchUp" | "databaseNowMs">;
  readonly router: Router;
  readonly holds: Pick<RequestHolds, "begin">;
  readonly dispatcher: Dispatcher;
  readonly streams: Pick<Streams, "takesAppendNow">;
  /** Aborts when the node stops. */
  readonly stopping: AbortSignal;
}

/** The active segments. Only what never changes in their entries may be used. */
interface Targets {
  readonly entries: readonly SegmentEntry[];
  readonly ranges: readonly SegmentDetails[];
}

/** The records for one segment, as indexes into the request's hashes. */
export interface Assignment {
  readonly entry: SegmentEntry;
  readonly indexes: readonly number[];
}

/** The errors after which a retry may succeed. */
const TRANSIENT_CODES: ReadonlySet<string> = new Set(["unavailable", "storage_failed", "storage_full", "database_failed", "fenced_node"]);
/** The errors that leave it open whether the part is stored. */
const UNCERTAIN_CODES: ReadonlySet<string> = new Set(["durability", "unknown_outcome"]);
/** How long a graceful stop waits for the appends in flight. */
const DRAIN_MS_MAX = 5000;
/** For this long after a topic has grown, another node may not know of it yet, and route over the old number of partitions. */
const GROWTH_LAG_MS = 5000;
/** How long an attempt may take to reach a node, if its client does not know the number of partitions. */
const ATTEMPT_DELAY_MS_MAX = 5 * 60_000;

export class TopicAppender {
  readonly #targets = new WeakMap<TopicEntry, Targets>();
  #inFlightCount = 0;
  /** Null until `drain` is called. Aborts when no append is left. */
  #drained: AbortController | null = null;

  constructor(private readonly deps: TopicAppenderDeps) {}

  async append(request: TopicAppendRequest, hashes?: readonly number[]): Promise<TopicAppendResult> {
    if (this.#drained !== null) throw nodeStopping();
    this.#inFlightCount += 1;
    try {
      return await this.#append(request, hashes ?? this.#hashesOf(request));
    } finally {
      this.#finishOne();
    }
  }

  plan(topic: TopicEntry, records: NewRecords, listener: ListenerKind): AppendPlan {
    const { router, streams } = this.deps;
    const request = { name: topic.name, records, producer: null, partitionCount: null, mimeType: null, listener, mayRedirect: false };
    // The append must use these, because keyless records get a random one.
    const hashes = this.#hashesOf(request);
    const assignments = this.assign(topic, topic.scaling === null ? topic.active.length : null, hashes, null, false);
    for (const { entry } of assignments) {
      const route = router.route(entry.name, listener);
      if (route instanceof Promise) {
        // The append that waits is routed again, and reports any error.
        route.catch(() => {});
        return { kind: "waiting" };
      }
      if (route.kind === "elsewhere") return assignments.length === 1 && isRepeatable(request) ? route : { kind: "relayed" };
      if (route.kind === "unavailable" || !streams.takesAppendNow(entry.name)) return { kind: "waiting" };
    }
    return { kind: "here", append: () => this.append(request, hashes).then(requireStored) };
  }

  /** Rejects new appends, and waits for those in flight for a limited time. Parts from other nodes are still served. */
  async drain(): Promise<void> {
    const { clock, stopping } = this.deps;
    this.#drained = new AbortController();
    if (this.#inFlightCount > 0) await sleep(clock, DRAIN_MS_MAX, AbortSignal.any([this.#drained.signal, stopping]));
  }

  #finishOne(): void {
    this.#inFlightCount -= 1;
    if (this.#inFlightCount === 0) this.#drained?.abort();
  }

  async #append(request: TopicAppendRequest, hashes: readonly number[]): Promise<TopicAppendResult> {
    const { clock, metadata, dispatcher, stopping } = this.deps;
    const { name, records, mimeType, listener, isGapless = false, listsIndexes = false } = request;
    let topic = requireTopic(metadata.view, name);
    // Checked here too, so that no partition takes a part of a request that another one rejects.
    const missingKey = isCompacted(topic.settings) ? checkKeys(name, records) : null;
    if (missingKey !== null) throw missingKey;
    if (request.partitionCount !== null && !canRouteOver(topic, request.partitionCount))
      topic = await this.#checkCount(name, request.partitionCount);
    const expected = request.partitionCount === null && topic.scaling === null ? this.#expectedCount(request, topic) : undefined;
    if (expected !== undefined && expected !== topic.active.length) topic = await this.#checkExpected(request, topic, expected, hashes);
    const partitionCount = topic.scaling !== null ? null : isGapless ? 1 : (request.partitionCount ?? expected ?? topic.active.length);
    const producer =
      request.producer === null || partitionCount === null || isGapless ? request.producer : { ...request.producer, partitionCount };
    let assignments = this.assign(topic, partitionCount, hashes, null, false);
    const [first] = assignments;
    if (request.mayRedirect && first !== undefined && assignments.length === 1 && isRepeatable(request)) {
      const route = await this.#redirectionTo(first.entry, request);
      if (route !== null) return route;
    }
    const stored: StoredPart[] = [];
    const errors: PicoError[] = [];
    const hold = this.deps.holds.begin(request.signal);
    for (const reroutes = new Reroutes(clock); ; ) {
      const parts = assignments.map((assignment) =>
        isGapless ? { streamId: assignment.entry.streamId, records, hashes, isGapless } : partOf(records, hashes, assignment),
      );
      const results = await dispatcher.send("append", { parts, producer, mimeType, payloads: request.payloads }, listener);
      const returned = new Set<number>();
      const isAnyStored = stored.length > 0 || results.some(({ kind }) => kind === "done");
      let outage: PicoError | null = null;
      for (const [at, { entry, indexes }] of assignments.entries()) {
        const result = results[at];
        const { segmentId, lo, hi } = entry.segment;
        if (result?.kind === "done") stored.push({ segmentId, lo, hi, result: result.value, ...(listsIndexes && { indexes }) });
        else if (result?.kind === "failed" && result.error.code !== "unavailable") errors.push(result.error);
        else {
          if (result?.kind === "failed") outage ??= result.error;
          for (const index of indexes) returned.add(index);
        }
      }
      if (errors.length === 0 && returned.size === 0) {
        const found = producer?.isSender === true ? findSenderParts(stored, { recordCount: records.length, hashes, partitionCount }) : null;
        return { kind: "stored", topic: metadata.view.topics.byId(topic.topicId) ?? topic, parts: found ?? stored };
      }
      if (errors.length === 0 && outage !== null) {
        const isServedAgain = await hold.untilServed(outage);
        if (!isServedAgain && !isAnyStored) errors.push(outage);
      }
      try {
        if (errors.length === 0 && (stopping.aborted || !(await reroutes.next()))) throw outage ?? keepsMoving(name);
        if (errors.length === 0 && !isAnyStored) requireClient(request.signal);
        if (errors.length === 0) topic = currentTopic(metadata.view, topic);
      } catch (error) {
        if (!isPicoError(error)) throw error;
        errors.push(error);
      }
      const isOnlyFenced = errors.length > 0 && errors.every(({ code }) => code === "fenced");
      if (isOnlyFenced && isAnyStored) throw new PartlyFencedError(errors, topic, stored);
      if (errors.length > 0) {
        const failure = failureOf(name, errors, isAnyStored);
        // With `fenced`, a list of parts would say that no other record is stored.
        throw isAnyStored && failure.code !== "fenced" ? new PartlyStoredError(failure, topic, stored) : failure;
      }
      assignments = this.assign(topic, partitionCount, hashes, returned, producer !== null);
    }
  }

  /** Returns the hash of each record, or a single one if no record has a key. */
  #hashesOf({ records, producer, isGapless }: TopicAppendRequest): number[] {
    if (isGapless === true && producer !== null) return [hashKey(utf8Encoder.encode(producer.producerId))];
    let keylessHash: number | null = null;
    const keyless = (): number => {
      keylessHash ??=
        producer === null
          ? randomBelow(this.deps.random, HASH_SPACE)
          : hashKeyless(producer.producerId, producer.producerEpoch, producer.seq);
      return keylessHash;
    };
    if (records instanceof PackedRecords || !records.some(hasKey)) return [keyless()];
    const hashes = new Array<number>(records.length);
    for (let at = 0; at < records.length; at++) {
      const key = records[at]?.key ?? null;
      hashes[at] = key === null ? keyless() : hashKey(key);
    }
    return hashes;
  }

  /**
   * A guess is replaced by the number that the topic had a while before the first attempt, on which all attempts agree. The first one
   * looks twice as far back. So it is stored without a check only if the number was the same at any time to which a retry may look back.
   */
  #expectedCount({ expectedPartitions, isCountGuessed = false, retryAgeMs }: TopicAppendRequest, topic: TopicEntry): number | undefined {
    if (!isCountGuessed) return expectedPartitions;
    const agoMs = (retryAgeMs ?? ATTEMPT_DELAY_MS_MAX) + ATTEMPT_DELAY_MS_MAX;
    let count = topic.active.length;
    while (count > 1 && this.#hasOutgrown(topic, count - 1, agoMs)) count -= 1;
    return count;
  }

  /** The client may know of a growth that is not in the view yet. */
  async #checkCount(name: string, partitionCount: number): Promise<TopicEntry> {
    await this.deps.metadata.catchUp();
    const topic = requireTopic(this.deps.metadata.view, name);
    if (canRouteOver(topic, partitionCount)) return topic;
    const problem = topic.scaling === null ? `has only ${topic.active.length}` : "is elastic and has none; leave the header out";
    throw new PicoError("bad_request", `the append is to be routed over ${partitionCount} partitions, but topic ${name} ${problem}`, {
      what: "partitions",
    });
  }

  /**
   * Returns the topic if the request may be routed over `expected` partitions, although the view has another number. The partitions are
   * asked whether it is a repeat, because the client cannot know: a proxy, or its own runtime, may have sent the request twice.
   */
  async #checkExpected(request: TopicAppendRequest, known: TopicEntry, expected: number, hashes: readonly number[]): Promise<TopicEntry> {
    const { metadata } = this.deps;
    const { name, retryAgeMs } = request;
    if (expected > known.active.length) await metadata.catchUp();
    const topic = currentTopic(metadata.view, known);
    const partitions = topic.active.length;
    if (expected === partitions) return topic;
    if (expected < partitions) {
      if ((await this.#wasRoutedOver(request, topic, expected, hashes)) === true) return topic;
      const mayBeOnItsWay = retryAgeMs !== undefined && this.#hasOutgrown(topic, expected, retryAgeMs + GROWTH_LAG_MS);
      // Another attempt with this stamp may have been routed over the current number instead.
      if (mayBeOnItsWay && (await this.#wasRoutedOver(request, topic, partitions, hashes)) === false) return topic;
    }
    const message = `topic ${name} has ${partitions} partitions, not the expected ${expected}; repeat the append with that number`;
    throw new PicoError("match_failed", message, { partitions });
  }

  /** Asks the partitions whether they have the request's stamp with this count. Returns null if it has no stamp. */
  async #wasRoutedOver(
    request: TopicAppendRequest,
    topic: TopicEntry,
    partitionCount: number,
    hashes: readonly number[],
  ): Promise<boolean | null> {
    const { name, producer, listener } = request;
    if (producer === null) return null;
    const parts = this.assign(topic, partitionCount, hashes, null, false).map(({ entry }) => ({ streamId: entry.streamId }));
    const results = await this.deps.dispatcher.send("locate", { parts, sinceMs: null, stamp: { ...producer, partitionCount } }, listener);
    if (results.some((result) => result.kind === "done" && result.value.hasStamp === true)) return true;
    const unanswered = results.find(({ kind }) => kind !== "done");
    if (unanswered !== undefined) throw unanswered.kind === "failed" ? unanswered.error : keepsMoving(name);
    return false;
  }

  /** Whether the topic has grown beyond this number of partitions within the last `withinMs`. */
  #hasOutgrown(topic: TopicEntry, partitionCount: number, withinMs: number): boolean {
    const next = this.#targetsOf(topic).entries[partitionCount];
    return next !== undefined && next.segment.addedIndex > 0 && this.deps.metadata.databaseNowMs() - next.createdAtMs <= withinMs;
  }

  /**
   * Groups the records by segment. If `returned` is given, only the segments of those records are included: with all their records
   * if `isWholeRange`, otherwise with only those.
   */
  assign(
    topic: TopicEntry,
    partitionCount: number | null,
    hashes: readonly number[],
    returned: ReadonlySet<number> | null,
    isWholeRange: boolean,
  ): Assignment[] {
    const { entries, ranges } = this.#targetsOf(topic);
    const groups = new Array<number[] | undefined>(entries.length);
    for (let index = 0; index < hashes.length; index++) {
      if (returned !== null && !isWholeRange && !returned.has(index)) continue;
      const hash = hashes[index] ?? 0;
      const at = partitionCount === null ? rangeIndexOf(hash, ranges) : partitionOf(hash, partitionCount);
      const group = groups[at];
      if (group === undefined) groups[at] = [index];
      else group.push(index);
    }
    const assignments: Assignment[] = [];
    for (let at = 0; at < entries.length; at++) {
      const indexes = groups[at];
      const entry = entries[at];
      if (indexes === undefined || entry === undefined) continue;
      if (returned === null || indexes.some((index) => returned.has(index))) assignments.push({ entry, indexes });
    }
    return assignments;
  }

  #targetsOf(topic: TopicEntry): Targets {
    const known = this.#targets.get(topic);
    if (known !== undefined) return known;
    const entries = this.deps.metadata.view.topics.activeOf(topic);
    const targets = { entries, ranges: entries.map(({ segment }) => segment) };
    this.#targets.set(topic, targets);
    return targets;
  }

  /** Returns null if the segment is not on another node, or was sealed while the router caught up. */
  async #redirectionTo({ name, streamId }: SegmentEntry, { listener }: TopicAppendRequest): Promise<RouteElsewhere | null> {
    const route = await this.deps.router.route(name, listener);
    return route.kind === "elsewhere" && this.deps.metadata.view.streamById(streamId)?.segment?.seal === null ? route : null;
  }
}

function requireStored(result: TopicAppendResult): StoredParts {
  assert(result.kind === "stored", "an append that may not be redirected has returned a route");
  return result;
}

function canRouteOver(topic: TopicEntry, partitionCount: number): boolean {
  return topic.scaling === null && partitionCount <= topic.active.length;
}

function hasKey({ key }: NewRecord): boolean {
  return key !== null;
}

/** Whether another node would route the request the same way. It would choose another random hash for keyless records. */
function isRepeatable({ records, producer }: TopicAppendRequest): boolean {
  return producer !== null || (!(records instanceof PackedRecords) && records.every(hasKey));
}

function partOf(records: NewRecords, hashes: readonly number[], { entry: { streamId }, indexes }: Assignment): AppendPart {
  if (indexes.length === hashes.length || records instanceof PackedRecords) return { streamId, records, hashes };
  const part = { streamId, records: new Array<NewRecord>(indexes.length), hashes: new Array<number>(indexes.length) };
  for (let at = 0; at < indexes.length; at++) {
    const index = indexes[at] ?? 0;
    part.records[at] = records[index] as NewRecord;
    part.hashes[at] = hashes[index] ?? 0;
  }
  return part;
}

/** A permanent error comes first, because a retry would meet it again. `unavailable` must mean that nothing was stored. */
function failureOf(name: string, errors: readonly PicoError[], isAnyStored: boolean): PicoError {
  const uncertain = errors.find(({ code }) => UNCERTAIN_CODES.has(code));
  const permanent = errors.find(({ code }) => !UNCERTAIN_CODES.has(code) && !TRANSIENT_CODES.has(code));
  const error = permanent ?? uncertain ?? errors[0] ?? keepsMoving(name);
  // A segment's offsets mean nothing to the topic's client.
  const { tail: _tail, ...details } = error.details;
  const message = error.code === "closed" ? `topic ${name} is closed and accepts no more records` : error.message;
  if (!isAnyStored && (uncertain === undefined || error === uncertain)) return new PicoError(error.code, message, details, error.cause);
  if (permanent !== undefined)
    return new PicoError(error.code, `${message}; other records of the request may be stored`, { ...details, isPartial: true });
  return new PicoError("unknown_outcome", `only some records of the request are known to be stored in topic ${name}`, {}, error);
}
