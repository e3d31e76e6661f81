/** A batch of ticks or dead letters is repeated if the outcome of its append is unknown. Its target may have changed shape by then. */
import { describe, expect, test } from "bun:test";
import { OCTET_STREAM } from "../../../../src/lib/encoding/mime.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import { streamsOf } from "../../../../src/services/cluster/units.ts";
import type { TopicShape } from "../../../../src/services/topics/topic-service.ts";
import { settled } from "../../../support/manual-clock.ts";
import { NodeGroup } from "../../ownership/node-group.ts";

const NEVER = new AbortController().signal;
const TARGET = "/target";
const KEYS = Array.from({ length: 12 }, (_, at) => `key-${at}`).sort();
const RECORDS = KEYS.map((key) => ({ key: Buffer.from(key), headers: [], body: null }));
const HOUR_MS = 3_600_000;

interface Sender {
  readonly what: string;
  /** Makes the queue append one batch to the target, with a record for each key. */
  sendBatch(nodes: NodeGroup, node: NodeCore): Promise<void>;
}

const SENDERS: readonly Sender[] = [
  {
    what: "ticks",
    async sendBatch(nodes, { queues }) {
      await settled(queues.create("jobs", { source: TARGET }));
      for (const record of RECORDS) {
        await settled(queues.putSchedule("jobs", { name: record.key.toString(), timing: { everyMs: 60_000 }, record }));
      }
      await nodes.clock.advance(60_000);
    },
  },
  {
    what: "dead letters",
    async sendBatch(nodes, { queues }) {
      await settled(queues.create("jobs", { deadLetters: TARGET }));
      await settled(queues.send("jobs", RECORDS));
      const { messages } = await settled(queues.receive("jobs", { max: 100, waitMs: 0, leaseMs: HOUR_MS }, NEVER));
      await settled(queues.settle("jobs", { reject: messages }));
      await nodes.clock.advance(100);
    },
  },
];

interface Reshape {
  readonly change: string;
  readonly shape: TopicShape;
  apply(node: NodeCore): Promise<unknown>;
}

const growToFive = ({ topics }: NodeCore) => topics.configure(TARGET, { retention: {}, scaling: {}, partitions: 5 });
const RESHAPES: readonly Reshape[] = [
  { change: "a topic has grown", shape: { partitions: 2 }, apply: growToFive },
  { change: "a plain stream has become a topic", shape: { partitions: 1 }, apply: growToFive },
  { change: "an elastic topic has split", shape: { minSegments: 1, maxSegments: 4 }, apply: ({ topics }) => topics.reshape(TARGET, [0]) },
];

async function createTarget(node: NodeCore, shape: TopicShape): Promise<void> {
  if ("partitions" in shape && shape.partitions === 1) await settled(node.cluster.ensure(TARGET));
  else await settled(node.topics.create({ name: TARGET, contentType: OCTET_STREAM, retention: undefined, shape }));
}

/** The first append to the target is stored, but its response is lost. Later ones fail until the returned function is called. */
function interruptAppends({ cluster }: NodeCore): () => void {
  const append = cluster.append.bind(cluster);
  let isFirst = true;
  cluster.append = async (name, ...rest) => {
    if (name !== TARGET) return append(name, ...rest);
    if (isFirst) await append(name, ...rest);
    isFirst = false;
    throw new PicoError("unknown_outcome", "the response was lost");
  };
  return () => {
    cluster.append = append;
  };
}

async function storedKeys({ cluster, metadata }: NodeCore): Promise<string[]> {
  const parts = streamsOf(metadata.view, TARGET).map(({ streamId }) => ({ streamId, from: 0 }));
  const keys: string[] = [];
  for (const page of await settled(cluster.read(parts, 1000))) {
    if (page instanceof PicoError) throw page;
    keys.push(...page.records.map(({ key }) => Buffer.from(key ?? []).toString()));
  }
  return keys.sort();
}

describe.each([...SENDERS])("a batch of $what", ({ sendBatch }) => {
  describe.each(["the same", "the next"])("that %s coordinator repeats", (coordinator) => {
    test.each([...RESHAPES])("is stored once after $change", async ({ shape, apply }) => {
      using nodes = new NodeGroup();
      let node = await nodes.start(1);
      await createTarget(node, shape);
      const resume = interruptAppends(node);
      await sendBatch(nodes, node);
      expect(await storedKeys(node)).toEqual(KEYS);
      await settled(apply(node));
      if (coordinator === "the same") resume();
      else {
        node.abandon();
        node = await nodes.start(1);
      }
      await settled(node.queues.info("jobs"));
      await nodes.clock.advance(5000);
      expect(await storedKeys(node)).toEqual(KEYS);
      expect((await settled(node.queues.describe("jobs"))).stalled).toBeNull();
    });
  });

  test("goes to a topic that has been created again with fewer partitions", async () => {
    using nodes = new NodeGroup();
    const node = await nodes.start(1);
    await createTarget(node, { partitions: 4 });
    const resume = interruptAppends(node);
    await sendBatch(nodes, node);
    await settled(node.topics.delete(TARGET));
    await createTarget(node, { partitions: 2 });
    resume();
    await nodes.clock.advance(5000);
    expect(await storedKeys(node)).toEqual(KEYS);
  });
});

test("a repeat that does not know its number of partitions, as after an upgrade, succeeds although the topic has grown", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await createTarget(node, { partitions: 2 });
  const append = () => settled(node.cluster.append(TARGET, RECORDS, { id: "queue", epoch: 1 }));
  await append();
  await settled(growToFive(node));
  await append();
  expect([...new Set(await storedKeys(node))]).toEqual(KEYS);
});
