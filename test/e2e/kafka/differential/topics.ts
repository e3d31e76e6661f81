/** A sequence of requests that create, change, describe and delete a few topics. */
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { eventually } from "../../../support/eventually.ts";
import { type Session, TOPIC_RESOURCE } from "./session.ts";

const STEPS = 40;
const TIMEOUT_MS = 30_000;
const NODE_ID = 1;
const CONFIG_OPERATIONS = { set: 0, delete: 1, append: 2, subtract: 3 };

const USUAL_CONFIGS = [
  { name: "retention.ms", value: "3600000" },
  { name: "retention.ms", value: "-1" },
  { name: "retention.bytes", value: "1000000" },
  { name: "retention.bytes", value: "-1" },
  { name: "cleanup.policy", value: "delete" },
  { name: "max.message.bytes", value: "10000000" },
  { name: "segment.ms", value: "3600000" },
  { name: "remote.copy.lag.ms", value: "0" },
];
const UNUSUAL_CONFIGS = [
  { name: "retention.ms", value: "soon" },
  { name: "retention.ms", value: "-2" },
  { name: "retention.ms", value: "0" },
  { name: "retention.ms", value: null },
  { name: "retention.bytes", value: "0" },
  { name: "retention.bytes", value: "1.5" },
  { name: "cleanup.policy", value: "compact" },
  { name: "cleanup.policy", value: "never" },
  { name: "message.timestamp.type", value: "LogAppendTime" },
  { name: "message.timestamp.type", value: "Never" },
  { name: "max.message.bytes", value: "-1" },
  { name: "max.message.bytes", value: "2147483648" },
  { name: "no.such.config", value: "1" },
];

export async function playTopics(session: Session): Promise<void> {
  const steps = [
    createTopics,
    createTopics,
    deleteTopics,
    createPartitions,
    alterConfigs,
    replaceConfigs,
    describeConfigs,
    getMetadata,
    describeCluster,
    describePartitions,
    describeLogDirs,
    useAcls,
  ];
  for (let step = 0; step < STEPS; step++) await session.random.pick(steps)(session);
}

function pickNames(session: Session): string[] {
  const { prefix, random } = session;
  const [first, second] = random.pick([
    [`${prefix}-a`, `${prefix}.b`],
    [`${prefix}.b`, `${prefix}-a`],
  ] as const);
  const odd = random.pick(["", ".", "..", `${prefix}/c`, `${prefix} c`, `${prefix}-é`, prefix.padEnd(250, "x"), prefix.padEnd(249, "x")]);
  return session.mostly(session.chance(0.7) ? [first] : [first, second], [odd], [odd, first], [first, first], []);
}

function pickConfig(session: Session): { name: string; value: string | null } {
  return session.random.pick(session.mostly(USUAL_CONFIGS, UNUSUAL_CONFIGS));
}

async function createTopics(session: Session): Promise<void> {
  const assigned = (partitionIndex: number, brokerId: number) => ({
    numPartitions: -1,
    replicationFactor: -1,
    assignments: [{ partitionIndex, brokerIds: [brokerId] }],
  });
  const topics = pickNames(session).map((name) => ({
    name,
    numPartitions: session.mostly(1 + session.random.below(3), -1, 0, -2),
    replicationFactor: session.mostly(1, -1, -1, 0, 3),
    configs: session.chance(0.5) ? [] : [pickConfig(session)],
    ...(session.chance(0.05) && session.random.pick([assigned(0, NODE_ID), assigned(0, 77), assigned(1, NODE_ID)])),
  }));
  await session.send("CreateTopics", { topics, timeoutMs: TIMEOUT_MS, validateOnly: session.chance(0.15) });
  await session.awaitMetadata();
}

async function deleteTopics(session: Session): Promise<void> {
  const names = pickNames(session);
  const version = session.versionOf("DeleteTopics");
  const body = version >= 6 ? { topics: names.map((name) => ({ name })) } : { topicNames: names };
  await session.send("DeleteTopics", { ...body, timeoutMs: TIMEOUT_MS }, { version });
  await session.awaitMetadata();
}

async function createPartitions(session: Session): Promise<void> {
  const topics = pickNames(session).map((name) => ({ name, count: session.mostly(1 + session.random.below(5), 0, -1), assignments: null }));
  await session.send("CreatePartitions", { topics, timeoutMs: TIMEOUT_MS, validateOnly: session.chance(0.15) });
  await session.awaitMetadata();
}

async function alterConfigs(session: Session): Promise<void> {
  const { set, delete: reset, append, subtract } = CONFIG_OPERATIONS;
  const change = () => ({
    ...pickConfig(session),
    configOperation: session.mostly(session.chance(0.7) ? set : reset, append, subtract),
  });
  const resources = pickNames(session).map((resourceName) => ({
    resourceType: TOPIC_RESOURCE,
    resourceName,
    configs: session.mostly([change()], [change(), change()], []),
  }));
  await session.send("IncrementalAlterConfigs", { resources, validateOnly: session.chance(0.15) });
  await session.awaitMetadata();
}

async function replaceConfigs(session: Session): Promise<void> {
  const configs = session.chance(0.3) ? [] : [pickConfig(session)];
  // Kafka never answers if a name is repeated.
  const resources = [...new Set(pickNames(session))].map((resourceName) => ({ resourceType: TOPIC_RESOURCE, resourceName, configs }));
  await session.send("AlterConfigs", { resources, validateOnly: session.chance(0.15) });
  await session.awaitMetadata();
}

async function describeConfigs(session: Session): Promise<void> {
  const configurationKeys = session.mostly<string[] | null>(
    ["retention.ms", "retention.bytes", "cleanup.policy", "max.message.bytes", "message.timestamp.type"],
    null,
    ["no.such.config"],
  );
  const resources = pickNames(session).map((resourceName) => ({ resourceType: TOPIC_RESOURCE, resourceName, configurationKeys }));
  await session.send("DescribeConfigs", { resources });
}

async function getMetadata(session: Session): Promise<void> {
  const version = session.versionOf("Metadata");
  const names = pickNames(session);
  // In version 0 this asks for all topics, including those of other sessions.
  if (version === 0 && names.length === 0) return;
  const allowAutoTopicCreation = version < 4 || session.chance(0.2);
  const body = {
    topics: names.map((name) => ({ name })),
    allowAutoTopicCreation,
    includeTopicAuthorizedOperations: version >= 8 && session.chance(0.2),
  };
  const response = await session.send("Metadata", body, { version, note: allowAutoTopicCreation ? "may create" : "" });
  if (!allowAutoTopicCreation) return;
  // Kafka creates the topics in the background.
  const topics = response.topics
    .filter(({ errorCode }) => errorCode === ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION)
    .map(({ name }) => ({ name }));
  if (topics.length === 0) return;
  await eventually("Kafka has created the topics", async () => {
    const metadata = await session.peers.kafka.request("Metadata", 12, { topics, allowAutoTopicCreation: true });
    return typeof metadata !== "string" && metadata.topics.every(({ errorCode }) => errorCode === 0);
  });
  await session.awaitMetadata();
}

async function describePartitions(session: Session): Promise<void> {
  // An empty name makes Kafka fail the whole request.
  const names = pickNames(session).filter((name) => name !== "");
  // No names ask for all topics, including those of other sessions.
  if (names.length === 0) return;
  const topicName = session.mostly(session.random.pick(names), "unnamed");
  const cursor = session.chance(0.6) ? null : { topicName, partitionIndex: session.mostly(session.random.below(2), -1) };
  const responsePartitionLimit = session.random.pick([1, 2, 3, 2000]);
  await session.send("DescribeTopicPartitions", { topics: names.map((name) => ({ name })), responsePartitionLimit, cursor });
}

async function describeLogDirs(session: Session): Promise<void> {
  const topics = [...new Set(pickNames(session))].map((topic) => ({ topic, partitions: [0, 1 + session.random.below(3)] }));
  await session.send("DescribeLogDirs", { topics });
}

async function useAcls(session: Session): Promise<void> {
  const [operation, permissionType, patternType] = [3, 3, 3];
  const acl = { resourceType: TOPIC_RESOURCE, resourceName: session.prefix, principal: "User:a", host: "*", operation, permissionType };
  const filter = { resourceTypeFilter: TOPIC_RESOURCE, patternTypeFilter: patternType, operation, permissionType };
  await session.send("CreateAcls", { creations: [{ ...acl, resourcePatternType: patternType }] });
  await session.send("DescribeAcls", filter);
  await session.send("DeleteAcls", { filters: [filter, filter] });
}

async function describeCluster(session: Session): Promise<void> {
  if (session.chance(0.5)) await session.send("DescribeCluster", { includeClusterAuthorizedOperations: session.chance(0.2) });
  else await session.send("ApiVersions", { clientSoftwareName: "differential", clientSoftwareVersion: "1" });
}
