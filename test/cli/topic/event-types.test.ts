/** The path `@type`, and text that decoding hides, through the command line of a real node. */
import { afterAll, expect, setDefaultTimeout, test } from "bun:test";
import protobuf from "protobufjs";
import { avroRecord, FakeRegistry, framed } from "../../services/schemas/fake-registry.ts";
import { useFileCommands } from "../file-commands.ts";

setDefaultTimeout(120_000);
const registry = new FakeRegistry();
const server = registry.listen();
afterAll(() => server.stop(true));
const { client, succeed } = useFileCommands(["--schema-registry", server.url.href]);

const EVENTS = ["bank.Deposit", "bank.Withdrawal"].map((name) => avroRecord(name, { amount: "long" }));
const topUnion = registry.add(EVENTS);
const fieldUnion = registry.add(avroRecord("Entry", { event: ["null", ...EVENTS] }));
const subjects = EVENTS.map((event) => registry.add(event));
const titles = ["bank.Deposit", "bank.Withdrawal"].map((title) => registry.add({ title }, { schemaType: "JSON" }));
const messages = registry.add(
  'syntax = "proto3"; package bank; message Deposit { int64 amount = 1; } message Withdrawal { int64 amount = 1; }',
);

async function create(name: string, bodies: readonly (Uint8Array | string)[]): Promise<void> {
  await succeed(`create ${name} --value-format registry --key-format registry`);
  await client()
    .topic(name)
    .append(bodies.map((body) => ({ body })));
}

async function offsetsOf(name: string, flags: string): Promise<number[]> {
  const { output } = await succeed(`read ${name} --json ${flags}`);
  return Bun.JSONL.parse(output).map((record) => Reflect.get(Object(record), "seq"));
}

test.each([
  ["top-union", "@type", [framed(topUnion, 0, 5), framed(topUnion, 1, 5)]],
  ["field-union", "event.@type", [framed(fieldUnion, 1, 5), framed(fieldUnion, 2, 5)]],
  ["messages", "@type", [framed(messages, 0, [8, 5]), framed(messages, 1, 1, [8, 5])]],
  ["subjects", "@type", subjects.map((id) => framed(id, 5))],
  ["titles", "@type", titles.map((id) => framed(id, Buffer.from('{"amount":5}')))],
])("%s: auto chooses %s, and a condition takes the full or the short name", async (kind, path, bodies) => {
  const name = `/${kind}`;
  await create(name, bodies);
  const { output } = await succeed(`topic set ${name} --files iceberg --columns auto`);
  // The schemas with titles declare no fields, so the type is a guess.
  const type = kind === "titles" ? "decimal(29,9)" : "long";
  expect(output).toContain(`columns=${path}:string,${path.replace("@type", "amount")}:${type}\n`);
  expect(await offsetsOf(name, `--where .${path}=Deposit`)).toEqual([0]);
  expect(await offsetsOf(name, `--where .${path}=bank.Withdrawal`)).toEqual([1]);
  expect(await offsetsOf(name, `--where .${path}!=Deposit --where .${path.replace("@type", "amount")}=5`)).toEqual([1]);
  expect(await offsetsOf(name, `--where .${path}=Deposit --text Deposit`)).toEqual([]);
  expect((await succeed(`read ${name} --where .${path}=Deposit`)).output).not.toContain("Deposit");
});

test("auto chooses no type for one kind of record, and a real field @type is compared as it is", async () => {
  await create("/one-kind", [framed(subjects[0] ?? 0, 5)]);
  expect((await succeed("topic set /one-kind --files iceberg --columns auto")).output).toContain("columns=amount:long\n");
  await create("/linked", ['{"@type":"schema.Person"}', framed(titles[0] ?? 0, Buffer.from('{"@type":"Person"}'))]);
  expect(await offsetsOf("/linked", "--where .@type=Person")).toEqual([1]);
  expect(await offsetsOf("/linked", "--where .@type=schema.Person")).toEqual([0]);
  expect(await offsetsOf("/linked", "--where .@type=Deposit")).toEqual([]);
});

test("a condition names the branch of a value that is no record, also inside an array", async () => {
  const items = { type: "array", items: avroRecord("Item", { value: ["long", "string", { type: "map", values: "long" }] }) };
  const id = registry.add(avroRecord("List", { items }));
  await create("/scalars", [framed(id, 1, 0, 5, 0), framed(id, 1, 1, "5", 0), framed(id, 1, 2, 0, 0)]);
  for (const [offset, branch] of ["long", "string", "map"].entries()) {
    expect(await offsetsOf("/scalars", `--where .items.value.@type=${branch}`)).toEqual([offset]);
  }
});

test.each(["Lyon", "Zürich", "Москва", "東京"])("the text %s is found in bytes, an Any, an unknown field and a key", async (text) => {
  const field = (number: number, value: string | Uint8Array) => {
    const writer = protobuf.Writer.create().uint32((number << 3) | 2);
    return writer.bytes(Buffer.from(value)).finish();
  };
  const bytes = registry.add(avroRecord("Blob", { data: "bytes" }));
  const any = registry.add('syntax = "proto3"; import "google/protobuf/any.proto"; message M { google.protobuf.Any detail = 1; }');
  const name = `/hidden-${bytes}`;
  const packed = field(1, field(2, field(1, text)));
  await create(name, [framed(bytes, "elsewhere"), framed(bytes, text), framed(any, 0, packed), framed(any, 0, field(7, text))]);
  await client()
    .topic(name)
    .append([{ key: framed(bytes, text), body: framed(bytes, "") }]);
  expect(await offsetsOf(name, `--text ${text.toUpperCase()}`)).toEqual([1, 2, 3, 4]);
});
