import { describe, expect, test } from "bun:test";
import protobuf from "protobufjs";
import { RecordDecoder, typesOf } from "../../../src/services/schemas/record-decoder.ts";
import { Schemas } from "../../../src/services/schemas/schemas.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { avroRecord, FakeRegistry, framed } from "./fake-registry.ts";

const registry = new FakeRegistry();
const stopping = new AbortController().signal;
const schemas = new Schemas({
  clock: new ManualClock(),
  schemaRegistry: registry,
  scopeOf: () => ({ name: "/events", settings: {} }),
  stopping,
});
const decoder = new RecordDecoder(["body"], schemas.lookUpFor(1));

async function decode(body: Uint8Array) {
  const record = { key: null, headers: [], body };
  await decoder.load([record]);
  const named = decoder.decode(record, "body", "full");
  const plain = decoder.decode(record, "body");
  if (plain?.json === undefined || named?.json === undefined) throw new Error(plain?.problem ?? named?.problem);
  return {
    plain: Buffer.from(plain.json).toString(),
    named: Buffer.from(named.json).toString(),
    types: Object.fromEntries(typesOf(plain).map(({ path, names }) => [path, names])),
    hidesText: plain.hidesText,
  };
}

describe("Avro", () => {
  const events = [avroRecord("bank.Deposit", { amount: "long" }), avroRecord("bank.Closed", {})];

  test("a union at the top names its record, also one without fields", async () => {
    const id = registry.add(events);
    expect(await decode(framed(id, 0, 5))).toEqual({
      plain: '{"amount":5}',
      named: '{"@type":"bank.Deposit","amount":5}',
      types: { "@type": ["bank.Deposit", "bank.Closed"] },
      hidesText: false,
    });
    expect((await decode(framed(id, 1))).named).toBe('{"@type":"bank.Closed"}');
  });

  test.each([
    [[0], '"event.@type":null,"event":null'],
    [[2], '"event":{"@type":"bank.Closed"}'],
    [[3, 0], '"event.@type":"int","event":"1970-01-01"'],
    [[4, 0], '"event.@type":"bank.Reason","event":"FRAUD"'],
    [[5, 1, 0, 7, 0], '"event.@type":"array","event":[{"@type":"bank.Deposit","amount":7}]'],
  ])("a union in a field names its branch: %j", async (values, members) => {
    const others = [
      { type: "int", logicalType: "date" },
      { type: "enum", name: "Reason", symbols: ["FRAUD"] },
      { type: "array", items: ["Deposit", "Closed"] },
    ];
    const id = registry.add(avroRecord("bank.Entry", { event: ["null", ...events, ...others], note: ["null", "string"] }));
    const { named, types } = await decode(framed(id, ...values, 1, "n"));
    expect(named).toBe(`{"@type":"bank.Entry",${members},"note.@type":"string","note":"n"}`);
    expect(types).toEqual({ "@type": ["bank.Entry"], "event.@type": ["bank.Deposit", "bank.Closed", "int", "bank.Reason", "array"] });
  });
});

describe("Protobuf", () => {
  const id = registry.add(`syntax = "proto3"; package bank; import "google/protobuf/any.proto";
    message Entry { oneof event { Move deposit = 1; Move refund = 2; } optional int32 note = 3; google.protobuf.Any detail = 4; }
    message Closed { message Inner {} }
    message Move { int32 amount = 1; }`);
  const field = (number: number, value: string | Uint8Array) => {
    const writer = protobuf.Writer.create().uint32((number << 3) | 2);
    return writer.bytes(Buffer.from(value)).finish();
  };

  test("a message names itself, the field of its oneof, and what an Any holds", async () => {
    const any = field(4, field(1, "type.googleapis.com/shop.Order"));
    const { named, types } = await decode(framed(id, 0, field(1, ""), field(2, ""), any));
    expect(JSON.parse(named)).toEqual({
      "@type": "bank.Entry",
      "event.@type": "refund",
      deposit: null,
      refund: { "@type": "bank.Move", amount: 0 },
      note: null,
      detail: { "@type": "shop.Order", type_url: "type.googleapis.com/shop.Order", value: "" },
    });
    expect(types).toEqual({ "@type": ["bank.Entry", "bank.Closed"], "event.@type": ["deposit", "refund"] });
  });

  test("a message that is part of another is no alternative to the others", async () => {
    expect((await decode(framed(id, 1, 2))).types).toEqual({ "@type": ["bank.Move"] });
    expect(await decode(framed(id, 2, 1, 0))).toMatchObject({ plain: "{}", named: '{"@type":"bank.Closed.Inner"}' });
  });

  test("bytes and unknown fields hide text", async () => {
    const bodies = [framed(id, 0, field(4, field(2, "text"))), framed(id, 0, field(1, field(9, "text"))), framed(id, 0, field(1, ""))];
    expect((await Promise.all(bodies.map(decode))).map(({ hidesText }) => hidesText)).toEqual([true, true, false]);
  });
});

test.each([
  [{ title: "Deposit" }, ' {"amount":5}', { "@type": "Deposit", amount: 5 }],
  [{ title: "Deposit" }, "{ } ", { "@type": "Deposit" }],
  [{ title: "Deposit" }, "[1]", [1]],
  [{ title: "Thing" }, '{"@type":"Person"}', { "@type": "Person" }],
  [{ title: "Thing", properties: { "@type": { type: "string" } } }, "{}", {}],
  [{}, "{}", {}],
])("the JSON Schema %j names %s by its title, unless it has the field", async (schema, json, expected) => {
  const { named } = await decode(framed(registry.add(schema, { schemaType: "JSON" }), Buffer.from(json)));
  expect(JSON.parse(named)).toEqual(expected);
});
