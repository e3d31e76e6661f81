/** The APIs that describe the cluster and administer its topics. */
import type { Handlers, KafkaContext } from "../handler.ts";
import { ACL_HANDLERS } from "./acls.ts";
import { configHandlers } from "./config-requests.ts";
import { ClusterMetadata } from "./metadata.ts";
import { TopicAdmin } from "./topic-admin.ts";
import { TopicIds } from "./topic-ids.ts";
import { topicHandlers } from "./topic-requests.ts";

export function clusterHandlers(context: KafkaContext): Handlers {
  const admin = new TopicAdmin(context);
  const ids = new TopicIds(context.settings.clusterId);
  const cluster = new ClusterMetadata(context, admin, ids);
  return {
    Metadata: (request, call) => cluster.metadata(request, call),
    DescribeCluster: (request, call) => cluster.describeCluster(request, call),
    DescribeTopicPartitions: ({ body }, call) => cluster.describeTopicPartitions(body, call),
    ...ACL_HANDLERS,
    ...topicHandlers(context, admin, ids),
    ...configHandlers(context, admin),
  };
}
