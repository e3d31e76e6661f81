/** Batches that a Produce request must reject, each with our error. `real-broker.long.test.ts` compares them with Kafka's. */

import type { KafkaErrorName } from "../../../../src/api/kafka/wire/errors.ts";
import * as format from "../../../../src/engine/kafka-batch/batch-format.ts";
import { concatBytes } from "../../../../src/lib/bytes.ts";
import { buildBatch, compress, editBatch, textRecord, withPayload } from "./batches.ts";

type KafkaAnswer = KafkaErrorName | "no answer";

export interface InvalidBatch {
  readonly name: string;
  readonly batch: Uint8Array | null;
  readonly error: KafkaErrorName;
  /** Kafka's answer, where ours is deliberately more specific or stricter. */
  readonly kafkaError?: KafkaAnswer;
  readonly produceVersion: number;
}

export function invalidBatches(): InvalidBatch[] {
  const records = [textRecord("first"), textRecord("second")];
  const valid = buildBatch(records);
  const payload = valid.subarray(format.RECORDS_AT);
  const setInt32 = (at: number, value: number) => editBatch(valid, (view) => view.setInt32(at, value));
  const setAttributes = (value: number) => editBatch(valid, (view) => view.setInt16(format.ATTRIBUTES_AT, value));
  const setMagic = (value: number) => editBatch(valid, (view) => view.setInt8(format.MAGIC_AT, value));
  const setCount = (count: number) =>
    editBatch(setInt32(format.COUNT_AT, count), (view) => view.setInt32(format.LAST_OFFSET_DELTA_AT, count - 1));
  const oneRecord = (...bytes: number[]) => withPayload(setCount(1), "none", Uint8Array.from(bytes));
  const cases: [string, Uint8Array | null, KafkaErrorName, KafkaAnswer?][] = [
    ["a wrong checksum", valid.with(-2, 0), "CORRUPT_MESSAGE"],
    ["null records", null, "INVALID_RECORD", "no answer"],
    ["no bytes", new Uint8Array(0), "INVALID_RECORD"],
    ["a truncated batch", valid.subarray(0, -1), "INVALID_RECORD"],
    ["a length below the header's", setInt32(format.LENGTH_AT, 5), "CORRUPT_MESSAGE"],
    ["two batches", concatBytes([valid, valid]), "INVALID_RECORD"],
    ["bytes after the batch", concatBytes([valid, Uint8Array.of(1, 2, 3)]), "INVALID_RECORD", "NONE"],
    ["magic 1", setMagic(1), "INVALID_RECORD"],
    ["magic 3", setMagic(3), "CORRUPT_MESSAGE"],
    ["a base offset of 1", setInt32(4, 1), "INVALID_RECORD"],
    ["a count that differs from the offsets", setInt32(format.COUNT_AT, 3), "INVALID_RECORD"],
    ["a count of zero", setCount(0), "INVALID_RECORD"],
    ["too low a count", setCount(1), "INVALID_RECORD"],
    ["too high a count", setCount(3), "INVALID_RECORD"],
    ["a count of two billion", setCount(2 ** 31 - 1), "INVALID_RECORD"],
    ["a control batch", setAttributes(format.CONTROL_FLAG), "INVALID_RECORD"],
    [
      "a transactional batch without a producer",
      setAttributes(format.TRANSACTIONAL_FLAG),
      "INVALID_RECORD",
      "TRANSACTIONAL_ID_AUTHORIZATION_FAILED",
    ],
    [
      "a timestamp in nanoseconds",
      editBatch(valid, (view) => view.setBigInt64(format.BASE_TIMESTAMP_AT, 17n * 10n ** 17n)),
      "INVALID_TIMESTAMP",
    ],
    ["an unknown compression", setAttributes(5), "UNSUPPORTED_COMPRESSION_TYPE", "UNKNOWN_SERVER_ERROR"],
    ["false gzip", setAttributes(1), "UNKNOWN_SERVER_ERROR"],
    ["false snappy", setAttributes(2), "UNKNOWN_SERVER_ERROR"],
    ["false lz4", setAttributes(3), "UNKNOWN_SERVER_ERROR"],
    ["false zstd", setAttributes(4), "UNKNOWN_SERVER_ERROR"],
    ["truncated zstd", withPayload(valid, "zstd", compress("zstd", payload).subarray(0, -2)), "INVALID_RECORD", "UNKNOWN_SERVER_ERROR"],
    ["a negative sequence", buildBatch(records, { producer: { producerId: 7n, producerEpoch: 0, baseSequence: -1 } }), "INVALID_RECORD"],
    [
      "a negative epoch",
      buildBatch(records, { producer: { producerId: 8n, producerEpoch: -1, baseSequence: 0 } }),
      "INVALID_RECORD",
      "NONE",
    ],
    ["a value longer than its record", oneRecord(12, 0, 0, 0, 1, 20, 0), "INVALID_RECORD"],
    ["a record longer than its fields", oneRecord(14, 0, 0, 0, 1, 1, 0, 0), "INVALID_RECORD"],
    ["a negative count of headers", oneRecord(12, 0, 0, 0, 1, 1, 1), "INVALID_RECORD"],
    ["a null header name", oneRecord(16, 0, 0, 0, 1, 1, 2, 1, 1), "INVALID_RECORD"],
    ["a header name that is not UTF-8", oneRecord(18, 0, 0, 0, 1, 1, 2, 2, 0xff, 1), "INVALID_RECORD", "NONE"],
    ["257 headers", buildBatch([{ ...textRecord(""), headers: Array(257).fill({ name: "a", value: null }) }]), "INVALID_RECORD", "NONE"],
    ["1.1 MB", buildBatch([textRecord("x".repeat(1_100_000))]), "MESSAGE_TOO_LARGE"],
  ];
  return [
    ...cases.map(([name, batch, error, kafkaError]) => ({ name, batch, error, ...(kafkaError && { kafkaError }), produceVersion: 7 })),
    {
      name: "zstd in Produce v6",
      batch: buildBatch(records, { compression: "zstd" }),
      error: "UNSUPPORTED_COMPRESSION_TYPE",
      produceVersion: 6,
    },
  ];
}
