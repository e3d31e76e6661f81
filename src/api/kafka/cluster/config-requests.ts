/** DescribeConfigs, IncrementalAlterConfigs and AlterConfigs. A broker's configs can only be read. */

import { actsOfChange } from "../../../services/audit/acts.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import type { SettingValue } from "../../../wire/setting.ts";
import { optionOf, type StoredSections, toChange } from "../../../wire/stream-settings.ts";
import { type Audit, auditOf } from "../audit.ts";
import type { Handlers, KafkaContext, KafkaSettings } from "../handler.ts";
import { produceBytesMaxOf } from "../limits.ts";
import { KafkaError } from "../wire/errors.ts";
import type { DescribeConfigsResource, IncrementalAlterConfigsRequestAlterableConfig } from "../wire/messages.ts";
import { CLEANUP_POLICY, changeCleanupPolicy, cleanupPolicyOf, readCleanupPolicy } from "./cleanup-policy.ts";
import { forEachTopic } from "./each-topic.ts";
import { inertOptionsOf } from "./inert-configs.ts";
import { authorizeChange, DESCRIBE_PERMISSIONS } from "./permissions.ts";
import { readTableChange, tableConfigsOf, withPresentValues } from "./table-configs.ts";
import type { TopicAdmin } from "./topic-admin.ts";
import {
  BROKER_DEFAULTS,
  CONFIG_DEFAULTS,
  type ConfigEntry,
  defaultConfig,
  describeTopicConfigs,
  readTopicConfigs,
  sortByName,
  withValues,
} from "./topic-configs.ts";

const RESOURCE_TYPES = { topic: 2, broker: 4 };
const CONFIG_OPERATIONS = { set: 0, delete: 1, append: 2, subtract: 3 };
const LIST_CONFIG = /^(cleanup\.policy|(leader|follower)\.replication\.throttled\.replicas)$/;

type Resource = Pick<DescribeConfigsResource, "resourceType" | "resourceName">;

const identify = <Item extends Resource>({ resourceType, resourceName }: Item): Resource => ({ resourceType, resourceName });

export function configHandlers(context: KafkaContext, admin: TopicAdmin): Handlers {
  const { partitions } = context;

  async function configsOf({ resourceType, resourceName }: Resource, grant: Grant | null): Promise<readonly ConfigEntry[]> {
    // The empty name asks for the defaults that were changed at run time.
    if (resourceType === RESOURCE_TYPES.broker) return resourceName === "" ? [] : describeBrokerConfigs(context.settings);
    if (resourceType !== RESOURCE_TYPES.topic) throw new KafkaError("INVALID_REQUEST", "only topics and brokers have configs");
    const { id, settings } = await partitions.topic(resourceName, grant, DESCRIBE_PERMISSIONS);
    return describeTopicConfigs(withPresentValues(settings, context.metadata.view, id));
  }

  async function alter(
    resource: Resource & { readonly configs: readonly { readonly name: string; readonly value: string | null }[] },
    { grant, audit }: { readonly grant: Grant | null; readonly audit: Audit },
    isDryRun: boolean,
    read: (current: Partial<StoredSections>) => Record<string, SettingValue>,
  ): Promise<object> {
    if (resource.resourceType !== RESOURCE_TYPES.topic) {
      throw new KafkaError("INVALID_REQUEST", "only the configs of topics can be changed; a node is configured by the flags of pico serve");
    }
    authorizeChange(resource.resourceName, grant);
    const topic = await partitions.topic(resource.resourceName, grant, "trim");
    const { settings } = topic;
    // Otherwise a new retention limit would turn the policy `compact` into `compact,delete`.
    const isImplied = optionOf(settings, "compact") && optionOf(settings, "compactRetention") === null;
    const { compactRetention } = readCleanupPolicy(cleanupPolicyOf(settings));
    const values = { ...(isImplied && { compactRetention }), ...read(settings) };
    const change = toChange(values);
    const table = readTableChange(values);
    const effects = await context.topics.reviewChange(topic.name, change);
    authorizeChange(resource.resourceName, grant, effects);
    if (table?.files.format) await context.queues.authorizedBy(grant).requireErrorsOf(topic.name, "export");
    if (isDryRun) return {};
    // First, so that a shorter retention removes no record that the table needs.
    if (table !== null) await admin.configureTable(topic.name, table);
    const statesAge = resource.configs.some(({ name, value }) => name === "retention.ms" && value !== null);
    const given = context.queues.givenRetentionOptions(topic.name, change, statesAge);
    const options = { ...change.options, ...inertOptionsOf(values), ...given };
    await audit(actsOfChange(topic.name, effects), () => admin.configure(topic, { ...change, options }));
    return {};
  }

  return {
    async DescribeConfigs({ body }, { grant }) {
      const results = await forEachTopic(context, body.resources, {
        identify,
        isReadOnly: true,
        async run(resource) {
          const keys = resource.configurationKeys ?? [];
          const entries = (await configsOf(resource, grant)).filter(({ name }) => keys.length === 0 || keys.includes(name));
          const configs = entries.map((entry) => ({
            ...entry,
            readOnly: resource.resourceType !== RESOURCE_TYPES.topic,
            isSensitive: false,
            synonyms: body.includeSynonyms ? [{ name: entry.name, value: entry.value, source: entry.configSource }] : [],
            documentation: body.includeDocumentation ? entry.documentation : null,
          }));
          return { configs };
        },
      });
      return { results: results.map((result) => ({ ...result, configs: result.configs ?? [] })) };
    },

    IncrementalAlterConfigs: async ({ body }, call) => ({
      responses: await forEachTopic(context, body.resources, {
        identify,
        run: (resource) =>
          alter(resource, { grant: call.grant, audit: auditOf(context, "IncrementalAlterConfigs", call) }, body.validateOnly, (current) =>
            readTopicConfigs(resource.configs.map((config) => newValueOf(config, current))),
          ),
      }),
    }),

    // This one resets the configs that it leaves out.
    AlterConfigs: async ({ body }, call) => ({
      responses: await forEachTopic(context, body.resources, {
        identify,
        run: (resource) =>
          alter(resource, { grant: call.grant, audit: auditOf(context, "AlterConfigs", call) }, body.validateOnly, (current) => ({
            ...CONFIG_DEFAULTS,
            ...readTopicConfigs(tableConfigsOf(current).map((name) => ({ name, value: null }))),
            ...readTopicConfigs(withValues(resource.configs, "INVALID_REQUEST")),
          })),
      }),
    }),
  };
}

/** No list but the policy is stored, so appending to another is checked like setting it. */
function newValueOf(
  { name, configOperation, value }: IncrementalAlterConfigsRequestAlterableConfig,
  current: Partial<StoredSections>,
): {
  name: string;
  value: string | null;
} {
  if (configOperation === CONFIG_OPERATIONS.delete) return { name, value: null };
  if (value === null) throw new KafkaError("INVALID_REQUEST", "a config needs a value, unless it is deleted");
  if (configOperation === CONFIG_OPERATIONS.set) return { name, value };
  if (configOperation !== CONFIG_OPERATIONS.append && configOperation !== CONFIG_OPERATIONS.subtract) {
    throw new KafkaError("INVALID_REQUEST", `unknown config operation ${configOperation}`);
  }
  if (!LIST_CONFIG.test(name)) throw new KafkaError("INVALID_CONFIG", "only a config that is a list can be appended to or subtracted from");
  const isAppend = configOperation === CONFIG_OPERATIONS.append;
  if (name === CLEANUP_POLICY) return { name, value: changeCleanupPolicy(current, isAppend ? "append" : "subtract", value) };
  return { name, value: isAppend ? value : null };
}

function describeBrokerConfigs(settings: KafkaSettings): ConfigEntry[] {
  const { createsTopics, partitionsDefault } = settings;
  return sortByName([
    ...BROKER_DEFAULTS,
    defaultConfig("auto.create.topics.enable", createsTopics, "boolean", "False with --no-kafka-auto-create."),
    defaultConfig("default.replication.factor", 1, "int", "Durability comes from the WAL and the object store."),
    defaultConfig("delete.topic.enable", true, "boolean", "Topics can always be deleted."),
    defaultConfig("log.cleanup.policy", "delete", "list", "A new topic is not compacted."),
    defaultConfig("min.insync.replicas", 1, "int", "Every write is durable before it is acknowledged."),
    defaultConfig("num.partitions", partitionsDefault, "int", "Set by --kafka-partitions."),
    defaultConfig("socket.request.max.bytes", produceBytesMaxOf(settings), "int", "The largest Produce request."),
  ]);
}
