/** One request as an action sees it: its parameters, its token, and the queues under the names that the client uses. */

import type { NewRecord } from "../../engine/records/record.ts";
import type { Clock } from "../../lib/clock.ts";
import type { LruMap } from "../../lib/collections/lru-map.ts";
import { isPicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { Act, ActsOf, Auditor } from "../../services/audit/acts.ts";
import type { Grant } from "../../services/auth/grant.ts";
import { stampSubject } from "../../services/auth/subject.ts";
import type { Sent } from "../../services/cluster/cluster-streams.ts";
import type { RequestHolds } from "../../services/ownership/request-holds.ts";
import { QueueAccess, type QueueAction, sourceNotCovered } from "../../services/queues/definitions/queue-access.ts";
import type { QueueInfo, QueueService } from "../../services/queues/definitions/queue-service.ts";
import type { TopicService } from "../../services/topics/topic-service.ts";
import { defaultSource, isFifoQueue } from "../../wire/queue-settings.ts";
import { callerOf } from "../http/access/audit.ts";
import type { LiveReads } from "../http/live/live-reads.ts";
import { type Exchange, reachedAt } from "../http/server/exchange.ts";
import { isQueueName, nameInUrl, queueArn, queueUrl, REGION_DEFAULT } from "./addresses.ts";
import type { MergedCalls } from "./merged-calls.ts";
import { missingParameter, queueDoesNotExist } from "./wire/errors.ts";
import type { Input } from "./wire/input.ts";
import type { Output } from "./wire/protocol.ts";
import { claimedRegionOf } from "./wire/signature.ts";

/** How long sends and receives may use settings that another node has since changed. SQS allows itself a minute. */
const SETTINGS_AGE_MS_MAX = 1000;

/**
 * Returns null if the action has no result. While a queue is moving to another node, an action is run again with the same call, so it
 * must be safe to repeat.
 */
export type Action = (call: Call) => Promise<Output | null>;

export interface SqsContext {
  readonly clock: Clock;
  readonly log: Pick<Logger, "error">;
  readonly auditor: Auditor;
  readonly holds: Pick<RequestHolds, "begin">;
  /** The receives that wait for messages. */
  readonly liveReads: LiveReads;
  /** Checks no token. */
  readonly queues: QueueService;
  readonly topics: Pick<TopicService, "reviewChange" | "setOptions">;
  readonly metadata: Pick<Metadata, "view" | "databaseNowMs">;
  /** By the stored name of the queue. */
  readonly recentSettings: LruMap<string, { readonly info: QueueInfo; readonly readAtMs: number }>;
  /** The messages that this node has sent to FIFO queues, by the id of the queue and the one that they are deduplicated by. */
  readonly recentSends: LruMap<string, RecentSend>;
  readonly sends: MergedCalls<NewRecord, Sent>;
  /** The items are receipts, and the result has those that were stale. */
  readonly deletes: MergedCalls<string, readonly string[]>;
  /** Aborts when the node stops. */
  readonly stopping: AbortSignal;
}

export interface RecentSend {
  readonly id: string;
  readonly offset: number;
  readonly sentAtMs: number;
}

export interface Queue extends QueueInfo {
  /** As the client knows it. */
  readonly name: string;
  /** With the automatic prefix of the token, if it has one. */
  readonly storedName: string;
  readonly isFifo: boolean;
}

export class Call {
  readonly grant: Grant | null;
  /** Checks the token, and begins nothing once the client has gone. */
  readonly queues: QueueService;
  /** Checks only the token. It is for the rest of an action that has had an effect, and for a task that outlives its request. */
  readonly detachedQueues: QueueService;
  /** On the monotonic clock. */
  readonly startedMs: number;

  constructor(
    readonly context: SqsContext,
    readonly exchange: Exchange,
    readonly input: Input,
    readonly requestId: string,
  ) {
    this.grant = exchange.grant;
    this.detachedQueues = context.queues.authorizedBy(exchange.grant);
    this.queues = this.detachedQueues.forClient(exchange.request.signal);
    this.startedMs = context.clock.monotonicMs();
  }

  /** Runs `perform`, and logs the acts unless it fails without effect. */
  audit<Result>(acts: readonly Act[], perform: () => Promise<Result>, actsOf?: ActsOf<Result>): Promise<Result> {
    return this.context.auditor.audit(callerOf(this.exchange, "sqs"), acts, perform, actsOf);
  }

  storedName(name: string): string {
    return this.grant?.resolve(name) ?? name;
  }

  /** The inverse of `storedName`. Returns null if SQS has no name for the queue. */
  shownName(storedName: string): string | null {
    const prefix = this.storedName("");
    const name = storedName.slice(prefix.length);
    return storedName.startsWith(prefix) && isQueueName(name) ? name : null;
  }

  urlOf(name: string): string {
    return queueUrl(reachedAt(this.exchange) ?? "http://localhost", name);
  }

  arnOf(name: string): string {
    return queueArn(claimedRegionOf(this.exchange) ?? REGION_DEFAULT, name);
  }

  /** Returns the queue that the request is for. The query protocol may send the request to the queue's URL instead of naming it. */
  queue(freshness: "current" | "recent" = "current"): Promise<Queue> {
    const url = this.input.text("QueueUrl") ?? this.exchange.rawPath;
    if (url === "/" || url === "") throw missingParameter("QueueUrl");
    return this.queueNamed(nameInUrl(url), freshness);
  }

  async queueNamed(name: string, freshness: "current" | "recent" = "current"): Promise<Queue> {
    const queue = await this.findQueue(name, freshness);
    if (queue === null) throw queueDoesNotExist();
    return queue;
  }

  /** Any token that covers the queue's source may find it. Another token does not learn whether the queue exists. */
  async findQueue(name: string, freshness: "current" | "recent" = "current"): Promise<Queue | null> {
    if (!isQueueName(name)) return null;
    const storedName = this.storedName(name);
    const info = (freshness === "recent" ? this.#recentInfo(storedName) : null) ?? (await this.#readInfo(storedName));
    const { grant } = this;
    if (grant?.covers(info?.settings.source ?? defaultSource(storedName)) === false) throw sourceNotCovered(grant, storedName);
    return info === null ? null : { ...info, name, storedName, isFifo: isFifoQueue(name, info.settings) };
  }

  /** For an action that does not go through `queues`, which would check the token itself. */
  authorize({ storedName, settings }: Queue, action: QueueAction): void {
    new QueueAccess(this.grant).checkQueue(storedName, settings.source, action);
  }

  /** Resolves with the offset of the first record. */
  async send(queue: Queue, records: readonly NewRecord[]): Promise<number> {
    const { metadata, sends } = this.context;
    const stamped = stampSubject(records, this.grant?.subject ?? null);
    // A topic spreads an append over its partitions, so the offsets of a merged one would not be known.
    const isTopic = metadata.view.topics.byName(queue.settings.source) !== null;
    if (isTopic) return (await this.queues.send(queue.storedName, stamped)).offset;
    const { result, position } = await sends.run(this, queue, stamped);
    return result.offset + position;
  }

  /** Like `send`, for records that a move task has read from a queue. No other queue of the same source runs them. */
  sendCopies(storedName: string, records: readonly NewRecord[]): Promise<Sent> {
    const copies = this.grant?.mayCopySubjects === false ? stampSubject(records, this.grant.subject) : records;
    return this.detachedQueues.send(storedName, copies, { areCopies: true });
  }

  /** Call it after changing or deleting a queue. */
  forget({ storedName }: Queue): void {
    this.context.recentSettings.delete(storedName);
  }

  #recentInfo(storedName: string): QueueInfo | null {
    const { clock, recentSettings } = this.context;
    const known = recentSettings.get(storedName);
    return known !== undefined && clock.monotonicMs() - known.readAtMs < SETTINGS_AGE_MS_MAX ? known.info : null;
  }

  async #readInfo(storedName: string): Promise<QueueInfo | null> {
    const { clock, queues, recentSettings } = this.context;
    try {
      const info = await queues.info(storedName);
      // A queue may have 64 KiB of labels, though most have a few dozen bytes. A character takes up to two bytes.
      recentSettings.set(storedName, { info, readAtMs: clock.monotonicMs() }, 2 * JSON.stringify(info).length);
      return info;
    } catch (error) {
      if (!isPicoError(error, "not_found")) throw error;
      recentSettings.delete(storedName);
      return null;
    }
  }
}
