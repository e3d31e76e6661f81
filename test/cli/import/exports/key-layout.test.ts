import { expect, test } from "bun:test";
import { KeyLayout } from "../../../../src/cli/import/exports/key-layout.ts";
import { hashKey, partitionOf } from "../../../../src/domain/key-hash.ts";
import { librdkafkaPartition, rangeOf, rowsOf } from "../exported-rows.ts";

const ownPartition = (key: string, count: number) => partitionOf(hashKey(Buffer.from(key)), count);

test.each<[string, boolean, number, ReturnType<typeof rowsOf>]>([
  ["librdkafka's partitions", true, 4, rowsOf(200, 50, (key) => librdkafkaPartition(key, 4))],
  ["librdkafka's partition 0 alone", true, 4, rowsOf(200, 50, (key) => librdkafkaPartition(key, 4)).filter((row) => row.segment === 0)],
  ["our own partitions", true, 4, rowsOf(200, 50, (key) => ownPartition(key, 4))],
  ["partitions that the writer chose, of which the last is empty", true, 4, rowsOf(60, 30, (_, n) => n % 3)],
  ["one key that is spread over all partitions", true, 3, rowsOf(60, 1, (_, n) => n % 3)],
  ["a plain stream", false, 4, rowsOf(200, 50, () => 0)],
  ["fewer partitions with our own hash", false, 8, rowsOf(200, 50, (key) => ownPartition(key, 3))],
  ["a topic that has grown", false, 8, rowsOf(200, 50, (key, n) => ownPartition(key, n < 100 ? 3 : 8))],
  ["an elastic topic that has never split", false, 4, rowsOf(200, 10, (key) => rangeOf(key, 4))],
  ["an elastic topic with few keys that has split", false, 3, rowsOf(200, 5, (key, n) => (n < 100 ? 0 : 1 + rangeOf(key, 2)))],
  ["an elastic topic with few keys whose first segment is gone", false, 4, rowsOf(200, 20, (key) => 1 + rangeOf(key, 2))],
  ["an elastic topic with unique keys that has split", false, 3, rowsOf(200, 200, (key, n) => (n < 100 ? 0 : 1 + rangeOf(key, 2)))],
])("whether rows from %s keep their partitions is %p", (_, expected, partitions, rows) => {
  const layout = new KeyLayout(partitions);
  for (const { key, segment, seq, timestamp } of rows)
    layout.add(Buffer.from(key ?? ""), { segment, seq, timestampMs: timestamp.getTime() });
  expect(layout.fitsPartitions(partitions)).toBe(expected);
});
