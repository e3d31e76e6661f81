/**
 * The topic operations that the protocols call. Any node serves any topic: it passes on to the segments' owners what it cannot do
 * itself. The guarantees and errors are those of `services/streams/stream-service.ts`, and any method may throw `not_found` or `unavailable`.
 *
 * `listener` is the listener that received the request. Owners are reached at their listener of the same kind.
 */

import type { ImportProducer } from "../../domain/import-producer.ts";
import type { HashRange } from "../../domain/key-hash.ts";
import type { NewRecords } from "../../engine/records/packed-records.ts";
import type { StoredRecord } from "../../engine/records/record.ts";
import type { ProducerStamp } from "../../engine/records/tail-state.ts";
import type { MaybePromise } from "../../lib/async/maybe-promise.ts";
import type { StreamSettings } from "../../metadata/commands/command.ts";
import type { Retention, RetentionChange } from "../../metadata/commands/retention.ts";
import type { OptionsChange, StreamOptions } from "../../metadata/commands/stream-options.ts";
import type { Scaling } from "../../metadata/commands/topic-commands.ts";
import type { SegmentEntry } from "../../metadata/state/entries.ts";
import type { TopicEntry } from "../../metadata/state/topic-entries.ts";
import type { TopicLayout } from "../../wire/schemas/topic-layout.ts";
import type { ListenerKind, RouteElsewhere } from "../ownership/router.ts";
import type { ChangeEffects, SettingsUpdate } from "../streams/protection.ts";
import type { LastPosition, SincePosition } from "../streams/read-position.ts";
import type { AppendResult, PayloadTerms } from "../streams/stream-service.ts";

export type TopicShape = { readonly partitions: number } | Pick<Scaling, "minSegments" | "maxSegments">;

export interface TopicCreateRequest {
  readonly name: string;
  readonly contentType: string;
  readonly retention: Retention | undefined;
  readonly options?: StreamOptions | undefined;
  /** One partition describes a plain stream, so it never matches a topic and creates none. */
  readonly shape: TopicShape;
}

export interface TopicChange {
  readonly retention: RetentionChange;
  readonly options?: OptionsChange;
  /** Only for an elastic topic. */
  readonly scaling: Partial<Scaling>;
  /** The new number of partitions, or null to keep it. */
  readonly partitions: number | null;
}

/** A change of a plain stream that only its owner can make. */
export type StreamChange =
  | { readonly kind: "delete" }
  | { readonly kind: "retention"; readonly retention: RetentionChange }
  | { readonly kind: "grow"; readonly partitions: number };

export interface TopicAppendRequest {
  readonly name: string;
  /** Empty only with `isGapless`, to check and use up a sequence. */
  readonly records: NewRecords;
  readonly producer: ProducerStamp | null;
  /**
   * Sends all of the producer's requests to one place, whatever their keys, so that it may pipeline them as on a plain stream. That is
   * partition 0, which growth does not change, or the segment that holds the hash of the producer's id. @default false
   */
  readonly isGapless?: boolean;
  /** The number of partitions to route over. Null means all. */
  readonly partitionCount: number | null;
  /**
   * Rejects the append with `match_failed` if the topic has another number of partitions, unless it repeats an append that was routed over
   * this number. Ignored with `partitionCount`, and by an elastic topic.
   */
  readonly expectedPartitions?: number | undefined;
  /** The client does not know the number of partitions, so the node works out `expectedPartitions` for it. @default false */
  readonly isCountGuessed?: boolean | undefined;
  /** The time since an earlier attempt began, which may still be on its way. If the topic had `expectedPartitions` then, they are used. */
  readonly retryAgeMs?: number | undefined;
  /** Asks for the `indexes` of each part. @default false */
  readonly listsIndexes?: boolean | undefined;
  /** See `AppendRequest`. */
  readonly mimeType: string | null;
  readonly payloads?: PayloadTerms | undefined;
  readonly listener: ListenerKind;
  /** Return `elsewhere` instead of passing the records on, if they all belong to one segment on another node. */
  readonly mayRedirect: boolean;
  /** Aborts when the client has gone. The append then stops waiting and trying, unless a part is already stored. */
  readonly signal?: AbortSignal | undefined;
}

/** The records of an append that went to one segment. */
export interface StoredPart extends HashRange {
  readonly segmentId: number;
  readonly result: AppendResult;
  /** Which of the request's records these are. A queue's sender always gets them, and `result` then has their offsets even for a duplicate. */
  readonly indexes?: readonly number[];
}

export interface StoredParts {
  readonly kind: "stored";
  readonly topic: TopicEntry;
  readonly parts: readonly StoredPart[];
}

export type TopicAppendResult = RouteElsewhere | StoredParts;

/** Whether an append can be stored by this node alone, and without a wait. */
export type AppendPlan =
  /** Call `append` immediately. It then behaves as `TopicService.append` does. */
  | { readonly kind: "here"; readonly append: () => Promise<StoredParts> }
  /** All records belong to one segment, and its owner would route them in the same way. */
  | RouteElsewhere
  /** This node would have to pass records on. */
  | { readonly kind: "relayed" }
  /** A segment is being opened, moved or sealed, or is closed. */
  | { readonly kind: "waiting" };

/** `position` is that of an earlier page. */
export type TopicStart = "start" | "tail" | SincePosition | LastPosition | { readonly position: string };

export interface TopicReadRequest {
  readonly name: string;
  readonly from: TopicStart;
  /** The maximum number of records, or 0 for as many as a page holds. */
  readonly recordsMax: number;
  /** At most this many bytes, but at least one record. */
  readonly bytesMax: number;
  readonly listener: ListenerKind;
  /** The read follows a `wait`, so it may get the same page as other readers, from a read that began earlier. @default false */
  readonly isWoken?: boolean;
  /** Ends a wait for a failover. */
  readonly signal?: AbortSignal | undefined;
}

export interface TopicRecord {
  readonly segmentId: number;
  readonly record: StoredRecord;
}

export interface TopicPage {
  readonly topic: TopicEntry;
  /** Oldest first, and each key's in order. Empty only if the page is up to date. */
  readonly records: readonly TopicRecord[];
  readonly sizeBytes: number;
  /** Where the next read starts. */
  readonly position: string;
  /** The page reaches the durable tail of every active segment. */
  readonly isUpToDate: boolean;
  /** Up to date, and the topic is closed: nothing will ever follow. */
  readonly isEnd: boolean;
  /** For `wait`, if the page is up to date: the tails of the segments that can still grow. */
  readonly tails: readonly { readonly streamId: number; readonly from: number }[];
}

/** A reader's next offset in one segment. A plain stream is segment 0. */
export interface SegmentPosition {
  readonly name: string;
  readonly segmentId: number;
  readonly from: number;
}

export interface ReadyRequest {
  readonly positions: readonly SegmentPosition[];
  readonly listener: ListenerKind;
  readonly waitMs: number;
  readonly signal: AbortSignal;
}

/** A key that carries most of the load of a segment. */
export interface HotKey {
  /** Of the segment's load. */
  readonly share: number;
  /** Null until the key is appended again, and if the records are routed by their producer instead of a key. */
  readonly key: Uint8Array | null;
}

export interface SegmentHotKey extends HotKey {
  readonly segmentId: number;
}

export interface TopicService {
  /** Looks the name up in this node's view, which may lag. Includes a topic that is being deleted. */
  find(name: string): TopicEntry | null;
  findSegment(topicId: number, segmentId: number): SegmentEntry | null;
  /** Like `find`, but first catches up with the command log unless the view has a stream or an undeleted topic of this name. */
  lookUp(name: string): MaybePromise<TopicEntry | null>;
  /** Reflects every change that any node has acknowledged, unless the database is unreachable. */
  head(name: string): Promise<TopicEntry>;
  /** Like `head`. Also describes a plain stream. */
  describe(name: string, listener: ListenerKind, isActiveOnly: boolean): Promise<TopicLayout>;
  /** The keys are records' data, so the caller must check who may see them. Leaves out segments whose owners do not respond promptly. */
  hotKeysOf(topicId: number, listener: ListenerKind): Promise<readonly SegmentHotKey[]>;
  /** Lists the producers of `pico import` in a topic or a plain stream. */
  importsOf(name: string, listener: ListenerKind): Promise<readonly ImportProducer[]>;
  /** Returns a segment, so that it can be used as a stream. Throws `gone` if it has been removed. */
  segment(name: string, segmentId: number): MaybePromise<SegmentEntry>;
  /** `isNew` is false if the topic already exists with the same settings. Different settings, or a plain stream, throw `conflict`. */
  create(request: TopicCreateRequest): Promise<{ readonly isNew: boolean; readonly topic: TopicEntry }>;
  /** Also gives a plain stream partitions, if this node owns it. */
  configure(name: string, change: TopicChange): Promise<TopicEntry>;
  /** Also for a plain stream. Does nothing if it has this MIME type, and throws `conflict` if it has another than the default. */
  setContentType(name: string, contentType: string): Promise<void>;
  /**
   * Returns what the change would do to a plain stream or a topic, and throws if its protection forbids that. A request that makes
   * several changes calls it first, so that a refusal leaves none of them behind.
   */
  reviewChange(name: string, change: SettingsUpdate): Promise<ChangeEffects>;
  /**
   * Changes the options and the retention of a plain stream or a topic atomically, and returns the new settings. Returns null and does
   * nothing if the change has no option, because the retention alone has its own commands.
   */
  setOptions(name: string, change: Pick<TopicChange, "options" | "retention">): Promise<StreamSettings | null>;
  /** Has the owner of a plain stream change it, for clients that cannot be sent there. */
  changeStream(streamId: number, change: StreamChange): Promise<void>;
  /** Splits one segment or merges two, and resolves when that is done. */
  reshape(name: string, segmentIds: readonly number[]): Promise<void>;
  /** Resolves once every segment is closed. The close completes even if the caller does not wait. So does a delete. */
  close(name: string): Promise<TopicEntry>;
  delete(name: string): Promise<void>;
  /**
   * Each part is atomic; the whole append is not. If some parts are or may be stored, a transient failure throws `unknown_outcome`,
   * and a permanent one has the detail `isPartial`.
   */
  append(request: TopicAppendRequest): Promise<TopicAppendResult>;
  /** Routes an append without a producer, and stores nothing yet. */
  planAppend(topic: TopicEntry, records: NewRecords, listener: ListenerKind): AppendPlan;
  /** Throws `offset_gone`, with the detail `position` to continue from, if records after the given position are trimmed. */
  read(request: TopicReadRequest): Promise<TopicPage>;
  /**
   * Returns the positions that are not known to be the tail of an open stream, so also those that are missing or unreachable. If there are
   * none, it waits for up to `waitMs`. Renews TTLs.
   */
  findReady(request: ReadyRequest): Promise<readonly SegmentPosition[]>;
  /** Resolves when there may be something after an up-to-date page, after `timeoutMs`, or when `signal` aborts. */
  wait(page: Pick<TopicPage, "topic" | "tails">, listener: ListenerKind, timeoutMs: number, signal: AbortSignal): Promise<void>;
}
