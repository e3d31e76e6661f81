/** DuckDB and pyarrow read what `pico export` writes, and write what `pico import` reads. */
import { beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { readFileSync } from "node:fs";
import { textOf, useFileCommands } from "../../../cli/file-commands.ts";
import { AWKWARD_RECORDS, JSON_BODIES } from "../../../support/awkward-records.ts";
import { installPackages, runScript } from "./python.ts";

setDefaultTimeout(120_000);
const { client, pathOf, pico, recordsOf, succeed, write } = useFileCommands();

const query = async (...statements: readonly string[]): Promise<unknown[]> => JSON.parse(await runScript("query.py", ...statements));

async function imported(file: string) {
  await succeed(`create /imported/${file}`);
  await succeed(`import /imported/${file} ${file}`);
  return recordsOf(`/imported/${file}`);
}

const importedBodies = async (file: string) => (await imported(file)).map(({ body }) => textOf(body));

beforeAll(async () => {
  await installPackages();
  await runScript("write_tables.py", pathOf("."));
}, 480_000);

describe("exported files", () => {
  test.each([
    ["json", "application/json", "JSON"],
    ["text", "text/plain", "VARCHAR"],
    ["binary", "image/png", "BLOB"],
  ])("a %s stream keeps every byte in pyarrow and DuckDB, and in the files that they write", async (name, contentType, valueType) => {
    await client().stream(name).create({ contentType });
    await client().stream(name).append(AWKWARD_RECORDS);
    await succeed(`export ${name}`);
    const base64 = (bytes: Uint8Array | null) => bytes?.toBase64() ?? null;
    expect(JSON.parse(await runScript("read_export.py", pathOf(name), pathOf(`${name}-pyarrow.parquet`)))).toEqual({
      timestampType: "timestamp[us, tz=UTC]",
      records: AWKWARD_RECORDS.map(({ key, headers, body }) => ({
        key: base64(key),
        headers: headers.map((header) => ({ name: header.name, value: base64(header.value) })),
        body: base64(body),
      })),
    });
    const files = `'${pathOf(name)}/date=*/*.parquet'`;
    const [types] = await query(
      `select distinct typeof(timestamp), typeof(date), typeof(key), typeof(value) from ${files}`,
      `copy (from ${files}) to '${pathOf(`${name}-duckdb.parquet`)}'`,
    );
    expect(types).toEqual([["TIMESTAMP WITH TIME ZONE", "DATE", "VARCHAR", valueType]]);
    for (const writer of ["pyarrow", "duckdb"]) expect(await imported(`${name}-${writer}.parquet`)).toEqual([...AWKWARD_RECORDS]);
  });

  test.each(["parquet", "jsonl"])("DuckDB queries a topic's JSON in %s, and records that are not JSON break nothing", async (format) => {
    const topic = client().topic(`orders-${format}`);
    await topic.create({ partitions: 2, contentType: "application/json" });
    await topic.append(AWKWARD_RECORDS);
    // Enough for several row groups in each partition.
    const orders = Array.from({ length: 10_000 }, (_, n) => ({ key: `o${n}`, body: `{"customer":"cy","total":${n}}` }));
    for (let round = 0; round < 4; round++) await topic.append(orders);
    await succeed(`export ${topic.name} --format ${format}`);
    const files = `'${pathOf(`orders-${format}`)}/date=*/*.${format}'`;
    const source =
      format === "parquet" ? files : `read_json(${files}, columns = {segment: bigint, seq: bigint, key: varchar, value: json})`;
    const total = AWKWARD_RECORDS.length + 40_000;
    expect(
      await query(
        `select count(*), count(distinct (segment, seq)) from ${source}`,
        `select value->>'customer' as customer, count(*) from ${source} where customer is not null group by 1 order by 1`,
        `select sum((value->>'total')::int) from ${source} where key = 'o9999'`,
        `select count(*) from ${source} where key like 'k%' and (value is not null or key = 'k4')`,
      ),
    ).toEqual([
      [[total, total]],
      [
        ["ada", 2],
        ["bob", 1],
        ["cy", 40_000],
      ],
      [[4 * 9999]],
      [[JSON_BODIES.length]],
    ]);
  });
});

describe("exports that DuckDB has rearranged", () => {
  const HEADERS = [
    { name: "note", value: `it's {"a", \\}` },
    { name: "", value: "NULL" },
    { name: "raw", value: Uint8Array.of(0xff, 0x2c) },
    { name: "none", value: null },
  ];
  const batchOf = (step: number) =>
    Array.from({ length: 30 }, (_, at) => ({
      key: at === 0 ? Uint8Array.of(0xff) : `k${at % 7}`,
      headers: at === 1 ? HEADERS : [],
      body: at === 2 ? null : at === 3 ? "" : `{"step":${step},"at":${at},"name":"Zoë"}`,
      eventTimeMs: at === 4 ? null : new Date(1_700_000_000_000 - 1001 * step - at),
    }));

  async function recordsByKey(name: string) {
    const records = await Array.fromAsync(client().topic(name).records({ live: "off" }));
    const contents = records.map(({ key, headers, body, eventTimeMs }) => ({ key, headers, body, eventTimeMs }));
    return Object.groupBy(contents, ({ key }) => key?.toHex() ?? "");
  }

  test.each([
    ["json", "application/json"],
    ["binary", "application/octet-stream"],
  ])("each key of a %s topic is in order and has its event times, in Parquet, JSON Lines and CSV", async (name, contentType) => {
    const topic = client().topic(`/elastic-${name}`);
    await topic.create({ segments: { min: 1, max: 4 }, contentType });
    // The ids pass 10, so that a glob reads segment 10 before segment 2.
    for (let parent = 0; parent < 12; parent += 3) {
      await topic.append(batchOf(parent));
      await topic.split(parent);
      await topic.append(batchOf(parent + 1));
      await topic.merge(parent + 1, parent + 2);
    }
    await succeed(`export ${topic.name}`);
    const rows = `from '${pathOf(`elastic-${name}`)}/*/*.parquet'`;
    const shuffled = `${rows} order by hash(segment, seq)`;
    const copies = { "glob.parquet": rows, "shuffled.parquet": shuffled, "shuffled.jsonl": shuffled, "shuffled.csv": shuffled };
    await query(
      "set timezone = 'Asia/Kolkata'",
      ...Object.entries(copies).map(([file, source]) => `copy (${source}) to '${pathOf(`${name}-${file}`)}'`),
    );
    const expected = await recordsByKey(topic.name);
    for (const file of Object.keys(copies)) {
      await succeed(`create /${name}-${file} --partitions 12`);
      expect((await succeed(`import /${name}-${file} ${name}-${file}`)).errors).toBe("records=240 appended=240\n");
      expect(await recordsByKey(`/${name}-${file}`), file).toEqual(expected);
    }
  });
});

describe("files from pyarrow", () => {
  test("every type keeps its digits", async () => {
    const [values, nulls] = await importedBodies("types.parquet");
    expect(values).toBe(
      '{"int64":-9223372036854775808,"uint64":18446744073709551615,"uint32":4294967295,"int8":-8,"float":0.1,"nan":"NaN",' +
        '"decimal":-12345678901234567890.012345678,"small":0.05,"utc":"2030-01-31T09:00:00.123456789Z",' +
        '"local":"1969-12-31T23:59:59.999999","date":"2030-01-31","time":"09:00:00.500","binary":"/wA=","category":"é",' +
        '"map":{"1":"a","2":null},"nothing":null}',
    );
    expect(new Set(Object.values(JSON.parse(nulls ?? "")))).toEqual(new Set([null]));
    expect(await importedBodies("int96.parquet")).toEqual(['{"utc":"2030-01-31T09:00:00.123456789"}', '{"utc":null}']);
  });

  test.each(["default", "zstd-v2", "gzip-delta", "brotli-full-dictionary", "checksums", "lz4"])(
    "nested rows are exact: %s",
    async (name) => {
      expect(await importedBodies(`nested-${name}.parquet`)).toEqual(readFileSync(pathOf("nested.jsonl"), "utf8").trimEnd().split("\n"));
    },
  );

  test("a wrong checksum is named", async () => {
    const corrupt = readFileSync(pathOf("nested-checksums.parquet"));
    write("corrupt.parquet", corrupt.fill(0xaa, 100, 101));
    await succeed("create /rejected");
    expect((await pico("import /rejected corrupt.parquet")).errors).toContain(
      'row 1, column "id" cannot be decoded (a page has a wrong checksum)',
    );
  });
});

describe("files from DuckDB", () => {
  test("every type keeps its digits", async () => {
    const row = `select 9007199254740993 as big, -1.50 as price, 123456789012.345::decimal(18, 3) as amount,
      timestamptz '2030-01-31 10:00:00+01' as utc, timestamp '2030-01-31 09:00:00.25' as "local", 'infinity'::date as never,
      uuid '00112233-4455-6677-8899-aabbccddeeff' as id, interval '1 month 2 days 3.5 seconds' as span,
      '{"a": [1]}'::json as document, {'tags': ['a', null], 'sizes': map {'s': 1}} as item`;
    await query(`copy (${row}) to '${pathOf("duckdb-types.parquet")}'`);
    expect(await importedBodies("duckdb-types.parquet")).toEqual([
      '{"big":9007199254740993,"price":-1.50,"amount":123456789012.345,"utc":"2030-01-31T09:00:00Z","local":"2030-01-31T09:00:00.250",' +
        '"never":"infinity","id":"00112233-4455-6677-8899-aabbccddeeff","span":"P1M2DT3.5S","document":{"a": [1]},' +
        '"item":{"tags":["a",null],"sizes":{"s":1}}}',
    ]);
  });

  test("nested rows are exact in Parquet and JSON Lines, and a partitioned table keeps its partition column", async () => {
    const nested = `copy (from '${pathOf("nested-default.parquet")}')`;
    await query(
      `${nested} to '${pathOf("duckdb.parquet")}'`,
      `${nested} to '${pathOf("duckdb-v2.parquet")}' (parquet_version v2, compression zstd)`,
      `${nested} to '${pathOf("duckdb.json")}'`,
      `copy (from (values (1, 'e u'), (2, 'us')) t(id, region)) to '${pathOf("partitioned")}' (format parquet, partition_by region)`,
    );
    const expected = readFileSync(pathOf("nested.jsonl"), "utf8").trimEnd().split("\n");
    for (const file of ["duckdb.parquet", "duckdb-v2.parquet", "duckdb.json"]) expect(await importedBodies(file)).toEqual(expected);
    expect(await importedBodies("partitioned")).toEqual(['{"id":1,"region":"e u"}', '{"id":2,"region":"us"}']);
  });
});
