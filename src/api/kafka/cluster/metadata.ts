/**
 * Metadata, DescribeTopicPartitions and DescribeCluster: the brokers, and the leader of each partition. Every broker names itself as
 * the controller.
 */

import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { TimeSlicer } from "../../../lib/async/time-slicer.ts";
import { runInline, type Steps, takeTurn } from "../../../lib/async/work-queue.ts";
import { LruMap } from "../../../lib/collections/lru-map.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import type { OutputUse } from "../../../services/queues/definitions/queue-service.ts";
import type { NamedEntry } from "../../../services/streams/listing/list.ts";
import { kafkaRootOf } from "../../../wire/kafka-name.ts";
import { toStored } from "../../../wire/stream-settings.ts";
import { type Broker, NO_BROKER } from "../brokers.ts";
import { ElasticTopicError, warnOfElasticTopic } from "../elastic-topics.ts";
import { toKafkaError } from "../error-mapping.ts";
import type { Call, KafkaContext } from "../handler.ts";
import { LISTED_PARTITIONS_MAX, METADATA_TOPICS_MAX, PAGE_PARTITIONS_MAX } from "../limits.ts";
import { authorizeTopic } from "../partitions.ts";
import { awaitRecovery, isInRecovery } from "../recovery-wait.ts";
import { isInternalTopic, mayBeOutputTopic } from "../topic-names.ts";
import { ERROR_CODES, KafkaError } from "../wire/errors.ts";
import type { KafkaRequest, RequestBody, ResponseBody } from "../wire/frames.ts";
import type {
  DescribeTopicPartitionsResponseTopic,
  MetadataRequestTopic,
  MetadataResponsePartition,
  MetadataResponseTopic,
} from "../wire/messages.ts";
import { ZERO_UUID } from "../wire/schema.ts";
import { CONCURRENT_CHANGES_MAX, checkCount } from "./each-topic.ts";
import { LargeResponses } from "./large-responses.ts";
import { clusterOperations, OPERATIONS_OMITTED, topicOperations } from "./permissions.ts";
import type { TopicAdmin } from "./topic-admin.ts";
import type { TopicIds } from "./topic-ids.ts";
import { isListed } from "./topic-list.ts";
import { awaitFreshView, FIND_PERMISSIONS, scanTopics, topicNameById } from "./topic-lookup.ts";

/** A request for more topics or partitions runs in the work queue. */
const INLINE_TOPICS_MAX = 16;
const INLINE_PARTITIONS_MAX = 128;
/** About what a topic and a partition take in a response. */
const TOPIC_BYTES = 64;
const PARTITION_BYTES = 32;
const STEP_PARTITIONS = 32;
/** An invalid name can have any length. */
const LOGGED_NAME_LENGTH_MAX = 256;
const BROKER_ENDPOINTS = 1;
const TRACKED_CONNECTIONS_MAX = 10_000;

/** A topic by its Kafka name, or the response for one that was refused before it was looked up. */
type Wanted = string | MetadataResponseTopic;

interface Description {
  readonly brokers: readonly Broker[];
  readonly topics: readonly MetadataResponseTopic[];
}

export class ClusterMetadata {
  /** By connection number, a stream in recovery that its last Metadata response had no leader for. */
  readonly #leaderless = new LruMap<number, number>(TRACKED_CONNECTIONS_MAX);
  /** A list of all topics takes longest, so a client that has named its topics does not wait behind those. */
  readonly #allTopicsResponses: LargeResponses;
  readonly #namedTopicsResponses: LargeResponses;

  constructor(
    private readonly context: KafkaContext,
    private readonly admin: TopicAdmin,
    private readonly ids: TopicIds,
  ) {
    this.#allTopicsResponses = new LargeResponses(context.clock);
    this.#namedTopicsResponses = new LargeResponses(context.clock);
  }

  /** Only a request that would repeat the news of a missing leader waits for one. A new client needs the other leaders at once. */
  async metadata(request: KafkaRequest<"Metadata">, call: Call): Promise<ResponseBody<"Metadata">> {
    const response = await this.#metadataNow(request, call);
    const entry = this.#firstInRecovery(response.topics, call.grant);
    if (entry === null) return response;
    if (this.#leaderless.get(call.connectionNumber) !== entry.streamId) {
      this.#leaderless.set(call.connectionNumber, entry.streamId);
      return response;
    }
    await awaitRecovery(this.context, call, entry);
    return isInRecovery(this.context, entry) ? response : this.#metadataNow(request, call);
  }

  #firstInRecovery(topics: readonly MetadataResponseTopic[], grant: Grant | null): StreamEntry | null {
    const { context } = this;
    for (const { name, partitions } of topics) {
      const leaderless = partitions.find(({ leaderId }) => leaderId === NO_BROKER);
      if (!name || leaderless === undefined) continue;
      const streamId = context.partitions.streamIdOf(name, leaderless.partitionIndex, grant);
      const entry = streamId === null ? null : context.metadata.view.streamById(streamId);
      if (entry !== null && isInRecovery(context, entry)) return entry;
    }
    return null;
  }

  async #metadataNow({ body, version }: KafkaRequest<"Metadata">, call: Call): Promise<ResponseBody<"Metadata">> {
    const { context } = this;
    const { grant } = call;
    await awaitFreshView(context);
    // Version 0 has no null list.
    const named = version === 0 && body.topics?.length === 0 ? null : body.topics;
    const mayCreate = body.allowAutoTopicCreation && context.settings.createsTopics;
    const wanted = named === null ? null : await this.#prepare(named, grant, mayCreate);
    const hasOperations = body.includeTopicAuthorizedOperations;
    const { brokers, topics } =
      this.#describeAtOnce(wanted, grant, hasOperations) ?? (await this.#describeInTurn(wanted, call, hasOperations));
    return {
      brokers,
      clusterId: context.settings.clusterId,
      controllerId: context.brokers.self(brokers)?.nodeId ?? NO_BROKER,
      // A topic may have been deleted since it was listed.
      topics: named === null ? topics.filter(({ errorCode }) => errorCode === ERROR_CODES.NONE) : topics,
      clusterAuthorizedOperations: body.includeClusterAuthorizedOperations ? clusterOperations(grant) : OPERATIONS_OMITTED,
    };
  }

  /** Returns null if the response would be large. `wanted` is null for all topics. */
  #describeAtOnce(wanted: readonly Wanted[] | null, grant: Grant | null, hasOperations: boolean): Description | null {
    if (wanted === null || wanted.length > INLINE_TOPICS_MAX || this.#countPartitions(wanted, grant) > INLINE_PARTITIONS_MAX) return null;
    const brokers = this.context.brokers.list();
    return { brokers, topics: runInline(this.#describeAll(wanted, grant, brokers, hasOperations)) };
  }

  #describeInTurn(wanted: readonly Wanted[] | null, call: Call, hasOperations: boolean): Promise<Description> {
    const { context } = this;
    const { grant } = call;
    const responses = wanted === null ? this.#allTopicsResponses : this.#namedTopicsResponses;
    return responses.build(call, async () => {
      const names = wanted ?? (await context.topicList.list(grant));
      const describe = async (): Promise<Description> => {
        const brokers = context.brokers.list();
        return { brokers, topics: await context.work.run("page", this.#describeAll(names, grant, brokers, hasOperations)) };
      };
      return { sizeBytes: names.length * TOPIC_BYTES + this.#countPartitions(names, grant) * PARTITION_BYTES, build: describe };
    });
  }

  #countPartitions(wanted: readonly Wanted[], grant: Grant | null): number {
    const { partitions } = this.context;
    return wanted.reduce((sum, topic) => sum + (typeof topic === "string" ? partitions.countOf(topic, grant) : 0), 0);
  }

  /** Describes the named topics, or all if there are none, in pages that are sorted by name. Never creates a topic. */
  async describeTopicPartitions(
    { topics, cursor, responsePartitionLimit }: RequestBody<"DescribeTopicPartitions">,
    { grant }: Call,
  ): Promise<ResponseBody<"DescribeTopicPartitions">> {
    checkCount(topics);
    const named = new Set(topics.map(({ name }) => name));
    if (cursor !== null && (cursor.partitionIndex < 0 || (named.size > 0 && !named.has(cursor.topicName)))) {
      return { topics: topics.map(({ name }) => ({ name, errorCode: ERROR_CODES.INVALID_REQUEST, topicId: ZERO_UUID, partitions: [] })) };
    }
    await awaitFreshView(this.context);
    const wanted = named.size > 0 ? [...named] : await this.#listFrom(cursor?.topicName ?? null, grant);
    const names = wanted.filter((name) => name >= (cursor?.topicName ?? "")).sort();
    const outputs = [...named].filter(mayBeOutputTopic).map((name) => ({ name, topicId: ZERO_UUID }));
    const refusals = (await this.#prepare(outputs, grant, false)).filter((prepared) => typeof prepared !== "string");
    const refusalsByName = new Map(refusals.map((refusal) => [refusal.name, refusal]));
    const brokers = this.context.brokers.list();
    const hasOperations = true;
    const described: DescribeTopicPartitionsResponseTopic[] = [];
    let roomLeft = Math.max(1, Math.min(responsePartitionLimit, PAGE_PARTITIONS_MAX));
    for (const [at, name] of names.entries()) {
      if (roomLeft === 0) return { topics: described, nextCursor: { topicName: name, partitionIndex: 0 } };
      if ((at + 1) % INLINE_TOPICS_MAX === 0) await takeTurn(this.context.work);
      const topic = refusalsByName.get(name) ?? this.#describe(name, grant, brokers, hasOperations);
      // A topic may have been deleted since it was listed.
      if (named.size === 0 && topic.errorCode !== ERROR_CODES.NONE) continue;
      const first = name === cursor?.topicName ? cursor.partitionIndex : 0;
      const end = first + roomLeft;
      // The Java client fails on null in place of these lists.
      const partitions = topic.partitions
        .slice(first, end)
        .map((partition) => ({ ...partition, eligibleLeaderReplicas: [], lastKnownElr: [], offlineReplicas: [] }));
      described.push({ topicId: ZERO_UUID, ...topic, partitions });
      if (end < topic.partitions.length) return { topics: described, nextCursor: { topicName: name, partitionIndex: end } };
      roomLeft -= partitions.length;
    }
    return { topics: described };
  }

  describeCluster({ body }: KafkaRequest<"DescribeCluster">, { grant }: Call): ResponseBody<"DescribeCluster"> {
    const { clusterId } = this.context.settings;
    if (body.endpointType !== BROKER_ENDPOINTS) {
      const errorMessage = "there are no controller endpoints; use --bootstrap-server";
      return { errorCode: ERROR_CODES.MISMATCHED_ENDPOINT_TYPE, errorMessage, clusterId, brokers: [] };
    }
    const brokers = this.context.brokers.list();
    return {
      clusterId,
      controllerId: this.context.brokers.self(brokers)?.nodeId ?? NO_BROKER,
      brokers: brokers.map(({ nodeId, host, port, rack }) => ({ brokerId: nodeId, host, port, rack })),
      clusterAuthorizedOperations: body.includeClusterAuthorizedOperations ? clusterOperations(grant) : OPERATIONS_OMITTED,
    };
  }

  /** Returns the topics from `first` on, and more than fit a page if there are that many. */
  async #listFrom(first: string | null, grant: Grant | null): Promise<string[]> {
    const { work, metadata } = this.context;
    const from = first === null ? null : kafkaRootOf(grant?.namePrefix ?? null) + first.replaceAll(".", "/");
    const topics: string[] = [];
    const add = (entry: NamedEntry, topic: string): boolean =>
      !isListed(this.context, entry) || topics.push(topic) <= 2 * PAGE_PARTITIONS_MAX;
    await work.run("topicScan", scanTopics(metadata.view, grant, add, from));
    return topics;
  }

  /** Creates the missing topics first, because some clients give up on a topic that is still being created. */
  #prepare(named: readonly MetadataRequestTopic[], grant: Grant | null, mayCreate: boolean): Promise<Wanted[]> {
    checkCount(named, METADATA_TOPICS_MAX);
    const slices = new TimeSlicer(this.context.clock);
    const distinct = new Map(named.map((topic) => [topic.name || `id ${topic.topicId}`, topic]));
    return mapConcurrently([...distinct.values()], CONCURRENT_CHANGES_MAX, async ({ name, topicId }) => {
      await slices.step(0);
      const isById = !name && topicId !== ZERO_UUID;
      try {
        if (isById) return topicNameById(this.context.metadata.view, this.ids, topicId, grant);
        if (mayBeOutputTopic(name ?? "")) await this.#revealOutput(name ?? "", grant, mayCreate ? "follow" : "read");
        if (mayCreate && !isInternalTopic(name ?? "")) await this.#createIfMissing(name ?? "", grant);
        return name ?? "";
      } catch (error) {
        const errorCode = this.#errorCodeOf(name, error);
        return isById ? { name: null, topicId, errorCode, partitions: [] } : { name, errorCode, partitions: [] };
      }
    });
  }

  /** With `follow`, the queue creates the stream of an unfinished job, so that no topic of another kind takes its name. */
  async #revealOutput(topic: string, grant: Grant | null, use: OutputUse): Promise<void> {
    const name = authorizeTopic(topic, grant, FIND_PERMISSIONS);
    try {
      await this.context.queues.revealOutput(name, use);
    } catch (error) {
      throw new KafkaError("LEADER_NOT_AVAILABLE", toKafkaError(this.context, error).message);
    }
  }

  async #createIfMissing(topic: string, grant: Grant | null): Promise<void> {
    if (this.context.partitions.find(authorizeTopic(topic, grant, FIND_PERMISSIONS)) !== null) return;
    try {
      await this.admin.create(authorizeTopic(topic, grant, "create"), this.context.settings.partitionsDefault, toStored({}));
    } catch (error) {
      const { errorName, message } = toKafkaError(this.context, error);
      if (errorName === "TOPIC_AUTHORIZATION_FAILED" || errorName === "INVALID_TOPIC_EXCEPTION") throw error;
      if (errorName !== "TOPIC_ALREADY_EXISTS") throw new KafkaError("LEADER_NOT_AVAILABLE", message);
    }
  }

  *#describeAll(
    wanted: readonly Wanted[],
    grant: Grant | null,
    brokers: readonly Broker[],
    hasOperations: boolean,
  ): Steps<MetadataResponseTopic[]> {
    const topics: MetadataResponseTopic[] = [];
    let partitionCount = 0;
    let yieldedAt = 0;
    for (const topic of wanted) {
      const described = typeof topic === "string" ? this.#describe(topic, grant, brokers, hasOperations) : topic;
      topics.push(described);
      partitionCount += described.partitions.length;
      if (partitionCount > 2 * LISTED_PARTITIONS_MAX) {
        throw new KafkaError(
          "INVALID_REQUEST",
          `the topics of one Metadata request have more than ${2 * LISTED_PARTITIONS_MAX} partitions`,
        );
      }
      if (partitionCount + topics.length - yieldedAt < STEP_PARTITIONS) continue;
      yieldedAt = partitionCount + topics.length;
      yield;
    }
    return topics;
  }

  #describe(name: string, grant: Grant | null, brokers: readonly Broker[], hasOperations: boolean): MetadataResponseTopic {
    const { context } = this;
    try {
      const topic = context.partitions.find(authorizeTopic(name, grant, FIND_PERMISSIONS));
      if (topic === null) return { name, errorCode: ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION, partitions: [] };
      const partitions = topic.streamIds.map((streamId, index) => this.#describePartition(streamId, index, brokers));
      const topicAuthorizedOperations = hasOperations ? topicOperations(grant, topic.name) : OPERATIONS_OMITTED;
      return { name, errorCode: ERROR_CODES.NONE, topicId: this.ids.uuidOf(topic.id), partitions, topicAuthorizedOperations };
    } catch (error) {
      return { name, errorCode: this.#errorCodeOf(name, error), partitions: [] };
    }
  }

  /** Logs why a topic is invalid, because the response has no field for the reason. */
  #errorCodeOf(topic: string | null | undefined, error: unknown): number {
    const { errorCode, errorName, message } = toKafkaError(this.context, error);
    if (error instanceof ElasticTopicError) {
      warnOfElasticTopic(this.context.notices, topic);
    } else if (errorName === "INVALID_TOPIC_EXCEPTION") {
      this.context.notices.warn("a Kafka client named an invalid topic", {
        topic: topic?.slice(0, LOGGED_NAME_LENGTH_MAX),
        reason: message,
      });
    }
    return errorCode;
  }

  #describePartition(streamId: number, partitionIndex: number, brokers: readonly Broker[]): MetadataResponsePartition {
    const entry = this.context.metadata.view.streamById(streamId);
    const leader = entry === null ? null : this.context.brokers.leaderOf(entry, brokers);
    if (leader === null) {
      return { errorCode: ERROR_CODES.LEADER_NOT_AVAILABLE, partitionIndex, leaderId: NO_BROKER, replicaNodes: [], isrNodes: [] };
    }
    const nodes = [leader.nodeId];
    return { partitionIndex, leaderId: leader.nodeId, replicaNodes: nodes, isrNodes: nodes };
  }
}
