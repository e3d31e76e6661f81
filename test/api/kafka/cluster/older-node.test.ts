/** Topic configs during an upgrade from a version that stores only the limits of retention. */
import { expect, test } from "bun:test";
import { TopicAdmin } from "../../../../src/api/kafka/cluster/topic-admin.ts";
import { readTopicConfigs } from "../../../../src/api/kafka/cluster/topic-configs.ts";
import type { KafkaContext } from "../../../../src/api/kafka/handler.ts";
import type { KafkaTopic } from "../../../../src/api/kafka/partitions.ts";
import { toChange, toStored } from "../../../../src/wire/stream-settings.ts";
import { NodeGroup } from "../../../services/ownership/node-group.ts";
import { settled } from "../../../support/manual-clock.ts";

const ONCE_IGNORED = {
  "delete.retention.ms": "1000",
  "min.compaction.lag.ms": "1000",
  "max.compaction.lag.ms": "2000",
  "min.cleanable.dirty.ratio": "0.1",
  "max.message.bytes": "1000000",
};

const read = (configs: Record<string, string>) => readTopicConfigs(Object.entries(configs).map(([name, value]) => ({ name, value })));

test.each([1, 2])("the configs that an older node ignores are ignored until it is upgraded (%i partitions)", async (partitions) => {
  using group = new NodeGroup();
  const { metadata, streams, topics } = await group.start(1);
  await group.startWithVersion(7, 7);
  await settled(metadata.catchUp());
  const admin = new TopicAdmin({ metadata, streams, topics } as unknown as KafkaContext);
  const settings = () => (metadata.view.topics.byName("/t") ?? metadata.view.streamByName("/t"))?.settings;

  const id = await settled(admin.create("/t", partitions, toStored(read({ ...ONCE_IGNORED, "retention.ms": "5000" }))));
  expect([settings()?.retention?.ms, settings()?.options]).toEqual([5000, undefined]);
  const topic = { name: "/t", id, isPlainStream: partitions === 1 } as KafkaTopic;
  await settled(admin.configure(topic, toChange(read({ ...ONCE_IGNORED, "retention.ms": "6000" }))));
  expect([settings()?.retention?.ms, settings()?.options]).toEqual([6000, undefined]);

  for (const refused of [{ "cleanup.policy": "compact" }, { "max.message.bytes": "2000000" }]) {
    const values = read({ ...ONCE_IGNORED, ...refused });
    for (const change of [() => admin.create("/u", partitions, toStored(values)), () => admin.configure(topic, toChange(values))]) {
      expect(String(await settled(change()).catch((error: unknown) => error))).toContain("node 7 runs an older version");
    }
  }
});
