import { describe, expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { mapConcurrently } from "../../../src/lib/async/map-concurrently.ts";
import { isCreatedThroughSqs } from "../../../src/services/queues/core/endings/sqs-queue.ts";
import { eventually } from "../../support/eventually.ts";
import { setSqsLabels } from "../../support/sqs-labels.ts";
import type { Json, RawQueue } from "./support/raw-client.ts";
import { useSqsNode } from "./support/sqs-node.ts";

const { node, client } = await useSqsNode();

const redriveTo = ({ arn }: RawQueue) => ({ RedrivePolicy: JSON.stringify({ deadLetterTargetArn: arn, maxReceiveCount: 1 }) });
const retentionOf = async (stream: string) => (await fetch(node.pico + stream, { method: "HEAD" })).headers.get("pico-retention-ms");

describe("a queue", () => {
  test("is the PicoMQ queue of the same name", async () => {
    await client.createQueue("same", { VisibilityTimeout: "7", DelaySeconds: "2" });
    expect(await (await fetch(`${node.pico}/_sys/queues/same`)).json()).toMatchObject({ source: "/same", leaseMs: 7000, delayMs: 2000 });
    await fetch(`${node.pico}/_sys/queues/native`, { method: "PUT", body: '{"leaseMs":9000}' });
    expect(await client.queue("native").attributes()).toMatchObject({ VisibilityTimeout: "9" });
  });

  test("has the default backoff for native workers", async () => {
    await client.createQueue("backoff");
    expect(await (await fetch(`${node.pico}/_sys/queues/backoff`)).json()).toMatchObject({ backoffMs: 1000, attemptsMax: null });
  });

  test("that was created natively keeps its native rules when SQS sets its retention", async () => {
    await fetch(`${node.pico}/_sys/queues/ours`, { method: "PUT", body: "{}" });
    await client.queue("ours").call("SetQueueAttributes", { Attributes: { MessageRetentionPeriod: "600" } });
    expect(await client.queue("ours").attributes()).toMatchObject({ MessageRetentionPeriod: "600" });
    expect(await retentionOf("/ours")).toBe("600000");
    expect(isCreatedThroughSqs(await (await fetch(`${node.pico}/_sys/queues/ours`)).json())).toBe(false);
  });

  test("ignores stored labels that are invalid", async () => {
    const queue = await client.createQueue("labels");
    const labels = { "sqs:MessageRetentionPeriod": "-1.5", "sqs:MaximumMessageSize": "big", "sqs:move:a": "null" };
    await setSqsLabels(labels, () => fetch(`${node.pico}/_sys/queues/labels`, { method: "PATCH", body: "{}" }));
    await client.createQueue("labels");
    expect(await queue.attributes()).toMatchObject({ MessageRetentionPeriod: "1209600", MaximumMessageSize: "1048576" });
    expect(await client.call("ListMessageMoveTasks", { SourceArn: queue.arn })).toEqual({ Results: [] });
  });

  test("gets none of SQS's labels through the native API, which may only repeat or remove them", async () => {
    const request = (method: string, name: string, labels: object) =>
      fetch(`${node.pico}/_sys/queues/${name}`, { method, body: JSON.stringify({ labels }) });
    await client.createQueue("reserved");
    for (const label of ["sqs:MessageRetentionPeriod", "sqs:deadLetterQueue", "sqs:MaximumMessageSize", "sqs:tag:team"]) {
      for (const response of [await request("PUT", "unborn", { [label]: "60" }), await request("PATCH", "reserved", { [label]: "60" })]) {
        expect(await response.json()).toMatchObject({ error: "bad_request", message: expect.stringContaining(`"${label}" begins with`) });
      }
    }
    const stored = { "sqs:MessageRetentionPeriod": "345600" };
    expect((await (await request("PATCH", "reserved", { ...stored, team: "a" })).json()).labels).toEqual({ ...stored, team: "a" });
    expect((await (await request("PATCH", "reserved", { "sqs:MessageRetentionPeriod": null })).json()).labels).toEqual({ team: "a" });
  });

  test("is empty when it is created again, and rejects the receipts of its predecessor", async () => {
    const queue = await client.createQueue("twice");
    await queue.send("a");
    const [message] = await queue.receive();
    await queue.call("DeleteQueue");
    expect((await queue.attempt("SendMessage", { MessageBody: "b" })).code).toBe("AWS.SimpleQueueService.NonExistentQueue");
    await client.createQueue("twice");
    expect(await queue.counts()).toEqual([0, 0, 0]);
    expect((await queue.attempt("DeleteMessage", { ReceiptHandle: message?.ReceiptHandle })).code).toBe("ReceiptHandleIsInvalid");
  });

  test("can be created by several requests at once", async () => {
    const queues = await Promise.all([1, 2, 3, 4].map(() => client.createQueue("race", { DelaySeconds: "1" })));
    expect(new Set(queues.map(({ url }) => url)).size).toBe(1);
  });

  test("sets the retention of a stream that it created", async () => {
    const queue = await client.createQueue("kept");
    expect(await retentionOf("/kept")).toBe("345600000");
    await queue.call("SetQueueAttributes", { Attributes: { MessageRetentionPeriod: "60" } });
    expect([await retentionOf("/kept"), (await queue.attributes()).MessageRetentionPeriod]).toEqual(["60000", "60"]);
  });

  test("trims in spite of its own retention, but yields to one that its stream is given", async () => {
    const trims = async () => (await (await fetch(`${node.pico}/_sys/queues/audited`)).json()).trim;
    const queue = await client.createQueue("audited");
    expect(await trims()).toBe(true);
    await queue.call("SetQueueAttributes", { Attributes: { MessageRetentionPeriod: "600" } });
    expect([await retentionOf("/audited"), await trims()]).toEqual(["600000", true]);

    await new PicoClient({ url: node.pico }).topic("/audited").updateSettings({ retentionMs: 604_800_000 });
    expect(await trims()).toBe(false);
    for (const seconds of ["604800", "60"]) {
      await queue.call("SetQueueAttributes", { Attributes: { MessageRetentionPeriod: seconds } });
      expect([await retentionOf("/audited"), await trims()]).toEqual(["604800000", false]);
    }
  });

  test("leaves the retention and the records of an existing stream alone", async () => {
    await fetch(`${node.pico}/events`, { method: "PUT" });
    const queue = await client.createQueue("events", { MessageRetentionPeriod: "60" });
    await fetch(`${node.pico}/events`, { method: "POST", body: "old" });
    expect([await retentionOf("/events"), await queue.receiveBodies()]).toEqual([null, ["old"]]);
    await queue.call("DeleteQueue");
    expect(await (await fetch(`${node.pico}/events?format=raw`)).text()).toBe("old");
  });

  test("can be deleted and created again on a stream that keeps its messages", async () => {
    await fetch(`${node.pico}/prepared`, { method: "PUT" });
    const queue = await client.createQueue("prepared");
    await queue.call("SendMessage", { MessageBody: "first" });
    await queue.call("DeleteQueue");
    expect(await (await client.createQueue("prepared")).receiveBodies()).toEqual(["first"]);
  });

  test("is refused if the stream of its name has records", async () => {
    await fetch(`${node.pico}/history`, { method: "PUT", body: "old" });
    await expect(client.createQueue("history")).rejects.toThrow("already has records, which would become messages");
  });

  test.each([
    [{ Policy: "{}" }, "AWS.SimpleQueueService.UnsupportedOperation", "pico auth sqs-keys"],
    [{ KmsMasterKeyId: "alias/key" }, "AWS.SimpleQueueService.UnsupportedOperation", "does not encrypt"],
    [{ VisibilityTimeout: "43201" }, "InvalidAttributeValue", "from 0 to 43200"],
    [{ ContentBasedDeduplication: "true" }, "InvalidAttributeName", "ContentBasedDeduplication"],
    [{ RedrivePolicy: "{" }, "InvalidParameterValue", "not a valid JSON map"],
    [redriveTo(client.queue("rejected")), "InvalidParameterValue", "its own dead-letter queue"],
  ])("is not created with %j", async (Attributes, code, message) => {
    const reply = await client.attempt("CreateQueue", { QueueName: "rejected", Attributes });
    expect([reply.code, reply.body.message]).toEqual([code, expect.stringContaining(message)]);
    expect(await client.call("ListQueues", { QueueNamePrefix: "rejected" })).toEqual({});
  });

  test("rejects a huge policy before it parses it", async () => {
    const RedriveAllowPolicy = `{"redrivePermission":"allowAll","a":[${"{},".repeat(1_000_000)}{}]}`;
    for (const Attributes of [{ RedriveAllowPolicy }, { RedrivePolicy: RedriveAllowPolicy }]) {
      const { code, body } = await client.attempt("CreateQueue", { QueueName: "rejected", Attributes });
      expect([code, body.message]).toEqual(["InvalidAttributeValue", expect.stringContaining("at most 8192 characters")]);
    }
  });

  test("is listed with a token for the rest if there are more than 1,000, even without MaxResults", async () => {
    const names = Array.from({ length: 1001 }, (_, at) => `many-${String(at).padStart(4, "0")}`);
    await mapConcurrently(names, 64, (name) => client.createQueue(name));
    const { QueueUrls, NextToken } = await client.call("ListQueues", { QueueNamePrefix: "many" });
    expect(QueueUrls).toHaveLength(1000);
    expect(await client.call("ListQueues", { QueueNamePrefix: "many", NextToken })).toEqual({ QueueUrls: [client.queue("many-1000").url] });
  });

  test("is listed in pages, which leave out names that SQS does not allow", async () => {
    for (const name of ["page-a", "page-c", "page-d"]) await client.createQueue(name);
    await fetch(`${node.pico}/_sys/queues/page-b.x`, { method: "PUT" });
    const request = { QueueNamePrefix: "page", MaxResults: 2 };
    const { QueueUrls, NextToken } = await client.call("ListQueues", request);
    expect(QueueUrls).toEqual([client.queue("page-a").url, client.queue("page-c").url]);
    expect(await client.call("ListQueues", { ...request, NextToken })).toEqual({ QueueUrls: [client.queue("page-d").url] });
  });
});

describe("dead letters", () => {
  async function deadLettersOf(name: string, bodies: readonly string[]) {
    const dead = await client.createQueue(`${name}-dead`);
    const queue = await client.createQueue(name, redriveTo(dead));
    for (const body of bodies) await queue.send(body, { MessageAttributes: { a: { DataType: "Number", StringValue: "1" } } });
    const received = await queue.receive({ VisibilityTimeout: 0 });
    await eventually("the messages are dead", async () => (await dead.counts())[0] === bodies.length);
    return { queue, dead, received };
  }

  async function endOfTask({ arn }: RawQueue): Promise<Json> {
    const latest = async () => (await client.call("ListMessageMoveTasks", { SourceArn: arn })).Results[0];
    await eventually("the task has ended", async () => !(await latest()).Status.endsWith("ING"));
    return latest();
  }

  test("keep their id and attributes, and name their queue", async () => {
    const { queue, dead, received } = await deadLettersOf("poison", ["a"]);
    const { MessageId, MD5OfMessageAttributes, Attributes } = received[0] as Json;
    const expected = { DeadLetterQueueSourceArn: queue.arn, ApproximateReceiveCount: "2", SentTimestamp: Attributes.SentTimestamp };
    expect(await dead.receive()).toMatchObject([{ MessageId, MD5OfMessageAttributes, Attributes: expected }]);
    expect(await dead.call("ListDeadLetterSourceQueues")).toEqual({ queueUrls: [queue.url] });
    await queue.call("SetQueueAttributes", { Attributes: { RedrivePolicy: "" } });
    expect(await dead.call("ListDeadLetterSourceQueues")).toEqual({ queueUrls: [] });
  });

  test("are moved back to their queue as new messages", async () => {
    const { queue, dead } = await deadLettersOf("back", ["a", "b", "c"]);
    await client.call("StartMessageMoveTask", { SourceArn: dead.arn });
    expect(await endOfTask(dead)).toMatchObject({ Status: "COMPLETED", ApproximateNumberOfMessagesMoved: 3 });
    const moved = (await queue.receive()).map(({ Body, Attributes }) => Body + Attributes.ApproximateReceiveCount);
    expect(moved.sort()).toEqual(["a1", "b1", "c1"]);
    expect(await dead.counts()).toEqual([0, 0, 0]);
  });

  test("keep their first reference in a move task, and those who wait for their result learn of the move", async () => {
    const dead = await client.createQueue("followed-dead");
    await client.createQueue("followed", redriveTo(dead));
    const queue = new PicoClient({ url: node.pico }).queue("followed");
    const ref = await queue.send("a", { output: true });
    await queue.work(() => Promise.reject(new Error("failed")), { untilEmpty: true, onError() {} });
    await eventually("the message is dead", async () => (await dead.counts())[0] === 1);
    await client.call("StartMessageMoveTask", { SourceArn: dead.arn });
    await endOfTask(dead);
    await expect(queue.job(ref).result()).rejects.toMatchObject({ reason: "removed", message: expect.stringContaining("moved") });
    expect((await queue.receive()).map(({ firstRef }) => firstRef)).toEqual([ref]);
  });

  test("leave the dead-letter queue in a native redrive", async () => {
    const { queue, dead } = await deadLettersOf("redriven", ["a", "b"]);
    await fetch(`${node.pico}/_sys/queues/redriven/redrive`, { method: "POST" });
    expect(await dead.counts()).toEqual([0, 0, 0]);
    await dead.call("DeleteQueue");
    const expected = { Attributes: { ApproximateReceiveCount: "1" }, MessageAttributes: { a: { DataType: "Number" } } };
    expect(await queue.receive()).toMatchObject([expected, expected]);
  });

  test("of a FIFO group keep their order, there and back", async () => {
    const dead = await client.createQueue("dead.fifo");
    const queue = await client.createQueue("live.fifo", { ...redriveTo(dead), ContentBasedDeduplication: "true" });
    const bodies = [..."abcde"];
    for (const body of bodies) await queue.send(body, { MessageGroupId: "g" });
    await queue.receive({ VisibilityTimeout: 0 });
    await eventually("the messages are dead", async () => (await dead.counts())[0] === bodies.length);
    expect(await dead.receiveBodies({ VisibilityTimeout: 0 })).toEqual(bodies);
    await client.call("StartMessageMoveTask", { SourceArn: dead.arn });
    await endOfTask(dead);
    expect(await queue.receiveBodies()).toEqual(bodies);
  });

  test("are each in one queue after a move is cancelled, and only one move runs at a time", async () => {
    const { dead } = await deadLettersOf("slow", [..."abcdefghij"]);
    const other = await client.createQueue("elsewhere");
    const request = { SourceArn: dead.arn, DestinationArn: other.arn, MaxNumberOfMessagesPerSecond: 1 };
    const { TaskHandle } = await client.call("StartMessageMoveTask", request);
    expect((await client.attempt("StartMessageMoveTask", request)).code).toBe("AWS.SimpleQueueService.UnsupportedOperation");
    await client.call("CancelMessageMoveTask", { TaskHandle });
    const { Status, ApproximateNumberOfMessagesMoved: moved } = await endOfTask(dead);
    expect([Status, await other.counts(), await dead.counts()]).toEqual(["CANCELLED", [moved, 0, 0], [10 - moved, 0, 0]]);
  });

  test("stay where they are if their queue is gone", async () => {
    const { queue, dead } = await deadLettersOf("gone", ["a"]);
    await queue.call("DeleteQueue");
    await client.call("StartMessageMoveTask", { SourceArn: dead.arn });
    expect(await endOfTask(dead)).toMatchObject({ Status: "FAILED", FailureReason: "The specified queue does not exist." });
    expect(await dead.receiveBodies()).toEqual(["a"]);
  });
});
