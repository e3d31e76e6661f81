import { afterAll, beforeAll, expect, test } from "bun:test";
import { once } from "node:events";
import { copyFileSync } from "node:fs";
import { connect } from "node:tls";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import type { ScopeInput } from "../../../../src/domain/auth/scope.ts";
import { concatBytes, utf8Encoder } from "../../../../src/lib/bytes.ts";
import { ALL, AUTH, issue, ok, ROOT, revoke } from "../../../services/auth/secure-cluster.ts";
import { servedFingerprint, TestAuthority } from "../../../support/certificates.ts";
import { eventually } from "../../../support/eventually.ts";
import { noted } from "../../../support/noted-log.ts";
import { type KafkaNode, startKafkaNode } from "../support/nodes.ts";
import { RawKafkaClient } from "../support/raw-client.ts";

const { NONE, TOPIC_AUTHORIZATION_FAILED: DENIED, SASL_AUTHENTICATION_FAILED } = ERROR_CODES;
const { log, lines } = noted();
let node: KafkaNode;

beforeAll(async () => {
  node = await startKafkaNode({ auth: AUTH }, log);
  for (const name of ["/a/one", "/a/two", "/b/secret"]) await ok(ROOT, node.http.pico + name, { method: "PUT" });
});
afterAll(() => node[Symbol.asyncDispose]());

const plain = (user: string, password: string) => utf8Encoder.encode(`\0${user}\0${password}`);

async function logIn(authBytes: Uint8Array, at = node) {
  const client = await at.connect();
  await client.request("SaslHandshake", 1, { mechanism: "PLAIN" });
  return { client, ...(await client.request("SaslAuthenticate", 2, { authBytes })) };
}

async function clientWith(id: string, scope: ScopeInput): Promise<RawKafkaClient> {
  const token = await issue(node.http, { streams: [{ prefix: "/a/" }], audiences: ["kafka"], ...scope }, id);
  const { client, errorCode } = await logIn(plain(id, token));
  expect(errorCode).toBe(NONE);
  return client;
}

const namesOf = async (client: RawKafkaClient) => (await client.request("Metadata", 12, { topics: null })).topics.map(({ name }) => name);

test.each(["append", "read"] as const)("a token with only %s finds its topics, and learns nothing about others", async (operation) => {
  const client = await clientWith(`only-${operation}`, { ops: [operation] });
  expect(await namesOf(client)).toEqual(["a.one", "a.two"]);
  const root = (await logIn(plain("root", ROOT))).client;
  const [{ topicId } = {}] = (await root.request("Metadata", 12, { topics: [{ name: "b.secret" }] })).topics;
  const topics = [
    { name: "a.one" },
    { name: "b.secret" },
    { name: "b.missing" },
    { name: "a.new" },
    { name: null, topicId: topicId ?? "" },
  ];
  expect((await client.request("Metadata", 12, { topics })).topics.map(({ name, errorCode }) => [name, errorCode])).toEqual([
    ["a.one", NONE],
    ["b.secret", DENIED],
    ["b.missing", DENIED],
    ["a.new", DENIED],
    [null, ERROR_CODES.UNKNOWN_TOPIC_ID],
  ]);
});

test("each administrative request needs its operations", async () => {
  const client = await clientWith("creator", { ops: ["create"] });
  const resource = { resourceType: 2, resourceName: "a.one" };
  const results = [
    ...(await client.request("CreateTopics", 7, { topics: [{ name: "b.x", numPartitions: 1, replicationFactor: 1 }] })).topics,
    ...(await client.request("DeleteTopics", 5, { topicNames: ["a.one"] })).responses,
    ...(await client.request("CreatePartitions", 3, { topics: [{ name: "a.one", count: 2 }] })).results,
    ...(await client.request("DescribeConfigs", 4, { resources: [resource] })).results,
    ...(await client.request("IncrementalAlterConfigs", 1, { resources: [resource] })).responses,
    ...(await client.request("AlterConfigs", 2, { resources: [resource] })).responses,
  ];
  expect(results.map(({ errorCode }) => errorCode)).toEqual(Array(6).fill(DENIED));
});

test("an automatic prefix applies to topic names", async () => {
  const client = await clientWith("tenant", { streams: [{ prefix: "/t/" }], groups: { stream: ALL }, autoPrefixStreams: true });
  await client.request("Metadata", 12, { topics: [{ name: "orders" }] });
  expect(await namesOf(client)).toEqual(["orders"]);
  expect((await ok(ROOT, `${node.http.pico}/_streams/t/orders`)).kafkaTopic).toBe("t.orders");
});

test.each(["/u/", "/v"])("no two topic names mean one stream under the automatic prefix %s", async (prefix) => {
  const tenant = prefix.replaceAll("/", "");
  const client = await clientWith(tenant, { streams: [{ prefix }], groups: { stream: ALL }, autoPrefixStreams: true });
  const names = ["orders", ".orders", `${tenant}.orders`, "_sys.orders"];
  await client.request("Metadata", 12, { topics: names.map((name) => ({ name })) });
  expect((await namesOf(client)).sort()).toEqual(names.sort());
  expect((await ok(ROOT, `${node.http.pico}/_streams/${tenant}/${tenant}/orders`)).kafkaTopic).toBe(`${tenant}.${tenant}.orders`);
});

test("wrong credentials get the reason and a closed connection, and never reach the log", async () => {
  const httpOnly = await issue(node.http, { streams: [{ prefix: "/" }], ops: ["read"], audiences: ["pico"] }, "http-only");
  for (const [authBytes, reason] of [
    [plain("root", "hunter2"), "malformed"],
    [plain(ROOT, ROOT), "user name must be"],
    [plain("http-only", httpOnly), "audiences include kafka"],
    [utf8Encoder.encode(`other\0root\0${ROOT}`), "authorization id"],
    [utf8Encoder.encode(ROOT), "malformed"],
  ] as const) {
    const { client, errorCode, errorMessage } = await logIn(authBytes);
    expect([errorCode, errorMessage]).toEqual([SASL_AUTHENTICATION_FAILED, expect.stringContaining(reason)]);
    expect(errorMessage).not.toContain(ROOT);
    await client.closed;
  }
  expect(JSON.stringify(lines)).not.toMatch(new RegExp(`hunter2|${ROOT}`));
});

test("another mechanism, and steps out of order, are refused", async () => {
  const scram = await (await node.connect()).request("SaslHandshake", 1, { mechanism: "SCRAM-SHA-256" });
  expect(scram).toEqual({ errorCode: ERROR_CODES.UNSUPPORTED_SASL_MECHANISM, mechanisms: ["PLAIN"] });
  const early = await (await node.connect()).request("SaslAuthenticate", 2, { authBytes: plain("root", ROOT) });
  const again = await (await logIn(plain("root", ROOT))).client.request("SaslHandshake", 1, { mechanism: "PLAIN" });
  expect([early.errorCode, again.errorCode]).toEqual([ERROR_CODES.ILLEGAL_SASL_STATE, ERROR_CODES.ILLEGAL_SASL_STATE]);
  const halfway = await node.connect();
  await halfway.request("SaslHandshake", 1, { mechanism: "PLAIN" });
  await expect(namesOf(halfway)).rejects.toThrow("closed");
});

test("after version 0 of the handshake, the token comes as a bare frame", async () => {
  const client = await node.connect();
  await client.request("SaslHandshake", 0, { mechanism: "PLAIN" });
  const token = plain("root", ROOT);
  client.write(concatBytes([Uint8Array.of(0, 0, 0, token.length), token]));
  expect((await client.nextFrame()).length).toBe(0);
  expect(await namesOf(client)).toContain("b.secret");
});

test("a client without SASL is anonymous while that token exists", async () => {
  await expect(namesOf(await node.connect())).rejects.toThrow("closed");
  await issue(node.http, { streams: [{ exact: "/a/two" }], ops: ["read"], audiences: ["kafka"] }, "anonymous");
  const client = await node.connect();
  expect(await namesOf(client)).toEqual(["a.two"]);
  await revoke(node.http, "anonymous");
  await client.closed;
});

test("revocation closes a connection that is waiting in a fetch", async () => {
  const client = await clientWith("revoked", { ops: ["view"] });
  const topics = [{ topic: "a.one", partitions: [{ partition: 0, partitionMaxBytes: 1000 }] }];
  const waiting = client.request("Fetch", 12, { maxWaitMs: 600_000, minBytes: 1, topics }).catch((error: Error) => error.message);
  await revoke(node.http, "revoked");
  expect(await waiting).toContain("closed");
});

test("with auth off, any credentials are accepted", async () => {
  await using open = await startKafkaNode();
  const { client, errorCode } = await logIn(plain("any", "thing"), open);
  expect([errorCode, await namesOf(client)]).toEqual([NONE, []]);
});

test("a renewed certificate serves new connections while old ones stay, and a plain client is logged", async () => {
  using authority = new TestAuthority();
  const [first, second] = [authority.issue(), authority.issue()];
  const certificate = { cert: { origin: "--tls-cert", path: first.certPath }, key: { origin: "--tls-key", path: first.keyPath } };
  const own = noted();
  await using secure = await startKafkaNode({ tls: { certificate, ca: null } }, own.log);
  const socket = connect({ host: "127.0.0.1", port: secure.port, ca: authority.root });
  await once(socket, "secureConnect");
  using client = new RawKafkaClient(socket);
  const before = socket.getPeerCertificate().fingerprint256;
  copyFileSync(second.certPath, first.certPath);
  copyFileSync(second.keyPath, first.keyPath);
  // A connection that arrives during the switch is refused.
  await eventually(async () => (await servedFingerprint(`tls://${secure.bootstrap}`, authority.root).catch(() => before)) !== before);
  expect(await namesOf(client)).toEqual([]);
  await expect(namesOf(await secure.connect())).rejects.toThrow();
  expect(own.lines.map(({ text }) => text)).toContainEqual(expect.stringContaining("TLS handshake on the Kafka listener failed"));
}, 180_000);

test("a viewer finds offsets and fetches", async () => {
  const client = await clientWith("viewer", { ops: ["view"] });
  const listed = await client.request("ListOffsets", 5, {
    topics: [{ name: "a.one", partitions: [{ partitionIndex: 0, timestamp: -1 }] }],
  });
  const fetched = await client.request("Fetch", 12, {
    topics: [{ topic: "a.one", partitions: [{ partition: 0, partitionMaxBytes: 1000 }] }],
  });
  expect([listed.topics[0].partitions[0].errorCode, fetched.responses[0].partitions[0].errorCode]).toEqual([NONE, NONE]);
});
