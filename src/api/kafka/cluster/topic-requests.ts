/** CreateTopics, DeleteTopics and CreatePartitions. Each responds once its changes are durable, whatever its timeout. */

import { PARTITIONS_MAX } from "../../../domain/limits.ts";
import { withOptions } from "../../../metadata/commands/stream-options.ts";
import { toStored } from "../../../wire/stream-settings.ts";
import { auditOf } from "../audit.ts";
import type { Handlers, KafkaContext } from "../handler.ts";
import { authorizeTopic } from "../partitions.ts";
import { checkNotInternal } from "../topic-names.ts";
import { KafkaError } from "../wire/errors.ts";
import type { CreateTopicsRequestCreatableTopic } from "../wire/messages.ts";
import { ZERO_UUID } from "../wire/schema.ts";
import { forEachTopic } from "./each-topic.ts";
import { inertOptionsOf } from "./inert-configs.ts";
import { authorizeChange } from "./permissions.ts";
import { readTableChange } from "./table-configs.ts";
import type { TopicAdmin } from "./topic-admin.ts";
import { describeTopicConfigs, readTopicConfigs, withValues } from "./topic-configs.ts";
import type { TopicIds } from "./topic-ids.ts";
import { topicNameById } from "./topic-lookup.ts";

/** A partition count or replication factor that asks for the default. */
const UNSET = -1;

export function topicHandlers(context: KafkaContext, admin: TopicAdmin, ids: TopicIds): Handlers {
  const { partitions, metadata } = context;
  return {
    CreateTopics: async ({ body }, { grant }) => ({
      topics: await forEachTopic(context, body.topics, {
        identify: ({ name }) => ({ name }),
        async run(topic) {
          const name = authorizeTopic(topic.name, grant, "create");
          await context.queues.revealOutput(name, "follow");
          admin.checkNotQueue(name);
          admin.checkFree(name);
          checkNotInternal(topic.name);
          const numPartitions = partitionCountOf(context, topic);
          const values = readTopicConfigs(withValues(topic.configs, "INVALID_CONFIG"));
          const { retention, options } = toStored(values);
          const settings = { retention, options: withOptions({ options: options ?? {} }, inertOptionsOf(values)).options };
          const table = readTableChange(values);
          if (table?.files.format) await context.queues.authorizedBy(grant).requireErrorsOf(name, "export");
          const topicId = body.validateOnly ? ZERO_UUID : ids.uuidOf(await admin.create(name, numPartitions, settings));
          if (!body.validateOnly && table !== null) await admin.configureTable(name, table);
          const configs = describeTopicConfigs(settings).map((entry) => ({ ...entry, readOnly: false, isSensitive: false }));
          return { topicId, numPartitions, replicationFactor: 1, configs };
        },
      }),
    }),

    DeleteTopics: async ({ body }, call) => ({
      responses: await forEachTopic(context, [...body.topics, ...body.topicNames.map((name) => ({ name, topicId: ZERO_UUID }))], {
        identify: ({ name, topicId }) => ({ name, topicId }),
        async run({ name: given, topicId }) {
          if ((given === null) === (topicId === ZERO_UUID)) throw new KafkaError("INVALID_REQUEST", "give either a topic's name or its id");
          const name = given ?? topicNameById(metadata.view, ids, topicId, call.grant);
          const topic = await partitions.topic(name, call.grant, "delete");
          await auditOf(context, "DeleteTopics", call)([{ act: "delete", name: topic.name }], () => admin.delete(topic));
          return { name, topicId: ids.uuidOf(topic.id) };
        },
      }),
    }),

    CreatePartitions: async ({ body }, { grant }) => ({
      results: await forEachTopic(context, body.topics, {
        identify: ({ name }) => ({ name }),
        async run({ name, count, assignments }) {
          authorizeChange(name, grant);
          const topic = await partitions.topic(name, grant, "create");
          const current = topic.streamIds.length;
          if (count <= current) throw new KafkaError("INVALID_PARTITIONS", `topic ${name} already has ${current} partitions; ask for more`);
          checkPartitionCount(count);
          if (assignments !== null && assignments.length > 0) checkAssignments(context, assignments, count - current);
          if (!body.validateOnly) await admin.grow(topic, count);
          return {};
        },
      }),
    }),
  };
}

/** Any replication factor is accepted, because durability comes from the WAL and the object store. */
function partitionCountOf(
  context: KafkaContext,
  { numPartitions, replicationFactor, assignments }: CreateTopicsRequestCreatableTopic,
): number {
  if (assignments.length > 0) {
    if (numPartitions !== UNSET || replicationFactor !== UNSET)
      throw new KafkaError("INVALID_REQUEST", "with replica assignments, the number of partitions and the replication factor must be -1");
    checkPartitionCount(assignments.length);
    const indexes = new Set(assignments.map(({ partitionIndex }) => partitionIndex));
    if (!assignments.every((_, index) => indexes.has(index))) throw invalidAssignment("number the partitions from 0, without gaps");
    checkAssignments(context, assignments, indexes.size);
    return indexes.size;
  }
  if (replicationFactor < 1 && replicationFactor !== UNSET) {
    throw new KafkaError("INVALID_REPLICATION_FACTOR", `invalid replication factor ${replicationFactor}: expected 1 or more, or -1`);
  }
  if (numPartitions === UNSET) return context.settings.partitionsDefault;
  checkPartitionCount(numPartitions);
  return numPartitions;
}

function checkPartitionCount(count: number): void {
  if (count >= 1 && count <= PARTITIONS_MAX) return;
  throw new KafkaError("INVALID_PARTITIONS", `invalid number of partitions ${count}: expected 1 to ${PARTITIONS_MAX}`);
}

/** Assignments are checked and then ignored, because the cluster places partitions itself. */
function checkAssignments(
  { brokers }: KafkaContext,
  assignments: readonly { readonly brokerIds: readonly number[] }[],
  count: number,
): void {
  if (assignments.length !== count) throw invalidAssignment(`it has ${assignments.length} partitions, but ${count} are new`);
  const known = new Set(brokers.list().map(({ nodeId }) => nodeId));
  for (const { brokerIds } of assignments) {
    if (brokerIds.length === 0 || new Set(brokerIds).intersection(known).size < brokerIds.length)
      throw invalidAssignment(`give each partition one or more of the brokers ${[...known].join(", ")}, each at most once`);
  }
}

function invalidAssignment(reason: string): KafkaError {
  return new KafkaError("INVALID_REPLICA_ASSIGNMENT", `invalid replica assignment: ${reason}`);
}
