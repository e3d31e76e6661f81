/** What the users of a real provider may do on one node. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { DurableStreamsClient, PicoClient } from "../../../../src/client/index.ts";
import type { ScopeInput } from "../../../../src/domain/auth/scope.ts";
import { durableStreamsOperations } from "../../../../src/node/admin/openapi/streams/durable-streams.ts";
import { picoOperations } from "../../../../src/node/admin/openapi/streams/pico.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { TestProvider } from "../../../support/oidc-provider.ts";
import { ALL, appendPayload, issue, ok, READ_WRITE, ROOT, revoke, send, sign, statusOf } from "../secure-cluster.ts";
import { authWith, OWN_STREAMS, refusalOf, subjectsOf } from "./support.ts";

const VIEWER: ScopeInput = { streams: [{ prefix: "/" }], ops: ["view", "head", "list"], audiences: ["pico", "admin"] };
const PUT = { method: "PUT" };
const APPEND = { method: "POST", body: "hello" };
const TAKES_WAKE_TOKEN = /__ds\/subscriptions\/.*\/(ack|callback|release)$/;
/** For the routes that read their body before they check the queue. */
const VALID_BODIES: Readonly<Record<string, object>> = {
  messages: { body: "a" },
  locate: { id: "a", epoch: 0, seq: 0, digests: [] },
  signals: { name: "a" },
};

let provider: TestProvider;
let node: MemoryNode;
beforeAll(async () => {
  provider = await TestProvider.start();
  node = await MemoryNode.start({ auth: authWith(provider) });
  await ok(ROOT, `${node.pico}/shared`, PUT);
});
afterEach(async () => {
  const { tokens } = await ok(ROOT, `${node.admin}/admin/tokens`);
  for (const { id } of tokens) if (id !== "root") await revoke(node, id);
});
afterAll(async () => {
  await node[Symbol.asyncDispose]();
  await provider.stop();
});

const withRoles = (subject: string, ...groups: string[]) => provider.accessToken(subject, { claims: { groups } });

test.each(["1", "auth0|5f7c", "$&", "zoë@example.com"])(
  "user %s has only their own streams, and records get their subject",
  async (subject) => {
    await issue(node, OWN_STREAMS, "oidc");
    const token = await provider.accessToken(subject);
    const own = `${node.pico}/users/${encodeURIComponent(subject)}/notes`;
    await ok(token, own, PUT);
    await ok(token, own, APPEND);
    expect(await subjectsOf(own)).toEqual([subject]);
    for (const other of [`${subject}2`, "{sub}"]) {
      expect(await statusOf(token, `${node.pico}/users/${encodeURIComponent(other)}/notes`, PUT)).toBe(403);
    }
    expect(await refusalOf(token, `${node.pico}/shared`)).toContain(`the prefix /users/${subject}/`);
  },
);

test("an automatic prefix has the user filled in", async () => {
  await issue(node, { ...OWN_STREAMS, autoPrefixStreams: true }, "oidc");
  const token = await provider.accessToken("prefixed");
  await ok(token, `${node.pico}/inbox`, PUT);
  await ok(token, `${node.pico}/inbox`, APPEND);
  expect(await subjectsOf(`${node.pico}/users/prefixed/inbox`)).toEqual(["prefixed"]);
});

test("a user without any token is told which claim and tokens decide", async () => {
  expect(await refusalOf(await withRoles("ann", "sales"), `${node.pico}/shared`)).toMatch(
    /^401 user "ann" has no rights here: the token's claim groups has \["sales"\].*oidc\/ROLE/,
  );
});

test("a user whose token lacks their roles is told so by each refusal", async () => {
  const token = await provider.accessToken("ann");
  const cause = "the access token lacks the claim groups, in which --oidc-roles expects the user's roles";
  expect(await refusalOf(token, `${node.pico}/shared`)).toContain(cause);
  await issue(node, OWN_STREAMS, "oidc");
  for (const url of [`${node.pico}/shared`, `${node.pico}/_sys/queues`, `${node.admin}/admin/identity`]) {
    expect(await refusalOf(token, url)).toContain(`No role applies, because ${cause}`);
  }
});

test("both clients learn who they are, with a token of 60 KB", async () => {
  await issue(node, OWN_STREAMS, "oidc");
  const token = await provider.accessToken("ann", { claims: { email: "user@example.com", groups: ["r".repeat(45_000)] } });
  for (const client of [new PicoClient({ url: node.pico, token }), new DurableStreamsClient({ url: node.durableStreams, token })]) {
    expect(await client.identity()).toEqual({ id: "oidc", subject: "ann", user: "user@example.com" });
  }
  expect(await new PicoClient({ url: node.pico, token: ROOT }).identity()).toEqual({ id: "root", subject: null, user: null });
});

test("an act shows its user's name only to a token that may see the caller", async () => {
  await issue(node, OWN_STREAMS, "oidc");
  const token = await provider.accessToken("q7Zr", { claims: { preferred_username: "user@example.com" } });
  for (const method of ["PUT", "DELETE"]) await ok(token, `${node.pico}/users/q7Zr/named`, { method });
  const viewer = await issue(node, { ...VIEWER, groups: { admin: { read: true } } }, "viewer");
  const actFor = async (caller: string) =>
    (await ok(caller, `${node.admin}/admin/audit`)).acts.find(({ name }: { name: string }) => name === "/users/q7Zr/named");
  expect(await actFor(ROOT)).toMatchObject({ subject: "q7Zr", user: "user@example.com" });
  const hidden = await actFor(viewer);
  expect(hidden).toMatchObject({ isCallerHidden: true });
  expect(hidden).not.toHaveProperty("user");
});

test("the first role by id applies, also when tokens are issued and revoked after the user's first request", async () => {
  const token = await withRoles("ann", "c", "b", "a");
  const applied = async () => /\(token "(.*?)"\)/.exec(await refusalOf(token, `${node.pico}/shared`, { method: "DELETE" }))?.[1];
  await issue(node, OWN_STREAMS, "oidc");
  expect(await applied()).toBe("oidc");
  await issue(node, VIEWER, "oidc/other");
  expect(await applied()).toBe("oidc");
  await issue(node, VIEWER, "oidc/b");
  expect(await applied()).toBe("oidc/b");
  await issue(node, VIEWER, "oidc/c");
  expect(await applied()).toBe("oidc/b");
  await issue(node, VIEWER, "oidc/a");
  expect(await applied()).toBe("oidc/a");
  for (const id of ["oidc/a", "oidc/b"]) await revoke(node, id);
  expect(await applied()).toBe("oidc/c");
  for (const id of ["oidc/c", "oidc"]) await revoke(node, id);
  expect(await statusOf(token, `${node.pico}/shared`)).toBe(401);
});

test.each([
  ["its role's token is revoked", () => revoke(node, "oidc/b")],
  ["another role's token takes over", () => issue(node, OWN_STREAMS, "oidc/a")],
])("a live read ends when %s", async (_, change) => {
  await issue(node, VIEWER, "oidc/b");
  const token = await withRoles("ann", "a", "b");
  const response = await send(token, `${node.pico}/shared?live=sse`);
  expect(response.status).toBe(200);
  await change();
  await response.text();
  expect(await statusOf(token, `${node.pico}/shared`)).toBeOneOf([401, 403]);
});

test.each([
  ["oidc", { ...OWN_STREAMS, audiences: ["pico", "admin"] }, "anyone who can sign up"],
  ["oidc", { ...OWN_STREAMS, streams: [{ startsWith: "/users/{sub}" }] }, "whole segment"],
  ["oidc/a", { ...OWN_STREAMS, streams: [{ prefix: "/users/{sub}-files/" }] }, "whole segment"],
  ["oidc/a", { ...OWN_STREAMS, streams: [{ exact: "/inbox-{sub}" }] }, "whole segment"],
  ["oidc/a", { ...OWN_STREAMS, tokens: [{ prefix: "personal/{sub}" }] }, "whole segment"],
])("the token %s cannot be issued with the scope %j", async (id, scope, problem) => {
  const refusal = await refusalOf(ROOT, `${node.admin}/admin/tokens`, { method: "POST", body: { id, scope } });
  expect(refusal).toStartWith("400 ");
  expect(refusal).toContain(problem);
});

test("only a role with the audience admin opens the admin listener", async () => {
  await issue(node, OWN_STREAMS, "oidc");
  await issue(node, VIEWER, "oidc/support");
  const identity = `${node.admin}/admin/identity`;
  expect(await refusalOf(await withRoles("ann"), identity)).toMatch(/^401 .*needs a role whose audiences include admin/);
  expect(await ok(await withRoles("ann", "support"), identity)).toMatchObject({ id: "oidc/support" });
});

test("a user with a role views and consumes queues without create", async () => {
  await issue(node, VIEWER, "oidc/support");
  await issue(node, { ...VIEWER, ops: ["read"] }, "oidc/worker");
  const queue = `${node.pico}/_sys/queues/mail`;
  await ok(ROOT, queue, { method: "PUT", body: {} });
  const viewer = await withRoles("ann", "support");
  const receive = { method: "POST", body: {} };
  expect(await ok(viewer, `${node.pico}/_sys/queues`)).toMatchObject({ items: ["mail"] });
  expect(await statusOf(viewer, `${queue}/receive`, receive)).toBe(403);
  expect(await statusOf(await withRoles("bob", "worker"), `${queue}/receive`, receive)).toBe(200);
});

test("a user without a role may use no route of queues, groups or subscriptions, whatever the scope", async () => {
  await issue(node, { ...READ_WRITE, streams: [{ prefix: "/" }] }, "oidc");
  const token = await provider.accessToken("stranger");
  const operations = [
    ...picoOperations().map(({ method, path }) => ({ method, url: node.pico + path.replace(/^\/pico/, "") })),
    ...durableStreamsOperations().map(({ method, path }) => ({ method, url: node.durableStreams + path })),
  ].filter(({ url }) => /\/(queues|groups|subscriptions|jobs)\b/.test(url) && !TAKES_WAKE_TOKEN.test(url));
  expect(operations.length).toBeGreaterThan(50);
  const others: string[] = [];
  for (const { method, url } of operations) {
    const body = VALID_BODIES[url.slice(url.lastIndexOf("/") + 1)] ?? {};
    const refusal = await refusalOf(token, url.replace(/\{\w+\}/g, "1"), { method, ...(method !== "GET" && { body }) });
    if (!refusal.includes("only a user with a role may")) others.push(`${method} ${url} ${refusal}`);
  }
  expect(others).toEqual([]);
});

test("a user never signs a token or gets SQS keys", async () => {
  await issue(node, { ...READ_WRITE, streams: [{ prefix: "" }] }, "oidc/admin");
  const token = await withRoles("ann", "admin");
  expect(await refusalOf(token, `${node.pico}/_sys/sign`, { method: "POST", body: { streams: ["/shared"] } })).toMatch(
    /^403 .*cannot sign/,
  );
  expect(await refusalOf(token, `${node.pico}/_sys/sqs-keys`, { method: "POST" })).toMatch(/^403 .*has no SQS keys/);
});

test("a token that a user issues is bound by their role's scope and expiry, not by their sign-in's", async () => {
  const expiresAtMs = Date.now() + 86_400_000;
  const scope: ScopeInput = { ...OWN_STREAMS, tokens: [{ prefix: "personal/{sub}/" }], groups: { stream: ALL, tokens: ALL } };
  await issue(node, { ...scope, audiences: ["pico", "admin"], expiresAtMs }, "oidc/developer");
  const token = await withRoles("ann", "developer");
  const own: ScopeInput = { streams: [{ prefix: "/users/ann/" }], ops: ["view"], audiences: ["pico"], expiresAtMs };
  await issue(node, own, "personal/ann/laptop", token);
  await expect(issue(node, own, "personal/bob/laptop", token)).rejects.toThrow("403");
  await expect(issue(node, { ...own, expiresAtMs: null }, "personal/ann/2", token)).rejects.toThrow("expiresAtMs");
  await expect(issue(node, { ...own, streams: [{ prefix: "/users/{sub}/" }] }, "personal/ann/3", token)).rejects.toThrow("wider");
});

test("a provider's token is refused in a URL, whether or not the node knows it", async () => {
  await issue(node, VIEWER, "oidc/support");
  const token = await withRoles("in-url", "support");
  const inUrl = () => refusalOf(null, `${node.pico}/shared?access_token=${token}`);
  expect(await inUrl()).toMatch(/^401 access_token takes no tokens of an OpenID Connect provider/);
  await ok(token, `${node.pico}/shared`);
  expect(await inUrl()).toMatch(/^401 access_token takes no tokens of an OpenID Connect provider/);
});

test("a user downloads only their own payloads, with their token or by a URL that allows nothing else", async () => {
  await issue(node, OWN_STREAMS, "oidc");
  const ann = await provider.accessToken("ann");
  const bob = await provider.accessToken("bob");
  await ok(ann, `${node.pico}/users/ann/files`, PUT);
  const path = await appendPayload(node, ann, "/users/ann/files", "content");
  expect(await ok(ann, node.pico + path)).toBe("content");
  expect(await statusOf(bob, node.pico + path)).toBe(403);
  await expect(sign(node, bob, { payload: path })).rejects.toThrow("403");
  const signed = await sign(node, ann, { payload: path });
  expect(await ok(null, `${node.pico}${path}?access_token=${signed}`)).toBe("content");
  expect(await statusOf(null, `${node.pico}/users/ann/files?access_token=${signed}`)).toBe(401);
  expect(await statusOf(signed, node.pico + path)).toBe(401);
});

test("each user has the token's limits for themselves, across their tokens", async () => {
  await issue(node, { ...VIEWER, limits: { connections: 1 } }, "oidc/limited");
  const url = `${node.pico}/shared`;
  const held = await send(await withRoles("ann", "limited"), `${url}?live=sse`);
  expect(await refusalOf(await withRoles("ann", "limited"), url)).toMatch(/^429 user "ann" has reached its limit connections of 1/);
  expect(await statusOf(await withRoles("bob", "limited"), url)).toBe(200);
  await held.body?.cancel();
});

test("the limits of the token's issuer bind all users together", async () => {
  const limited = { ...VIEWER, limits: { connections: 1 } };
  const issuer = await issue(node, { ...limited, tokens: [{ prefix: "oidc/" }], groups: { tokens: ALL } }, "issuer");
  await issue(node, limited, "oidc/tenant", issuer);
  const url = `${node.pico}/shared`;
  const held = await send(await withRoles("ann", "tenant"), `${url}?live=sse`);
  expect(await refusalOf(await withRoles("bob", "tenant"), url)).toMatch(/^429 token "issuer", which this token counts against/);
  await held.body?.cancel();
});
