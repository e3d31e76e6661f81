/** ConsumerGroupHeartbeat and ConsumerGroupDescribe, the requests of `group.protocol=consumer` (KIP-848). */

import { GROUP_NAME_BYTES_MAX, GROUP_UNITS_MAX } from "../../../domain/limits.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { newMemberId } from "../../../services/groups/coordinator/lookup.ts";
import { ASSIGNORS } from "../../../services/groups/core/assign.ts";
import type { ConsumerHeartbeat } from "../../../services/groups/core/group-service.ts";
import { isIdentifier } from "../../../services/groups/group-access.ts";
import { AWAY_EPOCH, JOIN_EPOCH } from "../../../services/groups/membership/member-epochs.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { TopicIds } from "../cluster/topic-ids.ts";
import { ElasticTopicError, isElasticTopic, warnOfElasticTopic } from "../elastic-topics.ts";
import type { ErrorOverrides } from "../error-mapping.ts";
import type { KafkaContext } from "../handler.ts";
import { streamNameOf, topicNameOf } from "../topic-names.ts";
import { KafkaError } from "../wire/errors.ts";
import type { KafkaRequest, RequestBody, ResponseBody } from "../wire/frames.ts";
import type { ConsumerGroupDescribeResponseAssignment, ConsumerGroupDescribeResponseDescribedGroup } from "../wire/messages.ts";
import { CONCURRENT_GROUPS_MAX, consumerStateOf, GROUP_OPERATIONS } from "./administration.ts";
import { orNothing, partitionsOf } from "./consumer-bytes.ts";
import type { GroupCall } from "./group-call.ts";
import { ResponseSize } from "./response-size.ts";
import { TopicPatterns } from "./topic-patterns.ts";
import { divideTopics, UnreadableTopics } from "./unreadable-topics.ts";

const HEARTBEAT_MS = 5000;
/** Nobody reads a partition between its release and the next heartbeat of the member that waits for it. */
const UNSETTLED_HEARTBEAT_MS = 500;
/**
 * Only these get the short interval. librdkafka, which has many names, also uses the interval as the heartbeat's timeout. Behind a slow
 * commit it would reconnect again and again, until its session ended.
 */
const PATIENT_CLIENTS = ["apache-kafka-java", "kgo"];
const CLASSIC_MEMBER_TYPE = 0;
const CONSUMER_MEMBER_TYPE = 1;
const PATTERN_TOO_WIDE = "a Kafka consumer's pattern matches more topics than its group can have; narrow it, or use several groups";

const HEARTBEAT_ERRORS: ErrorOverrides = {
  illegal_generation: "FENCED_MEMBER_EPOCH",
  conflict: "UNRELEASED_INSTANCE_ID",
  inconsistent_protocol: "GROUP_ID_NOT_FOUND",
};

export class ConsumerGroupRequests {
  readonly #ids: TopicIds;
  readonly #patterns: TopicPatterns;
  readonly #unreadable = new UnreadableTopics();

  constructor(private readonly context: KafkaContext) {
    this.#ids = new TopicIds(context.settings.clusterId);
    this.#patterns = new TopicPatterns(context, context.settings.budgets.kafkaPatternCacheBytes);
  }

  async heartbeat(request: KafkaRequest<"ConsumerGroupHeartbeat">, call: GroupCall): Promise<ResponseBody<"ConsumerGroupHeartbeat">> {
    const { settings, metadata } = this.context;
    const { body } = request;
    try {
      const problem = problemOf(request);
      if (problem !== null) throw new KafkaError("INVALID_REQUEST", problem);
      const group = await call.open(body.groupId);
      const { grant } = call.client;
      const validTopics = body.subscribedTopicNames?.filter((topic) => orNothing(() => [streamNameOf(topic, grant)]).length > 0);
      const subscription = validTopics === undefined ? null : divideTopics(validTopics, grant);
      const heartbeat = this.#read(request, subscription?.readable ?? null, call);
      if (body.memberEpoch >= 0) this.#checkForElasticTopics(heartbeat, call);
      const { epoch, assigned, isSettled } = await call.groups.consumer.heartbeat(group, heartbeat, call.client.startNext);
      const unreadable = epoch < 0 ? [] : subscription?.unreadable;
      const hasOtherUnreadable = unreadable !== undefined && this.#unreadable.set(group, heartbeat.memberId, unreadable);
      const isUrgent = !isSettled && PATIENT_CLIENTS.includes(call.client.clientSoftware);
      const intervalMs = Math.min(isUrgent ? UNSETTLED_HEARTBEAT_MS : HEARTBEAT_MS, Math.floor(settings.sessionTimeoutMs / 3));
      // After an error, a client sends all fields, and expects all in return.
      const isFull = epoch > 0 && body.rebalanceTimeoutMs >= 0 && body.topicPartitions !== null;
      const unreadableIds = this.#unreadable.streamIdsOf(metadata.view, group, heartbeat.memberId);
      const hasNews = epoch !== body.memberEpoch || hasOtherUnreadable;
      const assignment = isFull || hasNews ? this.#assignmentOf([...assigned, ...unreadableIds], call) : null;
      return { memberId: heartbeat.memberId, memberEpoch: epoch, heartbeatIntervalMs: epoch < 0 ? 0 : intervalMs, assignment };
    } catch (error) {
      const { errorCode, message } = call.errorOf(error, HEARTBEAT_ERRORS);
      return { errorCode, errorMessage: message, memberEpoch: 0, heartbeatIntervalMs: 0 };
    }
  }

  #read(
    { body, clientId }: KafkaRequest<"ConsumerGroupHeartbeat">,
    names: readonly string[] | null,
    { client: { grant, clientHost } }: GroupCall,
  ): ConsumerHeartbeat {
    const assignor = ASSIGNORS.find((name) => name === body.serverAssignor) ?? null;
    if (assignor === null && body.serverAssignor !== null)
      throw new KafkaError("UNSUPPORTED_ASSIGNOR", `unknown assignor ${quoteInput(body.serverAssignor)}; use ${ASSIGNORS.join(" or ")}`);
    return {
      memberId: body.memberId || newMemberId(this.context.random, "consumer"),
      instanceId: body.instanceId,
      epoch: body.memberEpoch,
      clientId: (clientId ?? "").slice(0, GROUP_NAME_BYTES_MAX).toWellFormed(),
      clientHost,
      sessionTimeoutMs: this.context.settings.sessionTimeoutMs,
      rebalanceTimeoutMs: body.rebalanceTimeoutMs > 0 ? body.rebalanceTimeoutMs : null,
      zone: body.rackId || null,
      assignor,
      names,
      pattern: body.subscribedTopicRegex,
      holding: body.topicPartitions && this.#streamIdsOf(body.topicPartitions),
      scope: grant === null ? undefined : JSON.stringify(grant.scope),
      match: (pattern) => this.#patterns.match(pattern, grant),
      onMatchesLeftOut: (leftOut) => this.context.notices.warn(PATTERN_TOO_WIDE, { group: body.groupId, leftOut }),
    };
  }

  /**
   * librdkafka requests no metadata for the topics of this protocol, so it would wait for partitions without a word. A member that has
   * other topics goes on with those.
   */
  #checkForElasticTopics({ names, pattern }: ConsumerHeartbeat, { client: { grant } }: GroupCall): void {
    const { metadata, notices } = this.context;
    const elastic = (names ?? []).filter((name) => isElasticTopic(metadata.view, name));
    const [first] = elastic;
    if (first === undefined) return;
    warnOfElasticTopic(notices, topicNameOf(first, grant));
    if (elastic.length === names?.length && !pattern) throw new ElasticTopicError();
  }

  #streamIdsOf(topics: NonNullable<RequestBody<"ConsumerGroupHeartbeat">["topicPartitions"]>): Set<number> {
    const held = topics.flatMap(({ topicId, partitions }) => {
      const id = this.#ids.streamIdOf(topicId);
      const streamIds = id === null ? [] : (this.context.metadata.view.topics.byId(id)?.active ?? [id]);
      return partitions.flatMap((partition) => streamIds[partition] ?? []);
    });
    return new Set(held);
  }

  #assignmentOf(streamIds: readonly number[], { client }: GroupCall): ConsumerGroupDescribeResponseAssignment {
    const topicPartitions = partitionsOf(this.context.metadata.view, streamIds, client.grant).map(({ id, topic, partitions }) => ({
      topicId: this.#ids.uuidOf(id),
      topicName: topic,
      partitions: partitions.map(({ partition }) => partition),
    }));
    return { topicPartitions };
  }

  /** Any other kind of group is not found, and a client then asks with DescribeGroups. */
  async describe({ body }: KafkaRequest<"ConsumerGroupDescribe">, call: GroupCall): Promise<ResponseBody<"ConsumerGroupDescribe">> {
    const budget = new ResponseSize(call);
    const groups = await mapConcurrently(body.groupIds, CONCURRENT_GROUPS_MAX, async (groupId) => {
      const group = await this.#describeGroup(groupId, call);
      budget.add(JSON.stringify(group).length);
      return body.includeAuthorizedOperations && !group.errorCode ? { ...group, authorizedOperations: GROUP_OPERATIONS } : group;
    });
    return { groups };
  }

  async #describeGroup(groupId: string, call: GroupCall): Promise<ConsumerGroupDescribeResponseDescribedGroup> {
    try {
      const { state, generation, assignor, ...group } = await call.groups.consumer.describe(await call.open(groupId));
      for (const { subscription } of [...group.members, ...group.classicMembers]) call.access.requireMember(subscription);
      const members = group.members.map(({ kafka, ...member }) => ({
        memberId: member.memberId,
        instanceId: member.instanceId,
        rackId: member.zone ?? null,
        memberEpoch: member.revision,
        memberType: CONSUMER_MEMBER_TYPE,
        clientId: member.clientId,
        clientHost: `/${kafka?.clientHost}`,
        subscribedTopicNames: kafka?.names.flatMap((name) => topicNameOf(name, call.client.grant) ?? []) ?? [],
        subscribedTopicRegex: kafka?.pattern ?? null,
        assignment: this.#assignmentOf(member.assigned, call),
        targetAssignment: this.#assignmentOf(member.target, call),
      }));
      const classicMembers = group.classicMembers.map(({ memberId, instanceId, clientId, clientHost, subscription, assigned }) => ({
        memberId,
        instanceId,
        memberEpoch: generation,
        memberType: CLASSIC_MEMBER_TYPE,
        clientId,
        clientHost: `/${clientHost}`,
        subscribedTopicNames: subscription.flatMap((name) => topicNameOf(name, call.client.grant) ?? []),
        assignment: this.#assignmentOf(assigned, call),
        targetAssignment: this.#assignmentOf(assigned, call),
      }));
      return {
        groupId,
        groupState: consumerStateOf(state),
        groupEpoch: generation,
        assignmentEpoch: generation,
        assignorName: assignor,
        members: [...members, ...classicMembers],
      };
    } catch (error) {
      const { errorCode, message: errorMessage } = call.errorOf(error, { not_found: "GROUP_ID_NOT_FOUND" });
      return { groupId, errorCode, errorMessage, groupState: "", groupEpoch: 0, assignmentEpoch: 0, assignorName: "", members: [] };
    }
  }
}

function problemOf({ body, version }: KafkaRequest<"ConsumerGroupHeartbeat">): string | null {
  const { memberId, memberEpoch, instanceId, rackId, subscribedTopicNames } = body;
  const isJoin = memberEpoch === JOIN_EPOCH;
  // In version 0, the server chooses a new member's id.
  const ids = [version === 0 && isJoin ? memberId || null : memberId, instanceId, rackId || null];
  if (ids.some((id) => id !== null && !isIdentifier(id))) return `a member id, instance id or rack has 1 to ${GROUP_NAME_BYTES_MAX} bytes`;
  if (memberEpoch < AWAY_EPOCH) return `invalid member epoch ${memberEpoch}`;
  if ((subscribedTopicNames?.length ?? 0) > GROUP_UNITS_MAX) return `a member may subscribe to at most ${GROUP_UNITS_MAX} topics`;
  const isFull = body.rebalanceTimeoutMs >= 0 && (subscribedTopicNames ?? body.subscribedTopicRegex) !== null;
  if (isJoin && !(isFull && body.topicPartitions?.length === 0))
    return "a join needs a rebalance timeout, a subscription and no partitions";
  return null;
}
