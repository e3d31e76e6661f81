import { describe, expect, test } from "bun:test";
import { parquetMetadata } from "hyparquet";
import type { ColumnType } from "../../../../src/lib/typed-column.ts";
import { ColumnExtractor } from "../../../../src/services/export/formats/column-extractor.ts";
import { formatColumns, readColumns } from "../../../../src/services/export/formats/column-list.ts";
import { proposeColumns } from "../../../../src/services/export/formats/column-proposal.ts";
import { CONVERTERS } from "../../../../src/services/export/formats/column-values.ts";
import { ParquetEncoder } from "../../../../src/services/export/formats/parquet-encoder.ts";
import { readStatistics } from "../../../../src/services/export/formats/parquet-input.ts";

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
    ["boolean", true, "true", '"True"'],
    ["string", "9007199254740993", "9007199254740993", '"9007199254740993"'],
    ["string", 'é"', '"\\u00e9\\""'],
  ];
  test.each(FITS.flatMap(([type, value, ...texts]) => texts.map((text) => [text, type, value] as const)))(
    "%s is read as a %s",
    (text, type, value) => {
      expect<unknown>(CONVERTERS[type](text)).toBe(value);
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
    ["boolean", "1", '"yes"'],
    ["string", "{}", "[]"],
  ];
  test.each(MISFITS.flatMap(([type, ...texts]) => texts.map((text) => [text, type] as const)))("%s does not fit a %s", (text, type) => {
    expect(CONVERTERS[type](text)).toBeNull();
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
  const values = extractor.extract([...bodies.map((body) => ({ body: Buffer.from(body) })), { body: null }]);
  expect(values[0]).toEqual([1n, 2n, 3n, null, null, null, null, null]);
  expect(values[1]).toEqual(['{"c":{"b":0},"b":1}', '{ "b" : 2 }', null, null, '{"b":[]}', null, null, null]);
  expect(extractor.misfits.map(({ count }) => count)).toEqual([3, 2, 3]);
});

test("a bare NaN, as Python writes it, spoils only its own column", () => {
  const bodies = ['{"x":NaN,"s":"\\" NaN"}', '{"x":1,"s":"a"}'].map((body) => Buffer.from(body));
  const extractor = new ColumnExtractor(withIds(formatColumns(proposeColumns(bodies, []).columns)));
  expect(extractor.extract(bodies.map((body) => ({ body })))).toEqual([
    [null, 1],
    ['" NaN', "a"],
  ]);
  expect(extractor.misfits).toEqual([{ columnId: 101, count: 1 }]);
});

test("half of a surrogate pair, as in a text that JavaScript has cut, spoils only its own columns", () => {
  const extractor = new ColumnExtractor(withIds("n:long,cut:string,raw=cut:json,whole:string"));
  const body = Buffer.from('{"n":1,"cut":"a\\ud83d","whole":"\\ud83d\\ude00"}');
  expect(extractor.extract([{ body }]).flat()).toEqual([1n, null, null, "\u{1f600}"]);
  expect(extractor.misfits.map(({ columnId }) => columnId)).toEqual([102, 103]);
});

describe("a list of columns", () => {
  test("gets names that engines accept, and can be written again", () => {
    const text = "user.id:long,timestamp:timestamp,@type:string,2fa:boolean,größe:double,buyer=og:user:string";
    const columns = readColumns(text);
    expect(columns.map(({ name }) => name)).toEqual(["user_id", "body_timestamp", "type", "body_2fa", "größe", "buyer"]);
    expect([formatColumns(columns), readColumns(columns)]).toEqual([text, columns]);
    expect(readColumns([{ name: "user.id", type: "long" }])).toEqual(columns.slice(0, 1));
  });

  test.each<[unknown, string]>([
    ["page", 'column "page" has no type'],
    ["n:int", 'unknown type "int"; use one of string, long'],
    ["a:long,A:long", 'two columns have the name "a"'],
    ["seq=n:long", 'every file has a column "seq"'],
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
    "id:long,createdAt:timestamp,at:timestamp,zip:string,price:double,user.id:long,user_id_2=user_id:long,tags:json,ok:boolean,mixed:string,big:string,local:string",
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
    "cpu_time_ns:long,timeUs:long,time_ms:timestamp",
  ],
  [
    "the type of the other values if pandas has written NaN",
    ['{"at":NaN,"ok":NaN,"x":NaN}', '{"at":1900000000,"ok":true}'],
    "at:timestamp,ok:boolean,x:double",
  ],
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
