/** The rows about streams, topics, payloads, files and tables. */

import { join } from "node:path";
import { ConfigResourceTypes, Partitioners } from "kafkajs";
import { ERROR_CODES } from "../../../src/api/kafka/wire/errors.ts";
import { RawKafkaClient } from "../../api/kafka/support/raw-client.ts";
import { type Actions, requireListed, type Way, withKafkaAdmin } from "./action.ts";
import type { Caller } from "./caller.ts";

const JSON_TYPE = { contentType: "application/json" };
const RECORD = '{"n":1}';
const ICEBERG = "/_sys/iceberg/v1/namespaces";

export const createStream: Way = ({ client }, { stream }) => client.stream(stream).create({ ...JSON_TYPE, body: RECORD });

export const createTopic: Way = async ({ client }, { stream }) => {
  await client.topic(stream).create({ ...JSON_TYPE, partitions: 2 });
  await client.topic(stream).append(RECORD);
};

/** Performs `way` after replacing the prepared stream by a topic. */
export function onTopic(way: Way): Way {
  return async (caller, scene) => {
    await scene.root.client.stream(scene.stream).delete();
    await createTopic(scene.root, scene);
    return way(caller, scene);
  };
}

/** Performs `way` on a closed stream, so that a live read ends. */
function onClosed(way: Way): Way {
  return async (caller, scene) => {
    await scene.root.client.topic(scene.stream).close();
    return way(caller, scene);
  };
}

const createTable: Way = async ({ client }, { stream }) => {
  await client.stream(stream).create({ ...JSON_TYPE, body: RECORD, files: "iceberg" });
  await client.stream(stream).flushFiles();
};

const produce: Way = (caller, { name }) =>
  caller.kafka(
    (kafka) => kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner }),
    (producer) => producer.send({ topic: name, messages: [{ value: RECORD }] }),
  );

/** Kafka's protocol gives these results no field for a message. One that has such a field does not fit this type. */
type CodeOnly = { readonly errorCode: number; readonly errorMessage?: never } | undefined;

/** Sends a request that kafkajs would accompany with others. `send` returns the partition's result. */
async function sendToKafka({ node, id, token }: Caller, send: (client: RawKafkaClient) => Promise<CodeOnly>): Promise<void> {
  using client = await RawKafkaClient.connect(Number(node.kafka?.split(":").at(-1)));
  await client.request("SaslHandshake", 1, { mechanism: "PLAIN" });
  await client.request("SaslAuthenticate", 1, { authBytes: Buffer.from(`\0${id}\0${token}`) });
  const errorCode = (await send(client))?.errorCode;
  if (errorCode === 0) return;
  throw new Error(`Kafka's response has only the code ${Object.entries(ERROR_CODES).find(([, code]) => code === errorCode)?.[0]}`);
}

const fetchWithoutGroup: Way = (caller, { name }) =>
  sendToKafka(caller, async (client) => {
    const topics = [{ topic: name, partitions: [{ partition: 0, fetchOffset: 0n, partitionMaxBytes: 1000 }] }];
    return (await client.request("Fetch", 11, { maxBytes: 1000, topics })).responses[0]?.partitions[0];
  });

const deleteRecords: Way = (caller, { name }) =>
  sendToKafka(caller, async (client) => {
    const topics = [{ name, partitions: [{ partitionIndex: 0, offset: 1n }] }];
    return (await client.request("DeleteRecords", 1, { topics })).topics[0]?.partitions[0];
  });

const importFile: Way = async (caller, { stream, name, folder }) => {
  await Bun.write(join(folder, `${name}.csv`), "n\n1\n");
  return caller.pico(`import ${stream} ${join(folder, `${name}.csv`)}`);
};

const exportFiles: Way = (caller, { stream, folder }) => caller.pico(`export ${stream} --format jsonl --output ${folder}`);

export const STREAM_ACTIONS: Actions = {
  "create a stream or topic": {
    ways: {
      HTTP: (caller, { stream }) => caller.http("PUT", stream),
      "Durable Streams": (caller, { stream }) => caller.durableClient.stream(stream).create(),
      client: createStream,
      "client, with files": ({ client }, { stream }) => client.topic(stream).create({ partitions: 2, files: "jsonl" }),
      "client's ensure, of a topic that has got other settings": async ({ client }, { stream, root }) => {
        await root.client.topic(stream).create({ partitions: 4, retentionMs: 60_000 });
        await client.topic(stream).ensure({ partitions: 2, files: "jsonl" });
      },
      pico: (caller, { stream }) => caller.pico(`create ${stream} --retention 1d --compact`),
      "pico, with files": (caller, { stream }) => caller.pico(`create ${stream} --segments 1..4 --files parquet`),
      Kafka: (caller, { name }) => withKafkaAdmin(caller, (admin) => admin.createTopics({ topics: [{ topic: name, numPartitions: 2 }] })),
    },
  },
  "create one with typed columns, or another setting that has no header": {
    ways: { pico: (caller, { stream }) => caller.pico(`create ${stream} --files parquet --files-interval 1m --columns n:long`) },
  },
  "create a fork": {
    prepare: createStream,
    ways: {
      HTTP: (caller, { stream }) => caller.durable("PUT", `${stream}-fork`, undefined, { "stream-forked-from": stream }),
      client: ({ durableClient }, { stream }) => durableClient.stream(`${stream}-fork`, JSON_TYPE).create({ fork: { from: stream } }),
    },
  },
  append: {
    prepare: createStream,
    ways: {
      HTTP: (caller, { stream }) => caller.http("POST", stream, RECORD),
      client: ({ client }, { stream }) => client.stream(stream).append(RECORD),
      "client's producer": ({ client }, { stream }) => client.stream(stream).producer({ id: "p", claim: true }).append(RECORD),
      "client's producer for a topic": onTopic(async ({ client }, { stream }) => {
        const producer = client.topic(stream).producer({ id: "p", claim: true });
        await producer.append(RECORD);
        await producer.close();
      }),
      "client, to a topic with a producer's stamp": onTopic(({ client }, { stream }) =>
        client.topic(stream).append(RECORD, { producer: { id: "p", epoch: 0, seq: 0 } }),
      ),
      "Durable Streams client": ({ durableClient }, { stream }) => durableClient.stream(stream, JSON_TYPE).append(RECORD),
      pico: (caller, { stream }) => caller.pico(`append ${stream}`, RECORD),
      "pico, to a topic": onTopic((caller, { stream }) => caller.pico(`append ${stream}`, RECORD)),
      "pico, to one partition": onTopic((caller, { stream }) => caller.pico(`append ${stream} --partition 1`, RECORD)),
      "pico, over Durable Streams": (caller, { stream }) =>
        caller.pico(`--protocol ds append ${stream} --content-type application/json`, RECORD),
      Kafka: produce,
    },
  },
  "append over Durable Streams without naming the content type": {
    prepare: createStream,
    ways: { client: ({ durableClient }, { stream }) => durableClient.stream(stream).append(RECORD) },
  },
  "append to a missing stream, and create it": {
    ways: {
      HTTP: (caller, { stream }) => caller.http("POST", stream, RECORD, { "pico-create": "true" }),
      "Durable Streams": (caller, { stream }) => caller.durable("POST", stream, RECORD, { "stream-create": "true" }),
      client: ({ client }, { stream }) => client.stream(stream).append(RECORD, { create: true }),
      Kafka: produce,
    },
  },
  "import a file": { prepare: createStream, ways: { pico: importFile, "pico, to a topic": onTopic(importFile) } },
  "read or follow": {
    prepare: createStream,
    ways: {
      HTTP: (caller, { stream }) => caller.http("GET", stream),
      "HTTP, waiting for many streams": (caller, { stream }) =>
        caller.http("POST", "/_sys/wait", { streams: [{ name: stream, positions: [[0, 0]] }], waitMs: 0 }),
      client: ({ client }, { stream }) => client.stream(stream).read({ from: { last: 1 } }),
      "client, live": onClosed(({ client }, { stream }) => Array.fromAsync(client.stream(stream).records({ live: "sse" }))),
      "client, of a topic": onTopic(onClosed(({ client }, { stream }) => Array.fromAsync(client.topic(stream).records({ live: "sse" })))),
      "client, of a stream as a topic": onClosed(({ client }, { stream }) =>
        Array.fromAsync(client.topic(stream).records({ live: "sse" })),
      ),
      "Durable Streams client": ({ durableClient }, { stream }) => durableClient.stream(stream).read(),
      "pico read": (caller, { stream }) => caller.pico(`read ${stream}`),
      "pico read, of a topic": onTopic((caller, { stream }) => caller.pico(`read ${stream}`)),
      "pico tail": onClosed((caller, { stream }) => caller.pico(`tail -f ${stream}`)),
      "pico tail, of a topic": onTopic(onClosed((caller, { stream }) => caller.pico(`tail -f ${stream}`))),
      Kafka: fetchWithoutGroup,
    },
  },
  search: {
    prepare: createStream,
    ways: {
      HTTP: (caller, { stream }) => caller.http("GET", `/_sys/search${stream}?where=.n>0`),
      pico: (caller, { stream }) => caller.pico(`read ${stream} --where .n>0`),
    },
  },
  "export to files": { prepare: createStream, ways: { pico: exportFiles, "pico, of a topic": onTopic(exportFiles) } },
  "get the start and the tail": {
    prepare: createStream,
    ways: {
      HTTP: (caller, { stream }) => caller.http("HEAD", stream),
      client: ({ client }, { stream }) => client.stream(stream).head(),
      pico: (caller, { stream }) => caller.pico(`head ${stream}`),
    },
  },
  "get the settings": {
    prepare: createTopic,
    ways: {
      HTTP: (caller, { stream }) => caller.http("GET", `/_streams${stream}`),
      client: ({ client }, { stream }) => client.topic(stream).settings(),
      pico: (caller, { stream }) => caller.pico(`topic describe ${stream}`),
    },
  },
  "get the layout": {
    prepare: createTopic,
    ways: {
      HTTP: (caller, { stream }) => caller.http("GET", `/_sys/topics${stream}`),
      client: ({ client }, { stream }) => client.topic(stream).describe(),
    },
  },
  "look up the first and the next offset in Kafka": {
    prepare: createTopic,
    ways: { Kafka: (caller, { name }) => withKafkaAdmin(caller, (admin) => admin.fetchTopicOffsets(name)) },
  },
  "look up Kafka's configs, or an offset by time": {
    prepare: createTopic,
    ways: {
      offsets: (caller, { name }) => withKafkaAdmin(caller, (admin) => admin.fetchTopicOffsetsByTimestamp(name, 1)),
      configs: (caller, { name }) =>
        withKafkaAdmin(caller, (admin) =>
          admin.describeConfigs({ includeSynonyms: false, resources: [{ type: ConfigResourceTypes.TOPIC, name }] }),
        ),
    },
  },
  "change the settings, or add partitions": {
    prepare: createStream,
    ways: {
      HTTP: (caller, { stream }) => caller.http("PATCH", `/_streams${stream}`, { retentionMs: 60_000 }),
      client: ({ client }, { stream }) => client.stream(stream).updateSettings({ retentionMs: 60_000 }),
      pico: (caller, { stream }) => caller.pico(`topic set ${stream} --partitions 2 --columns n:long`),
      "Kafka, configs": (caller, { name }) => {
        const resource = { type: ConfigResourceTypes.TOPIC, name, configEntries: [{ name: "retention.ms", value: "60000" }] };
        return withKafkaAdmin(caller, (admin) => admin.alterConfigs({ validateOnly: false, resources: [resource] }));
      },
      "Kafka, partitions": (caller, { name }) =>
        withKafkaAdmin(caller, (admin) => admin.createPartitions({ topicPartitions: [{ topic: name, count: 2 }] })),
    },
  },
  "turn off the protection": {
    prepare: ({ client }, { stream }) => client.stream(stream).create({ protected: true }),
    ways: { pico: (caller, { stream }) => caller.pico(`topic set ${stream} --no-protected`) },
  },
  "split or merge segments": {
    prepare: ({ client }, { stream }) => client.topic(stream).create({ segments: { min: 1, max: 4 } }),
    ways: {
      HTTP: (caller, { stream }) => caller.http("POST", `/_sys/topics${stream}`, { split: 0 }),
      client: ({ client }, { stream }) => client.topic(stream).split(0),
      pico: (caller, { stream }) => caller.pico(`topic split ${stream} 0`).then(() => caller.pico(`topic merge ${stream} 1 2`)),
    },
  },
  trim: {
    prepare: createStream,
    ways: {
      HTTP: (caller, { stream }) => caller.http("POST", stream, undefined, { "pico-trim-seq": "1" }),
      client: ({ client }, { stream }) => client.stream(stream).trim(1),
      pico: (caller, { stream }) => caller.pico(`trim ${stream} --seq 1`),
      Kafka: deleteRecords,
    },
  },
  "erase keys, or follow an erasure": {
    prepare: createStream,
    ways: {
      HTTP: (caller, { stream }) => caller.http("POST", `/_sys/erase${stream}`, { keys: ["c2"] }),
      "HTTP, to follow": async (caller, { root, stream }) => {
        await root.client.stream(stream).erase("c2", { until: "started" });
        await caller.http("GET", `/_sys/erase${stream}`);
      },
      client: ({ client }, { stream }) => client.stream(stream).erase("c2", { until: "started" }),
      pico: (caller, { stream }) => caller.pico(`erase ${stream} --key c2 --until started`),
    },
  },
  close: {
    prepare: createStream,
    ways: {
      HTTP: (caller, { stream }) => caller.http("POST", stream, undefined, { "pico-closed": "true" }),
      client: ({ client }, { stream }) => client.stream(stream).close(),
      "Durable Streams client": ({ durableClient }, { stream }) => durableClient.stream(stream).close(),
      pico: (caller, { stream }) => caller.pico(`close ${stream}`),
      "pico, of a topic": onTopic((caller, { stream }) => caller.pico(`close ${stream}`)),
    },
  },
  "append and close at once": {
    prepare: createStream,
    ways: {
      HTTP: (caller, { stream }) => caller.durable("POST", stream, RECORD, { "stream-closed": "true" }),
      client: ({ client }, { stream }) => client.stream(stream).append(RECORD, { close: true }),
    },
  },
  "delete a stream or topic": {
    prepare: createTopic,
    ways: {
      HTTP: (caller, { stream }) => caller.http("DELETE", stream),
      client: ({ client }, { stream }) => client.topic(stream).delete(),
      pico: (caller, { stream }) => caller.pico(`delete ${stream}`),
      Kafka: (caller, { name }) => withKafkaAdmin(caller, (admin) => admin.deleteTopics({ topics: [name] })),
    },
  },
  "list streams": {
    prepare: ({ client }, { stream }) => client.stream(`${stream}/listed`).create(),
    ways: {
      HTTP: (caller, { stream }) => requireListed(caller.http("GET", `/?prefix=${stream}/`), "/listed"),
      "admin API": (caller, { stream }) => requireListed(caller.admin("GET", `/admin/catalog?prefix=${stream}/`), "/listed"),
      client: ({ client }, { stream }) => requireListed(Array.fromAsync(client.list({ prefix: `${stream}/` })), "/listed"),
      pico: (caller, { stream }) => requireListed(caller.pico(`ls ${stream}/`), "/listed"),
    },
  },
  "list Kafka's topics": {
    prepare: createStream,
    ways: {
      Kafka: (caller, { name }) => withKafkaAdmin(caller, (admin) => requireListed(admin.listTopics(), name)),
    },
  },
  "append a payload": {
    prepare: createStream,
    ways: {
      client: ({ client }, { stream }) => client.stream(stream).appendPayload(new Blob([RECORD])),
      async pico(caller, { stream, name, folder }) {
        await Bun.write(join(folder, name), RECORD);
        return caller.pico(`append ${stream} --file ${join(folder, name)}`);
      },
    },
  },
  "download a payload": {
    async prepare({ client }, { stream }) {
      await client.stream(stream).create();
      await client.stream(stream).appendPayload(new Blob([RECORD]));
      return JSON.stringify((await client.stream(stream).read()).records[0]?.payload);
    },
    ways: {
      HTTP: (caller, { prepared }) => caller.http("GET", JSON.parse(prepared).url),
      client: ({ client }, { prepared }) => client.payload(JSON.parse(prepared)).bytes(),
      pico: (caller, { stream, name, folder }) => caller.pico(`read ${stream} --save ${join(folder, name)}`),
    },
  },
  "flush the files": {
    prepare: ({ client }, { stream }) => client.stream(stream).create({ files: "jsonl" }),
    ways: {
      HTTP: (caller, { stream }) => caller.http("POST", `/_streams${stream}?flush`),
      client: ({ client }, { stream }) => client.stream(stream).flushFiles(),
      pico: (caller, { stream }) => caller.pico(`topic flush ${stream}`),
    },
  },
  "list tables": {
    prepare: createTable,
    ways: { HTTP: (caller, { name }) => requireListed(caller.http("GET", `${ICEBERG}/default/tables`), name) },
  },
  "drop a table": {
    prepare: createTable,
    ways: {
      HTTP: async (caller, { root, stream }) => {
        const { tables } = await root.http("GET", `/_sys/tables${stream}`);
        await caller.http("DELETE", `/_sys/tables${stream}?id=${tables[0].id}`);
      },
      pico: (caller, { stream }) => caller.pico(`topic drop-table ${stream} --yes`),
    },
  },
  "load a table": {
    prepare: createTable,
    ways: { HTTP: (caller, { name }) => caller.http("GET", `${ICEBERG}/default/tables/${name}`) },
  },
};
