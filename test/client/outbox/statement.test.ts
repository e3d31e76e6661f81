/** What the statements accept and reject. `delivery.ci.test.ts` runs them on Postgres, and the outbox guide's test type-checks this file. */
import { describe, expect, test } from "bun:test";
import { type Fetch, type OutboxStatement, PicoClient } from "../../../src/client/index.ts";
import { OUTBOX_ROW_BYTES_MAX } from "../../../src/domain/limits.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const fetch: Fetch = () => {
  throw new Error("a statement must not send a request");
};
const clock = new ManualClock();
const client = new PicoClient({ url: "http://127.0.0.1:1", seams: { fetch, clock } });
const queue = client.queue("emails");
const typed = client.queue<{ to: string }>("emails");
const stream = client.stream("orders");
const BYTES = new Uint8Array([104, 105]);

function rowsOf({ values }: OutboxStatement): unknown {
  return JSON.parse(values[0] ?? "");
}

test("a job's row has the queue's default source, and a delay that counts from the call", () => {
  const headers = { "pico-deliver-at": String(Math.ceil(clock.nowMs() + 500)) };
  const rows = [{ stream: "/emails", key: null, body: '{"to":"ada"}', headers }];
  expect(rowsOf(typed.outboxStatement({ to: "ada" }, { delayMs: 500 }))).toEqual(rows);
});

test("the template is the same statement as the text", () => {
  const { text, values, template } = stream.outboxStatement("a");
  const [strings, ...templateValues] = template;
  expect([strings.join("$1"), strings.raw.join("$1"), templateValues]).toEqual([text, text, values]);
});

test("a typed queue takes only values of its type", () => {
  // @ts-expect-error
  const single = typed.outboxStatement({ to: 7 });
  // @ts-expect-error
  const batch = typed.outboxBatchStatement([{ value: { to: 7 } }]);
  expect(batch).toEqual(single);
});

test("an option replaces the header that it sets, as in send", () => {
  const [json = ""] = queue.outboxStatement(1, { id: "a", headers: [{ name: "pico-message-id", value: "b" }] }).values;
  expect(JSON.parse(json)[0].headers).toEqual({ "pico-message-id": "a" });
});

describe("rejects", () => {
  const twice = [
    { name: "a", value: "1" },
    { name: "a", value: "2" },
  ];
  const tooMany = Array.from({ length: 256 }, (_, at) => ({ name: `h${at}`, value: "" }));
  const cases: Record<string, readonly [call: () => unknown, message: string]> = {
    // @ts-expect-error
    "a job of bytes": [() => typed.outboxStatement(BYTES), "the job is bytes, but the outbox holds only text"],
    "bytes in a batch": [() => queue.outboxBatchStatement([{ value: 1 }, { value: BYTES.buffer }]), "job 1 is bytes"],
    // @ts-expect-error
    "a key of bytes": [() => queue.outboxStatement(1, { key: BYTES }), "the key of the job is bytes"],
    // @ts-expect-error
    "a header of bytes": [() => queue.outboxStatement(1, { headers: [{ name: "a", value: BYTES }] }), "header 0 of the job is bytes"],
    // @ts-expect-error
    "a header without a value": [() => queue.outboxStatement(1, { headers: [{ name: "a" }] }), "every header needs one"],
    // @ts-expect-error
    "headers as a map": [() => queue.outboxStatement(1, { headers: { a: "1" } }), "pass a list"],
    "a repeated header": [() => queue.outboxStatement(1, { headers: twice }), 'the header "a" twice'],
    "too many headers, counting the options": [() => queue.outboxStatement(1, { id: "a", headers: tooMany }), "has 257 headers"],
    // @ts-expect-error
    "a signal": [() => queue.outboxStatement(1, { signal: AbortSignal.abort() }), 'has no option "signal"'],
    // @ts-expect-error
    "an unknown option": [() => queue.outboxStatement(1, { delay: 5 }), 'has no option "delay"'],
    // @ts-expect-error
    "an unknown option in a batch": [() => queue.outboxBatchStatement([{ value: 1, delay: 5 }]), 'job 0 has no option "delay"'],
    // @ts-expect-error
    "a job's option for a whole batch": [() => queue.outboxBatchStatement([], { delayMs: 5 }), 'has no option "delayMs"'],
    // @ts-expect-error
    "bare values as a batch": [() => typed.outboxBatchStatement([{ to: "ada" }]), "job 0 has no value"],
    // @ts-expect-error
    "a batch that is not a list": [() => queue.outboxBatchStatement({ value: 1 }), "the jobs are an object"],
    "an invalid delay": [() => queue.outboxStatement(1, { delayMs: -1 }), "invalid delayMs -1"],
    "a value that JSON cannot represent": [() => queue.outboxStatement({ at: new Map() }), "cannot serialize"],
    "an invalid source": [() => queue.outboxStatement(1, { source: "/" }), "not a stream"],
    "NUL in an id": [() => queue.outboxStatement(1, { id: "a\0" }), "has a NUL character"],
    "NUL in a key": [() => stream.outboxStatement({ key: "\0", body: "" }), "the key of the record has a NUL character"],
    "NUL in a body": [() => stream.outboxStatement(["a", "b\0"]), "the body of record 1 has a NUL character"],
    "NUL in a header's name": [() => stream.outboxStatement({ headers: [{ name: "\0", value: "" }] }), "has a NUL character"],
    "an unpaired surrogate in a body": [() => stream.outboxStatement("\ud800"), "unpaired surrogate"],
    "an unpaired surrogate in a unique name": [() => queue.outboxStatement(1, { unique: "\ud800" }), "unpaired surrogate"],
    // @ts-expect-error
    "a record of bytes": [() => stream.outboxStatement(BYTES), "the record is bytes"],
    // @ts-expect-error
    "an object as a body": [() => client.topic("orders").outboxStatement({ body: { id: 1 } }), "pass JSON.stringify(value)"],
    // @ts-expect-error
    "an object as a record": [() => stream.outboxStatement({ id: 1 }), 'the member "id", which would not be stored'],
    // @ts-expect-error
    "null as a record": [() => stream.outboxStatement([null]), "record 0 is null"],
    // @ts-expect-error
    "options after a record": [() => stream.outboxStatement("a", { key: "k" }), "takes no options"],
  };

  test.each(Object.entries(cases))("%s", (_name, [call, message]) => {
    expect(call).toThrow(expect.objectContaining({ code: "bad_request", message: expect.stringContaining(message) }));
  });

  test("a record that is too large for the table", () => {
    const call = () => stream.outboxStatement("x".repeat(OUTBOX_ROW_BYTES_MAX));
    expect(call).toThrow(expect.objectContaining({ code: "payload_too_large" }));
  });

  test("a single partition, which a row cannot name", () => {
    const partition = client.topic("orders").partition(1);
    // @ts-expect-error
    expect(() => partition.outboxStatement("a")).toThrow("use the topic's handle");
  });
});
