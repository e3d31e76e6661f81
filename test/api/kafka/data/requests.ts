/** Short forms of the requests for records, each for one partition unless it takes a list. */

import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import type { RequestBody } from "../../../../src/api/kafka/wire/frames.ts";
import type { Sparse } from "../../../../src/api/kafka/wire/schema.ts";
import type { NewRecord } from "../../../../src/engine/records/record.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { type BatchOptions, buildBatch, readFetchedRecords, textRecord } from "../support/batches.ts";
import type { KafkaNode } from "../support/nodes.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";

export interface Position {
  readonly topic: string;
  readonly partition?: number;
  readonly offset: number | bigint;
  readonly bytesMax?: number;
}

function errorNameOf(code: number): string {
  return code === 0 ? "NONE" : (Object.entries(ERROR_CODES).find(([, value]) => value === code)?.[0] ?? String(code));
}

export async function createStream(node: KafkaNode, name: string, headers: Record<string, string> = {}): Promise<void> {
  const response = await fetch(`${node.http.pico}/${name}`, { method: "PUT", headers });
  if (response.status !== 201) throw new Error(`cannot create ${name}: ${await response.text()}`);
}

export function produceBody(name: string, records: Uint8Array, index = 0) {
  return { acks: -1, topicData: [{ name, partitionData: [{ index, records }] }] };
}

/** The offset, or the name of the error, for each partition. */
export async function produceAll(client: RawKafkaClient, body: Sparse<RequestBody<"Produce">>): Promise<(number | string)[]> {
  const { responses } = await client.request("Produce", 12, body);
  const partitions = responses.flatMap(({ partitionResponses }) => partitionResponses);
  return partitions.map(({ errorCode, baseOffset }) => (errorCode === 0 ? Number(baseOffset) : errorNameOf(errorCode)));
}

export async function produce(
  client: RawKafkaClient,
  topic: string,
  records: readonly (NewRecord | string)[],
  options: BatchOptions & { readonly partition?: number } = {},
): Promise<number | string | undefined> {
  const batch = buildBatch(
    records.map((record) => (typeof record === "string" ? textRecord(record) : record)),
    options,
  );
  return (await produceAll(client, produceBody(topic, batch, options.partition)))[0];
}

export async function fetchAll(client: RawKafkaClient, positions: readonly Position[], options: Sparse<RequestBody<"Fetch">> = {}) {
  const topics = positions.map(({ topic, partition = 0, offset, bytesMax = MIB }) => ({
    topic,
    partitions: [{ partition, fetchOffset: offset, partitionMaxBytes: bytesMax }],
  }));
  const { responses } = await client.request("Fetch", 12, { topics, ...options });
  return responses
    .flatMap(({ partitions }) => partitions)
    .map((partition) => {
      const records = readFetchedRecords(partition.records);
      const values = records.map(({ body }) => (body === null ? null : Buffer.from(body).toString()));
      return { ...partition, error: errorNameOf(partition.errorCode), sizeBytes: partition.records?.length ?? 0, records, values };
    });
}

export async function fetchFrom(client: RawKafkaClient, position: Position, options: Sparse<RequestBody<"Fetch">> = {}) {
  const [partition] = await fetchAll(client, [position], options);
  if (partition === undefined) throw new Error("the response has no partition");
  return partition;
}

/** The offset and the timestamp, or the name of the error. */
export async function listOffset(client: RawKafkaClient, name: string, timestamp: number, version = 7) {
  const { topics } = await client.request("ListOffsets", version, { topics: [{ name, partitions: [{ partitionIndex: 0, timestamp }] }] });
  const found = topics[0]?.partitions[0];
  return found?.errorCode === 0 ? [found.offset, found.timestamp] : errorNameOf(found?.errorCode ?? -1);
}

/** The low watermark, or the name of the error. */
export async function deleteRecords(client: RawKafkaClient, name: string, offset: number) {
  const { topics } = await client.request("DeleteRecords", 2, { topics: [{ name, partitions: [{ partitionIndex: 0, offset }] }] });
  const found = topics[0]?.partitions[0];
  return found?.errorCode === 0 ? found.lowWatermark : errorNameOf(found?.errorCode ?? -1);
}
