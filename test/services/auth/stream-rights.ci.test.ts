/** A token whose streams have different operations, and one that is narrowed to some consumer groups. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import type { Admin } from "kafkajs";
import { ERROR_CODES } from "../../../src/api/kafka/wire/errors.ts";
import { utf8Encoder } from "../../../src/lib/bytes.ts";
import { type KafkaNode, startKafkaNode } from "../../api/kafka/support/nodes.ts";
import { Caller, REQUIRES_TOKENS } from "../../docs/permissions/caller.ts";
import { statusOf } from "./secure-cluster.ts";

const CASE_MS_MAX = 60_000;
const READING = ["read", "head", "list"];
const WRITING = ["create", "append", "trim", "close", "delete"];

let node: KafkaNode;
let root: Caller;
let etl: Caller;
let issuedCount = 0;

async function issueWith(flags: string, issuer = root) {
  const id = `t${++issuedCount}`;
  const [json = ""] = (await issuer.pico(`admin tokens issue ${id} ${flags} --json`)).split("issued id=");
  const issued = JSON.parse(json);
  return { ...issued, caller: new Caller(node.http, id, issued.token) };
}

const statusFor = ({ token }: Caller, method: string, path: string, body?: object | string) =>
  statusOf(token, node.http.pico + path, { method, ...(body !== undefined && { body }) });
const withAdmin = <Result>(caller: Caller, use: (admin: Admin) => Promise<Result>) => caller.kafka((kafka) => kafka.admin(), use);
const resetTo = (stream: string) => ({ offsets: { [stream]: { position: 0 } } });

beforeAll(async () => {
  node = await startKafkaNode(REQUIRES_TOKENS);
  root = Caller.root(node.http);
  for (const name of ["/fleet/telemetry", "/web/clicks"]) await root.pico(`create ${name} --content-type text/plain`);
  await root.pico("append /fleet/telemetry", "reading\n");
  etl = (await issueWith("--stream /fleet/telemetry --read --prefix /web/ --write --group etl --group etl-*")).caller;
}, CASE_MS_MAX);
afterAll(() => node[Symbol.asyncDispose]());

describe("pico admin tokens issue", () => {
  test("binds each right to the streams before it, and shows that", async () => {
    const { scope, fullScope } = await issueWith("--stream /a --stream /b --read --op cluster_read --prefix /c --write --op head");
    const streams = [
      { exact: "/a", ops: READING },
      { exact: "/b", ops: READING },
      { prefix: "/c", ops: [...WRITING, "head"] },
    ];
    expect(fullScope).toMatchObject({ streams, ops: ["cluster_read"], groups: { stream: { read: false, write: false } } });
    expect(scope).toMatchObject({ streams: [{ exact: "/a" }, { exact: "/b" }, { prefix: "/c" }], ops: ["head", "cluster_read"] });
    const line = "streams=/fleet/telemetry[read,head,list],/web/*[create,append,trim,close,delete] groups=etl,etl-* ops=- ";
    expect(await root.pico("admin tokens ls")).toContain(line);
  });

  test.each([
    "--role viewer --op append --stream /a --stream /b",
    "--stream /a --stream /b --role viewer --op append",
    "--stream /a --role viewer --op append --stream /b --role viewer --op append",
  ])("gives a role's rights to all streams with %s", async (flags) => {
    const { scope, fullScope } = await issueWith(flags);
    expect([scope.streams, scope.ops, fullScope]).toEqual([
      [{ exact: "/a" }, { exact: "/b" }],
      ["view", "head", "list", "append"],
      undefined,
    ]);
  });

  test("refuses a role for each stream, with a spelling that binds their rights", async () => {
    const spelling = "--stream /a --op head,list,view --prefix /web/ --op read,head,list,create,append,trim";
    await expect(issueWith("--stream /a --role viewer --prefix /web/ --role operator")).rejects.toThrow(spelling);
    expect((await issueWith(spelling)).fullScope.streams).toEqual([
      { exact: "/a", ops: ["head", "list", "view"] },
      { prefix: "/web/", ops: [...READING, "create", "append", "trim"] },
    ]);
  });

  test("takes a name that ends in a star from --scope", async () => {
    const { scope } = await issueWith('--scope {"streams":[{"exact":"/web/*"}],"ops":["read"],"audiences":["pico"]}');
    expect(scope.streams).toEqual([{ exact: "/web/*" }]);
  });

  test.each([
    "--stream /a --stream /b --op read --op append",
    "--op read --op append --stream /a --stream /b",
    "--op read,append --stream /a --stream /b --op append --op read",
    "--op read,append --stream /a --op read,append --stream /b",
    "--stream /a --op read,append --stream /b --op append --op read",
  ])("gives all streams the same rights with %s", async (flags) => {
    const { scope, fullScope } = await issueWith(flags);
    expect([scope.streams, scope.ops, fullScope]).toEqual([[{ exact: "/a" }, { exact: "/b" }], ["read", "append"], undefined]);
  });

  test.each([
    ["--read --stream /x --op append --prefix /y/", "as in --stream /x --read --prefix /y/ --op append"],
    ["--stream /x --read --stream /y --write --stream /z", "follow each stream with its rights"],
    ["--role viewer --stream /x --write --stream /y", "follow each stream with its rights"],
    ["--read --stream /x --prefix /y/ --write", "follow each stream with its rights"],
    ["--write --prefix /y/ --stream /x --read", "follow each stream with its rights"],
    ["--stream /x --read --write --prefix /y/", "name the streams first, as in --stream /x --prefix /y/ --read --write"],
    ["--stream /x --role operator --prefix /y/", "name the streams first, as in --stream /x --prefix /y/ --role operator"],
    ["--stream /x --read --prefix /y/ --role operator", "as in --stream /x --read --prefix /y/ --op read,head,list,create,append,trim"],
    ["--role viewer --stream /x --role operator --prefix /y/", "as in --stream /x --op head,list,view --prefix /y/ --op read,"],
    ["--role operator --stream /x --read --prefix /y/ --write", "follow each stream with its rights"],
    ["--role operator --prefix /y/ --stream /x --view", "follow each stream with its rights"],
    ["--stream /x --role viewer --role admin", "a token has one role"],
    ["--stream /x --read --group gx --stream /y --read --group gy", "put --group gx --group gy last"],
    ["--stream /x --read --group gx --stream /y --read", "put --group gx last"],
    ["--group gx --stream /x --stream /y --group gy --read", "put --group gx --group gy last"],
    ["--stream /web/* --read", "write --prefix /web/"],
    ["--stream /mail-* --read", "write --prefix '/mail-*'"],
    ["--stream /users/*/inbox --read", "name each stream, or write --prefix /users/"],
    ["--prefix /users/*/inbox --read", "name each stream, or write --prefix /users/"],
  ])("refuses %s", async (flags, remedy) => {
    await expect(issueWith(flags)).rejects.toThrow(remedy);
  });

  test("takes rights on both sides of a single stream", async () => {
    expect((await issueWith("--op read --stream /a --op append")).scope.ops).toEqual(["read", "append"]);
  });
});

describe("pico auth sign", () => {
  async function identityOf(flags: string) {
    const { token } = JSON.parse(await root.pico(`auth sign ${flags} --json`));
    return new Caller(node.http, "signed", token).http("GET", "/_sys/identity");
  }

  test("binds each right to the streams before it, and narrows the groups", async () => {
    const { fullScope } = await identityOf("--stream /a --ops view,head --prefix /b/ --ops append --group etl --group etl-*");
    expect(fullScope).toMatchObject({
      streams: [
        { exact: "/a", ops: ["head", "view"] },
        { prefix: "/b/", ops: ["append"] },
      ],
      ops: [],
      consumerGroups: [{ exact: "etl" }, { startsWith: "etl-" }],
    });
  });

  test.each(["/a --prefix /b/ --ops view,append", "--stream /a --prefix /b/ --ops view --ops append"])(
    "gives all streams the same rights with %s",
    async (flags) => {
      const { scope, fullScope } = await identityOf(flags);
      expect([new Set(scope.streams), scope.ops, fullScope]).toEqual([
        new Set([{ exact: "/a" }, { prefix: "/b/" }]),
        ["view", "append"],
        undefined,
      ]);
    },
  );

  test.each([
    "/a --ops view /b --ops append",
    "/a --ops view --prefix /b/ --ops append",
    "--ops view --prefix /a/ --prefix /b/ --ops append",
    "--stream /a --ops append --prefix /b/",
    "/a --ops append --prefix /b/",
  ])("refuses %s", async (flags) => {
    await expect(identityOf(flags)).rejects.toThrow("as in --stream /a --ops view --prefix /b/ --ops append");
  });

  test.each([
    ["--stream /a --group ga --stream /b --group gb", "put --group ga --group gb last"],
    ["/a --group ga /b --group gb", "put --group ga --group gb last"],
    ["/a --group ga --prefix /b/", "put --group ga last"],
    ["--stream /web/*", "write --prefix /web/"],
    ["/web/*", "write --prefix /web/"],
  ])("refuses %s with the right spelling", async (flags, remedy) => {
    await expect(identityOf(flags)).rejects.toThrow(remedy);
  });
});

describe("the groups of a token with an automatic prefix", () => {
  const TENANT = "--prefix /fleet/ --auto-prefix";
  const issuerOf = async (groups: string): Promise<Caller> => (await issueWith(`--prefix / --read --all-tokens ${groups}`)).caller;

  test("are relative to that prefix", async () => {
    const { caller, fullScope } = await issueWith(`${TENANT} --read --group own --group /fleet/other-*`);
    expect(fullScope.consumerGroups).toEqual([{ exact: "/fleet/own" }, { startsWith: "/fleet/other-" }]);
    const statusOfReset = (group: string) => statusFor(caller, "PUT", `/_groups/${group}/offsets`, resetTo("/telemetry"));
    expect([await statusOfReset("own"), await statusOfReset("foreign")]).toEqual([204, 403]);
  });

  test("are not inherited by a consumer that could join none of them", async () => {
    const issuer = await issuerOf("--group etl");
    await expect(issueWith(`${TENANT} --read`, issuer)).rejects.toThrow("could join no consumer group");
    await expect(issueWith(`${TENANT} --read --group etl`, issuer)).rejects.toThrow("wider than its own");
    expect((await issueWith(`${TENANT} --view`, issuer)).fullScope.consumerGroups).toEqual([{ exact: "etl" }]);
  });

  test.each(["/fleet/etl", "/fl*"])("are inherited if %s is among them", async (group) => {
    const { caller } = await issueWith(`${TENANT} --read`, await issuerOf(`--group etl --group ${group}`));
    expect(await statusFor(caller, "PUT", "/_groups/etl/offsets", resetTo("/telemetry"))).toBe(204);
  });
});

test("a scope is refused if its shared operations would apply to no stream", async () => {
  const scope = { streams: [{ exact: "/a", ops: ["read"] }], ops: ["append"], audiences: ["pico"] } as const;
  await expect(root.issue("unused", scope)).rejects.toThrow("would allow append nowhere");
  await expect(root.client.sign(scope)).rejects.toThrow("would allow append nowhere");
});

test("the token reads one stream and writes to the others, and not the other way round", async () => {
  expect([await statusFor(etl, "GET", "/fleet/telemetry"), await statusFor(etl, "PUT", "/web/new")]).toEqual([200, 201]);
  for (const method of ["POST", "DELETE"]) expect(await statusFor(etl, method, "/fleet/telemetry", "x")).toBe(403);
  await expect(etl.http("GET", "/web/clicks")).rejects.toThrow(/does not allow the operation view on the stream .*\/web\/clicks/);
  expect(await statusFor(etl, "GET", "/?prefix=/web/")).toBe(403);
  expect(await statusFor(etl, "PUT", "/_groups/etl/offsets", resetTo("/web/clicks"))).toBe(403);
  await expect(withAdmin(etl, (admin) => admin.deleteTopics({ topics: ["fleet.telemetry"] }))).rejects.toMatchObject({
    type: "TOPIC_AUTHORIZATION_FAILED",
  });
  expect(await statusFor(root, "HEAD", "/fleet/telemetry")).toBe(200);
});

test(
  "the token runs a Kafka transaction from one topic to the other",
  async () => {
    const received = await etl.kafka(
      (kafka) => kafka.consumer({ groupId: "etl", maxWaitTimeInMs: 50 }),
      async (consumer) => {
        const { promise, resolve } = Promise.withResolvers<string>();
        await consumer.subscribe({ topic: "fleet.telemetry", fromBeginning: true });
        await consumer.run({ autoCommit: false, eachMessage: async ({ message }) => resolve(String(message.value)) });
        return promise;
      },
    );
    await etl.kafka(
      (kafka) => kafka.producer({ transactionalId: "etl", idempotent: true, maxInFlightRequests: 1 }),
      async (producer) => {
        const transaction = await producer.transaction();
        await transaction.send({ topic: "web.clicks", messages: [{ value: received }] });
        await transaction.sendOffsets({
          consumerGroupId: "etl",
          topics: [{ topic: "fleet.telemetry", partitions: [{ partition: 0, offset: "1" }] }],
        });
        await transaction.commit();
      },
    );
    expect(await root.pico("read /web/clicks --raw")).toContain("reading");
    const offsets = await withAdmin(etl, (admin) => admin.fetchOffsets({ groupId: "etl", topics: ["fleet.telemetry"] }));
    expect(offsets).toMatchObject([{ partitions: [{ offset: "1" }] }]);
  },
  CASE_MS_MAX,
);

test("Kafka's metadata has the operations of each topic, and a pattern subscribes only to those that the token reads", async () => {
  const client = await node.connect();
  await client.request("SaslHandshake", 1, { mechanism: "PLAIN" });
  await client.request("SaslAuthenticate", 2, { authBytes: utf8Encoder.encode(`\0${etl.id}\0${etl.token}`) });
  const topics = [{ name: "fleet.telemetry" }, { name: "web.clicks" }];
  const described = (await client.request("Metadata", 12, { topics, includeTopicAuthorizedOperations: true })).topics;
  const [readBit, writeBit] = [1 << 3, 1 << 4];
  expect(described.map(({ topicAuthorizedOperations: bits = 0 }) => bits & (readBit | writeBit))).toEqual([readBit, writeBit]);

  const join = { memberId: "member", memberEpoch: 0, rebalanceTimeoutMs: 10_000, subscribedTopicRegex: ".*", topicPartitions: [] };
  const joined = await client.request("ConsumerGroupHeartbeat", 1, { ...join, groupId: "etl-pattern" });
  expect(joined.assignment?.topicPartitions.map(({ topicId }) => topicId)).toEqual([described[0]?.topicId ?? ""]);
  const refused = await client.request("ConsumerGroupHeartbeat", 1, { ...join, groupId: "other-team" });
  expect(refused.errorCode).toBe(ERROR_CODES.GROUP_AUTHORIZATION_FAILED);
});

test(
  "the token may look at another team's group, but not join, reset or delete it",
  async () => {
    await root.http("PUT", "/_groups/billing/offsets", { offsets: { "/fleet/telemetry": { position: 1 } } });
    const changes = (group: string) =>
      [
        ["PUT", `/_groups/${group}/offsets`, resetTo("/fleet/telemetry")],
        ["DELETE", `/_groups/${group}`],
        ["POST", `/_groups/${group}/members`, { subscription: ["/fleet/telemetry"] }],
      ] as const;
    for (const [method, path, body] of changes("billing")) expect(await statusFor(etl, method, path, body)).toBe(403);
    for (const [method, path, body] of changes("etl-http")) expect(await statusFor(etl, method, path, body)).toBeLessThan(300);

    await withAdmin(etl, async (admin) => {
      await expect(admin.deleteGroups(["billing"])).rejects.toMatchObject({
        groups: [{ errorCode: ERROR_CODES.GROUP_AUTHORIZATION_FAILED }],
      });
    });
    await etl.kafka(
      (kafka) => kafka.producer({ transactionalId: "etl-other", idempotent: true, maxInFlightRequests: 1 }),
      async (producer) => {
        const transaction = await producer.transaction();
        const topics = [{ topic: "fleet.telemetry", partitions: [{ partition: 0, offset: "0" }] }];
        await expect(transaction.sendOffsets({ consumerGroupId: "billing", topics })).rejects.toMatchObject({
          type: "GROUP_AUTHORIZATION_FAILED",
        });
      },
    );
    expect(await etl.http("GET", "/_groups/billing/offsets")).toMatchObject({ offsets: { "/fleet/telemetry": { position: 1 } } });
  },
  CASE_MS_MAX,
);

test("a group is refused if the token may only write to one of its streams", async () => {
  await root.http("PUT", "/_groups/etl-mixed/offsets", resetTo("/web/clicks"));
  for (const method of ["GET", "DELETE"]) expect(await statusFor(etl, method, "/_groups/etl-mixed")).toBe(403);
  expect((await etl.http("GET", "/_groups")).items).not.toContain("etl-mixed");
});

test("a signed token has the operations of each entry, and needs create on the stream of a group", async () => {
  const streams = [{ exact: "/fleet/telemetry" }, { prefix: "/web/", ops: ["create"] }] as const;
  const page = new Caller(node.http, "page", (await etl.client.sign({ streams })).token);
  expect([await statusFor(page, "GET", "/fleet/telemetry"), await statusFor(page, "PUT", "/web/signed")]).toEqual([200, 201]);
  expect(await statusFor(page, "PUT", "/_groups/etl-page/offsets", resetTo("/fleet/telemetry"))).toBe(403);
  await expect(etl.client.sign({ streams: [{ prefix: "/web/" }] })).rejects.toMatchObject({ code: "permission_denied" });
  await expect(etl.client.sign({ streams, consumerGroups: ["billing"] })).rejects.toThrow("other groups than its own");
});

test("the dashboard is told of a refusal only if no stream of the token allows the request", async () => {
  const { caller } = await issueWith("--stream /a --view --stream /b --op append --admin-read");
  const { refusals } = await caller.admin("GET", "/admin/identity?refusals=true");
  const refused = ["GET", "POST", "DELETE"].filter((method) => `${method} /pico/{name}` in refusals);
  expect(refused).toEqual(["DELETE"]);
});
