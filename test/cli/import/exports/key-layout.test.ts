import { expect, test } from "bun:test";
import { KeyLayout, type Placement } from "../../../../src/cli/import/exports/key-layout.ts";
import { hashKey, partitionOf } from "../../../../src/domain/key-hash.ts";
import { librdkafkaPartition, rangeOf, rowsOf } from "../exported-rows.ts";

const ownPartition = (key: string, count: number) => partitionOf(hashKey(Buffer.from(key)), count);

test.each<[string, Placement | null, number, ReturnType<typeof rowsOf>]>([
  ["librdkafka's partitions", "original", 4, rowsOf(200, 50, (key) => librdkafkaPartition(key, 4))],
  [
    "librdkafka's partition 0 alone",
    "original",
    4,
    rowsOf(200, 50, (key) => librdkafkaPartition(key, 4)).filter((row) => row.segment === 0),
  ],
  ["our own partitions", "original", 4, rowsOf(200, 50, (key) => ownPartition(key, 4))],
  ["partitions that the writer chose, of which the last is empty", "original", 4, rowsOf(60, 30, (_, n) => n % 3)],
  ["one key that is spread over all partitions", "original", 3, rowsOf(60, 1, (_, n) => n % 3)],
  ["a plain stream", "key", 4, rowsOf(200, 50, () => 0)],
  ["fewer partitions with our own hash", "key", 8, rowsOf(200, 50, (key) => ownPartition(key, 3))],
  ["a topic that has grown", "key", 8, rowsOf(200, 50, (key, n) => ownPartition(key, n < 100 ? 3 : 8))],
  ["an elastic topic that has never split", "key", 4, rowsOf(200, 10, (key) => rangeOf(key, 4))],
  ["an elastic topic with few keys that has split", "key", 3, rowsOf(200, 5, (key, n) => (n < 100 ? 0 : 1 + rangeOf(key, 2)))],
  ["an elastic topic with few keys whose first segment is gone", "key", 4, rowsOf(200, 20, (key) => 1 + rangeOf(key, 2))],
  ["an elastic topic with unique keys that has split", "key", 3, rowsOf(200, 200, (key, n) => (n < 100 ? 0 : 1 + rangeOf(key, 2)))],
  ["partitions that were written in turn with the same keys", "original", 4, rowsOf(1000, 50, (_, n) => Math.floor(n / 250))],
  ["the same with one key", null, 4, rowsOf(40, 1, (_, n) => Math.floor(n / 10))],
  ["one key in librdkafka's partition 0", null, 8, rowsOf(36, 18, () => 0).filter(({ key }) => key === "device-17")],
  ["one key of an elastic topic", null, 64, rowsOf(8, 8, () => 2).filter(({ key }) => key === "device-7")],
  ["partition 0 without keys", "original", 4, rowsOf(20, 1, () => 0).map((row) => ({ ...row, key: null }))],
])("the placement of rows from %s is %p", (_, expected, partitions, rows) => {
  const layout = new KeyLayout(partitions);
  for (const { key, segment, seq, timestamp } of rows)
    layout.add(key === null ? null : Buffer.from(key), { segment, seq, timestampMs: timestamp.getTime() });
  expect(layout.placement(partitions)).toBe(expected);
});
