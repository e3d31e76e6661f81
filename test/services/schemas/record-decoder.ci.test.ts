import { describe, expect, test } from "bun:test";
import { isPortableJson } from "../../../src/lib/encoding/json-text.ts";
import { type EncodedRecord, fieldsOf, RecordDecoder } from "../../../src/services/schemas/record-decoder.ts";
import { Schemas } from "../../../src/services/schemas/schemas.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { avroRecord, FakeRegistry, framed, guidOf, varint } from "./fake-registry.ts";

const OPTIONS_BY_SCOPE = [undefined, undefined, { avroBytes: "raw" }, { avroBytes: "prefixed" }];
const [UNDECLARED, RAW, PREFIXED] = [1, 2, 3];
const registry = new FakeRegistry();
const schemas = new Schemas({
  clock: new ManualClock(),
  schemaRegistry: registry,
  scopeOf: (scopeId) => ({ name: "/orders", settings: { options: OPTIONS_BY_SCOPE[scopeId] } }),
  stopping: new AbortController().signal,
});
const decoder = new RecordDecoder(["body"], schemas.lookUpFor(1));

/** Returns the JSON or the problem, and the columns that the schema suggests. */
async function decode(body: Uint8Array, headers: EncodedRecord["headers"] = []): Promise<[string | undefined, string?]> {
  const record = { key: null, headers, body };
  await decoder.load([record]);
  const decoded = decoder.decode(record, "body");
  if (decoded?.json === undefined) return [decoded?.problem];
  const columns = fieldsOf(decoded.shape).map(({ path, type }) => `${path}:${type}`);
  return [Buffer.from(decoded.json).toString(), columns.join()];
}

const float = (value: number) => [...new Uint8Array(Float32Array.of(value).buffer)];
const logical = (type: string, logicalType: string, more = {}) => ({ type, logicalType, ...more });
const AVRO_CASES: [type: unknown, values: Parameters<typeof framed>[1][], json: string, column: string][] = [
  ["long", [-(2n ** 63n)], "-9223372036854775808", "long"],
  ["long", [2n ** 53n + 1n], "9007199254740993", "long"],
  ["float", [[0, 0, 0xc0, 0x7f]], '"NaN"', "double"],
  ["float", [float(19.99)], "19.99", "double"],
  ["float", [float(3e38)], "3e+38", "double"],
  ["string", ['"é\\\n'], '"\\"é\\\\\\n"', "string"],
  [["string", "null"], [1], "null", "string"],
  [["null", "long", "string"], [1, 7], "7", "string"],
  [{ type: "enum", name: "E", symbols: ["A", "B"] }, [1], '"B"', "string"],
  [{ type: "array", items: "int" }, [-2, 2, 1, 2, 1, 3, 0], "[1,2,3]", "json"],
  [{ type: "map", values: "boolean" }, [1, "k", [1], 0], '{"k":true}', "json"],
  [logical("bytes", "decimal", { precision: 9, scale: 3 }), [1, [0xfb]], "-0.005", "decimal(9,3)"],
  [logical("bytes", "decimal", { precision: 50 }), [1, [7]], "7", "decimal(38,0)"],
  [logical("bytes", "decimal", { precision: 64, scale: 2 }), [1, [7]], "0.07", "decimal(38,2)"],
  [logical("bytes", "decimal", { precision: 65, scale: 30 }), [1, [7]], `0.${"0".repeat(29)}7`, "decimal(38,19)"],
  [logical("int", "date"), [-1], '"1969-12-31"', "date"],
  [logical("long", "timestamp-micros"), [-1], '"1969-12-31T23:59:59.999999Z"', "timestamp"],
  [logical("long", "timestamp-nanos"), [-(10n ** 18n) - 1000n], '"1938-04-24T22:13:19.999999Z"', "string"],
  [logical("long", "timestamp-millis"), [2n ** 63n - 1n], '"9223372036854775807e-3 seconds"', "timestamp"],
  [{ type: "long", "connect.name": "io.debezium.time.MicroTimestamp" }, [1000], '"1970-01-01T00:00:00.001"', "timestamp_ntz"],
  [avroRecord("io.debezium.data.VariableScaleDecimal", { scale: "int", value: "bytes" }), [1, 1, [15]], "1.5", "decimal(38,9)"],
];
const linkedList = registry.add(avroRecord("Node", { next: ["null", "Node"] }));

describe("Avro", () => {
  test.each(AVRO_CASES)("%j keeps its value", async (type, values, json, column) => {
    expect(await decode(framed(registry.add(avroRecord("R", { a: type })), ...values))).toEqual([`{"a":${json}}`, `a:${column}`]);
  });

  /** Returns the JSON or the problem, which must be the same for a key and a body. */
  async function decodeWhole(scopeId: number, id: number, bytes: readonly number[]): Promise<string> {
    const value = framed(id, bytes);
    const record = { key: value, headers: [], body: value };
    const both = new RecordDecoder(["key", "body"], schemas.lookUpFor(scopeId));
    await both.load([record]);
    const [key, body] = [both.decode(record, "key"), both.decode(record, "body")];
    expect(key?.json).toEqual(body?.json);
    return body?.json === undefined ? String(body?.problem) : Buffer.from(body.json).toString();
  }

  const addWhole = (schema: unknown): number => registry.add(JSON.stringify(schema), { schemaType: "AVRO" });
  const MONEY = logical("bytes", "decimal", { precision: 9, scale: 2 });

  test.each([
    ["bytes", [...Buffer.from("hello")], '"aGVsbG8="'],
    ["bytes", [], '""'],
    ["bytes", [...Buffer.alloc(12, 0xff)], `"${"/".repeat(16)}"`],
    [{ type: "bytes" }, [...Buffer.from("\x04abc")], '"BGFiYw=="'],
    [{ type: "bytes" }, [...Buffer.from("\x08abc")], '"CGFiYw=="'],
    [MONEY, [0x04, 0xd2], "12.34"],
    [MONEY, [0x9c], "-1.00"],
    [MONEY, [0], "0.00"],
  ])("a value whose whole schema is %j is raw if it cannot have a length (case %#)", async (schema, bytes, json) => {
    const id = addWhole(schema);
    expect([await decodeWhole(UNDECLARED, id, bytes), await decodeWhole(RAW, id, bytes)]).toEqual([json, json]);
    expect(await decodeWhole(PREFIXED, id, bytes)).toContain("does not start with its length");
  });

  test.each([
    ["bytes", [0], '"AA=="', '""'],
    ["bytes", [...Buffer.from("\x0ahello")], '"CmhlbGxv"', '"aGVsbG8="'],
    ["bytes", [0x84, 0x01, ...Buffer.alloc(66)], `"hAEA${"A".repeat(87)}="`, `"${"A".repeat(88)}"`],
    [MONEY, [0x04, 0x04, 0xd2], "2633.78", "12.34"],
    [MONEY, [0x02, 0x9c], "6.68", "-1.00"],
  ])("a value whose whole schema is %j needs the setting if it may have a length (case %#)", async (schema, bytes, raw, prefixed) => {
    const id = addWhole(schema);
    expect([await decodeWhole(RAW, id, bytes), await decodeWhole(PREFIXED, id, bytes)]).toEqual([raw, prefixed]);
    expect(await decodeWhole(UNDECLARED, id, bytes)).toContain("--avro-bytes raw");
  });

  test("no decimal from 1 to 1,000 is read as another", async () => {
    const id = addWhole(logical("bytes", "decimal", { precision: 9 }));
    for (let number = 1; number <= 1000; number++) {
      const bytes = number < 128 ? [number] : [number >> 8, number & 0xff];
      expect(await decodeWhole(UNDECLARED, id, bytes)).toMatch(bytes[0] === 2 && number > 2 ? /--avro-bytes/ : new RegExp(`^${number}$`));
      expect(await decodeWhole(RAW, id, bytes)).toBe(String(number));
    }
  });

  test("bytes in a union or a field have their length", async () => {
    expect(await decode(framed(registry.add(["null", "bytes"]), 1, "abc"))).toContain('"YWJj"');
    expect(await decode(framed(registry.add(avroRecord("R", { a: "bytes" })), "abc"))).toContain('{"a":"YWJj"}');
  });

  test("a schema can use the types of others, and its own", async () => {
    const refer = (name: string) => ({ references: [{ name, subject: `a/${name}`, version: 1 }] });
    registry.add({ type: "fixed", name: "Id", namespace: "my-shop", size: 1 }, { subject: "a/id" });
    registry.add(avroRecord("my-shop.User", { id: "Id" }), { subject: "a/user", ...refer("id") });
    const id = registry.add(avroRecord("Order", { user: "my-shop.User" }), refer("user"));
    expect(await decode(framed(id, [0xff]))).toEqual(['{"user":{"id":"/w=="}}', "user.id:string"]);
    expect(await decode(framed(linkedList, 1, 0))).toEqual(['{"next":{"next":null}}', "next.next.next:json"]);
  });

  test("the id can be a GUID in a header", async () => {
    const value = Buffer.from(`01${guidOf(linkedList).replaceAll("-", "")}`, "hex");
    expect(await decode(Uint8Array.of(0), [{ name: "__value_schema_id", value }])).toContain('{"next":null}');
  });
});

const ORDER_PROTO = `syntax = "proto3"; package shop;
  import "google/protobuf/timestamp.proto"; import "google/protobuf/struct.proto"; import "google/protobuf/wrappers.proto";
  import "confluent/meta.proto"; import "confluent/type/decimal.proto"; import "google/type/date.proto"; import "user.proto";
  message Order {
    uint64 order_id = 1; optional string note = 2; repeated sint32 sizes = 3; map<int32, State> states = 4;
    oneof payment { bool cash = 5; User user = 6; }
    google.protobuf.Timestamp at = 7; google.protobuf.Struct extra = 8; google.protobuf.Int32Value count = 9;
    confluent.type.Decimal total = 10 [(confluent.field_meta) = { params: [{ key: "precision", value: "6" }, { key: "scale", value: "2" }] }];
    google.type.Date day = 11;
  }
  enum State { NEW = 0; PAID = 1; }
  message Outer { enum Kind { A = 0; } message Inner { Inner next = 1; } }`;
registry.add('syntax = "proto3"; package shop; message User { int32 id = 1; string name = 2; }', { subject: "user.proto" });
const order = registry.add(ORDER_PROTO, { references: [{ name: "user.proto", subject: "user.proto", version: 1 }] });
const number = (field: number, value: bigint) => [field << 3, ...varint(BigInt.asUintN(64, value))];
const nested = (field: number, ...parts: number[][]) => [(field << 3) | 2, ...varint(BigInt(parts.flat().length)), ...parts.flat()];
const FULL_ORDER = framed(
  order,
  0,
  ...[number(1, -1n), nested(2), nested(3, [1, 2]), number(3, 3n), nested(4, number(2, 1n)), nested(4, number(1, 5n), number(2, 9n))],
  ...[number(5, 1n), nested(6, number(1, -7n)), nested(6, nested(2, [0x61])), nested(7, number(1, -1n), number(2, 5000n))],
  ...[nested(8, nested(1, nested(1, [0x6b]), nested(2, nested(6, nested(1, number(4, 1n)))))), nested(9), number(15, 1n)],
  ...[nested(10, nested(1, [7, 0xcf]), number(3, 2n)), nested(11, number(1, 2030n), number(2, 1n), number(3, 31n))],
);

describe("Protobuf", () => {
  test("an absent field is its zero, unless the schema can tell that it is absent", async () => {
    expect(await decode(framed(order, 0))).toEqual([
      '{"order_id":0,"note":null,"sizes":[],"states":{},"cash":null,"user":null,"at":null,"extra":null,"count":null,"total":null,"day":null}',
      "order_id:decimal(20,0),note:string,sizes:json,states:json,cash:boolean,user.id:long,user.name:string,at:timestamp,extra:json,count:long,total:decimal(6,2),day:date",
    ]);
  });

  test("built-in types need no registration, repeated parts are merged, and unknown fields are skipped", async () => {
    expect((await decode(FULL_ORDER))[0]).toBe(
      '{"order_id":18446744073709551615,"note":"","sizes":[-1,1,-2],"states":{"0":"PAID","5":9},"cash":null,"user":{"id":-7,"name":"a"},' +
        '"at":"1969-12-31T23:59:59.000005Z","extra":{"k":[true]},"count":0,"total":19.99,"day":"2030-01-31"}',
    );
  });

  test.each([
    [
      'syntax = "proto2"; message M { optional int32 a = 1; optional group G = 2 { required int32 b = 1; } }',
      [19, 8, 5, 20],
      '{"a":null,"g":{"b":5}}',
    ],
    ['edition = "2023"; message M { int32 a = 1; int32 b = 2 [features.field_presence = IMPLICIT]; }', [], '{"a":null,"b":0}'],
    [
      'syntax = "proto3"; message M { repeated E m = 1; message E { option map_entry = true; bool key = 1; int32 value = 2; } }',
      [10, 0],
      '{"m":{"false":0}}',
    ],
    [
      'syntax = "proto3"; import "google/type/money.proto"; message M { google.type.Money m = 1; }',
      [10, 0],
      '{"m":{"currency_code":"","units":0,"nanos":0}}',
    ],
    [
      'syntax = "proto3"; import "google/protobuf/duration.proto"; message M { google.protobuf.Duration d = 1; }',
      [10, 0],
      '{"d":{"seconds":0,"nanos":0}}',
    ],
    [
      'syntax = "proto3"; import "google/protobuf/descriptor.proto"; extend google.protobuf.FieldOptions { bool pii = 5000; } message M { int32 a = 1 [(pii) = true]; }',
      [],
      '{"a":0}',
    ],
  ])("%s", async (schema, bytes, json) => {
    expect((await decode(framed(registry.add(schema), 0, bytes)))[0]).toBe(json);
  });

  async function decodeProto3(schema: string, ...fields: number[][]): Promise<string | undefined> {
    const [json] = await decode(framed(registry.add(`syntax = "proto3"; ${schema}`), 0, ...fields));
    return json;
  }

  test("a float has the digits that its writer gave it, also in a list or a wrapper", async () => {
    const schema = `import "google/protobuf/wrappers.proto";
      message M { float a = 1; repeated float b = 2; google.protobuf.FloatValue c = 3; }`;
    const price = [13, ...float(19.99)];
    expect(await decodeProto3(schema, price, nested(2, float(0.1), float(-0)), nested(3, price))).toBe(
      '{"a":19.99,"b":[0.1,-0.0],"c":19.99}',
    );
  });

  test.each([
    ["repeated .M.UnitCountsEntry unit_counts = 1; message UnitCountsEntry { string key = 1; int32 value = 2; }", '{"k":5}'],
    ["repeated .M.Pair unit_counts = 1; message Pair { string key = 1; int32 value = 2; }", '[{"key":"k","value":5}]'],
    [
      "repeated .M.UnitCountsEntry unit_counts = 1; message UnitCountsEntry { string name = 1; int32 value = 2; }",
      '[{"name":"k","value":5}]',
    ],
    [
      "repeated .M.UnitCountsEntry unit_counts = 1; message UnitCountsEntry { bytes key = 1; int32 value = 2; }",
      '[{"key":"aw==","value":5}]',
    ],
    [
      "repeated .M.UnitCountsEntry unit_counts = 1; message UnitCountsEntry { string key = 1; repeated int32 value = 2; }",
      '[{"key":"k","value":[5]}]',
    ],
    [".M.UnitCountsEntry unit_counts = 1; message UnitCountsEntry { string key = 1; int32 value = 2; }", '{"key":"k","value":5}'],
  ])("without the option map_entry, only the compiler's form is a map: %s", async (body, json) => {
    expect(await decodeProto3(`message M { ${body} }`, nested(1, nested(1, [0x6b]), number(2, 5n)))).toBe(`{"unit_counts":${json}}`);
  });

  const TAGS_ENTRY = "message TagsEntry { string key = 1; int32 value = 2; }";
  const CONVERTED_TAGS = `message M { repeated .M.TagsEntry tags = 1; ${TAGS_ENTRY} }`;
  const tag = (value: bigint): number[] => nested(1, nested(1, [0x6b]), number(2, value));

  test.each([
    `message M { repeated TagsEntry tags = 1; ${TAGS_ENTRY} }`,
    `${CONVERTED_TAGS} message Other { M m = 1; }`,
    `${CONVERTED_TAGS} message Other { map<string, int32> counts = 1; }`,
    `${CONVERTED_TAGS} message Other { message E { option map_entry = true; string key = 1; int32 value = 2; } }`,
  ])("a list stays a list in a text that Karapace's converter cannot have written: %s", async (schema) => {
    expect(await decodeProto3(schema, tag(5n))).toBe('{"tags":[{"key":"k","value":5}]}');
  });

  test("a converted file has its maps also if a handwritten one imports it", async () => {
    registry.add(`syntax = "proto3"; ${CONVERTED_TAGS}`, { subject: "tags.proto" });
    const references = [{ name: "tags.proto", subject: "tags.proto", version: 1 }];
    const id = registry.add('syntax = "proto3"; import "tags.proto"; message N { M m = 1; map<string, int32> n = 2; }', { references });
    expect((await decode(framed(id, 0, nested(1, tag(5n)))))[0]).toBe('{"m":{"tags":{"k":5}},"n":{}}');
  });

  test("a presumed map whose keys repeat keeps all its items", async () => {
    expect(await decodeProto3(CONVERTED_TAGS, tag(5n), tag(6n))).toBe('{"tags":[{"key":"k","value":5},{"key":"k","value":6}]}');
    const numbered = CONVERTED_TAGS.replace("string key", "int64 key");
    const [absentKey, zero, one] = [nested(1), nested(1, number(1, 0n)), nested(1, number(1, 1n))];
    expect(await decodeProto3(numbered, absentKey, zero)).toBe('{"tags":[{"key":0,"value":0},{"key":0,"value":0}]}');
    expect(await decodeProto3(numbered, absentKey, one)).toBe('{"tags":{"0":0,"1":0}}');
  });

  test.each([
    ["google/protobuf/type", "google.protobuf.Enum", '"source_context":null'],
    ["google/protobuf/type", "google.protobuf.Type", '"oneofs":[]'],
    ["google/protobuf/type", "google.protobuf.Field", '"kind":"TYPE_UNKNOWN"'],
    ["google/protobuf/api", "google.protobuf.Method", '"requestTypeUrl":""'],
    ["google/protobuf/source_context", "google.protobuf.SourceContext", '"fileName":""'],
    ["google/protobuf/descriptor", "google.protobuf.DescriptorProto.ReservedRange", '"start":null'],
    ["google/protobuf/descriptor", "google.protobuf.FileDescriptorProto", '"messageType":[]'],
    ["google/protobuf/compiler/plugin", "google.protobuf.compiler.CodeGeneratorRequest", '"file_to_generate":[]'],
    ["google/protobuf/api", "google.protobuf.Api", '"sourceContext":null'],
    ["google/protobuf/field_mask", "google.protobuf.FieldMask", '"paths":[]'],
    ["google/type/phone_number", "google.type.PhoneNumber.ShortCode", '"region_code":""'],
    ["confluent/meta", "confluent.Meta", '"params":{}'],
  ])("%s.proto has %s, whose fields keep the names that columns refer to", async (file, type, member) => {
    expect(await decodeProto3(`import "${file}.proto"; message M { ${type} a = 1; }`, nested(1))).toContain(member);
  });
});

test("JSON Schema gives the types, also through references, and the body stays as it is", async () => {
  const properties = {
    price: { type: ["number", "null"] },
    day: { oneOf: [{ type: "null" }, { $ref: "#/$defs/day" }] },
    loop: { $ref: "#/properties/loop" },
  };
  const id = registry.add({ properties, $defs: { day: { type: "string", format: "date" } } }, { schemaType: "JSON" });
  expect(await decode(framed(id, Buffer.from('{"price":\n10}\n')))).toEqual(['{"price": 10}', "price:double,day:date"]);
  expect((await decode(framed(id, Buffer.from('1,"seq":2'))))[0]).toContain("not valid JSON");
});

test.each([
  ['{"a":NaN,"b":[-Infinity,"NaN"],"c":1}', '{"a":"NaN","b":["-Infinity","NaN"],"c":1}'],
  ['\ufeff{"c":1}', '{"c":1}'],
  ['{"a":"\\ud83d","c":1}', '{"a":"\\ud83d","c":1}'],
])("with a JSON Schema, %s is read as it would be without one", async (body, json) => {
  expect((await decode(framed(registry.add({}, { schemaType: "JSON" }), Buffer.from(body))))[0]).toBe(json);
});

/** Each level has two fields of the level below, so a record of no bytes has 2^60 values. */
const doubling = (level: number): object => avroRecord(`L${level}`, level === 0 ? {} : { a: doubling(level - 1), b: `L${level - 1}` });

test.each([
  ["ends in the middle", framed(linkedList, 1)],
  ["more bytes follow", framed(linkedList, 0, 0)],
  ["invalid index 2", framed(linkedList, 2)],
  ["more than 100 levels", framed(linkedList, Array(10_000).fill(2))],
  [
    "more than 100 levels",
    framed(
      order,
      2,
      1,
      0,
      Array(200)
        .fill(1)
        .reduce((inner) => nested(1, inner), []),
    ),
  ],
  ["its JSON would have more than", framed(registry.add({ type: "array", items: "null" }), 2n ** 60n)],
  ["its JSON would have more than", framed(registry.add(doubling(60)))],
  ["not UTF-8", framed(registry.add({ type: "string" }), 1, [0xff])],
  ["too many digits", framed(order, 0, nested(10, number(3, 2n ** 30n)))],
  ["wrong wire type", framed(order, 0, Array(10_000).fill(11))],
  ["a message that the schema does not have", framed(order, 1, 2)],
  ["the schema cannot be used", framed(registry.add("message {"), 0)],
  ['"Missing" is not defined', framed(registry.add(avroRecord("R", { a: "Missing" })))],
])("a record is rejected with: %s", async (problem, body) => {
  expect(await decode(body)).toEqual([expect.stringContaining(problem)]);
});

test.each([1, 2, 3])(
  "damaged records give valid JSON of a bounded size, or a problem (seed %d)",
  async (seed) => {
    const random = new SeededRandom(seed);
    const everyType = avroRecord("All", Object.fromEntries(AVRO_CASES.map(([type], at) => [`f${at}`, type])));
    const samples = [FULL_ORDER, framed(registry.add(everyType), ...AVRO_CASES.flatMap(([, values]) => values))];
    const outcomes = new Set<boolean>();
    for (let round = 0; round < Number(process.env.PICO_FUZZ_ROUNDS ?? 3000); round++) {
      const bytes = [...random.pick(samples)];
      for (let edits = 1 + random.below(3); edits > 0; edits--) {
        const inserted = random.pick([[], [0xff], [0], [random.below(256)], varint(2n ** BigInt(random.below(70)))]);
        bytes.splice(5 + random.below(bytes.length - 5), random.pick([0, 1, 1, inserted.length]), ...inserted);
      }
      const [text = "", columns] = await decode(Uint8Array.from(bytes));
      outcomes.add(columns === undefined);
      if (columns === undefined) expect(text).toMatch(/schema \d+: (it|its|an?|field|more) /);
      else expect([text, isPortableJson(Buffer.from(text)) && text.length < 64 * 1024]).toEqual([text, true]);
    }
    expect(outcomes.size).toBe(2);
  },
  600_000,
);
