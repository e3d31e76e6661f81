import { describe, expect, test } from "bun:test";
import { eventually } from "../../support/eventually.ts";
import { type Json, type Message, type RawQueue, RawSqsClient } from "./support/raw-client.ts";
import { startSqsNode, useSqsNode } from "./support/sqs-node.ts";

const { node, client } = await useSqsNode();

const text = (StringValue: string, DataType = "String") => ({ DataType, StringValue });
const inGroup = (MessageGroupId: string, MessageDeduplicationId: string) => ({ MessageGroupId, MessageDeduplicationId });
const change = async (queue: RawQueue, message: Message | undefined, VisibilityTimeout: number) =>
  (await queue.attempt("ChangeMessageVisibility", { ReceiptHandle: message?.ReceiptHandle, VisibilityTimeout })).code;
const INVALID_RECEIPT = "ReceiptHandleIsInvalid";

describe("a standard queue", () => {
  test("hides a received message until it is released, and forgets a deleted one", async () => {
    const queue = await client.createQueue("basic");
    const { MessageId, MD5OfMessageBody } = await queue.send("hello");
    expect(MD5OfMessageBody).toBe("5d41402abc4b2a76b9719d911017c592");
    const [first] = await queue.receive();
    expect(first).toMatchObject({ MessageId, Body: "hello", MD5OfBody: MD5OfMessageBody, Attributes: { ApproximateReceiveCount: "1" } });
    expect([await queue.receive(), await queue.counts()]).toEqual([[], [0, 1, 0]]);
    await queue.call("ChangeMessageVisibility", { ReceiptHandle: first?.ReceiptHandle, VisibilityTimeout: 0 });
    expect(await queue.receive()).toMatchObject([{ MessageId, Attributes: { ApproximateReceiveCount: "2" } }]);
    await queue.call("DeleteMessage", { ReceiptHandle: first?.ReceiptHandle });
    expect(await queue.counts()).toEqual([0, 0, 0]);
  });

  test("hides a message again whose visibility timeout has expired, unless it was deleted", async () => {
    const queue = await client.createQueue("late");
    await queue.send("a");
    const [message] = await queue.receive({ VisibilityTimeout: 0 });
    expect([await change(queue, message, 600), await queue.receive(), await queue.counts()]).toEqual([null, [], [0, 1, 0]]);
    await change(queue, message, 0);
    expect(await queue.receive()).toMatchObject([{ Attributes: { ApproximateReceiveCount: "2" } }]);
    await queue.call("DeleteMessage", { ReceiptHandle: message?.ReceiptHandle });
    expect(await change(queue, message, 600)).toBe(INVALID_RECEIPT);
  });

  test("has no limit on attempts and no backoff", async () => {
    const queue = await client.createQueue("again", { VisibilityTimeout: "0" });
    await queue.send("a");
    for (let attempt = 0; attempt < 8; attempt++) expect(await queue.receiveBodies()).toEqual(["a"]);
  });

  test("lets the delay of a message override that of the queue, even with 0", async () => {
    const queue = await client.createQueue("delays", { DelaySeconds: "900" });
    await queue.send("queue's");
    await queue.send("own", { DelaySeconds: 600 });
    await queue.send("none", { DelaySeconds: 0 });
    expect([await queue.receiveBodies(), await queue.counts()]).toEqual([["none"], [0, 1, 2]]);
  });

  test("stores the valid entries of a batch, and reports the others", async () => {
    const queue = await client.createQueue("batch", { MaximumMessageSize: "1024" });
    const bodies = ["a", "\u0000", "b".repeat(1025), "c"];
    const sent = await queue.call("SendMessageBatch", { Entries: bodies.map((MessageBody, at) => ({ Id: `e${at}`, MessageBody })) });
    expect(sent.Failed).toMatchObject([
      { Id: "e1", Code: "InvalidMessageContents", SenderFault: true },
      { Id: "e2", Code: "InvalidParameterValue" },
    ]);
    const messages = await queue.receive();
    expect(messages.map(({ MessageId }) => MessageId)).toEqual(sent.Successful.map(({ MessageId }: Json) => MessageId));
    const receipts = [messages[0]?.ReceiptHandle, "1-2-3-4"];
    const deleted = await queue.call("DeleteMessageBatch", {
      Entries: receipts.map((ReceiptHandle, at) => ({ Id: `e${at}`, ReceiptHandle })),
    });
    expect(deleted).toMatchObject({ Successful: [{ Id: "e0" }], Failed: [{ Id: "e1", Code: "ReceiptHandleIsInvalid" }] });
    expect(await queue.counts()).toEqual([0, 1, 0]);
  });

  test("ends a long poll when a message arrives", async () => {
    const queue = await client.createQueue("poll", { ReceiveMessageWaitTimeSeconds: "20" });
    const waiting = queue.receiveBodies();
    await queue.counts();
    await queue.send("a");
    expect(await waiting).toEqual(["a"]);
  });

  test("gives no message to a long poll whose client has left", async () => {
    const queue = await client.createQueue("left");
    const count = async () =>
      /requests_total\{action="ReceiveMessage"\} (\d+)/.exec(await (await fetch(`${node.admin}/metrics`)).text())?.[1];
    const before = await count();
    const leaving = new AbortController();
    const waiting = queue.attempt("ReceiveMessage", { WaitTimeSeconds: 20 }, leaving.signal).catch(() => null);
    await queue.counts();
    leaving.abort();
    await waiting;
    await eventually("the poll has ended", async () => (await count()) !== before, 15_000);
    await queue.send("a");
    expect(await queue.receiveBodies()).toEqual(["a"]);
  });

  test("ends a long poll without an error when the node stops", async () => {
    const stopping = await startSqsNode();
    const queue = await new RawSqsClient(stopping.sqs ?? "").createQueue("stop");
    const waiting = queue.receive({ WaitTimeSeconds: 20 });
    await queue.counts();
    await stopping[Symbol.asyncDispose]();
    expect(await waiting).toEqual([]);
  });
});

describe("a FIFO queue", () => {
  test("delivers a group in order, and blocks it while any of its messages is out", async () => {
    const queue = await client.createQueue("order.fifo");
    for (const body of ["a1", "a2", "a3", "b1"]) await queue.send(body, inGroup(body.slice(0, 1), body));
    const [first, second] = await queue.receive({ MaxNumberOfMessages: 2 });
    expect([first?.Body, second?.Body]).toEqual(["a1", "a2"]);
    expect(first?.Attributes.SequenceNumber < second?.Attributes.SequenceNumber).toBe(true);
    await queue.call("DeleteMessage", { ReceiptHandle: first?.ReceiptHandle });
    expect(await queue.receiveBodies()).toEqual(["b1"]);
    await queue.call("ChangeMessageVisibility", { ReceiptHandle: second?.ReceiptHandle, VisibilityTimeout: 0 });
    expect(await queue.receiveBodies()).toEqual(["a2", "a3"]);
  });

  test("hides expired messages again from the first of a group on, and only if nobody else has received them", async () => {
    const queue = await client.createQueue("late.fifo");
    for (const body of ["a", "b", "c"]) await queue.send(body, inGroup("g", body));
    const [first, second] = await queue.receive({ MaxNumberOfMessages: 2, VisibilityTimeout: 0 });
    expect(await change(queue, second, 600)).toBe(INVALID_RECEIPT);
    expect([await change(queue, first, 600), await change(queue, second, 600), await queue.receive()]).toEqual([null, null, []]);
    for (const message of [first, second]) await change(queue, message, 0);
    expect(await queue.receiveBodies({ MaxNumberOfMessages: 1 })).toEqual(["a"]);
    expect([await change(queue, first, 600), await change(queue, second, 600)]).toEqual([INVALID_RECEIPT, INVALID_RECEIPT]);
  });

  test("refuses to delete a message that a later receiver has, and keeps its group blocked", async () => {
    const queue = await client.createQueue("expired.fifo", { VisibilityTimeout: "600" });
    for (const body of ["a", "b"]) await queue.send(body, inGroup("g", body));
    const [expired] = await queue.receive({ MaxNumberOfMessages: 1, VisibilityTimeout: 0 });
    const [current] = await queue.receive({ MaxNumberOfMessages: 1 });
    const remove = async (message?: Message) => (await queue.attempt("DeleteMessage", { ReceiptHandle: message?.ReceiptHandle })).code;
    expect([await remove(expired), await queue.receive()]).toEqual(["InvalidParameterValue", []]);
    expect([await remove(current), await remove(current), await queue.receiveBodies()]).toEqual([null, null, ["b"]]);
  });

  test("takes a message that is sent again after a purge as a new one", async () => {
    const queue = await client.createQueue("purged.fifo");
    await queue.send("a", inGroup("g", "1"));
    await queue.receive();
    await queue.call("PurgeQueue");
    const { MessageId } = await queue.send("b", inGroup("g", "1"));
    expect(await queue.receive()).toMatchObject([{ MessageId, Body: "b" }]);
  });

  test("gives each of many concurrent sends and deletes its own result", async () => {
    const queue = await client.createQueue("concurrent.fifo");
    const bodies = Array.from({ length: 10 }, (_, at) => `body-${at}`);
    const sent = await Promise.all(bodies.map((body) => queue.send(body, inGroup(body, body))));
    const messages = (await queue.receive()).toSorted((left, right) => left.Body.localeCompare(right.Body));
    expect(messages).toMatchObject(sent.map(({ MessageId, SequenceNumber }) => ({ MessageId, Attributes: { SequenceNumber } })));
    await change(queue, messages[3], 0);
    expect(await queue.receiveBodies()).toEqual(["body-3"]);
    const deleted = await Promise.all(messages.map(({ ReceiptHandle }) => queue.attempt("DeleteMessage", { ReceiptHandle })));
    expect(deleted.map(({ code }) => code)).toEqual(bodies.map((body) => (body === "body-3" ? "InvalidParameterValue" : null)));
    expect(await queue.counts()).toEqual([0, 1, 0]);
  });

  test("responds to a duplicate as it did to the original", async () => {
    const queue = await client.createQueue("retried.fifo");
    const original = await queue.send("a", inGroup("g", "1"));
    expect(await queue.send("a", inGroup("g", "1"))).toEqual(original);
    expect(await queue.receive()).toMatchObject([
      { MessageId: original.MessageId, Attributes: { SequenceNumber: original.SequenceNumber } },
    ]);
  });

  test.each([
    ["queue", ["same"]],
    ["messageGroup", ["same", "same"]],
  ])("deduplicates by content within the %s", async (DeduplicationScope, expected) => {
    const queue = await client.createQueue(`${DeduplicationScope}.fifo`, { ContentBasedDeduplication: "true", DeduplicationScope });
    for (const MessageGroupId of ["a", "a", "b"]) await queue.send("same", { MessageGroupId });
    expect(await queue.receiveBodies()).toEqual(expected);
  });
});

describe("the stream of a queue", () => {
  test("has the body, the group as key and the attributes as headers", async () => {
    const queue = await client.createQueue("log");
    await queue.send("grüße", { MessageGroupId: "g", MessageAttributes: { trace: text("a1") } });
    expect(await (await fetch(`${node.pico}/log?format=json`)).json()).toMatchObject([
      { body: "grüße", key: "g", headers: expect.arrayContaining([{ name: "trace", value: "a1" }]) },
    ]);
  });

  test("delivers appended records with a lasting id, and those that are not text in base64", async () => {
    const queue = await client.createQueue("foreign", { VisibilityTimeout: "0" });
    for (const body of ["text", Uint8Array.of(0, 255)]) await fetch(`${node.pico}/foreign`, { method: "POST", body });
    const messages = await queue.receive();
    expect(messages).toMatchObject([{ Body: "text" }, { Body: "AP8=", MessageAttributes: { "pico.encoding": text("base64") } }]);
    expect((await queue.receive()).map(({ MessageId }) => MessageId)).toEqual(messages.map(({ MessageId }) => MessageId));
  });

  test("delivers a schedule's tick with the schedule's name and the tick's time as attributes", async () => {
    const queue = await client.createQueue("ticks");
    const schedule = { everyMs: 100, body: "tick", headers: [{ name: "team", value: "billing" }] };
    const url = `${node.pico}/_sys/queues/ticks/schedules/digest`;
    const created = await fetch(url, { method: "PUT", body: JSON.stringify(schedule) });
    const [firstMs = 0] = ((await created.json()) as { nextTimesMs: number[] }).nextTimesMs;
    const [tick] = await queue.receive({ WaitTimeSeconds: 20 });
    await fetch(url, { method: "DELETE" });
    const [stored] = (await (await fetch(`${node.pico}/ticks?format=json`)).json()) as { headers: { name: string; value: string }[] }[];
    const time = stored?.headers.find(({ name }) => name === "pico-scheduled-at")?.value ?? "";
    expect(Number(time)).toBeGreaterThanOrEqual(firstMs);
    expect(tick?.MessageAttributes).toEqual({
      team: text("billing"),
      "pico-schedule": text("digest"),
      "pico-scheduled-at": text(time, "Number"),
    });
  });

  test("gives the messages of a response ids that can name the entries of a batch", async () => {
    const queue = await client.createQueue("copies");
    // A send that is repeated during a failover stores the same id twice.
    const ids = ["same", "same", "", "not an id"];
    const records = ids.map((id) => ({ headers: [{ name: "sqs:id", value: id }], body: "a" }));
    const headers = { "content-type": "application/vnd.picomq.batch+json" };
    await fetch(`${node.pico}/copies`, { method: "POST", headers, body: JSON.stringify({ records }) });
    const Entries = (await queue.receive()).map(({ MessageId, ReceiptHandle }) => ({ Id: MessageId, ReceiptHandle }));
    await queue.call("DeleteMessageBatch", { Entries });
    expect([Entries[0]?.Id, await queue.counts()]).toEqual(["same", [0, 0, 0]]);
  });

  test("returns attributes unchanged, even if they are named like headers that steer a message", async () => {
    const queue = await client.createQueue("steer");
    const MessageAttributes = Object.fromEntries([
      ["pico-deliver-at", text(String(Date.now() + 3_600_000))],
      ["pico-message-id", text("same")],
      ["__proto__", text("1.5", "Number.float")],
      ["raw", { DataType: "Binary", BinaryValue: "AP8=" }],
    ]);
    const { MD5OfMessageAttributes } = await queue.send("a", { MessageAttributes });
    await queue.send("a", { MessageAttributes });
    const received = (await queue.receive()).map((message) => [
      JSON.stringify(message.MessageAttributes).length,
      message.MD5OfMessageAttributes,
    ]);
    expect(received).toEqual(new Array(2).fill([JSON.stringify(MessageAttributes).length, MD5OfMessageAttributes]));
  });
});
