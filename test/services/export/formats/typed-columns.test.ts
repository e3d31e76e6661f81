import { describe, expect, test } from "bun:test";
import { parquetMetadata } from "hyparquet";
import type { ColumnType } from "../../../../src/domain/typed-column.ts";
import { ColumnExtractor } from "../../../../src/services/export/formats/column-extractor.ts";
import { formatColumns, readColumns } from "../../../../src/services/export/formats/column-list.ts";
import { proposeColumns } from "../../../../src/services/export/formats/column-proposal.ts";
import { ParquetEncoder } from "../../../../src/services/export/formats/parquet-encoder.ts";
import { readRecords, readStatistics } from "../../../../src/services/export/formats/parquet-input.ts";
import { converterOf } from "../../../../src/services/values/column-values.ts";
import { extractColumns } from "../../../support/extracted-columns.ts";

const NOON = BigInt(Date.UTC(2030, 0, 31, 12)) * 1000n;
const SECONDS = NOON / 1_000_000n;
const withIds = (text: string) => readColumns(text).map((column, at) => ({ id: 101 + at, ...column }));

describe("a value", () => {
  const FITS: [ColumnType, unknown, ...string[]][] = [
    [
      "timestamp",
      NOON,
      '"2030-01-31T12:00:00Z"',
      '"2030-01-31t17:30:00+05:30"',
      '"2030-01-31 04:00:00-08"',
      '"2030-02-01T01:00:00.000+1300"',
    ],
    ["timestamp", NOON, '"2030-01-31T13:00+01:00[Europe/Paris]"', '"2030-01-31 12:00:00 +0000 UTC"', '"2030-01-31 12:00:00 UTC"'],
    ["timestamp", NOON, `${SECONDS}`, `${SECONDS}000`, `"${SECONDS}000"`, `${SECONDS}.0`, "1.8960912e9", "1.8960912E12"],
    ["timestamp", NOON + 123_456n, '"2030-01-31T12:00:00.123456789Z"', `${SECONDS}.123456`, `${SECONDS}123456`, `${SECONDS}123456789`],
    ["timestamp", -500_000n, '"1969-12-31T23:59:59.5Z"'],
    ["timestamp", -62_135_596_800_000_000n, '"0001-01-01T00:00:00Z"'],
    ["long", 2n ** 63n - 1n, "9223372036854775807", '"9223372036854775807"'],
    ["long", -(2n ** 63n), "-9223372036854775808"],
    ["long", 1200n, "1200.0", "1.2e3", "12000e-1", '"+1200"'],
    ["double", -12.5, "-12.5", '"-12.50"', "-125e-1"],
    ["decimal(16,2)", 9_999_999_999_999_999n, "99999999999999.99", '"99999999999999.990"', "9999999999999999e-2"],
    ["decimal(38,38)", 0n, "0", "-0.0", "0e999"],
    ["date", -1, '"1969-12-31"'],
    ["timestamp_ntz", NOON, '"2030-01-31T12:00"', '"2030-01-31 12:00:00.000000000"'],
    ["boolean", true, "true", '"True"'],
    ["string", "9007199254740993", "9007199254740993", '"9007199254740993"'],
    ["string", 'é"', '"\\u00e9\\""'],
  ];
  test.each(FITS.flatMap(([type, value, ...texts]) => texts.map((text) => [text, type, value] as const)))(
    "%s is read as a %s",
    (text, type, value) => {
      expect<unknown>(converterOf(type)(text)).toBe(value);
    },
  );

  const MISFITS: [ColumnType, ...string[]][] = [
    [
      "timestamp",
      '"2030-01-31T12:00:00"',
      '"2030-01-31"',
      '"2030-02-30T12:00:00Z"',
      '"2030-01-31T24:00:00Z"',
      '"01/02/2030"',
      '""',
      "true",
    ],
    ["timestamp", "0", "20300131", "203001311200", "20300131120000", "86400000000", "-1", '"0x70000000"', '"2030-01-31 12:00:00 CST"'],
    // The ticks of .NET, for January 2030.
    ["timestamp", "640316880000000000"],
    ["long", "9223372036854775808", "1.5", "9007199254740990.5", "1e19", "1e999999999", "1e-999999999", '"1.000"', '"1,000"', '""', "true"],
    ["double", "1e999", '"NaN"', '"12,5"', '""', '" "', '"0x10"', "true", "[]", "[1]"],
    ["decimal(4,2)", "100", "-100", "0.001", "1e999999999", '"1,5"', "true"],
    ["date", "20300131", '"2030-02-30"', '"2030-01-31T00:00:00Z"'],
    ["timestamp_ntz", `${SECONDS}`, '"2030-01-31T12:00:00Z"', '"2030-01-31T12:00:00.0000001"', '"2030-01-31"'],
    ["boolean", "1", '"yes"'],
    ["string", "{}", "[]"],
  ];
  test.each(MISFITS.flatMap(([type, ...texts]) => texts.map((text) => [text, type] as const)))("%s does not fit a %s", (text, type) => {
    expect(converterOf(type)(text)).toBeNull();
  });
});

test("fields are found by their paths, whatever surrounds them", () => {
  const extractor = new ColumnExtractor(withIds("a.b:long,a:json,text=a.b:string"));
  const bodies = [
    '{"x":"\\"},\\\\","y":[{"a":{"b":0}}],"a":{"c":{"b":0},"b":1}}',
    '\ufeff {\r\n "\\u0061" : { "b" : 2 }\t}\n',
    '{"a.b":3}',
    '{"a":null}',
    '{"a":{"b":[]}}',
    "[1]",
    '{"a":',
  ];
  const values = extractColumns(extractor, [...bodies.map((body) => ({ body: Buffer.from(body) })), { body: null }]);
  expect(values[0]).toEqual([1n, 2n, 3n, null, null, null, null, null]);
  expect(values[1]).toEqual(['{"c":{"b":0},"b":1}', '{ "b" : 2 }', null, null, '{"b":[]}', null, null, null]);
  expect(extractor.misfits.map(({ count }) => count)).toEqual([3, 2, 3]);
});

test("a path that ends early at another value than an object or null is a misfit", () => {
  const misfitsOf = (body: string): number => {
    const extractor = new ColumnExtractor(withIds("order.user.id:long"));
    extractColumns(extractor, [{ body: Buffer.from(body) }]);
    return extractor.misfits.length;
  };
  const misfits = ['{"order":{"user":10}}', '{"order":{"user":[{"id":8}]}}', '{"order.user":"Ada"}', '{"order":false}'];
  const others = ['{"order":{"user":null}}', '{"order":{"user":{}}}', '{"order":1,"order.user.id":8}', '{"orde":1}', "{}"];
  expect([...misfits, ...others].filter((body) => misfitsOf(body) > 0)).toEqual(misfits);
});

test("a bare NaN, as Python writes it, spoils only its own column", () => {
  const bodies = ['{"x":NaN,"s":"\\" NaN"}', '{"x":1,"s":"a"}'].map((body) => Buffer.from(body));
  const extractor = new ColumnExtractor(withIds(formatColumns(proposeColumns(bodies, []).columns)));
  expect(
    extractColumns(
      extractor,
      bodies.map((body) => ({ body })),
    ),
  ).toEqual([
    [null, 1],
    ['" NaN', "a"],
  ]);
  expect(extractor.misfits).toEqual([{ columnId: 101, count: 1 }]);
});

test("half of a surrogate pair, as in a text that JavaScript has cut, spoils only its own columns", () => {
  const extractor = new ColumnExtractor(withIds("n:long,cut:string,raw=cut:json,whole:string"));
  const body = Buffer.from('{"n":1,"cut":"a\\ud83d","whole":"\\ud83d\\ude00"}');
  expect(extractColumns(extractor, [{ body }]).flat()).toEqual([1n, null, null, "\u{1f600}"]);
  expect(extractor.misfits.map(({ columnId }) => columnId)).toEqual([102, 103]);
});

describe("a list of columns", () => {
  test("gets names that engines accept, and can be written again", () => {
    const text = "user.id:long,timestamp:timestamp,@type:string,2fa:boolean,größe:double,buyer=og:user:string";
    const columns = readColumns(text);
    expect(columns.map(({ name }) => name)).toEqual(["user_id", "timestamp", "type", "body_2fa", "größe", "buyer"]);
    expect([formatColumns(columns), readColumns(columns)]).toEqual([text, columns]);
    expect(readColumns([{ name: "user.id", type: "long" }])).toEqual(columns.slice(0, 1));
  });

  test.each<[unknown, string]>([
    ["page", 'column "page" has no type'],
    ["n:int", 'unknown type "int"; use one of string, long'],
    ["n:decimal(39,2)", "at most 38 digits"],
    ["n:decimal(2,3)", "unknown type"],
    ["a:long,A:long", 'two columns have the name "a"'],
    ["timestamp_day=n:long", 'partition has the name "timestamp_day"'],
    [[{ name: "n", type: "long", autoWiden: "yes" }], "must be true or false"],
    ["a b=n:long", "must be a letter"],
    ["items[0]:long", "must be a plain path"],
    [":long", "must have 1 to 256 bytes"],
    [[{ name: "n", type: "long", required: true }], "and nothing else"],
    [{ n: "long" }, "must be a list"],
    [Array(101).fill("x"), "use at most 100"],
  ])("is rejected if it is %j", (given, message) => {
    expect(() => readColumns(given)).toThrow(message);
  });
});

test("a proposal has the narrowest type that fits every value, and takes no id for a time", () => {
  const bodies = [
    '{"id":1900000000,"createdAt":1900000000000,"at":"2030-01-31T12:00:00Z","zip":"007","price":2,"user":{"id":1},"user_id":1,"no":null}',
    '{"id":1900000001,"price":2.0,"tags":["a"],"ok":true,"mixed":1,"big":18446744073709551615,"local":"2030-01-31T12:00:00","known":1}',
    '{"mixed":"a"}',
    "not JSON",
  ];
  const { columns, objectCount } = proposeColumns(
    bodies.map((body) => Buffer.from(body)),
    readColumns("known:string"),
  );
  expect([objectCount, formatColumns(readColumns(columns))]).toEqual([
    3,
    "id:long,createdAt:timestamp,at:timestamp,zip:string,price:double,user_id_2=user.id:long,user_id:long,tags:json,ok:boolean,mixed:string,big:string,local:timestamp_ntz",
  ]);
});

test.each([
  [
    "a field that is written in both ways once",
    ['{"log.level":"a","n.m":1}', '{"log":{"level":"b"},"n":{"m":0.5}}'],
    "log.level:string,n.m:double",
  ],
  [
    "no duration for a time",
    ['{"cpu_time_ns":1900000000,"timeUs":1900000000,"time_ms":1900000000000}'],
    "cpu_time_ns:decimal(29,9),timeUs:decimal(29,9),time_ms:timestamp",
  ],
  [
    "the type of the other values if pandas has written NaN",
    ['{"at":NaN,"ok":NaN,"x":NaN}', '{"at":1900000000,"ok":true}'],
    "at:timestamp,ok:boolean,x:double",
  ],
  ["the name id for the field id", ['{"_id":"65f0","ID":1,"id":17,"id_2":1}'], "id_3=_id:string,ID_4=ID:long,id:long,id_2:decimal(29,9)"],
  ["no name of a field that is null so far", ['{"_id":"65f0","id":null}'], "id_2=_id:string"],
])("a proposal takes %s", (_, texts, expected) => {
  const bodies = texts.map((text) => Buffer.from(text));
  expect(formatColumns(proposeColumns(bodies, []).columns)).toBe(expected);
});

test("a plain Parquet file has the typed columns last, and its bounds cover all row groups", () => {
  const encoder = new ParquetEncoder({
    contentType: "application/json",
    segment: 0,
    columns: withIds("n:long,s:string,j:json,none:double"),
  });
  const chunks = ['{"n":5,"s":"\u{10000}"}', "{}", '{"n":-2,"s":"\uffff","j":[]}'].flatMap((body, offset) => [
    encoder.add({ offset, timestampMs: 1, key: null, headers: [], body: Buffer.from(body) }),
    encoder.flush(),
  ]);
  const file = new Uint8Array(Buffer.concat([...chunks, encoder.finish()]));
  expect(parquetMetadata(file.buffer).schema.at(-2)).toMatchObject({ name: "j", field_id: 103, converted_type: "JSON" });
  const typed = readStatistics(file).columns.filter(({ id }) => id > 100);
  expect(typed.map(({ id, nullCount, bounds }) => [id, nullCount, bounds?.lower.toHex(), bounds?.upper.toHex()])).toEqual([
    [101, 1, "feffffffffffffff", "0500000000000000"],
    [102, 1, "efbfbf", "f0908080"],
    [104, 3, undefined, undefined],
  ]);
});

test.each([
  ["long", "1234567890123456789 1234567890123456790 1.0"],
  ["long", "1234567890123456800 NaN"],
  ["decimal(38,9)", "99999999999999.99 1"],
  ["decimal(38,20)", "0.12345678901234567891"],
  ["double", "0.1 19.99 1e300"],
  ["string", "1e400 0.5"],
  ["string", "1e-400"],
  ["string", '"NaN"'],
  ["string", '"2026033103"'],
  ["string", '"1900000000"'],
  ["decimal(29,9)", "2026033103 2603310359"],
  ["decimal(29,9)", "1900000000123456789"],
  ["string", '"2030-01-31T12:00:00.123456789Z"'],
  ["string", '"2030-01-31T12:00:00Z" "2030-01-31T12:00:00"'],
  ["date", '"2030-01-31"'],
])("a proposal changes no value: it takes %s for %s", (type, values) => {
  const bodies = values.split(" ").map((value) => Buffer.from(`{"log_date":${value}}`));
  expect(formatColumns(proposeColumns(bodies, []).columns)).toBe(`log_date:${type}`);
});

test("a proposal takes a schema's type unless that would change a value", () => {
  const body = Buffer.from('{"a":1,"b":"2030-01-31T12:00:00.000000001Z","c":{"k":1},"d":1.5,"f":true}');
  const declared = [...readColumns("a:double,b:timestamp,c:json,d:double,e.x:date"), ...readColumns("d:long")];
  expect(formatColumns(proposeColumns([body], [], declared).columns)).toBe("a:double,b:string,c:json,d:double,e.x:date,f:boolean");
});

test.each([9, 18, 19, 38])("a decimal of %d digits has exact bounds, and a copy of its file has the same bytes", async (precision) => {
  const options = { contentType: "", segment: 3, columns: withIds(`n:decimal(${precision},0),day:date,at:timestamp_ntz`) };
  const encoder = new ParquetEncoder(options, true);
  const largest = 10n ** BigInt(precision) - 1n;
  const headers = [
    { name: "h", value: null },
    { name: "", value: Uint8Array.of(0xff) },
  ];
  const record = { offset: 1, timestampMs: 2, eventTimeMs: 0, key: Buffer.from("\ufeff"), headers };
  for (const n of [largest, -129]) encoder.add({ ...record, body: Buffer.from(`{"n":${n},"day":"1969-12-31","at":"2030-01-31 12:00"}`) });
  encoder.add({ ...record, key: Buffer.of(), headers: [], body: null });
  encoder.add({ ...record, body: Buffer.of(0), decodedBody: null, decodedKey: Buffer.from("1") });
  encoder.add({ ...record, body: Buffer.of(), payload: { objectKey: "k", sizeBytes: 1, sha256: "00" } });
  const file = encoder.finish();
  const [decimal, day] = readStatistics(file).columns.flatMap(({ id, bounds }) => (id > 100 ? [bounds] : []));
  expect([decimal?.lower.toHex(), BigInt(`0x${decimal?.upper.toHex()}`), day?.lower.toHex()]).toEqual(["ff7f", largest, "ffffffff"]);
  const copier = new ParquetEncoder({ ...options, segment: 0, isCopy: true }, true);
  for await (const records of readRecords(file)) for (const read of records) copier.add(read);
  expect(copier.finish()).toEqual(file);
});
