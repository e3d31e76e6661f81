import { describe, expect, test } from "bun:test";
import type { ScopeInput } from "../../../src/domain/auth/scope.ts";
import { formatToken, generateToken } from "../../../src/domain/auth/token-format.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import type { SqsKeys } from "../../../src/services/auth/sqs-keys.ts";
import { eventually } from "../../support/eventually.ts";
import { setSqsLabels } from "../../support/sqs-labels.ts";
import { type Json, RawSqsClient, replyOf, signerOf } from "./support/raw-client.ts";
import { useSqsNode } from "./support/sqs-node.ts";

const bootstrapToken = generateToken("root", systemRandom);
const ROOT = formatToken(bootstrapToken);
const ALL_OPERATIONS = { stream: { read: true, write: true } };
const { node, client: unsigned } = await useSqsNode({ auth: { isRequired: true, bootstrapToken } });
const { url } = unsigned;

async function request(method: string, target: string, token: string, body?: object): Promise<Json> {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const text = await (await fetch(target, { method, headers, body: body === undefined ? null : JSON.stringify(body) })).text();
  return text === "" ? null : JSON.parse(text);
}

const keysOf = (token: string): Promise<SqsKeys> => request("POST", `${node.pico}/_sys/sqs-keys`, token);
const revoke = (id: string) => request("DELETE", `${node.admin}/admin/tokens/${id}`, ROOT);

async function issue(id: string, scope: ScopeInput): Promise<RawSqsClient> {
  const whole = { streams: [{ prefix: "/" }], audiences: ["pico"], ...scope };
  const { token } = await request("POST", `${node.admin}/admin/tokens`, ROOT, { id, scope: whole });
  return new RawSqsClient(url, await keysOf(token));
}

const rootKeys = await keysOf(ROOT);
const root = new RawSqsClient(url, rootKeys);
const codeOf = async (client: RawSqsClient) => (await client.attempt("ListQueues")).code;

test("a moved message keeps its subject", async () => {
  const [from, to] = [await root.createQueue("stamped-from"), await root.createQueue("stamped-to")];
  const signed = await request("POST", `${node.pico}/_sys/sign`, ROOT, { streams: ["/stamped-from"], ops: ["append"], subject: "ann" });
  await request("POST", `${node.pico}/stamped-from`, signed.token, { n: 1 });
  await root.call("StartMessageMoveTask", { SourceArn: from.arn, DestinationArn: to.arn });
  expect(await to.receive({ WaitTimeSeconds: 20 })).toMatchObject([{ Attributes: { SenderId: "ann" } }]);
});

describe("a signature", () => {
  const send = async (headers: Record<string, string>, body: string) =>
    (await replyOf(await fetch(url, { method: "POST", headers, body }))).code;

  test("is required, and must be made with the keys of a token", async () => {
    expect(await codeOf(root)).toBeNull();
    expect(await codeOf(unsigned)).toBe("MissingAuthenticationToken");
    expect(await codeOf(new RawSqsClient(url, { ...rootKeys, secretAccessKey: "wrong" }))).toBe("SignatureDoesNotMatch");
    expect(await codeOf(new RawSqsClient(url, { ...rootKeys, accessKeyId: "PICO61" }))).toBe("InvalidClientTokenId");
    expect(await send({ authorization: `Bearer ${ROOT}` }, "Action=ListQueues")).toBe("IncompleteSignature");
  });

  test("covers the body and the action", async () => {
    const headers = await root.headersOf("ListQueues", "{}");
    expect(await send(headers, "{}")).toBeNull();
    expect(await send(headers, "{ }")).toBe("SignatureDoesNotMatch");
    expect(await send({ ...headers, "x-amz-target": "AmazonSQS.DeleteQueue" }, "{}")).toBe("SignatureDoesNotMatch");
    expect(await send({ ...headers, authorization: headers.authorization?.replace(";x-amz-target", "") ?? "" }, "{}")).toBe(
      "IncompleteSignature",
    );
  });

  test("is checked again although the same client has just been accepted", async () => {
    const headers = await root.headersOf("ListQueues", "{}");
    const withValue = (value: string) => ({ ...headers, authorization: headers.authorization?.replace(/\w+$/, value) ?? "" });
    expect(await send(headers, "{}")).toBeNull();
    expect(await send(withValue("0".repeat(64)), "{}")).toBe("SignatureDoesNotMatch");
    for (const value of ["z".repeat(64), "0".repeat(63), "0".repeat(65)]) {
      expect(await send(withValue(value), "{}")).toBe("IncompleteSignature");
    }
    expect(await send({ ...headers, "x-amz-date": "20200101T000000Z" }, "{}")).toBe("IncompleteSignature");
  });

  test.each([-16, 16])("made %d minutes from now is rejected", async (minutes) => {
    expect(await send(await root.headersOf("ListQueues", "{}", new Date(Date.now() + minutes * 60_000)), "{}")).toBe("RequestExpired");
  });

  test("may be in the URL, and then covers the query", async () => {
    const queue = await root.createQueue("presigned");
    const { host, hostname, pathname: path } = new URL(queue.url);
    const query = { Action: "SendMessage", MessageBody: "a b*(é)" };
    const signed = await signerOf(rootKeys).presign({ method: "GET", protocol: "http:", hostname, path, headers: { host }, query });
    const get = async (changes: object) =>
      (await replyOf(await fetch(`${queue.url}?${new URLSearchParams({ ...signed.query, ...changes } as Json)}`))).code;
    expect([await get({}), await get({ MessageBody: "other" })]).toEqual([null, "SignatureDoesNotMatch"]);
    expect(await queue.receiveBodies()).toEqual([query.MessageBody]);
  });
});

describe("the keys of a token", () => {
  test("allow only its operations", async () => {
    await root.createQueue("inbox");
    const sender = await issue("sender", { ops: ["append"] });
    await sender.call("GetQueueUrl", { QueueName: "inbox" });
    const queue = sender.queue("inbox");
    await queue.send("a");
    const input = { Tags: { a: "b" }, Attributes: { DelaySeconds: "1" }, QueueName: "new", SourceArn: queue.arn };
    const actions = [
      "ReceiveMessage",
      "PurgeQueue",
      "DeleteQueue",
      "TagQueue",
      "ListQueueTags",
      "SetQueueAttributes",
      "GetQueueAttributes",
    ];
    for (const action of [...actions, "CreateQueue", "StartMessageMoveTask", "ListMessageMoveTasks"]) {
      expect([action, (await queue.attempt(action, input)).code]).toEqual([action, "AccessDenied"]);
    }
    const worker = (await issue("worker", { ops: ["read"] })).queue("inbox");
    expect((await worker.attempt("SendMessage", { MessageBody: "b" })).code).toBe("AccessDenied");
    const [message] = await worker.receive();
    await worker.call("DeleteMessage", { ReceiptHandle: message?.ReceiptHandle });
    expect(await worker.counts()).toEqual([0, 0, 0]);
  });

  test("of a viewer describe a queue, but cannot receive or delete", async () => {
    const queue = await root.createQueue("viewed");
    await queue.send("a");
    const [{ ReceiptHandle }] = await queue.receive({ VisibilityTimeout: 600 });
    const viewer = (await issue("viewer", { ops: ["view"] })).queue("viewed");
    for (const action of ["ReceiveMessage", "DeleteMessage", "ChangeMessageVisibility", "PurgeQueue"]) {
      expect([action, (await viewer.attempt(action, { ReceiptHandle, VisibilityTimeout: 0 })).code]).toEqual([action, "AccessDenied"]);
    }
    await viewer.call("ListQueueTags");
    expect(await viewer.counts()).toEqual([0, 1, 0]);
  });

  test("of a worker cannot purge or change a queue, but may repeat its creation", async () => {
    await (await root.createQueue("guarded")).send("a");
    const queue = await (await issue("reader", { ops: ["read"] })).createQueue("guarded");
    const input = { Tags: { a: "b" }, TagKeys: ["a"], Attributes: { DelaySeconds: "900" } };
    for (const action of ["PurgeQueue", "SetQueueAttributes", "TagQueue", "UntagQueue", "DeleteQueue"]) {
      expect([action, (await queue.attempt(action, input)).code]).toEqual([action, "AccessDenied"]);
    }
    expect(await queue.receiveBodies()).toEqual(["a"]);
  });

  test("cannot shorten the retention without trim, not even if the queue's label has that period", async () => {
    await root.createQueue("retained");
    const labels = { "sqs:MessageRetentionPeriod": "60" };
    await setSqsLabels(labels, () => request("PATCH", `${node.pico}/_sys/queues/retained`, ROOT, {}));
    const queue = await (await issue("manager", { ops: ["read", "create"] })).createQueue("retained");
    expect((await queue.attempt("SetQueueAttributes", { Attributes: { MessageRetentionPeriod: "60" } })).code).toBe("AccessDenied");
    const { headers } = await fetch(`${node.pico}/retained`, { method: "HEAD", headers: { authorization: `Bearer ${ROOT}` } });
    expect(headers.get("pico-retention-ms")).toBe("345600000");
  });

  test("reach only its streams, and do not reveal which other queues exist", async () => {
    const secret = await root.createQueue("secret");
    const mail = await issue("mail", { streams: [{ startsWith: "/mail-" }], groups: ALL_OPERATIONS });
    const own = await mail.createQueue("mail-out");
    expect(await mail.call("ListQueues")).toEqual({ QueueUrls: [own.url] });
    for (const QueueName of ["secret", "absent"]) expect((await mail.attempt("GetQueueUrl", { QueueName })).code).toBe("AccessDenied");
    const Attributes = { RedrivePolicy: JSON.stringify({ deadLetterTargetArn: secret.arn }) };
    expect((await own.attempt("SetQueueAttributes", { Attributes })).code).toBe("AccessDenied");
    expect((await mail.attempt("StartMessageMoveTask", { SourceArn: own.arn, DestinationArn: secret.arn })).code).toBe("AccessDenied");
  });

  test("have queues of their own if it has an automatic prefix", async () => {
    const tenant = await issue("tenant", { streams: [{ prefix: "/acme/" }], groups: ALL_OPERATIONS, autoPrefixStreams: true });
    const [own, shared] = [await tenant.createQueue("jobs"), await root.createQueue("jobs")];
    await own.send("private");
    expect([await shared.receiveBodies(), await own.receiveBodies()]).toEqual([[], ["private"]]);
    expect(await tenant.call("ListQueues")).toEqual({ QueueUrls: [own.url] });
    expect(await request("GET", `${node.pico}/acme/jobs?format=json`, ROOT)).toMatchObject([{ body: "private" }]);
  });

  test("end with its revocation, during a long poll too, and are not those of its successor", async () => {
    const first = await issue("brief", { groups: ALL_OPERATIONS });
    const queue = await first.createQueue("revoked");
    const waiting = queue.attempt("ReceiveMessage", { WaitTimeSeconds: 20 });
    await queue.counts();
    await revoke("brief");
    expect([(await waiting).code, await codeOf(first)]).toEqual(["InvalidClientTokenId", "InvalidClientTokenId"]);
    const second = await issue("brief", { groups: ALL_OPERATIONS });
    expect([await codeOf(first), await codeOf(second)]).toEqual(["SignatureDoesNotMatch", null]);
  });

  test.each([
    ["requestsPerSec", "GetQueueAttributes"],
    ["appendBytesPerSec", "SendMessage"],
    ["readBytesPerSec", "ReceiveMessage"],
  ])("are throttled by its %s", async (limit, action) => {
    const MessageBody = "a".repeat(100_000);
    await (await root.createQueue(limit, { VisibilityTimeout: "0" })).send(MessageBody);
    const queue = (await issue(limit, { groups: ALL_OPERATIONS, limits: { [limit]: limit === "requestsPerSec" ? 1 : 1024 } })).queue(limit);
    await queue.attempt(action, { MessageBody });
    const replies = await Promise.all([1, 2, 3].map(() => queue.attempt(action, { MessageBody })));
    expect(replies).toContainEqual(expect.objectContaining({ status: 403, code: "RequestThrottled" }));
  });

  test("cannot forge the subject that a signed token stamps", async () => {
    const queue = await root.createQueue("subject");
    const { token } = await request("POST", `${node.pico}/_sys/sign`, ROOT, { streams: ["/subject"], ops: ["append"], subject: "user-1" });
    await request("POST", `${node.pico}/subject`, token, {});
    await queue.send("a", { MessageAttributes: { "pico-subject": { DataType: "String", StringValue: "user-1" } } });
    expect((await queue.receive()).map(({ Attributes }) => Attributes.SenderId)).toEqual(["user-1", "000000000000"]);
  });

  test("end with its expiry", async () => {
    let client: RawSqsClient | null = null;
    // On a slow machine, the token may expire before its keys have worked once.
    for (let lifetimeMs = 300; client === null && lifetimeMs < 20_000; lifetimeMs *= 2) {
      const issued = issue(`expiring-${lifetimeMs}`, { groups: ALL_OPERATIONS, expiresAtMs: Date.now() + lifetimeMs });
      client = await issued.then((each) => each.call("ListQueues").then(() => each)).catch(() => null);
    }
    const working = client ?? expect.unreachable("the keys never worked");
    await eventually("the keys have expired", async () => (await codeOf(working)) === "InvalidClientTokenId");
  });

  test("are not given to a signed token, which allows less than its signer", async () => {
    const { token } = await request("POST", `${node.pico}/_sys/sign`, ROOT, { streams: ["/a"] });
    expect(await keysOf(token)).toMatchObject({ error: "permission_denied" });
  });
});
