/** Verifies the tokens of a real provider on a manual clock, which decides when keys are fetched. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { exportJWK, generateKeyPair, SignJWT, UnsecuredJWT } from "jose";
import { type ProviderConnection, providerConnection } from "../../../../src/io/provider-connection.ts";
import { isPicoError } from "../../../../src/lib/errors.ts";
import { Authenticator } from "../../../../src/services/auth/authenticator.ts";
import { CLOCK_SKEW_MS } from "../../../../src/services/auth/oidc/access-token.ts";
import { DISCOVERY_TIMEOUT_MS } from "../../../../src/services/auth/oidc/discovery.ts";
import { OidcUsers } from "../../../../src/services/auth/oidc/oidc-users.ts";
import { FETCH_INTERVAL_MS, KEYS_REFRESH_MS, ProviderKeys } from "../../../../src/services/auth/oidc/provider-keys.ts";
import { Signer } from "../../../../src/services/auth/signer.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { startMemoryCore } from "../../../support/memory-core.ts";
import { noted } from "../../../support/noted-log.ts";
import { TestProvider } from "../../../support/oidc-provider.ts";
import { OWN_STREAMS } from "./support.ts";

let provider: TestProvider;
beforeEach(async () => {
  provider = await TestProvider.start();
  provider.accessTokenSeconds = 86_400;
});
afterEach(() => provider.stop());

async function start(rolesClaim = "groups") {
  const clock = new ManualClock(Date.now());
  // The core's periodic work would make long steps of the other clock slow.
  const core = await startMemoryCore(new ManualClock(Date.now()));
  const { log, lines } = noted();
  const stopping = new AbortController();
  const { issuer, audience } = provider;
  const counts = { fetches: 0 };
  const connection: ProviderConnection = {
    get(url, signal) {
      if (url.includes(".well-known")) counts.fetches += 1;
      return providerConnection.get(url, signal);
    },
  };
  const keys = new ProviderKeys(issuer, { clock, log, connection, stopping: stopping.signal });
  const authenticator = new Authenticator({
    clock,
    metadata: core.metadata,
    secret: () => "cluster secret",
    stopping: stopping.signal,
    createUsers: (host) => new OidcUsers({ issuer, audience, rolesClaim, clientId: null }, keys, host),
  });
  const issue = async (id: string, scope = OWN_STREAMS) => (await settled(core.tokens.issue(null, id, scope))).token;
  const stored = await issue("oidc");
  const authenticate = async (token: string) => authenticator.authenticate(token, "pico");
  /** Returns the id of the stored token that applies, or the error's code and message. */
  const outcomeOf = (token: string) =>
    authenticate(token).then(
      (grant) => grant.token?.id,
      (error: unknown) => (isPicoError(error) ? `${error.code}: ${error.message}` : Promise.reject(error)),
    );
  const dispose = () => {
    stopping.abort();
    core.abandon();
  };
  return { clock, keys, lines, counts, stored, issue, authenticator, authenticate, outcomeOf, stopping, [Symbol.dispose]: dispose };
}

const nowSeconds = () => Math.floor(Date.now() / 1000);

test("a refusal names the claim or the header that is wrong, and needs no keys", async () => {
  using node = await start();
  const valid = { iss: provider.issuer, aud: provider.audience, sub: "ann", exp: nowSeconds() + 3600 };
  const badSubjects = [undefined, 7, "", "a\nb", "\ud800", "é".repeat(513)];
  const cases: (readonly [Promise<string> | string, string])[] = [
    [provider.accessToken("ann", { audience: "billing" }), 'claim aud is "billing"'],
    [provider.sign({ aud: undefined }), "claim aud is missing"],
    [provider.sign({ aud: undefined }), "--oidc-resource"],
    [provider.sign({ aud: ["account", "picomq2"] }), 'claim aud is ["account","picomq2"]'],
    [provider.sign({ iss: `${provider.issuer}/` }), `claim iss is "${provider.issuer}/"`],
    [provider.sign({ exp: undefined }), "claim exp is missing"],
    [provider.sign({ exp: nowSeconds() - 3600 }), "(claim exp)"],
    [provider.sign({ exp: "never" }), 'claim exp is "never"'],
    [provider.sign({ exp: -1e300 }), "claim exp is -1e+300"],
    [provider.sign({ nbf: nowSeconds() + 3600 }), "claim nbf"],
    [provider.sign({ cnf: { jkt: "thumbprint" } }), "claim cnf"],
    [provider.sign({ groups: { ops: "no" } }), 'claim groups is {"ops":"no"}'],
    [provider.sign({ groups: { account: { roles: ["ops"] } } }), "claim groups is"],
    [provider.sign({ _claim_names: { groups: "src1" } }), "has left the claim groups out of the token"],
    [provider.sign({ hasgroups: true }), "has left the claim groups out of the token"],
    [provider.sign({ groups: ["r".repeat(50_000)] }), "bytes, and the limit is 65536"],
    [provider.sign({ typ: "Logout" }), "claim typ"],
    [provider.sign({}, { typ: "logout+jwt" }), 'header typ is "logout+jwt"'],
    [provider.sign({ at_hash: "hash", auth_time: 1000 }), "claim at_hash"],
    [provider.sign({ sts: "pending" }), "must finish signing in"],
    [provider.sign({ c_hash: "hash" }), "claim c_hash"],
    [provider.sign({ typ: "ID" }), "claim typ"],
    [provider.sign({ token_use: "id" }), "claim token_use"],
    [provider.sign({ events: { "http://schemas.openid.net/event/backchannel-logout": {} } }), "claim events"],
    [provider.sign({}, { crit: ["b64"], b64: true }), "header crit"],
    [new UnsecuredJWT(valid).encode(), 'header alg is "none"'],
    [new SignJWT(valid).setProtectedHeader({ alg: "HS256", kid: "oidc" }).sign(new Uint8Array(32)), 'header alg is "HS256"'],
    ["an-opaque-token", "only if the sign-in names the audience"],
    [`${Buffer.from('{"alg":"dir","enc":"A256GCM"}').toString("base64url")}..a.b.c`, "only if the sign-in names the audience"],
    ...badSubjects.map((sub) => [provider.sign({ sub }), "claim sub"] as const),
  ];
  for (const [token, problem] of cases) {
    const outcome = await node.outcomeOf(await token);
    expect(outcome).toStartWith("unauthenticated: ");
    expect(outcome).toContain(problem);
  }
  expect(node.counts.fetches).toBe(0);
});

test("both types, a list of audiences, another RSA algorithm and a slightly early token are accepted", async () => {
  using node = await start();
  const tokens = [
    provider.accessToken("ann"),
    ...["JWT", "application/at+jwt", "AT+JWT"].map((typ) => provider.sign({}, { typ })),
    provider.sign({ aud: ["account", provider.audience] }),
    provider.sign({}, { alg: "PS256" }),
    provider.sign({ typ: "Bearer", token_use: "access", nonce: "older Keycloak sends one" }),
    provider.sign({ nbf: Math.floor((node.clock.nowMs() + CLOCK_SKEW_MS) / 1000) }),
  ];
  for (const token of tokens) expect(await node.outcomeOf(await token)).toBe("oidc");
});

test.each(["ES256", "ES384", "ES512", "EdDSA", "Ed25519"])("a token with %s is valid only with the provider's key", async (alg) => {
  const [listed, other] = await Promise.all([generateKeyPair(alg, { extractable: true }), generateKeyPair(alg)]);
  provider.publishKey({ ...(await exportJWK(listed.privateKey)), kid: "curve", alg });
  using node = await start();
  const token = new SignJWT({ iss: provider.issuer, aud: provider.audience, sub: "ann", exp: nowSeconds() + 3600 });
  token.setProtectedHeader({ alg, kid: "curve" });
  expect(await node.outcomeOf(await token.sign(listed.privateKey))).toBe("oidc");
  expect(await node.outcomeOf(await token.sign(other.privateKey))).toStartWith("unauthenticated: the token's signature does not match");
});

test("changed claims do not match the signature, and no address in a token is fetched", async () => {
  using node = await start();
  const [header, , signature] = (await provider.sign({ sub: "ann" }, { jku: `${provider.issuer}/other-keys` })).split(".");
  const [, claims] = (await provider.sign({ sub: "bob" })).split(".");
  expect(await node.outcomeOf(`${header}.${claims}.${signature}`)).toStartWith("unauthenticated: the token's signature does not match");
  expect(provider.requests).toEqual(["/.well-known/openid-configuration", "/jwks"]);
});

test.each([
  ["https://example.com/roles", { "https://example.com/roles": ["ops"] }, "oidc/ops"],
  ["realm_access.roles", { realm_access: { roles: ["other", "ops"] } }, "oidc/ops"],
  ["a.b", { "a.b": ["other"], a: { b: ["ops"] } }, "oidc"],
  ["role", { role: "ops" }, "oidc/ops"],
  ["role", { role: null }, "oidc"],
  ["role", { role: [null, 7, ["ops"]] }, "oidc/ops"],
  ["role", { role: { ops: { "1": "example.com" } } }, "oidc/ops"],
  ["role", { role: {} }, "oidc"],
  ["roles", { roles: ["ops"], _claim_names: { groups: "src1" }, hasgroups: true }, "oidc/ops"],
  ["resource_access.pico.example.com.roles", { resource_access: { "pico.example.com": { roles: ["ops"] } } }, "oidc/ops"],
  ["https://example.com/claims.roles", { "https://example.com/claims": { roles: ["ops"] } }, "oidc/ops"],
  ["constructor.name", {}, "oidc"],
])("with the roles claim %s, the claims %j select %s", async (name, claims, id) => {
  using node = await start(name);
  await node.issue("oidc/ops");
  expect(await node.outcomeOf(await provider.sign(claims))).toBe(id);
});

test.each([
  ["samlp|corp|staff/1", "has a slash"],
  [".", "not a valid segment"],
  ["..", "not a valid segment"],
  ["{sub}", "contains {sub} itself"],
  ["é".repeat(510), "more than 1024 bytes"],
])("subject %# gets in, unless the scope has to hold it", async (sub, cause) => {
  using node = await start();
  await node.issue("oidc/ops", { ...OWN_STREAMS, streams: [{ prefix: "/orders/" }] });
  await node.issue("oidc/reader", { ...OWN_STREAMS, streams: [{ prefix: "/orders/" }], consumerGroups: [{ prefix: "/groups/{sub}/" }] });
  expect(await node.authenticate(await provider.sign({ sub, groups: ["ops"] }))).toMatchObject({ subject: sub });
  for (const groups of [[], ["reader"]]) {
    const outcome = await node.outcomeOf(await provider.sign({ sub, groups }));
    expect(outcome).toMatch(/^unauthenticated: the scope of token "oidc.*" cannot hold the subject/);
    expect(outcome).toContain(cause);
  }
});

test.each([
  [{ name: "Display Name", email: "user@example.com", preferred_username: "login" }, "login"],
  [{ name: "Display Name", email: "user@example.com", preferred_username: " " }, "user@example.com"],
  [{ name: "Display Name", email: "other@example.com", email_verified: false }, "Display Name"],
  [{ name: { first: "a" }, oid: "0b5f6c1e" }, "0b5f6c1e"],
  [{ name: `${"a".repeat(255)}😀` }, `${"a".repeat(255)}\ufffd`],
  [{}, null],
])("claims %# give the user their name", async (claims, name) => {
  using node = await start();
  expect((await node.authenticate(await provider.sign(claims))).user?.name).toBe(name);
});

test("a redirect keeps the user's name, and the URL of a payload lacks it", async () => {
  using node = await start();
  const direct = await node.authenticate(await provider.sign({ email: "user@example.com" }));
  const signer = new Signer(node.authenticator, node.clock);
  const nameIn = async (token: string) => (await node.authenticator.authenticate(token, "pico", () => "request")).user?.name;
  expect(await nameIn(await signer.signRedirect(direct, "request"))).toBe("user@example.com");
  expect(await nameIn((await signer.signRequest(direct, "request", 60_000)).token)).toBeNull();
});

test("a role's expired token gives way to the next one before it is removed", async () => {
  using node = await start();
  await node.issue("oidc/ops", { ...OWN_STREAMS, expiresAtMs: node.clock.nowMs() + 3_600_000 });
  const token = await provider.sign({ groups: ["ops"] });
  expect(await node.outcomeOf(token)).toBe("oidc/ops");
  node.clock.stepWall(3_600_000);
  expect(await node.outcomeOf(token)).toBe("oidc");
});

test("an unsafe token that was issued before the node had a provider gives no rights", async () => {
  using node = await start();
  await node.issue("oidc/old", { ...OWN_STREAMS, streams: [{ startsWith: "/users/{sub}" }] });
  expect(await node.outcomeOf(await provider.sign({ groups: ["old"] }))).toMatch(/^unauthenticated: .*"oidc\/old" again.*whole segment/);
});

test("a live read ends when the user's token expires, also after a redirect", async () => {
  using node = await start();
  const exp = nowSeconds() + 3600;
  const direct = await node.authenticate(await provider.sign({ sub: "ann", exp }));
  const inUrl = await new Signer(node.authenticator, node.clock).signRedirect(direct, "request");
  const redirected = await node.authenticator.authenticate(inUrl, "pico", () => "request");
  expect(redirected).toMatchObject({ kind: "user", subject: "ann", mayCopySubjects: false });
  expect(redirected.scope).toMatchObject({ streams: [{ prefix: "/users/ann/" }], expiresAtMs: exp * 1000 });
  let endedCount = 0;
  for (const grant of [direct, redirected]) grant.watch(() => endedCount++);
  node.clock.stepWall(exp * 1000 - node.clock.nowMs() - 2000);
  await node.clock.advance(1000);
  expect(endedCount).toBe(0);
  await node.clock.advance(2000);
  expect(endedCount).toBe(2);
});

test("after a rotation, a token with the new key gets 503 until the next fetch, which all requests share", async () => {
  using node = await start();
  const old = await provider.accessToken("ann");
  await node.keys.refresh();
  provider.rotateKeys();
  const tokens = await Promise.all(["a", "b", "c"].map((subject) => provider.accessToken(subject)));
  await node.clock.advance(FETCH_INTERVAL_MS - 1);
  for (const token of tokens) expect(await node.outcomeOf(token)).toStartWith("unavailable: ");
  expect(node.counts.fetches).toBe(1);
  await node.clock.advance(1);
  expect(await Promise.all([...tokens, old].map(node.outcomeOf))).toEqual(["oidc", "oidc", "oidc", "oidc"]);
  expect(node.counts.fetches).toBe(2);
});

test("a withdrawn key ends the tokens that the node already knows", async () => {
  using node = await start();
  const token = await provider.sign({ iat: nowSeconds() - 60 });
  expect(await node.outcomeOf(token)).toBe("oidc");
  provider.rotateKeys({ dropEarlier: true });
  await node.clock.advance(KEYS_REFRESH_MS);
  expect(node.counts.fetches).toBe(2);
  await node.keys.refresh();
  expect(await node.outcomeOf(token)).toStartWith("unauthenticated: the token's header kid");
});

test("while the provider is down, the last keys verify new tokens", async () => {
  using node = await start();
  await node.keys.refresh();
  await provider.stop();
  await node.clock.advance(KEYS_REFRESH_MS);
  await node.keys.refresh();
  expect(node.lines.map(({ text }) => text)).toEqual([expect.stringMatching(/^warn: .*the last keys stay in use: cannot get/)]);
  expect(await node.outcomeOf(await provider.accessToken("ann"))).toBe("oidc");
});

test("without keys, users get 503, and the node tries again by itself", async () => {
  await provider.stop();
  using node = await start();
  const token = await provider.accessToken("ann");
  for (let attempt = 0; attempt < 3; attempt++)
    expect(await node.outcomeOf(token)).toStartWith("unavailable: this node cannot get the keys");
  expect(node.counts.fetches).toBe(1);
  await provider.listen();
  await node.clock.advance(FETCH_INTERVAL_MS);
  expect(node.counts.fetches).toBe(2);
  expect(await node.outcomeOf(token)).toBe("oidc");
});

test("a provider that never responds delays no stored token, and its users only until the timeout", async () => {
  provider.isHanging = true;
  using node = await start();
  const fetching = node.keys.refresh();
  expect((await node.authenticate(node.stored)).kind).toBe("stored");
  const outcome = node.outcomeOf(await provider.accessToken("ann"));
  await node.clock.advance(DISCOVERY_TIMEOUT_MS);
  await fetching;
  expect(await outcome).toStartWith("unavailable: ");
  expect(node.lines[0]?.text).toContain("no response within");
});

test("a stop ends the fetch in flight, and leaves no timer", async () => {
  provider.isHanging = true;
  using node = await start();
  const fetching = node.keys.refresh();
  node.stopping.abort();
  await fetching;
  expect([node.clock.timerCount, node.lines]).toEqual([0, []]);
});
