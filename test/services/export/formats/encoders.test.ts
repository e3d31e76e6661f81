import { describe, expect, test } from "bun:test";
import { parquetMetadata, parquetReadObjects } from "hyparquet";
import { COLUMNS } from "../../../../src/domain/standard-columns.ts";
import { concatBytes, utf8Decoder, utf8Encoder } from "../../../../src/lib/bytes.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { FILE_FORMATS, type FileFormat } from "../../../../src/metadata/commands/file-commands.ts";
import { type FileRecord, fitsValueType, valueTypeOf } from "../../../../src/services/export/formats/columns.ts";
import { loadEncoder } from "../../../../src/services/export/formats/load-encoder.ts";
import { JSON_BODIES, NOT_JSON_BODIES } from "../../../support/awkward-records.ts";

const TIME = "2030-01-31T09:00:00.123Z";

function recordOf(offset: number, body: string, changes: Partial<FileRecord> = {}): FileRecord {
  return { offset, timestampMs: Date.parse(TIME), key: null, headers: [], body: utf8Encoder.encode(body), ...changes };
}

async function encode(format: FileFormat, records: readonly FileRecord[]): Promise<Uint8Array<ArrayBuffer>> {
  const encoder = (await loadEncoder(format))({ contentType: "application/json", segment: 3 });
  return concatBytes([...records.map((record) => encoder.add(record)), encoder.finish()]);
}

async function decode(format: FileFormat, bytes: Uint8Array<ArrayBuffer>): Promise<Record<string, unknown>[]> {
  if (format === "jsonl")
    return utf8Decoder
      .decode(bytes)
      .split("\n")
      .slice(0, -1)
      .map((line) => JSON.parse(line));
  const rows = await parquetReadObjects({ file: bytes.buffer, utf8: false, compressors: { ZSTD: (page) => Bun.zstdDecompressSync(page) } });
  const plain = (_: string, value: unknown) =>
    value instanceof Uint8Array ? value.toBase64() : typeof value === "bigint" ? Number(value) : value;
  return JSON.parse(JSON.stringify(rows, plain));
}

test("the content type decides the type of the value column", () => {
  const types = [
    "Application/JSON; charset=utf-8",
    "application/ld+json",
    "text/csv",
    "image/svg+xml",
    "application/x-ndjson",
    "image/png",
  ];
  expect(types.map(valueTypeOf)).toEqual(["json", "json", "text", "text", "text", "binary"]);
});

test("only JSON that other parsers accept fits a JSON column", () => {
  expect(JSON_BODIES.filter((body) => !fitsValueType(body, "json"))).toEqual([]);
  expect(NOT_JSON_BODIES.filter((body) => fitsValueType(body, "json"))).toEqual([]);
});

test("a Parquet file names its writer in the form that Java's reader parses", async () => {
  const file = await encode("parquet", [recordOf(0, "1")]);
  expect(parquetMetadata(file.buffer).created_by).toMatch(/^\S+ version \d+$/);
});

describe.each([...FILE_FORMATS])("%s", (format) => {
  test("every row has every column, with payloads and with bytes that do not fit", async () => {
    const payload = { objectKey: "c/payloads/7/1/ab", sizeBytes: 5 * 2 ** 30, sha256: "0f".repeat(32) };
    const headers = [{ name: "a", value: Uint8Array.of(0xff) }];
    const records = [
      recordOf(8, '{"a":1}', { payload, key: utf8Encoder.encode("k"), eventTimeMs: 1 }),
      recordOf(9, "{", { key: Uint8Array.of(0xfe), headers }),
    ];
    const rows = await decode(format, await encode(format, records));
    const empty = { ...Object.fromEntries(COLUMNS.map((column) => [column, null])), segment: 3, timestamp: TIME, headers: [] };
    expect(rows).toEqual([
      {
        ...empty,
        seq: 8,
        event_time: "1970-01-01T00:00:00.001Z",
        key: "k",
        value: { a: 1 },
        payload_key: payload.objectKey,
        payload_size: 5 * 2 ** 30,
        payload_sha256: payload.sha256,
      },
      { ...empty, seq: 9, key_binary: "/g==", headers: [{ name: "a", value: null, value_binary: "/w==" }], value_binary: "ew==" },
    ]);
    expect(Object.keys(rows[0] ?? {})).toEqual([...COLUMNS]);
  });

  test("a file without records is valid", async () => {
    expect(await decode(format, await encode(format, []))).toEqual([]);
  });

  test("the buffer stays bounded, and output that was returned does not change", async () => {
    const encoder = (await loadEncoder(format))({ contentType: "text/plain", segment: 0 });
    const chunks: Uint8Array[] = [];
    let bufferedBytesMax = 0;
    for (let offset = 0; offset < 300; offset++) {
      chunks.push(encoder.add(recordOf(offset, `${offset} `.padEnd(40_000))));
      bufferedBytesMax = Math.max(bufferedBytesMax, encoder.bufferedBytes);
    }
    expect(bufferedBytesMax).toBeLessThan(4 * MIB);
    chunks.push(encoder.flush());
    expect(encoder.bufferedBytes).toBe(0);
    const rows = await decode(format, concatBytes([...chunks, encoder.finish()]));
    expect(rows.map(({ value }) => Number(value))).toEqual(Array.from({ length: 300 }, (_, offset) => offset));
  }, 180_000);
});

test("Parquet files have plain encodings, microseconds and permanent field ids", async () => {
  const records = Array.from({ length: 100 }, (_, offset) => recordOf(offset, "{}", { eventTimeMs: offset }));
  const { schema, row_groups: groups } = parquetMetadata((await encode("parquet", records)).buffer);
  const encodings = groups.flatMap(({ columns }) => columns.flatMap(({ meta_data: data }) => data?.encodings ?? []));
  expect(new Set(encodings)).toEqual(new Set(["PLAIN", "RLE"]));
  expect(schema.filter((field) => field.converted_type === "TIMESTAMP_MICROS").map(({ name }) => name)).toEqual([
    "timestamp",
    "event_time",
  ]);
  expect(schema.flatMap(({ name, field_id: id }) => (id === undefined ? [] : [`${name}=${id}`])).join(" ")).toBe(
    "segment=1 seq=2 timestamp=3 key=4 key_binary=5 headers=6 element=13 name=14 value=15 value_binary=16 " +
      "value=7 value_binary=8 payload_key=9 payload_size=10 payload_sha256=11 event_time=12",
  );
});

test("Parquet files are compressed, and have statistics for positions, times and keys", async () => {
  const records = ["b", "a", "c"].map((key, offset) => recordOf(offset, "{}", { key: utf8Encoder.encode(key) }));
  const [group] = parquetMetadata((await encode("parquet", records)).buffer).row_groups;
  const columns = group?.columns
    .slice(1, 4)
    .map(({ meta_data: data }) => [data?.codec, data?.statistics?.min_value, data?.statistics?.max_value]);
  expect(columns).toEqual([
    ["ZSTD", 0n, 2n],
    ["ZSTD", new Date(TIME), new Date(TIME)],
    ["ZSTD", "a", "c"],
  ]);
});
