/** Whatever a JavaScript caller sends is stored whole or rejected. `as never` stands for a caller without types. */
import type { PicoRecord } from "../../../src/client/index.ts";
import { equal } from "../../e2e/pico/expect.ts";
import { all, type ClientCase, expectError } from "../client-suite.ts";

/** A value, and a part of the message that rejects it. */
type Rejected = readonly (readonly [unknown, string])[];

const cycle: Record<string, unknown> = {};
cycle.self = cycle;

const NOT_BYTES: Rejected = [
  [{ id: 1 }, "appendJson()"],
  [7, "appendJson()"],
  [true, "appendJson()"],
  [7n, "appendJson()"],
  [new Date(0), "Date"],
  [new Map([["a", 1]]), "Map"],
  [new Blob(["a"]), "appendPayload()"],
  [Promise.resolve("a"), "await it"],
  ["half \ud83d", "toWellFormed()"],
];

const NOT_RECORDS: Rejected = [
  ...NOT_BYTES,
  ...NOT_BYTES.map(([body, message]) => [{ key: "k", body }, message] as const),
  [undefined, "is undefined"],
  [null, "is null"],
  [["nested"], "each record by itself"],
  [{ body: [1, 2] }, "appendJson()"],
  [{ key: "a", value: "v" }, '"value"'],
  [{ title: "t", body: "b" }, '"title"'],
  [{ seq: 1 }, '"seq"'],
  [{ body: "b", payload: { a: 1 } }, '"payload"'],
  [{ key: 7, body: "b" }, "String()"],
  [{ headers: { a: "b" }, body: "b" }, "pass a list"],
  [{ headers: [["a", "b"]], body: "b" }, "a string as its name"],
  [{ headers: [{ name: "a", val: "b" }], body: "b" }, '"val"'],
  [{ headers: [{ name: "a", value: 7 }], body: "b" }, "String()"],
  [{ headers: new Array(257).fill({ name: "a" }), body: "b" }, "limit is 256"],
];

const NOT_JSON: Rejected = [
  [undefined, "use null"],
  [Number.NaN, "NaN"],
  [{ a: { b: Number.POSITIVE_INFINITY } }, 'member "b"'],
  [{ id: 7n }, "String()"],
  [[1, undefined], "element 1"],
  [{ a: new Map([["a", 1]]) }, "Object.fromEntries()"],
  [new Set([1]), "Array.from()"],
  [new ArrayBuffer(1), "base64"],
  [{ a: Uint8Array.of(1) }, "base64"],
  [{ at: new Date(Number.NaN) }, "invalid Date"],
  [{ at: Date.now }, "call it"],
  [new Error("lost"), "plain object"],
  [new Blob(["a"]), "appendPayload()"],
  [cycle, "cycles"],
];

/** Each of these is the text "bcde". */
function binaryForms(): (ArrayBuffer | ArrayBufferView)[] {
  const { buffer } = new TextEncoder().encode("aabcdeff");
  return [buffer.slice(2, 6), new Uint8Array(buffer, 2, 4), new Uint16Array(buffer, 2, 2), new DataView(buffer, 2, 4)];
}

async function expectRejected(values: Rejected, send: (value: never) => Promise<unknown>): Promise<void> {
  for (const [value, part] of values) {
    const { message } = await expectError(send(value as never), "bad_request");
    equal(message.includes(part), true, `${JSON.stringify(message)} has ${JSON.stringify(part)}`);
  }
}

const decode = (bytes: Uint8Array | null | undefined) => (bytes === null || bytes === undefined ? null : new TextDecoder().decode(bytes));
const fieldsOf = ({ key, headers, body }: PicoRecord) => [decode(key), decode(headers[0]?.value), decode(body)];

export const inputCases: readonly ClientCase[] = [
  {
    name: "input: a value that is not a record is rejected, stores nothing of its batch, and does not fail a producer",
    async run({ pico, name }) {
      await pico.stream(name).create();
      for (const [index, handle] of [pico.stream(name), pico.topic(name)].entries()) {
        const producer = handle.producer({ id: `p${index}` });
        await expectRejected(NOT_BYTES, (value) => handle.append(value));
        await expectRejected(NOT_RECORDS, (value) => handle.append(["first", value]));
        await expectRejected(NOT_RECORDS, (value) => producer.write(value));
        await expectRejected(NOT_RECORDS, (value) => producer.append(value));
        const misplaced: Rejected = [
          [{ key: "k" }, "in each record"],
          ["second", "first argument"],
        ];
        await expectRejected(misplaced, (options) => handle.append("a", options));
        await expectRejected(misplaced, (options) => producer.write("a", options));
        await expectError(handle.append(new Array(1)), "bad_request");
        await expectError(producer.write(new Uint8Array(2 ** 26 + 1)), "payload_too_large");
        await producer.write("kept");
        await producer.close();
      }
      equal((await pico.stream(name).read()).records.map(fieldsOf), new Array(2).fill([null, null, "kept"]), "records");
    },
  },
  {
    name: "input: buffers, views, tombstones and records that were read are stored whole",
    async run({ pico, name }) {
      const [topic, copy] = [pico.topic(name), pico.stream(`${name}/copy`)];
      await topic.create({ partitions: 1 });
      await copy.create({ body: null as never });
      const forms = binaryForms();
      await topic.append([...forms, ...forms.map((bytes) => ({ key: bytes, headers: [{ name: "h", value: bytes }], body: bytes }))]);
      await topic.append([{ key: "k", body: null }, { key: "k" }]);
      await topic.appendPayload(new DataView(new ArrayBuffer(9), 2, 4));
      const records = await all(topic.records({ live: "off" }));
      const expected = [...forms.map(() => [null, null, "bcde"]), ...forms.map(() => ["bcde", "bcde", "bcde"])];
      equal(records.slice(0, -1).map(fieldsOf), [...expected, ["k", null, null], ["k", null, null]], "records");
      equal(records.at(-1)?.payload?.size, 4, "size of the payload");
      await copy.append(records);
      await copy.append(records.map((record) => ({ ...record })));
      equal((await all(copy.records({ live: "off" }))).map(fieldsOf), [...records, ...records].map(fieldsOf), "copies");
    },
  },
  {
    name: "input: a create or a payload with data that would be dropped is rejected before any request",
    async run({ pico, durable, name }) {
      for (const stream of [pico.stream(name), durable.stream(name)]) {
        const options: Rejected = [
          [{ body: { id: 1 } }, "JSON.stringify"],
          [{ body: 7 }, "JSON.stringify"],
          [{ records: ["a"] }, "append after the create"],
        ];
        await expectRejected(options, (given) => stream.create(given));
      }
      await expectRejected([[{ partitions: 2, body: "a" }, "starts empty"]], (given) => pico.topic(name).create(given));
      await expectError(pico.stream(name).head(), "not_found");
      const objects = new ReadableStream({ start: (controller) => void [controller.enqueue({ id: 1 }), controller.close()] });
      const sources: Rejected = [
        [{ id: 1 }, "new Blob"],
        [objects, "a chunk"],
      ];
      await expectRejected(sources, (source) => pico.stream(name).appendPayload(source));
      await expectRejected([[7, "String()"]], (key) => pico.stream(name).appendPayload(new Uint8Array(1), { key }));
    },
  },
  {
    name: "input: Durable Streams stores buffers and views whole, and rejects other values without failing a producer",
    async run({ durable, name }) {
      const stream = durable.stream(name);
      await stream.create();
      const producer = stream.producer({ id: "p" });
      const rejected: Rejected = [...NOT_BYTES, [["a"], "an array"], [undefined, "undefined"]];
      await expectRejected(rejected, (value) => stream.append(value));
      await expectRejected(rejected, (value) => producer.write(value));
      await expectRejected([[{ key: "k" }, "PicoClient"]], (options) => stream.append("a", options));
      for (const bytes of binaryForms()) await Promise.all([stream.append(bytes), producer.append(bytes)]);
      equal((await stream.read()).text(), "bcde".repeat(8), "bytes");

      const json = durable.stream(`${name}/json`, { contentType: "application/json" });
      await json.create();
      const messages = json.messageProducer({ id: "p" });
      await expectError(messages.write("{"), "bad_request");
      await expectError(messages.write("[]"), "bad_request");
      await messages.append("[1,2]");
      equal((await json.read()).json(), [1, 2], "values");
    },
  },
  {
    name: "input: every handle rejects values that JSON would lose, and stores the others",
    async run({ pico, durable, name }) {
      await pico.stream(name).create({ contentType: "application/json" });
      const handles = [pico.stream(name), pico.topic(name), durable.stream(name)] as const;
      class Point {
        readonly x = 1;
        readonly length = () => this.x;
      }
      for (const [index, handle] of handles.entries()) {
        const appendJson: (values: unknown) => Promise<unknown> = handle.appendJson.bind(handle);
        const producer = (handle as (typeof handles)[2]).jsonProducer({ id: `p${index}` });
        await expectRejected(NOT_JSON, (value) => appendJson([1, value]));
        await expectRejected(NOT_JSON, (value) => producer.write(value));
        await expectError(appendJson([]), "bad_request");
        await appendJson([[1, [2]], null, new Point()]);
        await appendJson({ at: new Date(0), absent: undefined });
        await producer.write(["a"]);
        await producer.close();
      }
      const stored = [[1, [2]], null, { x: 1 }, { at: "1970-01-01T00:00:00.000Z" }, ["a"]];
      const values = (await pico.stream(name).read()).records.map((record) => record.json());
      equal(values, [...stored, ...stored, ...stored], "values");
    },
  },
  {
    name: "input: JSON values get their key and headers from constants, from functions or from each write",
    async run({ pico, name }) {
      const topic = pico.topic(name);
      await topic.create({ partitions: 2 });
      const headers = [{ name: "h", value: "v" }];
      await topic.appendJson([{ id: "a" }], { key: ({ id }) => id, headers });
      await topic.partition(0).appendJson([1], { key: "b", headers: (value) => [{ name: "h", value: String(value) }] });
      const options = { id: "p", key: ({ id }: { readonly id: string }) => id, headers };
      for (const producer of [topic.jsonProducer(options), topic.partition(1).jsonProducer(options)]) {
        await expectRejected([[{ ID: "c" }, "returned undefined"]], (value) => producer.write(value));
        await producer.write({ id: "c" });
        await producer.append({ id: "c" }, { key: "d", headers: [] });
        await producer.close();
      }
      const produced = [...new Array(2).fill(["c", "v", '{"id":"c"}']), ...new Array(2).fill(["d", null, '{"id":"c"}'])];
      const records = (await all(topic.records({ live: "off" }))).map(fieldsOf).sort();
      equal(records, [["a", "v", '{"id":"a"}'], ["b", "1", "1"], ...produced], "records");
    },
  },
];
