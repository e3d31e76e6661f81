/** Topics: settings, appends, the keyed producer and topic-wide reads. */
import { PicoClient, type PicoTopic, type TopicRecord } from "../../../src/client/index.ts";
import { equal } from "../../e2e/pico/expect.ts";
import { PASS } from "../case-stage.ts";
import { all, type ClientCase, expectError } from "../client-suite.ts";

const KEY_COUNT = 20;
const ELASTIC = { segments: { min: 1, max: 8 } };

/** Records whose bodies count up from `from`. */
function numbered(from: number, count: number): { readonly key: string; readonly body: string }[] {
  return Array.from({ length: count }, (_, index) => ({ key: `k${(from + index) % KEY_COUNT}`, body: String(from + index) }));
}

/** Checks that the records are the first `count` numbered ones, once each and in order per key. */
function checkNumbered(records: readonly TopicRecord[], count: number): void {
  const values = records.map((record) => Number(record.text()));
  const byKey = (left: number, right: number) => (left % KEY_COUNT) - (right % KEY_COUNT);
  equal(values.sort(byKey), Array.from({ length: count }, (_, index) => index).sort(byKey), "records by key");
}

function readAll(topic: PicoTopic): Promise<TopicRecord[]> {
  return all(topic.records({ live: "off" }));
}

export const topicCases: readonly ClientCase[] = [
  {
    name: "topic: create, head, the list and the settings report its kind and size",
    async run({ pico, name }) {
      const [elastic, partitioned] = [pico.topic(`${name}/e //ü?`), pico.topic(`${name}/p`)];
      await expectError(elastic.describe(), "not_found");
      await expectError(elastic.create({}), "bad_request");
      const { isNew, ...state } = await elastic.create({ segments: { min: 2, max: 8 }, retentionMs: 60_000, contentType: "text/plain" });
      equal([isNew, state.kind, state.minSegments, state.maxSegments, state.retentionMs], [true, "elastic", 2, 8, 60_000], "created");
      equal(await elastic.head(), state, "head");
      await partitioned.create({ partitions: 3 });
      equal((await partitioned.create({ partitions: 3 })).isNew, false, "created again");
      await expectError(partitioned.create({ partitions: 4 }), "conflict");
      equal((await partitioned.updateSettings({ partitions: 5 })).partitions, 5, "grown");
      await expectError(partitioned.updateSettings({ partitions: 4 }), "bad_request");
      await expectError(elastic.updateSettings({ splitAfterMs: Number.NaN }), "bad_request");
      const { maxSegments, splitAfterMs } = await elastic.updateSettings({ maxSegments: 16, splitAfterMs: 3000 });
      equal([maxSegments, splitAfterMs], [16, 3000], "policy");
      equal(
        (await all(pico.list({ prefix: `${name}/` }))).map(({ topic }) => topic),
        [
          { kind: "elastic", partitions: null, minSegments: 2, maxSegments: 16, activeCount: 2 },
          { kind: "partitioned", partitions: 5, minSegments: null, maxSegments: null, activeCount: 5 },
        ],
        "list",
      );
      equal((await expectError(pico.stream(partitioned.name).head(), "unsupported")).facts.isTopic, true, "a stream handle");
      equal([await elastic.delete(), await elastic.delete()], [true, false], "deleted");
    },
  },
  {
    name: "topic: a batch is spread by key, and a partition works as a stream",
    async run({ pico, name }) {
      const topic = pico.topic(name);
      await topic.create({ partitions: 3 });
      const producer = { id: "p", epoch: 0, seq: 4 };
      const { parts } = await topic.append(numbered(0, 40), { producer });
      equal(parts.map(({ segment }) => segment).sort(), [0, 1, 2], "parts");
      equal((await topic.append(numbered(0, 40), { producer })).isDuplicate, true, "resent");
      await expectError(topic.append(numbered(0, 40), { producer: { ...producer, seq: 3 } }), "stale_sequence");
      checkNumbered(await readAll(topic), 40);
      const partition = topic.partition(1);
      const { tail } = await partition.head();
      await partition.append({ headers: [{ name: "a", value: "1" }, { name: "b" }] }, { expectedTail: tail });
      const last = (await readAll(topic)).find(({ segment, seq }) => segment === 1 && seq === tail);
      equal([last?.key, last?.headers.map(({ value }) => value?.length), last?.body], [null, [1, undefined], null], "a tombstone");
      equal(await partition.trim(tail), { start: tail }, "trimmed");
      equal((await topic.segment(1).read()).records.length, 1, "records left");
      await expectError(topic.partition(3).head(), "not_found");
    },
  },
  {
    name: "topic: acknowledgements name each record's position, also if the producer's layout is stale",
    async run({ pico, name }) {
      const topic = pico.topic(name);
      await topic.create(ELASTIC);
      const producer = topic.producer({ id: "p" });
      const acks = await Promise.all(numbered(0, 50).map((record) => producer.append(record)));
      await topic.split(0);
      acks.push(...(await Promise.all([...numbered(50, 50), { body: "100" }].map((record) => producer.append(record)))));
      await producer.close({ closeTopic: true });
      const records = (await all(topic.records())).sort((left, right) => Number(left.text()) - Number(right.text()));
      equal(
        acks,
        records.map(({ segment, seq, timestampMs }) => ({ segment, seq, timestampMs })),
        "acks",
      );
      await expectError(topic.append("late"), "closed");
    },
  },
  ...(["long-poll", "sse"] as const).map(
    (live): ClientCase => ({
      name: `topic: with lost responses, splits and merges, a ${live} reader gets each record once and each key in order`,
      async run({ pico, name, proxy }) {
        const topic = pico.topic(name);
        await topic.create(ELASTIC);
        const { url } = await proxy("pico", ({ method }, index) => (method === "POST" && index % 4 === 0 ? { kind: "lose-answer" } : PASS));
        const lossy = new PicoClient({ url, retry: { pauseMsMin: 1, pauseMsMax: 5 } }).topic(name);
        const producer = lossy.producer({ id: "p", batchRecordsMax: 20 });
        const read = all(topic.records({ live }));
        const reshapes = [() => topic.split(0), () => topic.split(1), () => topic.merge(4, 2), () => topic.merge(3, 5)];
        for (const [round, reshape] of reshapes.entries()) {
          const records = numbered(round * 200, 200).map((record) => producer.append(record));
          await records[0];
          await Promise.all([reshape(), ...records]);
        }
        await producer.close({ closeTopic: true });
        checkNumbered(await read, 800);
      },
    }),
  ),
  {
    name: "topic: a split whose response is lost succeeds, and one of a sealed segment fails",
    async run({ pico, name, proxy }) {
      await pico.topic(name).create(ELASTIC);
      const { url } = await proxy("pico", (_, index) => (index === 0 ? { kind: "lose-answer" } : PASS));
      const topic = new PicoClient({ url }).topic(name);
      equal((await topic.split(0)).segments.at(-1)?.parents, [0], "parents");
      equal(
        (await topic.describe({ activeOnly: true })).segments.map(({ id }) => id),
        [1, 2],
        "active segments",
      );
      await expectError(topic.split(0), "conflict");
      await expectError(topic.split(9), "not_found");
    },
  },
  ...([ELASTIC, { partitions: 1 }] as const).map(
    (shape): ClientCase => ({
      name: `topic: reads of ${"segments" in shape ? "a topic" : "a plain stream"} start anywhere, resume, and report a trimmed position`,
      async run({ pico, name }) {
        const topic = pico.topic(name);
        await topic.create(shape);
        const producer = topic.producer({ id: "p" });
        for (const record of numbered(0, 10)) await producer.write(record);
        await producer.close();
        const first = await topic.read({ recordsMax: 4 });
        checkNumbered([...first.records, ...(await all(topic.records({ from: first.next, live: "off" })))], 10);
        equal(
          (await topic.read({ from: { last: 2 } })).records.map((record) => record.text()),
          ["8", "9"],
          "last",
        );
        equal((await topic.read({ from: { since: 0 } })).records.length, 10, "since");
        const waiting = topic.read({ from: (await topic.read({ from: "tail" })).next, wait: true });
        await topic.append("new");
        const { next, records } = await waiting;
        equal(
          [...records, ...(await topic.read({ from: next })).records].map((record) => record.text()),
          ["new"],
          "from the tail",
        );
        await topic.segment(0).trim(7);
        const { position = "" } = (await expectError(topic.read({ from: first.next }), "offset_gone")).facts;
        equal((await topic.read({ from: position })).records[0]?.seq, 7, "after the trimmed records");
        await expectError(topic.read({ from: "nonsense" }), "bad_request");
        await topic.delete();
        await topic.create(shape);
        await topic.append(numbered(0, 10));
        await expectError(topic.read({ from: first.next }), "segments" in shape ? "bad_request" : "gone");
      },
    }),
  ),
  {
    name: "topic: both kinds of producer continue when their stream grows into a topic",
    async run({ pico, name }) {
      const topic = pico.topic(name);
      await topic.create({ partitions: 1 });
      const [keyed, plain] = [topic.producer({ id: "keyed" }), pico.stream(name).producer({ id: "plain" })];
      let count = 0;
      // The keyed producer fetches the new layout in the background, and writes to partition 0 until it has arrived.
      for (let isSpread = false; !isSpread; count += 40) {
        if (count === 40) await topic.updateSettings({ partitions: 4 });
        const acks = await Promise.all(numbered(0, 20).map((record) => keyed.append(record)));
        await Promise.all(numbered(0, 20).map((record) => plain.append(record)));
        isSpread = acks.some(({ segment }) => segment > 0);
      }
      await Promise.all([keyed.close(), plain.close()]);
      equal((await readAll(topic)).length, count, "records");
    },
  },
  {
    name: "topic: a stream producer's retry is stored once if the stream has grown since its first attempt",
    async run({ pico, name, proxy }) {
      const topic = pico.topic(name);
      await topic.create({ partitions: 1 });
      let isGrown = false;
      const { url } = await proxy("pico", ({ method }) => (method === "POST" && !isGrown ? { kind: "lose-answer" } : PASS));
      const producer = new PicoClient({ url }).stream(name).producer({ id: "p" });
      const appended = Promise.all(numbered(0, 20).map((record) => producer.append(record)));
      while ((await pico.stream(name).head())?.tail === 0);
      await topic.updateSettings({ partitions: 4 });
      isGrown = true;
      await appended;
      checkNumbered(await readAll(topic), 20);
    },
  },
  ...(["sse", "long-poll"] as const).map(
    (live): ClientCase => ({
      name: `topic: a reader by ${live} continues when its stream grows into a topic`,
      async run({ pico, name }) {
        const topic = pico.topic(name);
        await topic.create({ partitions: 1 });
        await topic.append(numbered(0, 20));
        const records: TopicRecord[] = [];
        for await (const page of topic.follow({ live })) {
          records.push(...page.records);
          if (records.length === 40) break;
          if (page.records.length === 0 || records.length !== 20) continue;
          await topic.updateSettings({ partitions: 4 });
          await topic.append(numbered(20, 20));
        }
        checkNumbered(records, 40);
      },
    }),
  ),
];
