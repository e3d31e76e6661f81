/** `pico read` must find and report the same, whether the server searches or the command filters by itself. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { startKafkaNode } from "../../api/kafka/support/nodes.ts";
import { RawProducer, readSettled, TOPIC } from "../../api/kafka/transactions/producer.ts";
import { avroRecord, FakeRegistry, framed } from "../../services/schemas/fake-registry.ts";
import { FakeProcess } from "../fake-process.ts";
import { useFileCommands } from "../file-commands.ts";

setDefaultTimeout(120_000);
const registry = new FakeRegistry();
const server = registry.listen();
afterAll(() => server.stop(true));
const { client, succeed } = useFileCommands(["--schema-registry", server.url.href]);

const events = ["bank.Deposit", "bank.Withdrawal"].map((name) => avroRecord(name, { amount: "long" }));
const entry = registry.add(avroRecord("Entry", { event: ["null", ...events], data: "bytes" }));
const blob = registry.add(avroRecord("Blob", { data: "bytes" }));
const count = registry.add(avroRecord("Count", { n: "long" }));
const payment = registry.add('syntax = "proto3"; message Payment { oneof event { int32 cash = 1; int32 card = 2; } }');
const RECORDS = [
  { body: framed(entry, 1, 5, "hello") },
  { body: framed(entry, 2, 5, "") },
  { body: framed(entry, 0, "") },
  { body: framed(payment, 0, [8, 1]) },
  { body: framed(payment, 0) },
  // 61 is stored as the letter z, which is no text of the record.
  { key: framed(blob, "hello"), body: framed(count, 61) },
  { key: framed(count), body: framed(count, 1) },
  { body: '{"@type":"Entry"}' },
];
let topicStart = "";

beforeAll(async () => {
  for (const line of ["/stream", "/topic --partitions 2"]) await succeed(`create ${line} --value-format registry --key-format registry`);
  topicStart = /position=(\S+)/.exec((await succeed("read /topic")).errors)?.[1] ?? "";
  await client().stream("/stream").append(RECORDS);
  await client().topic("/topic").partition(0).append(RECORDS);
  await succeed("close /stream");
});

function offsetsIn(output: string): number[] {
  return Bun.JSONL.parse(output).map((record) => Reflect.get(Object(record), "seq"));
}

test.each([
  ["--where .event.@type=Deposit", [0]],
  ["--where .event.@type!=Deposit", [1, 2, 3, 4]],
  ["--where .event.@type=null", [2, 4]],
  ["--where .event.@type=cash", [3]],
  ["--where .@type=Entry", [0, 1, 2, 7]],
  ["--where .@type=Entry --text hello", [0]],
  ["--where .event.amount=5", [0, 1]],
  ["--text hello", [0, 5]],
  ["--text z", []],
  ["--text Deposit", []],
])("%s finds %j in every kind of read, and counts the record whose key cannot be decoded", async (filter, offsets) => {
  const searched = await succeed(`read /stream --json ${filter}`);
  expect(offsetsIn(searched.output)).toEqual(offsets);
  expect(searched.errors).toContain("skipped 1 record: the key or body cannot be decoded");
  for (const read of ["/stream --from 0", "/stream --follow", `/topic --position ${topicStart}`]) {
    const { output, errors } = await succeed(`read ${read} --json ${filter}`);
    expect(offsetsIn(output)).toEqual(offsets);
    if (read.startsWith("/stream")) expect(output).toBe(searched.output);
    expect(errors).toContain("skipped record 6: the key or body cannot be decoded");
  }
});

test("with --no-decode, the remedy for a framed record is to omit that flag", async () => {
  for (const filter of ["--where .n=1", "--key k"]) {
    const { errors } = await succeed(`read /stream --no-decode ${filter}`);
    expect(errors).toContain("omit --no-decode");
    expect(errors).not.toContain("-format registry");
  }
});

test("a frame in a header is reported like one in the record, until the stream has the format", async () => {
  await succeed("create /headers");
  const headers = ["__key_schema_id", "__value_schema_id"].map((name) => ({ name, value: framed(count) }));
  const binary = Uint8Array.of(14);
  await client()
    .topic("/headers")
    .append([{ key: binary, headers, body: binary }, { headers: headers.slice(1), body: '{"n":1}' }, { body: '{"n":2}' }]);
  for (const start of ["", " --from 0"]) {
    const errorsOf = async (filter: string) => (await succeed(`read /headers ${filter}${start}`)).errors;
    for (const filter of ["--where .n=7", "--text 7"]) {
      expect(await errorsOf(filter)).toMatch(/^pico: skipped (1 record|record 0): the body is binary.*--value-format registry\n$/);
    }
    expect(await errorsOf("--key 7")).toMatch(/^pico: skipped (1 record|record 0): the key is binary/);
    expect(await errorsOf("--header absent")).toBe("");
  }
  await succeed("topic set /headers --value-format registry --key-format registry");
  expect(offsetsIn((await succeed("read /headers --json --where .n=7")).output)).toEqual([0]);
  expect((await succeed("read /headers --where .n=8")).errors).not.toContain("binary");
});

test("a read that filters by itself says that it stopped at an open transaction", async () => {
  await using node = await startKafkaNode();
  const kafka = await node.connect();
  await kafka.request("CreateTopics", 7, { topics: [{ name: TOPIC, numPartitions: 2, replicationFactor: 1 }] });
  const producer = new RawProducer(kafka, 1);
  await producer.init();
  expect(await producer.send("held")).toBe("NONE");
  const errorsOf = async (partition: number): Promise<string> => {
    const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.http.pico } });
    expect(await runProgram(`read /${TOPIC} --partition ${partition} --from 0 --text held`.split(" "), self)).toBe(0);
    return self.errorText;
  };
  expect(await errorsOf(0)).toContain("skipped up to 1 record: the search stopped at an open Kafka transaction");
  expect(await errorsOf(1)).toBe("");
  expect(await producer.end("commit")).toBe("NONE");
  await readSettled(kafka, 0);
  expect(await errorsOf(0)).toBe("");
});
