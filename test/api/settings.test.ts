/** Sets every common setting in each way that its declaration offers. A new setting that the server does not store fails here. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { PicoClient } from "../../src/client/index.ts";
import type { Setting } from "../../src/wire/setting.ts";
import { COMMON_SETTINGS } from "../../src/wire/stream-settings.ts";
import { type KafkaNode, startKafkaNode } from "./kafka/support/nodes.ts";
import type { RawKafkaClient } from "./kafka/support/raw-client.ts";

const TOPIC_RESOURCE = 2;
const DELETE_CONFIG = 1;
let node: KafkaNode;
let kafka: RawKafkaClient;
let client: PicoClient;

beforeAll(async () => {
  node = await startKafkaNode();
  kafka = await node.connect();
  client = new PicoClient({ url: node.http.pico });
});
afterAll(() => node[Symbol.asyncDispose]());

/** Returns a valid value that is not the default. */
function sampleOf({ type, default: fallback }: Setting): boolean | number | string {
  if (type.kind === "boolean") return !fallback;
  if (type.kind === "fraction") return 0.125;
  if (type.kind === "choice") return type.choices.find((choice) => choice !== fallback) ?? "";
  return type.kind === "text" ? "/sample" : Math.min((type.min ?? 0) + 123_456, type.max ?? Number.POSITIVE_INFINITY);
}

for (const setting of COMMON_SETTINGS) {
  describe.each([1, 2])(`${setting.name} with %i partitions`, (partitions) => {
    const value = sampleOf(setting);
    const changed = { [setting.name]: value };
    const unchanged = { [setting.name]: setting.default };
    const nameOf = (way: string) => `${setting.name}-${partitions}-${way}`;

    test("is changed and reset in the configuration", async () => {
      const topic = client.topic(nameOf("patch"));
      await topic.create({ partitions });
      expect(await topic.settings()).toMatchObject(unchanged);
      await topic.updateSettings(changed);
      expect(await topic.settings()).toMatchObject(changed);
      expect(await topic.updateSettings({ [setting.name]: null })).toMatchObject(unchanged);
    });

    if (setting.header !== undefined) {
      test("is set by its header, and reported by HEAD and the list", async () => {
        const topic = client.topic(nameOf("header"));
        await topic.create({ partitions, ...changed });
        const { items } = await client.listPage({ prefix: topic.name });
        expect([await topic.head(), await topic.settings(), ...items]).toMatchObject([changed, changed, changed]);
      });
    }

    if (setting.header === undefined) {
      test("is rejected by the client's create, which cannot send it", async () => {
        const error = await client
          .topic(nameOf("create"))
          .create({ partitions, ...changed })
          .catch((thrown: unknown) => thrown);
        expect(error).toMatchObject({ code: "bad_request", message: expect.stringContaining("updateSettings") });
      });
    }

    if (setting.kafka !== undefined) {
      test("is set, described and reset as a Kafka config", async () => {
        const name = nameOf("kafka");
        const config = { name: setting.kafka?.name ?? "", value: String(value) };
        const resource = { resourceType: TOPIC_RESOURCE, resourceName: name };
        await kafka.request("CreateTopics", 7, { topics: [{ name, numPartitions: partitions, replicationFactor: -1, configs: [config] }] });
        expect(await client.topic(name).settings()).toMatchObject(changed);
        const { results } = await kafka.request("DescribeConfigs", 4, { resources: [{ ...resource, configurationKeys: [config.name] }] });
        expect(results).toMatchObject([{ configs: [config] }]);
        await kafka.request("AlterConfigs", 2, { resources: [{ ...resource, configs: [] }] });
        if (setting.kafka?.isOwn) {
          expect(await client.topic(name).settings()).toMatchObject(changed);
          const deleted = { name: config.name, configOperation: DELETE_CONFIG, value: null };
          await kafka.request("IncrementalAlterConfigs", 1, { resources: [{ ...resource, configs: [deleted] }] });
        }
        expect(await client.topic(name).settings()).toMatchObject(unchanged);
      });
    }
  });
}
