/** Issuing, listing and revoking tokens through the admin API, anonymous access, and the bootstrap token. */

import { afterAll, beforeAll, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ROOT_SCOPE, type ScopeInput } from "../../../src/domain/auth/scope.ts";
import { formatToken, generateToken } from "../../../src/domain/auth/token-format.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { noted } from "../../support/noted-log.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { ALL, AUTH, issue, ok, READ_WRITE, ROOT, revoke, send, settingsIn, statusOf } from "./secure-cluster.ts";

let node: MemoryNode;
beforeAll(async () => {
  node = await MemoryNode.start({ auth: AUTH });
  await ok(ROOT, `${node.pico}/open/s`, { method: "PUT", body: "hello" });
});
afterAll(() => node[Symbol.asyncDispose]());

const request = (token: string, id: unknown, scope: unknown) =>
  send(token, `${node.admin}/admin/tokens`, { method: "POST", body: { id, scope } });
const READER: ScopeInput = { streams: [{ prefix: "/open/" }], ops: ["read"], audiences: ["pico"] };

test("a token is shown once, listed without its secret, never replaced, and revoked by an id with slashes", async () => {
  const issued = await request(ROOT, "svc/é in", READER);
  const { token, ...entry } = (await issued.json()) as { token: string; id: string };
  const none = { read: false, write: false };
  const scope = { ...READER, tokens: [], groups: { stream: none, tokens: none, admin: none }, autoPrefixStreams: false, expiresAtMs: null };
  expect([issued.status, entry]).toEqual([201, { id: "svc/é in", scope, createdAtMs: expect.any(Number) }]);
  expect((await ok(ROOT, `${node.admin}/admin/tokens`)).tokens).toContainEqual({ ...entry, issuedBy: "root" });
  expect((await request(ROOT, "svc/é in", READER)).status).toBe(409);
  for (const authorization of [`Bearer ${token}`, `bearer   ${token}`, token]) {
    expect(await statusOf(null, `${node.pico}/open/s`, { headers: { authorization } })).toBe(200);
  }
  const url = `${node.admin}/admin/tokens/svc/%C3%A9%20in`;
  expect([await statusOf(ROOT, url, { method: "DELETE" }), await statusOf(ROOT, url, { method: "DELETE" })]).toEqual([204, 404]);
  await issue(node, READER, "svc/é in");
  expect(await statusOf(token, `${node.pico}/open/s`)).toBe(401);
});

test.each([
  ["garbage", "malformed"],
  [`${ROOT}A`, "malformed"],
  ["a.b.c", "malformed"],
  [formatToken(generateToken("root", systemRandom)), "unknown"],
  ["eyJhbGciOiJub25lIn0.eyJleHAiOjk5OTk5OTk5OTl9.", "unknown"],
])("credential %# is rejected, and not repeated", async (credential, problem) => {
  const response = await send(credential, `${node.pico}/open/s`);
  const body = (await response.json()) as { error: string; message: string };
  expect([response.status, body.error]).toEqual([401, "unauthenticated"]);
  expect(body.message).toContain(problem);
  expect(body.message).not.toContain(credential);
});

test.each([
  ["", READER, "has 0 bytes"],
  ["é".repeat(49), READER, "has 98 bytes"],
  ["a\u0000", READER, "control character"],
  ["a/../b", READER, ".. segment"],
  ["x", undefined, "scope of the body is missing"],
  ["x", { ...READER, stream: [] }, "scope/stream"],
  ["x", { ...READER, ops: ["write"] }, "send one of read, head"],
  ["x", { ...READER, audiences: ["ds"] }, "send one of pico, durable_streams"],
  ["x", { ...READER, streams: [{ prefix: "/a", exact: "/a" }] }, '{"prefix": TEXT}'],
  ["x", { ...READER, streams: [{ prefix: "group " }] }, "begin with a slash"],
  ["x", { ...READER, ops: [] }, "allows no operation"],
  ["x", { ...READER, audiences: [] }, "has no audience"],
  ["x", { ...READER, streams: [{ exact: "/a" }], autoPrefixStreams: true }, "exactly one prefix"],
  ["x", { ...READER, expiresAtMs: 1_900_000_000 }, "Unix milliseconds"],
  ["anonymous", { ...READER, audiences: ["admin"] }, "always needs a token"],
])("the id %j with the scope %j is refused", async (id, scope, message) => {
  const response = await request(ROOT, id, scope);
  expect([response.status, ((await response.json()) as { error: string }).error]).toEqual([400, expect.stringContaining(message)]);
});

test("a token issues, lists and revokes only within its own scope", async () => {
  const expiresAtMs = Date.now() + 3_600_000;
  const parent = await issue(node, {
    streams: [{ prefix: "/a/" }, { exact: "/one" }],
    tokens: [{ prefix: "team/" }],
    groups: { stream: { read: true }, tokens: ALL },
    ops: ["append", "cluster_read"],
    audiences: ["pico", "admin"],
    expiresAtMs,
  });
  const child: ScopeInput = {
    streams: [{ prefix: "/a/b" }, { exact: "/a/c" }, { exact: "/one" }],
    ops: ["head", "append"],
    audiences: ["pico"],
    expiresAtMs,
  };
  const wider: readonly ScopeInput[] = [
    { streams: [{ prefix: "/a" }] },
    { streams: [{ prefix: "/one" }] },
    { streams: [{ exact: "/b" }] },
    { tokens: [{ prefix: "" }] },
    { groups: { stream: { write: true } } },
    { ops: ["delete"] },
    { audiences: ["durable_streams"] },
    { expiresAtMs: expiresAtMs + 1 },
    { expiresAtMs: null },
    // Without streams, it would see the names of all.
    { streams: [], ops: ["cluster_read"] },
  ];
  for (const change of wider) expect([change, (await request(parent, "team/x", { ...child, ...change })).status]).toEqual([change, 403]);
  expect((await request(parent, "other", child)).status).toBe(403);
  expect((await request(parent, "team/x", child)).status).toBe(201);
  expect(await ok(parent, `${node.admin}/admin/tokens`)).toMatchObject({ count: 1, tokens: [{ id: "team/x" }] });
  for (const id of ["root", "missing"]) expect(await statusOf(parent, `${node.admin}/admin/tokens/${id}`, { method: "DELETE" })).toBe(403);
});

test("the anonymous token is the scope of requests without a credential, on the stream listeners only", async () => {
  const url = `${node.pico}/open/s`;
  await issue(node, READER, "anonymous");
  expect(await statusOf(null, url)).toBe(200);
  const denied = [
    statusOf(null, url, { method: "POST", body: "x" }),
    statusOf(null, `${node.pico}/other`),
    statusOf("garbage", url),
    statusOf(null, `${node.durableStreams}/open/s`),
    statusOf(null, `${node.admin}/pico/open/s`),
    statusOf(null, `${node.pico}/_sys/sign`, { method: "POST", body: { streams: ["/open/s"] } }),
    statusOf(null, `${node.pico}/_groups/g/offsets`, { method: "PUT", body: { offsets: { "/open/s": { position: 1 } } } }),
  ];
  expect(await Promise.all(denied)).toEqual(denied.map(() => 401));
  await revoke(node, "anonymous");
  expect(await statusOf(null, url)).toBe(401);
});

test("no response to a token may be stored by a shared cache", async () => {
  await ok(ROOT, `${node.pico}/open/s`, { method: "POST", body: "again" });
  const urls = [
    `${node.pico}/open/s?seq=0&count=1`,
    `${node.pico}/open/s?live=sse`,
    `${node.durableStreams}/open/s?offset=-1`,
    `${node.pico}/`,
  ];
  const caching: unknown[] = [];
  for (const url of urls) {
    const response = await send(ROOT, url);
    await response.body?.cancel();
    caching.push(response.headers.get("cache-control"));
  }
  expect(caching).toEqual([
    "private, max-age=0, must-revalidate",
    "private, no-cache, no-transform",
    expect.stringMatching(/^(private|no-store)/),
    "no-store",
  ]);
});

test("an append whose body arrives after the revocation is refused", async () => {
  const token = await issue(node, { ...READ_WRITE, streams: [{ prefix: "/" }] }, "slow");
  const body = new TransformStream<Uint8Array, Uint8Array>();
  const writer = body.writable.getWriter();
  const response = fetch(`${node.pico}/open/s`, { method: "POST", headers: { authorization: token }, body: body.readable });
  await writer.write(Uint8Array.of(1));
  await revoke(node, "slow");
  await writer.close();
  expect((await response).status).toBe(401);
});

test("tokens can be issued before auth is on, and survive a restart, as does the bootstrap token", async () => {
  const directory = mkdtempSync(join(tmpdir(), "pico-auth-"));
  const start = (auth: typeof AUTH | { isRequired: boolean; bootstrapToken: null }) => MemoryNode.start({ ...settingsIn(directory), auth });
  try {
    let token: string;
    {
      await using open = await start({ isRequired: false, bootstrapToken: null });
      token = await issue(open, { ...READER, ops: ["create"] }, "early", "ignored");
      expect(await ok(null, `${open.admin}/admin/identity`)).toEqual({ auth: "off", id: null, scope: ROOT_SCOPE });
      expect(await statusOf(token, `${open.pico}/anything`, { method: "PUT" })).toBe(201);
    }
    for (const status of [201, 200]) {
      await using secure = await start(AUTH);
      expect(await statusOf(token, `${secure.pico}/open/x`, { method: "PUT" })).toBe(status);
      expect((await ok(ROOT, `${secure.admin}/admin/tokens`)).tokens).toMatchObject([
        { id: "early", issuedBy: "" },
        { id: "root", scope: ROOT_SCOPE },
      ]);
    }
    await expect(start({ isRequired: true, bootstrapToken: generateToken("root", systemRandom) })).rejects.toThrow(
      "another secret or scope",
    );
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
});

test("a start that brings back a revoked bootstrap token says so", async () => {
  await using folder = await makeTemporaryFolder();
  for (const isBack of [false, true]) {
    const { log, lines } = noted();
    await using started = await MemoryNode.start({ ...settingsIn(folder.path), auth: AUTH }, log);
    expect(lines.some(({ text }) => text.includes("if you had revoked it"))).toBe(isBack);
    await revoke(started, "root");
  }
}, 60_000);

test("a node without any token tells the holder of one that its database may be the wrong one", async () => {
  await using empty = await MemoryNode.start({ auth: { isRequired: true, bootstrapToken: null } });
  expect(await (await send(ROOT, `${empty.pico}/orders`)).text()).toContain("check its settings or restore a backup");
});
