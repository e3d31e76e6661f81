/** What the admin listener tells the dashboard about its provider, and what it lets the page connect to. */
import { expect, test } from "bun:test";
import type { JsonObject } from "../../../src/lib/encoding/json-value.ts";
import { contentSecurityPolicy } from "../../../src/node/admin/http/content-security-policy.ts";
import { createAdminListener } from "../../../src/node/admin/listener.ts";
import { DashboardSignIn, PROVIDER_WAIT_MS, readProviderMetadata } from "../../../src/services/auth/oidc/dashboard-sign-in.ts";
import { testAdminContext } from "../../support/admin-listener.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const ISSUER = "https://login.example.com/";
const SETTINGS = { issuer: ISSUER, audience: "picomq", rolesClaim: "groups", clientId: "dashboard" };
const CONFIGURATION = { authorization_endpoint: `${ISSUER}authorize`, token_endpoint: `${ISSUER}token` };

const connectSourcesOf = (policy: string | null) => /connect-src ([^;]*);/.exec(policy ?? "")?.[1];

test("a provider that hangs is described without endpoints after a short wait", async () => {
  const clock = new ManualClock();
  const provider = { configuration: null, isFailing: false, refresh: () => new Promise<void>(() => {}) };
  const described = new DashboardSignIn(SETTINGS, provider, clock).describe();
  await clock.advance(PROVIDER_WAIT_MS);
  expect(await described).toEqual({ issuer: ISSUER, clientId: "dashboard", audience: "picomq", scope: "openid", metadata: null });
});

test("while a provider is down, no sign-in starts, but pages may still renew their tokens", async () => {
  const provider = { configuration: CONFIGURATION, isFailing: true, refresh: async () => {} };
  const signIn = new DashboardSignIn({ ...SETTINGS, scope: "openid offline_access" }, provider, new ManualClock());
  expect(await signIn.describe()).toMatchObject({ scope: "openid offline_access", metadata: null });
  expect(signIn.endpoints).toEqual([`${ISSUER}token`]);
});

test.each([null, 1, "/token", "javascript:1", "http://login.example.com/token", "http://127.0.0.1/token"])(
  "the endpoint %p is not passed on to the page",
  (endpoint) => {
    expect(readProviderMetadata(CONFIGURATION, ISSUER)).toMatchObject(CONFIGURATION);
    for (const name of Object.keys(CONFIGURATION)) expect(readProviderMetadata({ ...CONFIGURATION, [name]: endpoint }, ISSUER)).toBeNull();
    expect(readProviderMetadata({ ...CONFIGURATION, revocation_endpoint: endpoint }, ISSUER)).toEqual(
      readProviderMetadata(CONFIGURATION, ISSUER),
    );
  },
);

test.each([
  ["https://login.example.com:8443/a/token?p=1", "https://login.example.com:8443/a/token"],
  ["https://login.example.com/t; script-src *,'", "https://login.example.com/t%3B%20script-src%20%2A%2C%27"],
])("the token endpoint %p is one source in the policy", (endpoint, source) => {
  expect(connectSourcesOf(contentSecurityPolicy([endpoint]))).toBe(`'self' ${source}`);
});

test("only the page that finishes a sign-in waits for an unknown token endpoint", async () => {
  const provider = {
    configuration: null as JsonObject | null,
    isFailing: false,
    async refresh() {
      provider.configuration = CONFIGURATION;
    },
  };
  const signIn = new DashboardSignIn(SETTINGS, provider, new ManualClock());
  const listener = createAdminListener({ ...testAdminContext(), signIn });
  const { address } = listener.listen({ hostname: "127.0.0.1", port: 0 });
  try {
    const sources: unknown[] = [];
    for (const path of ["/", "/?code=1", "/"]) {
      sources.push(connectSourcesOf((await fetch(address + path)).headers.get("content-security-policy")));
    }
    expect(sources).toEqual(["'self'", `'self' ${ISSUER}token`, `'self' ${ISSUER}token`]);
  } finally {
    await listener.stop(0);
  }
});
