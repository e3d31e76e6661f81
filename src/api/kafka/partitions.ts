/** Finds the streams behind Kafka's topics and partitions, and checks that the client may use them and that this node leads them. */

import type { Permission } from "../../domain/auth/scope.ts";
import { parseOutputName } from "../../domain/job-output-name.ts";
import type { MaybePromise } from "../../lib/async/maybe-promise.ts";
import type { StreamSettings } from "../../metadata/commands/command.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { refreshView } from "../../metadata/log/refresh-view.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { type Grant, mayConsume } from "../../services/auth/grant.ts";
import type { Router } from "../../services/ownership/router.ts";
import type { QueueService } from "../../services/queues/definitions/queue-service.ts";
import type { OwnershipGate } from "../../services/streams/ownership-gate.ts";
import { ElasticTopicError } from "./elastic-topics.ts";
import { streamNameOf } from "./topic-names.ts";
import { KafkaError } from "./wire/errors.ts";

/** A partitioned topic, or a plain stream as a topic with one partition. */
export interface KafkaTopic {
  /** The absolute name, as HTTP has it. */
  readonly name: string;
  /** The stream id of partition 0. Never reused, and unchanged when partitions are added. */
  readonly id: number;
  readonly isPlainStream: boolean;
  readonly settings: StreamSettings;
  /** By partition. */
  readonly streamIds: readonly number[];
}

/** A list means any one of them. */
export type Permissions = Permission | readonly Permission[];

const CHANGE_PERMISSIONS: readonly Permission[] = ["append", "create", "delete", "trim"];

export interface PartitionsDeps {
  readonly metadata: Pick<Metadata, "view" | "registration" | "catchUp">;
  readonly router: Pick<Router, "route">;
  readonly gate: OwnershipGate;
  readonly queues: Pick<QueueService, "revealOutput">;
}

/** Returns the topic's absolute name. Throws `INVALID_TOPIC_EXCEPTION` or `TOPIC_AUTHORIZATION_FAILED`, whether or not it exists. */
export function authorizeTopic(topic: string, grant: Grant | null, permissions: Permissions): string {
  const name = streamNameOf(topic, grant);
  if (grant === null || isAllowed(grant, permissions, name)) return name;
  throw new KafkaError("TOPIC_AUTHORIZATION_FAILED", topicRefusal(grant, [permissions].flat(), topic, name).message);
}

/** Only groups need `read`. */
function isAllowed(grant: Grant, permissions: Permissions, name: string): boolean {
  if (permissions === "read") return mayConsume(grant, name);
  return typeof permissions === "string" ? grant.allows(permissions, name) : grant.allowsAny(permissions, name);
}

function topicRefusal(grant: Grant, choices: readonly Permission[], topic: string, name: string): Error {
  const lack = `does not allow the operation ${choices.join(" or ")}`;
  if (!choices.some((permission) => grant.allowsSomewhere(permission))) return grant.refusal(lack);
  const stream = `the stream ${JSON.stringify(name)}, which is the topic ${topic}`;
  return grant.covers(name) ? grant.refusal(`${lack} on ${stream}`) : grant.notCovered(stream, [name]);
}

export function unknownTopic(topic: string): KafkaError {
  return new KafkaError("UNKNOWN_TOPIC_OR_PARTITION", `topic ${topic} does not exist`);
}

/** Methods throw or reject with `KafkaError`, or with a `PicoError` if the queue of a job's output cannot be asked. */
export class Partitions {
  #usedStreamIds = new Set<number>();

  constructor(private readonly deps: PartitionsDeps) {}

  /** Notes that a client produces to the partition or fetches from it, so that a list of all topics keeps its topic. */
  noteUse(streamId: number): void {
    this.#usedStreamIds.add(streamId);
  }

  /** Returns the partitions that were used since the previous call. */
  takeUsedStreamIds(): ReadonlySet<number> {
    const used = this.#usedStreamIds;
    this.#usedStreamIds = new Set();
    return used;
  }

  /** Looks an absolute name up in this node's view, which may lag. Throws `INVALID_TOPIC_EXCEPTION` for an elastic topic. */
  find(name: string): KafkaTopic | null {
    const { view } = this.deps.metadata;
    const topic = view.topics.byName(name);
    if (topic === null) {
      const entry = view.streamByName(name);
      if (entry === null || entry.isDeleted) return null;
      return { name, id: entry.streamId, isPlainStream: true, settings: entry.settings, streamIds: [entry.streamId] };
    }
    if (topic.status === "deleting") return null;
    if (topic.scaling !== null) throw new ElasticTopicError();
    return { name, id: topic.topicId, isPlainStream: false, settings: topic.settings, streamIds: topic.active };
  }

  /** Returns null unless this node's view has the partition. Checks no permission. */
  streamIdOf(topic: string, partition: number, grant: Grant | null): number | null {
    return this.#streamIdsOf(topic, grant)[partition] ?? null;
  }

  /** Returns 0 unless this node's view has the topic. Checks no permission. */
  countOf(topic: string, grant: Grant | null): number {
    return this.#streamIdsOf(topic, grant).length;
  }

  #streamIdsOf(topic: string, grant: Grant | null): readonly number[] {
    try {
      return this.find(streamNameOf(topic, grant))?.streamIds ?? [];
    } catch (error) {
      if (error instanceof KafkaError) return [];
      throw error;
    }
  }

  /** Works on any node. Catches up with the command log before it denies that the topic has `partitionsMin` partitions. */
  topic(topic: string, grant: Grant | null, permissions: Permissions, partitionsMin = 1): MaybePromise<KafkaTopic> {
    const name = authorizeTopic(topic, grant, permissions);
    if (parseOutputName(name) === null) return this.#require(topic, name, partitionsMin);
    const isChange = CHANGE_PERMISSIONS.some((permission) => permission === permissions);
    const revealed = this.deps.queues.revealOutput(name, isChange ? "change" : "read");
    return revealed?.then(() => this.#require(topic, name, partitionsMin)) ?? this.#require(topic, name, partitionsMin);
  }

  #require(topic: string, name: string, partitionsMin: number): MaybePromise<KafkaTopic> {
    const found = this.find(name);
    if (found !== null && found.streamIds.length >= partitionsMin) return found;
    const findAgain = () => {
      const current = this.find(name);
      if (current === null) throw unknownTopic(topic);
      if (current.streamIds.length < partitionsMin) throw unknownPartition(topic, partitionsMin - 1);
      return current;
    };
    return refreshView(this.deps.metadata)?.then(findAgain) ?? findAgain();
  }

  /**
   * Returns the partition's stream if this node leads it. Its `name` is what `StreamService` takes. Waits only for a fresher view or
   * for a transfer. The service may still find that the stream has moved, which `toKafkaError` makes retriable too.
   */
  resolve(topic: string, partition: number, grant: Grant | null, permissions: Permissions): MaybePromise<StreamEntry> {
    const route = ({ streamIds }: KafkaTopic) => {
      const entry = this.deps.metadata.view.streamById(streamIds[partition] ?? 0);
      if (entry === null) throw unknownPartition(topic, partition);
      const isLeader = this.isLeader(entry.name);
      const check = (isHere: boolean) => {
        if (isHere) return entry;
        throw new KafkaError("NOT_LEADER_OR_FOLLOWER", `this node is not the leader of partition ${partition} of ${topic}`);
      };
      return isLeader instanceof Promise ? isLeader.then(check) : check(isLeader);
    };
    const found = this.topic(topic, grant, permissions, partition + 1);
    return found instanceof Promise ? found.then(route) : route(found);
  }

  /** Whether this node serves the stream, which may be a hidden one: it is owned here, unowned or unknown. */
  isLeader(name: string): MaybePromise<boolean> {
    const route = this.deps.router.route(name, "pico");
    if (route instanceof Promise) return route.then(({ kind }) => kind === "here" || this.#isUnowned(name));
    return route.kind === "here" || this.#isUnowned(name);
  }

  /** The router may prefer a node with more HTTP listeners for such a stream, which Kafka clients may not be able to reach. */
  #isUnowned(name: string): boolean {
    const { view } = this.deps.metadata;
    const entry = view.streamByName(name);
    return entry !== null && entry.transfer === null && view.ownerOf(entry) === null;
  }

  /**
   * The ownership check. Call it last before a response that reports a stream's state, but not for a completed write. Returns null
   * if it passes at once, and rejects with `NOT_LEADER_OR_FOLLOWER`.
   */
  confirmOwnership(): Promise<void> | null {
    const { gate } = this.deps;
    if (gate.isOpen) return null;
    return gate.whenOpen().catch((error: unknown) => {
      throw new KafkaError("NOT_LEADER_OR_FOLLOWER", "this node cannot verify that it is still the leader", error);
    });
  }
}

function unknownPartition(topic: string, partition: number): KafkaError {
  return new KafkaError("UNKNOWN_TOPIC_OR_PARTITION", `topic ${topic} has no partition ${partition}`);
}
