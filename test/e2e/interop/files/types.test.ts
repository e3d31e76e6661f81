/** pyarrow and DuckDB judge the Parquet encoder: the values, types, field ids and statistics of every kind of column. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { isUtf8 } from "node:buffer";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ColumnType } from "../../../../src/domain/typed-column.ts";
import { concatBytes } from "../../../../src/lib/bytes.ts";
import { MIB } from "../../../../src/lib/units.ts";
import type { FileRecord } from "../../../../src/services/export/formats/columns.ts";
import { loadEncoder } from "../../../../src/services/export/formats/load-encoder.ts";
import type { ColumnValue } from "../../../../src/services/values/column-values.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { installPackages, runScript } from "./python.ts";

/** The JSON of a field, and the value that its column must have. */
type Sample = readonly [json: string, value: ColumnValue | null];

interface TypeCase {
  readonly name: string;
  readonly type: ColumnType;
  readonly arrowType: string;
  readonly duckdbType: string;
  readonly samples: readonly Sample[];
}

interface Report {
  readonly pyarrow: Record<string, unknown[]>;
  readonly duckdb: Record<string, unknown[]>;
  readonly arrowTypes: Record<string, string>;
  readonly duckdbTypes: Record<string, string>;
  readonly fieldIds: number[];
  readonly rowGroupCount: number;
  readonly withStatistics: string[];
  readonly withDictionary: string[];
  readonly wrongStatistics: string[];
  readonly lostRows: string[];
}

const ROW_COUNT = 9000;
/** The first rows are in tiny row groups, so that most values are a bound somewhere. */
const GROUP_ENDS = new Set([...Array(40).keys(), 41, 44, 51, 59, 68, 83, 99]);
const HUGE_ROW = 8000;
const LAST_CHARACTER = "\u{10ffff}";
const TEXTS = [
  ...["", "a", "é", "\ufeffb", "\uffff", "\u{10000}", 'q"\\\n', "sixteen bytes ok", "seventeen bytes ok", "x".repeat(200)],
  ...[`a${"é".repeat(9)}`, `${"z".repeat(15)}\x7fz`, `z${"\ud7ff".repeat(6)}`, `z${LAST_CHARACTER.repeat(5)}`, LAST_CHARACTER.repeat(5)],
];
const NOT_UTF8 = Uint8Array.of(0xff, 0);

const CASES: readonly TypeCase[] = [
  {
    name: "a_string",
    type: "string",
    arrowType: "string",
    duckdbType: "VARCHAR",
    samples: TEXTS.map((text) => [JSON.stringify(text), text]),
  },
  {
    name: "a_long",
    type: "long",
    arrowType: "int64",
    duckdbType: "BIGINT",
    samples: [0n, -1n, 2n ** 31n, 2n ** 32n, -(2n ** 32n), 2n ** 53n + 1n, 2n ** 63n - 1n, -(2n ** 63n)].map((value) => [
      `${value}`,
      value,
    ]),
  },
  {
    name: "a_double",
    type: "double",
    arrowType: "double",
    duckdbType: "DOUBLE",
    samples: [
      ...["0", "-0", "0.1", "-7", "5e-324", "1.7976931348623157e308", "-1e300"].map((json): Sample => [json, Number(json)]),
      ...["NaN", "-Infinity", "1e999"].map((json): Sample => [json, null]),
    ],
  },
  {
    name: "a_boolean",
    type: "boolean",
    arrowType: "bool",
    duckdbType: "BOOLEAN",
    samples: [true, false].map((value) => [`${value}`, value]),
  },
  {
    name: "a_timestamp",
    type: "timestamp",
    arrowType: "timestamp[us, tz=UTC]",
    duckdbType: "TIMESTAMP WITH TIME ZONE",
    samples: [
      ['"1969-12-31T23:59:59.999999Z"', -1n],
      ["1900000000123", 1_900_000_000_123_000n],
      ['"9999-12-31T23:59:59Z"', 253_402_300_799_000_000n],
    ],
  },
  {
    name: "a_local_time",
    type: "timestamp_ntz",
    arrowType: "timestamp[us]",
    duckdbType: "TIMESTAMP",
    samples: [
      ['"0001-01-01 00:00"', -62_135_596_800_000_000n],
      ['"1970-01-01T00:00:01"', 1_000_000n],
    ],
  },
  {
    name: "a_date",
    type: "date",
    arrowType: "date32[day]",
    duckdbType: "DATE",
    samples: [
      ['"1969-12-31"', -1n],
      ['"1970-01-01"', 0n],
      ['"9999-12-31"', 2_932_896n],
    ],
  },
  ...[3, 9, 10, 18, 19, 38].map(decimalCase),
  {
    name: "a_json",
    type: "json",
    arrowType: "",
    duckdbType: "",
    samples: ["{}", '[1,{"é":[]}]', '""', "1.50"].map((json) => [json, json]),
  },
  { name: "absent", type: "string", arrowType: "string", duckdbType: "VARCHAR", samples: [["null", null]] },
];

const directory = mkdtempSync(join(tmpdir(), "pico-types-"));
beforeAll(installPackages, 480_000);
afterAll(() => rmSync(directory, { recursive: true }));

function decimalCase(precision: number): TypeCase {
  const largest = 10n ** BigInt(precision) - 1n;
  return {
    name: `a_decimal_${precision}`,
    type: `decimal(${precision},2)`,
    arrowType: `decimal128(${precision}, 2)`,
    duckdbType: `DECIMAL(${precision},2)`,
    samples: [0n, -1n, 128n, 256n, -129n, largest, -largest].map((unscaled) => [`${unscaled}e-2`, unscaled]),
  };
}

/** Returns a record, and the value of each of its columns. */
function rowAt(offset: number, random: SeededRandom, isTable: boolean): { record: FileRecord; cells: Record<string, unknown> } {
  const someBytes = () => random.pick([null, NOT_UTF8, Buffer.from(random.pick(TEXTS)), Buffer.from(`${random.below(300)}`.repeat(3))]);
  // Levels and indexes are written as runs in some stretches, and as packed bits in the others.
  const isInRun = offset % 1000 >= 700;
  const samples = CASES.map(({ samples: all }): Sample => {
    if (offset >= 20 && !isInRun) return random.pick([...all, ["null", null]]);
    return all[(isInRun ? Math.floor(offset / 20) : offset) % all.length] ?? ["null", null];
  });
  const fields = CASES.map(({ name }, at) => `"${name}":${samples[at]?.[0]}`);
  if (offset === HUGE_ROW) fields.push(`"padding":"${"é".repeat(3 * MIB)}"`);
  const json = Buffer.from(`{${fields.join(",")}}`);
  const body = offset < 20 || offset === HUGE_ROW || random.below(20) > 0 ? json : random.pick([null, NOT_UTF8]);
  const key = offset === HUGE_ROW ? Buffer.alloc(MIB, "k") : someBytes();
  const headerCount = isInRun ? 0 : random.pick([0, 1, 2, 11]);
  const headers = Array.from({ length: headerCount }, () => ({ name: random.pick(TEXTS), value: someBytes() }));
  const payload = offset % 97 === 50 ? { objectKey: `p/${offset}`, sizeBytes: 2 ** 40 + offset, sha256: "0f".repeat(32) } : undefined;
  const eventTimeMs = random.pick([null, 0, 1_700_000_000_001, Number.MAX_SAFE_INTEGER]) ?? undefined;
  const timestampMs = 1_900_000_000_000 + offset;
  const hasFields = body === json && payload === undefined;
  // A plain file's column takes only strict JSON.
  const isValue = body === json && (isTable || !/NaN|Infinity/.test(fields.join()));
  const cells = {
    segment: 3n,
    seq: BigInt(offset),
    timestamp: BigInt(timestampMs) * 1000n,
    key: split(key)[0],
    key_binary: split(key)[1],
    headers: headers.map(({ name, value }) => [name, ...split(value)]),
    value: isValue ? body : null,
    value_binary: isValue ? null : body,
    payload_key: payload?.objectKey ?? null,
    payload_size: payload === undefined ? null : BigInt(payload.sizeBytes),
    payload_sha256: payload?.sha256 ?? null,
    event_time: eventTimeMs === undefined ? null : BigInt(eventTimeMs) * 1000n,
    ...Object.fromEntries(CASES.map(({ name }, at) => [name, hasFields ? samples[at]?.[1] : null])),
  };
  return { record: { offset, timestampMs, eventTimeMs, key, headers, body, ...(payload && { payload }) }, cells };
}

function split(bytes: Uint8Array | null): [text: Uint8Array | null, binary: Uint8Array | null] {
  return bytes !== null && isUtf8(bytes) ? [bytes, null] : [null, bytes];
}

/** As `read_types.py` prints it. */
function printed(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(printed);
  if (typeof value === "string") return printed(Buffer.from(value));
  if (typeof value === "number") return new Uint8Array(Float64Array.of(value).buffer).toHex();
  if (value instanceof Uint8Array) return value.length <= 100 ? value.toHex() : Bun.CryptoHasher.hash("sha256", value, "hex");
  return typeof value === "bigint" ? String(value) : value;
}

async function encodeAndRead(format: "parquet" | "iceberg", records: readonly FileRecord[]): Promise<Report> {
  const columns = CASES.map(({ name, type }, at) => ({ id: 101 + at, name, type, path: name }));
  const encoder = (await loadEncoder(format))({ contentType: "application/json", segment: 3, columns });
  const chunks = records.flatMap((record) => [encoder.add(record), ...(GROUP_ENDS.has(record.offset) ? [encoder.flush()] : [])]);
  const path = join(directory, `${format}-${records.length}.parquet`);
  writeFileSync(path, concatBytes([...chunks, encoder.finish()]));
  return JSON.parse(await runScript("read_types.py", path));
}

describe.each([
  ["parquet", "extension<arrow.json>", "JSON"],
  ["iceberg", "string", "VARCHAR"],
] as const)("a file of the format %s", (format, arrowJson, duckdbJson) => {
  const random = new SeededRandom(format.length);
  const rows = Array.from({ length: ROW_COUNT }, (_, offset) => rowAt(offset, random, format === "iceberg"));
  let report: Report;

  beforeAll(async () => {
    const records = rows.map(({ record }) => record);
    report = await encodeAndRead(format, records);
  }, 240_000);

  test.each(["pyarrow", "duckdb"] as const)(
    "has every value in %s",
    (reader) => {
      const names = Object.keys(rows[0]?.cells ?? {});
      expect(Object.keys(report[reader])).toEqual(names);
      for (const name of names) expect([name, report[reader][name]]).toEqual([name, rows.map(({ cells }) => printed(cells[name]))]);
      expect(report.rowGroupCount).toBeGreaterThan(GROUP_ENDS.size + 2);
      expect(report.withDictionary).toEqual(expect.arrayContaining(["a_string", "key", "headers.list.element.value"]));
    },
    180_000,
  );

  test("has the types and field ids of its columns", () => {
    for (const [at, { name, type, arrowType, duckdbType }] of CASES.entries()) {
      expect(report.arrowTypes[name]).toBe(`${101 + at} ${type === "json" ? arrowJson : arrowType}`);
      expect(report.duckdbTypes[name]).toBe(type === "json" ? duckdbJson : duckdbType);
    }
    expect(report.arrowTypes).toMatchObject({
      seq: "2 int64",
      timestamp: "3 timestamp[us, tz=UTC]",
      headers: "6 list<element: struct<name: string not null, value: string, value_binary: binary> not null>",
      value: `7 ${arrowJson}`,
      value_binary: "8 binary",
    });
    expect(report.fieldIds).toEqual([1, 2, 3, 4, 5, 6, 13, 14, 15, 16, 7, 8, 9, 10, 11, 12, ...CASES.map((_, at) => 101 + at)]);
  });

  test("has statistics that agree with its values, and that lose no row in a query", () => {
    const opaque = ["key_binary", "headers", "value", "value_binary", "a_json"];
    const others = Object.keys(report.pyarrow).filter((name) => !opaque.includes(name));
    expect(report).toMatchObject({ withStatistics: others.sort(), wrongStatistics: [], lostRows: [] });
  });
});

test("a file without rows has its columns", async () => {
  const { pyarrow, duckdb, rowGroupCount } = await encodeAndRead("iceberg", []);
  expect([pyarrow.a_long, duckdb.a_long, rowGroupCount]).toEqual([[], [], 0]);
}, 120_000);
