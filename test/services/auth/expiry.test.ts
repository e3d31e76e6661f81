/** What depends on time, on a manual clock. */
import { expect, spyOn, test } from "bun:test";
import { formatToken, generateToken } from "../../../src/domain/auth/token-format.ts";
import { UNLIMITED_GROWTH } from "../../../src/domain/memory/growth-gate.ts";
import { LEAST_BUDGETS } from "../../../src/domain/memory/memory-budgets.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { Authenticator } from "../../../src/services/auth/authenticator.ts";
import type { Grant } from "../../../src/services/auth/grant.ts";
import { GRANT_SWEEP_MS } from "../../../src/services/auth/grant-cache.ts";
import { EXPIRY_CHECK_MS } from "../../../src/services/auth/grant-watch.ts";
import { Signer } from "../../../src/services/auth/signer.ts";
import { TOKEN_SWEEP_MS, Tokens } from "../../../src/services/auth/tokens.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { ManualMemory } from "../../support/manual-memory.ts";
import { memoryBackends, startMemoryCore } from "../../support/memory-core.ts";
import { noted } from "../../support/noted-log.ts";

const CACHE_BYTES = 64_000;

async function start(expiresInMs: number | null) {
  const clock = new ManualClock();
  const backends = memoryBackends(clock);
  const core = await startMemoryCore(clock, backends);
  const memoryPressure = new ManualMemory();
  const budgets = { ...LEAST_BUDGETS, tokenCacheBytes: CACHE_BYTES, signedAccounts: 50 };
  const authenticator = new Authenticator({ clock, budgets, memoryPressure, metadata: core.metadata, secret: () => "cluster secret" });
  const expiresAtMs = expiresInMs === null ? null : clock.nowMs() + expiresInMs;
  const scope = { streams: [{ prefix: "/" }], ops: ["read"], audiences: ["pico"], expiresAtMs } as const;
  const { token } = await settled(core.tokens.issue(null, "a", scope));
  const authenticate = async (credential: string, request?: string) => authenticator.authenticate(credential, "pico", () => request ?? "");
  return {
    clock,
    core,
    sql: backends.sql,
    scope,
    token,
    authenticate,
    authenticator,
    memoryPressure,
    signer: new Signer(authenticator, clock),
    [Symbol.dispose]: () => core.abandon(),
  };
}

test("a token is refused from its expiry on, its live reads end, and the lease holder removes it", async () => {
  using node = await start(5000);
  const { clock, core, token, authenticate } = node;
  let endedCount = 0;
  (await authenticate(token)).watch(() => endedCount++);
  await clock.advance(4999);
  expect([(await authenticate(token)).isValid, endedCount]).toEqual([true, 0]);
  await clock.advance(1);
  await expect(authenticate(token)).rejects.toThrow('token "a" expired at');
  await clock.advance(EXPIRY_CHECK_MS);
  expect(endedCount).toBe(1);
  await clock.advance(3 * TOKEN_SWEEP_MS);
  expect([core.metadata.view.tokenCount, endedCount]).toEqual([0, 1]);
});

test("the id of an expired token can be used again before it is removed", async () => {
  using node = await start(1000);
  await node.clock.advance(1001);
  const { token } = await settled(node.core.tokens.issue(null, "a", { ...node.scope, expiresAtMs: null }));
  expect((await node.authenticate(token)).isValid).toBe(true);
});

test("a signed token expires, and a redirect's token limits only when its request begins", async () => {
  using node = await start(null);
  const { clock, signer, authenticate } = node;
  const grant = await authenticate(node.token);
  const { token } = await signer.sign(grant, { streams: [{ exact: "/s" }], ops: null, ttlMs: 60_000, audience: "pico" });
  const redirect = await signer.signRedirect(grant, "request");
  const [signed, redirected] = [await authenticate(token), await authenticate(redirect, "request")];
  await clock.advance(60_000);
  expect([signed.isValid, redirected.isValid]).toEqual([false, true]);
  await expect(authenticate(token)).rejects.toThrow("the signed token expired at");
  await expect(authenticate(redirect, "request")).rejects.toThrow("valid only briefly");
});

test("no check calls the database, even for an unknown token", async () => {
  using node = await start(null);
  const methods = Object.getOwnPropertyNames(Object.getPrototypeOf(node.sql)).filter((name) => /^(read|insert|cluster)/.test(name));
  const spies = methods.map((name) => spyOn(node.sql, name as "readLog"));
  await node.authenticate(node.token);
  await expect(node.authenticate(formatToken(generateToken("b", systemRandom)))).rejects.toThrow("unknown");
  expect(methods).toContain("readLog");
  expect(spies.flatMap((spy) => spy.mock.calls)).toEqual([]);
});

test("a revocation is acknowledged once the mirror has it, or after a bounded wait", async () => {
  using node = await start(null);
  const { clock, core } = node;
  const { log, lines } = noted();
  const mirrored: number[] = [];
  const whenMirrored = (index: number) => new Promise<void>(() => mirrored.push(index));
  const tokens = new Tokens({
    growth: UNLIMITED_GROWTH,
    clock,
    random: systemRandom,
    log,
    metadata: core.metadata,
    whenMirrored,
    isAllowed: () => false,
    onFatal() {},
  });
  let isAcknowledged = false;
  void tokens.revoke(null, "a").then(() => {
    isAcknowledged = true;
  });
  await clock.advance(1000);
  expect([core.metadata.view.tokenCount, mirrored, isAcknowledged]).toEqual([0, [core.metadata.view.appliedIndex], false]);
  await clock.advance(5000);
  expect([isAcknowledged, lines.at(-1)?.text]).toEqual([true, expect.stringContaining("the mirror does not have")]);
});

async function useSignedToken(node: Awaited<ReturnType<typeof start>>, subject: string, ttlMs: number): Promise<Grant> {
  const claims = { streams: [{ exact: "/s" }], ops: null, subject, limits: { readBytesPerSec: 1000 } };
  const { token } = await node.signer.sign(await node.authenticate(node.token), { ...claims, ttlMs, audience: "pico" });
  return node.authenticate(token);
}

test("expired and revoked tokens leave the cache without any further request", async () => {
  using node = await start(null);
  const { grants, accounts } = node.authenticator;
  await useSignedToken(node, "lasting", 3_600_000);
  const lastingBytes = grants.sizeBytes;
  await useSignedToken(node, "brief", 5000);
  expect(accounts.signedCount).toBe(2);
  await node.clock.advance(GRANT_SWEEP_MS);
  expect([grants.sizeBytes, accounts.signedCount]).toEqual([lastingBytes, 1]);
  await settled(node.core.tokens.revoke(null, "a"));
  await node.clock.advance(GRANT_SWEEP_MS);
  expect([grants.sizeBytes, accounts.signedCount]).toEqual([0, 0]);
});

test("a subject's debt and connections outlast its token", async () => {
  using node = await start(null);
  const indebted = (await useSignedToken(node, "indebted", 5000)).account;
  const connected = (await useSignedToken(node, "connected", 5000)).account;
  indebted.charge("read", 1_000_000);
  connected.open();
  await node.clock.advance(GRANT_SWEEP_MS);
  expect((await useSignedToken(node, "indebted", 5000)).account).toBe(indebted);
  expect((await useSignedToken(node, "connected", 5000)).account).toBe(connected);
});

test("valid tokens stay within their budget, and within a quarter of it while memory is short", async () => {
  using node = await start(null);
  const { grants, accounts } = node.authenticator;
  for (let user = 0; user < 100; user++) await useSignedToken(node, `user ${user}`, 60_000);
  expect(grants.sizeBytes).toBeWithin(CACHE_BYTES / 2, CACHE_BYTES + 1);
  node.memoryPressure.measure("short");
  expect((await useSignedToken(node, "user 0", 60_000)).isValid).toBe(true);
  expect(grants.sizeBytes).toBeLessThanOrEqual(CACHE_BYTES / 4);
  expect(accounts.signedCount).toBe(50);
});
