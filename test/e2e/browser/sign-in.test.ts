/** Signing in to the dashboard, against a real OpenID Connect provider. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import type { BrowserContext, Page, Response } from "playwright-core";
import { ALL, ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { RESOURCE, TestProvider } from "../../support/oidc-provider.ts";
import { Dashboard, HOSTILE } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const LIVE_VIEW = "#/streams/orders?view=live";
const ANY_ORIGIN = { "access-control-allow-origin": "*" };
const SUPPORT = { streams: [{ prefix: "" }], groups: { stream: ALL, admin: { read: true } }, audiences: ["admin"] };

const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click();
const untilAlert = (page: Page, text: string | RegExp) => page.getByRole("alert").getByText(text).waitFor();
const untilLive = (page: Page) => page.getByText("Live", { exact: true }).waitFor();
const storedToken = (page: Page) => page.evaluate<string | null>('sessionStorage.getItem("pico-admin-token")');
const passMostOfAnHour = (page: Page) => page.evaluate("{ const { now } = Date; Date.now = () => now() + 3_550_000; }");

const CLEANER = { streams: [{ exact: "/reversed" }], ops: ["create", "delete"], audiences: ["pico"] };

async function answerProvider(page: Page, user: string, choice = "Allow"): Promise<void> {
  await page.getByLabel("User").fill(user);
  await press(page, choice);
}

async function pasteToken(page: Page): Promise<void> {
  await page.getByLabel("Token", { exact: true }).fill(ROOT);
  await press(page, "Log in");
  await page.getByRole("button", { name: "Log out" }).waitFor();
}

async function startDashboard(provider: TestProvider, further: readonly string[] = []): Promise<Dashboard> {
  const flags = ["--auth", "required", "--auth-bootstrap-token", ROOT, ...provider.flags, "--oidc-client-id", provider.clientId];
  const dashboard = await Dashboard.start({ flags: [...flags, ...further] });
  dashboard.expectFailures(/status of 401/);
  provider.allowRedirectTo(`${dashboard.adminUrl}/`);
  return dashboard;
}

describeInBrowser("signing in", () => {
  let provider: TestProvider;
  let dashboard: Dashboard;

  beforeAll(async () => {
    provider = await TestProvider.start();
    provider.users.set("supporter", { groups: ["support"] });
    dashboard = await startDashboard(provider);
    await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id: "oidc/support", scope: SUPPORT } });
    await ok(ROOT, `${dashboard.picoUrl}/orders`, { method: "PUT", body: "first" });
  }, TEST_MS_MAX);

  beforeEach(async () => {
    await dashboard.closePages();
    Object.assign(provider, { accessTokenSeconds: 3600, accessTokenFormat: "jwt", givesRefreshTokens: true });
  });

  afterAll(async () => {
    await using _ = provider;
    await dashboard[Symbol.asyncDispose]();
    expect(dashboard.violations.crossOriginRequests.filter((url) => new URL(url).origin !== provider.issuer)).toEqual([]);
  }, TEST_MS_MAX);

  const it = (name: string, run: () => Promise<void>) => test(name, run, TEST_MS_MAX);

  async function signIn(user: string, { choice = "Allow", context }: { choice?: string; context?: BrowserContext } = {}): Promise<Page> {
    const page = await dashboard.open(LIVE_VIEW, context);
    await press(page, "Sign in");
    await answerProvider(page, user, choice);
    return page;
  }

  async function untilReplaced(page: Page, token: string | null): Promise<void> {
    await eventually("the token is renewed", async () => ![token, null].includes(await storedToken(page)), TEST_MS_MAX);
  }

  /** Uses the refresh token in a response of the provider, and returns the provider's reply. */
  async function refreshWith(response: Response): Promise<unknown> {
    const { refresh_token } = await response.json();
    const body = new URLSearchParams({ grant_type: "refresh_token", client_id: provider.clientId, refresh_token });
    return (await fetch(`${provider.issuer}/token`, { method: "POST", body })).json();
  }

  async function reloadWithExpiredToken(page: Page): Promise<void> {
    const expired = await provider.sign({ sub: "supporter", groups: ["support"], iat: 1000, exp: 2000 });
    await page.evaluate(`sessionStorage.setItem("pico-admin-token", "${expired}")`);
    await page.reload();
  }

  it("shows the user, and offers what their new role allows after a renewal", async () => {
    const reader = { ...SUPPORT, groups: { stream: { read: true } } };
    await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id: "oidc/reader", scope: reader } });
    provider.users.set("promoted", { groups: ["reader"] });
    const page = await signIn("promoted");
    await page.getByRole("button", { name: "Signed in as promoted" }).waitFor();
    await page.getByTitle("does not allow the operation delete").waitFor();
    provider.users.set("promoted", { groups: ["support"] });
    await passMostOfAnHour(page);
    await page.getByRole("button", { name: "Delete", disabled: false }).waitFor();
  });

  it("says that revoking a role's token locks out everyone with that role", async () => {
    const scope = { ...SUPPORT, tokens: [{ prefix: "oidc/" }], groups: { ...SUPPORT.groups, tokens: ALL } };
    await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id: "oidc/leads", scope } });
    provider.users.set("lead", { groups: ["leads"] });
    const page = await signIn("lead");
    await untilLive(page);
    await page.getByRole("link", { name: "Tokens" }).click();
    await page.getByText("for all who sign in with the role support").waitFor();
    await press(page, "Revoke oidc/support");
    await page.getByText("This locks out everyone who signs in with the role support. ").waitFor();
    await press(page, "Go back");
    await press(page, "Revoke oidc/leads");
    await page.getByText("This locks out everyone who signs in with the role leads, including you.").waitFor();
  });

  it("lets an administrator issue a token that outlasts their sign-in, but not their role", async () => {
    const expiresAtMs = Date.now() + 2 * 86_400_000;
    const scope = {
      ...SUPPORT,
      tokens: [{ prefix: "" }],
      groups: { ...SUPPORT.groups, tokens: ALL },
      audiences: ["admin", "pico"],
      expiresAtMs,
    };
    await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id: "oidc/owner", scope } });
    provider.users.set("owner", { groups: ["owner"] });
    const page = await signIn("owner");
    await untilLive(page);
    await page.getByRole("link", { name: "Tokens", exact: true }).click();
    await page.getByRole("row", { name: "oidc/owner" }).waitFor();
    await press(page, "Issue token");
    await page.getByLabel("Id", { exact: true }).fill("backend");
    await page.getByLabel("Streams", { exact: true }).fill("/orders");
    await press(page, "Review");
    await press(page, "Issue");
    await page.locator(".secret .command").waitFor();
    const listed = await fetch(`${dashboard.adminUrl}/admin/tokens`, { headers: { authorization: `Bearer ${ROOT}` } });
    expect((await listed.json()).tokens.find(({ id }) => id === "backend").scope.expiresAtMs).toBe(expiresAtMs);
  });

  it("leads to the requested page, with PKCE, and leaves no code in the URL or the history", async () => {
    const page = await dashboard.open(LIVE_VIEW);
    await page.getByRole("button", { name: "Sign in" }).waitFor();
    const loaded = await page.evaluate<string[]>('performance.getEntriesByType("resource").map(({ name }) => name)');
    expect(loaded.filter((url) => url.includes("oauth4webapi"))).toEqual([]);
    const [request] = await Promise.all([page.waitForRequest(`${provider.issuer}/auth?*`), press(page, "Sign in")]);
    expect(Object.fromEntries(new URL(request.url()).searchParams)).toEqual({
      response_type: "code",
      client_id: provider.clientId,
      redirect_uri: `${dashboard.adminUrl}/`,
      scope: "openid",
      audience: provider.audience,
      state: expect.stringMatching(/^[\w-]{43}$/),
      nonce: expect.stringMatching(/^[\w-]{43}$/),
      code_challenge: expect.stringMatching(/^[\w-]{43}$/),
      code_challenge_method: "S256",
    });
    await answerProvider(page, "supporter");
    await untilLive(page);
    expect(page.url()).toBe(`${dashboard.adminUrl}/${LIVE_VIEW}`);
    const { entries } = await (await page.context().newCDPSession(page)).send("Page.getNavigationHistory");
    expect(entries.filter(({ url }) => url.includes("code="))).toEqual([]);
    // A duplicated tab copies this storage, and must not get the refresh token.
    expect(await page.evaluate<string[]>("Object.keys(sessionStorage)")).toEqual(["pico-admin-token"]);
  });

  it("the page may connect to the provider's endpoints for tokens and revocation, and to nothing else of it", async () => {
    await ok(null, `${dashboard.adminUrl}/admin/sign-in`);
    const policyOf = async (path: string) => (await fetch(dashboard.adminUrl + path)).headers.get("content-security-policy");
    expect(await policyOf("/?code=1")).toContain(`; connect-src 'self' ${provider.issuer}/token ${provider.issuer}/token/revocation;`);
    expect(await policyOf("/docs")).toBe(await policyOf("/"));
    expect(await policyOf("/favicon.svg")).toContain("; connect-src 'self';");
  });

  it("renews a token before it expires, without disturbing the page", async () => {
    const page = await signIn("supporter");
    await untilLive(page);
    await page.evaluate('document.querySelector(".page").dataset.mark = "kept"');
    // The second renewal needs the refresh token of the first.
    for (let count = 0; count < 2; count++) {
      const before = await storedToken(page);
      await passMostOfAnHour(page);
      await untilReplaced(page, before);
    }
    await ok(ROOT, `${dashboard.picoUrl}/orders`, { method: "POST", body: "after two renewals" });
    await page.getByText("after two renewals").first().waitFor();
    expect(await page.locator(".page").getAttribute("data-mark")).toBe("kept");
  });

  it("renews a token that has expired, also after a reload, with one request for all that got 401", async () => {
    const page = await signIn("supporter");
    await untilLive(page);
    const countBefore = provider.requests.length;
    await reloadWithExpiredToken(page);
    await untilLive(page);
    expect(provider.requests.slice(countBefore).filter((path) => path === "/token")).toHaveLength(1);
  });

  it("a reload during a renewal keeps the user signed in", async () => {
    const page = await signIn("supporter");
    await untilLive(page);
    const before = await storedToken(page);
    const spent = Promise.withResolvers<{ status: number }>();
    // The provider spends the refresh token, and its response never reaches the page.
    await page.route(
      `${provider.issuer}/token`,
      (route) => {
        spent.resolve(fetch(route.request().url(), { method: "POST", body: new URLSearchParams(route.request().postData() ?? "") }));
      },
      { times: 1 },
    );
    await passMostOfAnHour(page);
    expect((await spent.promise).status).toBe(200);
    // The page first asks whether the provider is up.
    dashboard.expectFailures(/status of 40\d.*\/token$/);
    await page.reload();
    await eventually("a new token", async () => ![before, null].includes(await storedToken(page).catch(() => null)), TEST_MS_MAX);
    await untilLive(page);
    expect(page.url()).toBe(`${dashboard.adminUrl}/${LIVE_VIEW}`);
    await reloadWithExpiredToken(page);
    await untilLive(page);
  });

  it("a reload after a failed renewal stays on the dashboard while the provider is down", async () => {
    const page = await signIn("supporter");
    await untilLive(page);
    dashboard.expectFailures(/net::ERR_FAILED.*\/token$/);
    await page.route(`${provider.issuer}/**`, (route) => route.abort());
    await Promise.all([page.waitForEvent("requestfailed", (request) => request.url().endsWith("/token")), passMostOfAnHour(page)]);
    await Promise.all([page.waitForEvent("requestfailed", (request) => request.url().startsWith(provider.issuer)), page.reload()]);
    await untilLive(page);
  });

  it("a draft outlasts its user's token, but does not reach the next user", async () => {
    provider.givesRefreshTokens = false;
    const page = await signIn("supporter");
    await page.getByRole("link", { name: "Append", exact: true }).click();
    const body = page.locator("textarea").first();
    await body.fill("not sent yet");
    await reloadWithExpiredToken(page);
    await press(page, "Sign in");
    expect(await body.inputValue()).toBe("not sent yet");
    await reloadWithExpiredToken(page);
    await pasteToken(page);
    expect(await body.inputValue()).toBe("");
  });

  it("the API's page renews the token, follows the role, appends a text and logs out", async () => {
    const page = await signIn("supporter");
    await untilLive(page);
    await page.getByRole("link", { name: "API", exact: true }).click();
    const open = async (operationId: string) => {
      const block = page.locator(`[id$="-${operationId}"]`);
      await block.locator(".opblock-summary-control").click();
      return block;
    };
    const issue = await open("postAdminTokens");
    await issue.getByText(/^Not permitted: .*issue_token/).waitFor();
    expect(await issue.getByRole("button", { name: "Try it out" }).count()).toBe(0);
    expect(await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Tokens" }).count()).toBe(0);

    const expired = await provider.sign({ sub: "supporter", groups: ["support"], iat: 1000, exp: 2000 });
    await page.evaluate(`import("/app/auth/session.js").then(({ session }) => void (session.token = "${expired}"))`);
    const append = await open("postPicoName");
    await append.getByRole("button", { name: "Try it out" }).click();
    await append.locator('[data-param-name="name"] input').fill("/orders");
    await append.locator("textarea.body-param__text").fill("typed on the page");
    await append.getByRole("button", { name: "Execute" }).click();
    expect((await append.locator(".live-responses-table tr.response td.response-col_status").textContent())?.trim()).toBe("200");
    const read = await fetch(`${dashboard.picoUrl}/orders?last=1`, { headers: { authorization: `Bearer ${ROOT}` } });
    expect(await read.text()).toContain("typed on the page");

    await Promise.all([page.waitForResponse("**/token/revocation"), press(page, "Log out")]);
    await page.locator(".btn.authorize.unlocked").waitFor();
    expect([await storedToken(page), await page.locator(".live-responses-table").count()]).toEqual([null, 0]);
  });

  it("says so if a renewal fails, and one click leads back to the page", async () => {
    const page = await signIn("supporter");
    await untilLive(page);
    dashboard.expectFailures(/net::ERR_FAILED.*\/token$/);
    await page.route(`${provider.issuer}/token`, (route) => route.abort());
    await reloadWithExpiredToken(page);
    await untilAlert(page, `the sign-in could not be renewed. The provider did not respond at ${provider.issuer}/token.`);
    await page.unrouteAll();
    await press(page, "Sign in");
    await untilLive(page);
  });

  it("without a refresh token, the user is logged out when the token expires", async () => {
    provider.givesRefreshTokens = false;
    const page = await signIn("supporter");
    await untilLive(page);
    await reloadWithExpiredToken(page);
    await untilAlert(page, /You were logged out: .*expired/);
  });

  it("after a logout, the provider asks again, in any tab", async () => {
    const context = await dashboard.newContext();
    const page = await signIn("supporter", { context });
    await press(page, "Log out");
    await page.reload();
    await page.getByRole("button", { name: "Sign in" }).waitFor();
    expect(await page.evaluate<number>("sessionStorage.length")).toBe(0);
    await untilLive(await signIn("supporter", { context }));
    // Now the provider's session is enough again.
    await press(page, "Sign in");
    await untilLive(page);
  });

  it("a logout revokes the refresh token", async () => {
    const issued = Promise.withResolvers<Response>();
    const context = await dashboard.newContext();
    context.on("response", (response) => response.url().endsWith("/token") && issued.resolve(response));
    const page = await signIn("supporter", { context });
    await untilLive(page);
    await Promise.all([page.waitForResponse("**/token/revocation"), press(page, "Log out")]);
    expect(await refreshWith(await issued.promise)).toMatchObject({ error: "invalid_grant" });
  });

  it("a logout says if the provider has not revoked the refresh token", async () => {
    const page = await signIn("supporter");
    await untilLive(page);
    dashboard.expectFailures(/status of 400/);
    await page.route("**/token/revocation", (route) =>
      route.fulfill({ status: 400, headers: ANY_ORIGIN, json: { error: "invalid_client" } }),
    );
    await press(page, "Log out");
    await page.getByText(/has not revoked your sign-in.*invalid_client/).waitFor();
    expect(await storedToken(page)).toBeNull();
  });

  it("a renewal that ends after a logout does not log in again", async () => {
    const page = await signIn("supporter");
    await untilLive(page);
    const held = Promise.withResolvers<() => Promise<void>>();
    await page.route(`${provider.issuer}/token`, (route) => held.resolve(() => route.continue()));
    // The provider does not hear of the logout, so that the renewal succeeds.
    await page.route("**/token/revocation", (route) => route.fulfill({ headers: ANY_ORIGIN }));
    await passMostOfAnHour(page);
    const release = await held.promise;
    await press(page, "Log out");
    await Promise.all([page.waitForEvent("requestfinished", (request) => request.url().endsWith("/token")), release()]);
    await page.waitForResponse("**/ready");
    expect(await storedToken(page)).toBeNull();
  });

  it("tells a user without a role, who can then sign in as another", async () => {
    const page = await signIn("visitor");
    await untilAlert(page, /You have signed in, but have no access to this dashboard: .*groups/);
    expect(await storedToken(page)).toBeNull();
    await press(page, "Sign in");
    await answerProvider(page, "supporter");
    await untilLive(page);
  });

  it("explains an opaque token and a denied consent, and still takes a pasted token", async () => {
    provider.accessTokenFormat = "opaque";
    await untilAlert(await signIn("supporter"), /opaque access token.*audience "picomq"/);
    const page = await signIn("supporter", { choice: "Deny" });
    await untilAlert(page, "The sign-in was cancelled, or the provider denied it: The user declined (access_denied).");
    expect(page.url()).toBe(`${dashboard.adminUrl}/${LIVE_VIEW}`);
    await pasteToken(page);
    await untilLive(page);
  });

  test.each([
    ["another state", { state: "other", error: "access_denied", error_description: HOSTILE }, "was not started in this tab"],
    ["another issuer", { iss: "http://127.0.0.1:1" }, 'unexpected "iss"'],
    ["no issuer", { iss: "" }, '"iss" (issuer) missing'],
  ])(
    "a response with %s is refused before its code is sent anywhere",
    async (_, changed, message) => {
      const page = await dashboard.open("");
      const [request] = await Promise.all([page.waitForRequest(`${provider.issuer}/auth?*`), press(page, "Sign in")]);
      await page.getByLabel("User").waitFor();
      const state = new URL(request.url()).searchParams.get("state") ?? "";
      const countBefore = provider.requests.length;
      await page.goto(`${dashboard.adminUrl}/?${new URLSearchParams({ code: "1", state, iss: provider.issuer, ...changed })}`);
      await untilAlert(page, message);
      expect(page.url()).toBe(`${dashboard.adminUrl}/`);
      expect(provider.requests.slice(countBefore)).not.toContain("/token");
      expect(await page.content()).not.toContain("onerror");
    },
    TEST_MS_MAX,
  );

  it("a link with a code does not log a user out", async () => {
    const page = await signIn("supporter");
    await untilLive(page);
    await page.goto(`${dashboard.adminUrl}/?code=1&state=other`);
    await page.getByRole("button", { name: "Log out" }).waitFor();
    expect(page.url()).toBe(`${dashboard.adminUrl}/`);
  });

  it("explains that a page without cryptography needs HTTPS", async () => {
    const context = await dashboard.newContext();
    // Browsers trust loopback, so the test removes what a page on plain HTTP lacks.
    await context.addInitScript("delete Crypto.prototype.subtle");
    const page = await dashboard.open("", context);
    await untilAlert(page, "Signing in needs HTTPS");
    await pasteToken(page);
  });

  it("renews without the scope if the provider rejects that", async () => {
    const page = await signIn("supporter");
    await untilLive(page);
    dashboard.expectFailures(/status of 400/);
    const scopes: (string | null)[] = [];
    await page.route(`${provider.issuer}/token`, (route) => {
      const scope = new URLSearchParams(route.request().postData() ?? "").get("scope");
      scopes.push(scope);
      return scope === null ? route.continue() : route.fulfill({ status: 400, headers: ANY_ORIGIN, json: { error: "invalid_scope" } });
    });
    await reloadWithExpiredToken(page);
    await untilLive(page);
    expect(scopes).toEqual(["openid", null]);
  });

  it("names the resource and the scope, and asks for consent only if a provider gives no refresh token without it", async () => {
    await using strict = await TestProvider.start({ hasDefaultRules: true });
    strict.accessTokenSeconds = 3600;
    strict.users.set("q7Zr", { groups: ["support"], name: HOSTILE });
    await using other = await startDashboard(strict, ["--oidc-scope", "openid offline_access", "--oidc-resource", RESOURCE]);
    await ok(ROOT, `${other.adminUrl}/admin/tokens`, { method: "POST", body: { id: "oidc/support", scope: SUPPORT } });
    const page = await other.open("#/streams");
    const prompts: (string | null)[] = [];
    page.on("request", (request) => {
      const { pathname, searchParams } = new URL(request.url());
      if (pathname === "/auth") prompts.push(searchParams.get("prompt"));
    });
    await press(page, "Sign in");
    await Promise.all([page.waitForRequest(/prompt=consent/), answerProvider(page, "q7Zr")]);
    await answerProvider(page, "q7Zr");
    await page.getByRole("button", { name: `Signed in as ${HOSTILE}` }).waitFor();
    expect(prompts).toEqual([null, "consent"]);
    expect(page.url()).toBe(`${other.adminUrl}/#/streams`);

    const before = await storedToken(page);
    const [refresh] = await Promise.all([page.waitForRequest(`${strict.issuer}/token`), passMostOfAnHour(page)]);
    expect(refresh.postDataJSON()).toMatchObject({ grant_type: "refresh_token", resource: RESOURCE, scope: "openid offline_access" });
    await untilReplaced(page, before);
    expect(await ok(await storedToken(page), `${other.adminUrl}/admin/identity`)).toMatchObject({ subject: "q7Zr" });
  });

  const refusals = {
    declines: (page: Page) => answerProvider(page, "q7Zr", "Deny"),
    async leaves(page: Page, dashboardUrl: string) {
      await page.getByLabel("User").waitFor();
      await page.goto(dashboardUrl);
    },
  };
  for (const [how, refuse] of Object.entries(refusals)) {
    it(`a user who ${how} that consent is signed in all the same, and is not asked again`, async () => {
      await using strict = await TestProvider.start({ hasDefaultRules: true });
      strict.accessTokenSeconds = 3600;
      strict.users.set("q7Zr", { groups: ["support"], name: "Support" });
      await using other = await startDashboard(strict, ["--oidc-scope", "openid offline_access", "--oidc-resource", RESOURCE]);
      await ok(ROOT, `${other.adminUrl}/admin/tokens`, { method: "POST", body: { id: "oidc/support", scope: SUPPORT } });
      const page = await other.open("#/streams");
      await press(page, "Sign in");
      await Promise.all([page.waitForRequest(/prompt=consent/), answerProvider(page, "q7Zr")]);
      await refuse(page, other.adminUrl);
      await page.getByRole("button", { name: "Signed in as Support" }).waitFor();

      await press(page, "Log out");
      expect(await page.evaluate("JSON.stringify(sessionStorage)")).not.toContain("eyJ");
      await press(page, "Sign in");
      await answerProvider(page, "q7Zr");
      await page.getByRole("button", { name: "Signed in as Support" }).waitFor();
    });
  }

  it("a token that is too large for a request gets that cause", async () => {
    const page = await dashboard.open("");
    await page.getByLabel("Token", { exact: true }).fill("t".repeat(65_520));
    await press(page, "Log in");
    await untilAlert(page, /65520 bytes.*fewer roles/);
  });

  it("a user's name cannot reverse their subject in the recent acts", async () => {
    await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id: "oidc/cleaner", scope: CLEANER } });
    const token = await provider.sign({ sub: "ecila", name: "bob\u202e", groups: ["cleaner"] });
    for (const method of ["PUT", "DELETE"]) await ok(token, `${dashboard.picoUrl}/reversed`, { method });
    const page = await dashboard.open("");
    await pasteToken(page);
    await page.getByText("oidc/cleaner for bob\ufffd (ecila)").waitFor();
  });

  it("a provider that hangs holds up neither the page nor a pasted token", async () => {
    await using hanging = await TestProvider.start();
    hanging.isHanging = true;
    await using other = await startDashboard(hanging);
    const page = await other.open("");
    await untilAlert(page, `The provider at ${hanging.issuer} is down`);
    await pasteToken(page);
  });
});
