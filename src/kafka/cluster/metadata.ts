/** Metadata: the brokers, and the leader of each partition. */

import { refreshView } from "../../metadata/log/refresh-view.ts";
import { NO_BROKER } from "../brokers.ts";
import { toKafkaError } from "../error-mapping.ts";
import type { Handler, KafkaContext } from "../handler.ts";
import { authorizeTopic, unknownTopic } from "../partitions.ts";
import { topicNameOf } from "../topic-names.ts";
import { ERROR_CODES } from "../wire/errors.ts";
import { TopicIds } from "./topic-ids.ts";

export function metadataHandler(context: KafkaContext): Handler<"Metadata"> {
  const { metadata, partitions, settings, streams } = context;
  const ids = new TopicIds(settings.clusterId);
  return async ({ body, version }, { grant }) => {
    await refreshView(metadata);
    const brokers = context.brokers.list();
    const isAll = body.topics === null || (version === 0 && body.topics.length === 0);
    const names = isAll
      ? metadata.view
          .listStreams("/", null, 10_000)
          .flatMap(({ name }) => ((grant?.covers(name) ?? true) ? (topicNameOf(name, grant) ?? []) : []))
      : (body.topics ?? []).map(({ name }) => name ?? "");
    const describe = async (topic: string) => {
      try {
        const name = authorizeTopic(topic, grant, ["head", "read", "append"]);
        if (partitions.find(name) === null && body.allowAutoTopicCreation && settings.createsTopics && (grant?.allows("create") ?? true)) {
          const stream = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null };
          await streams.create({ name, ...stream, records: [] });
        }
        const found = partitions.find(name);
        if (found === null) throw unknownTopic(topic);
        const described = found.streamIds.map((streamId, partitionIndex) => {
          const entry = metadata.view.streamById(streamId);
          const leaderId = (entry === null ? null : context.brokers.leaderOf(entry, brokers))?.nodeId ?? NO_BROKER;
          const nodes = leaderId === NO_BROKER ? [] : [leaderId];
          const errorCode = leaderId === NO_BROKER ? ERROR_CODES.LEADER_NOT_AVAILABLE : ERROR_CODES.NONE;
          return { errorCode, partitionIndex, leaderId, replicaNodes: nodes, isrNodes: nodes };
        });
        return { name: topic, topicId: ids.uuidOf(found.id), partitions: described };
      } catch (error) {
        return { name: topic, errorCode: toKafkaError(context, error, { unavailable: "LEADER_NOT_AVAILABLE" }).errorCode, partitions: [] };
      }
    };
    const topics = await Promise.all(names.map(describe));
    return { brokers, clusterId: settings.clusterId, controllerId: context.brokers.self(brokers)?.nodeId ?? NO_BROKER, topics };
  };
}
