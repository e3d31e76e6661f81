/** The dashboard and a page on another origin, against a node that requires tokens. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import type { Page } from "playwright-core";
import type { ScopeInput } from "../../../src/domain/auth/scope.ts";
import { appendPayload, ok, ROOT, statusOf } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { Dashboard, HOSTILE, untilInPage } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const READER: ScopeInput = { streams: [{ prefix: "/chat/" }], groups: { stream: { read: true } }, audiences: ["admin", "pico"] };

describeInBrowser("auth", () => {
  let dashboard: Dashboard;
  let site: Bun.Server<undefined>;

  beforeAll(async () => {
    site = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response("", { headers: { "content-type": "text/html" } }) });
    dashboard = await Dashboard.start({ flags: ["--auth", "required", "--auth-bootstrap-token", ROOT, "--cors-origin", site.url.origin] });
    dashboard.expectFailures(/status of 40[13]/);
    for (const name of ["/chat/42", "/private"]) await ok(ROOT, dashboard.picoUrl + name, { method: "PUT", body: "first" });
  }, TEST_MS_MAX);

  afterAll(async () => {
    await dashboard[Symbol.asyncDispose]();
    await site.stop(true);
    expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
  }, TEST_MS_MAX);

  const issue = async (id: string, scope: ScopeInput): Promise<string> =>
    (await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id, scope } })).token;
  const revoke = (id: string) => ok(ROOT, `${dashboard.adminUrl}/admin/tokens/${id}`, { method: "DELETE" });
  const append = (body: string) => ok(ROOT, `${dashboard.picoUrl}/chat/42`, { method: "POST", body });
  const follow = (page: Page, name: string) => page.getByRole("link", { name, exact: true }).first().click();
  const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click();
  const storedToken = (page: Page) => page.evaluate<string | null>('sessionStorage.getItem("pico-admin-token")');

  async function logIn(page: Page, token: string): Promise<void> {
    await page.getByLabel("Token", { exact: true }).fill(token);
    await press(page, "Log in");
  }

  test(
    "logging in leads to the requested page, where reads and downloads work until the token is revoked",
    async () => {
      const token = await issue("reader", READER);
      await appendPayload({ pico: dashboard.picoUrl }, ROOT, "/chat/42", "a payload");
      const page = await dashboard.open("#/streams/chat/42?view=live");
      const urls: string[] = [];
      page.on("request", (request) => urls.push(request.url()));
      await logIn(page, `${token}x`);
      await page.getByRole("alert").getByText("401").waitFor();
      expect([await page.locator("#status-pill").textContent(), await storedToken(page)]).toEqual(["Locked", null]);
      await logIn(page, token);
      await page.getByText("Live", { exact: true }).waitFor();
      expect(await storedToken(page)).toBe(token);
      await page.reload();
      for (const [offset, content] of ["first", "a payload"].entries()) {
        const row = page.locator(`[data-offset="${offset}"]`);
        await row.locator("summary").click();
        const [download] = await Promise.all([page.waitForEvent("download"), row.getByRole("link", { name: "Download" }).click()]);
        expect(readFileSync(await download.path(), "utf8")).toBe(content);
        urls.push(download.url());
      }
      expect([...urls, await page.content()].filter((text) => text.includes(token))).toEqual([]);

      await revoke("reader");
      await page.getByText("You were logged out").waitFor();
      expect([await page.locator(".record").count(), await storedToken(page)]).toEqual([0, null]);
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "a narrow token sees a notice wherever it lacks a permission, and only its own streams",
    async () => {
      const page = await dashboard.open("");
      await logIn(page, await issue("narrow", { ...READER, groups: {}, ops: ["list", "head", "node_read"] }));
      const notice = (operation: string) => page.getByText(new RegExp(`^Not permitted: .* operation ${operation}`)).waitFor();
      await notice("cluster_read");
      await page.getByRole("row").filter({ hasText: "this node" }).waitFor();
      expect(await page.locator("#status-error").textContent()).toBe("");
      expect(await page.getByRole("link", { name: "Tokens" }).count()).toBe(0);
      await page.goto(`${dashboard.adminUrl}/#/tokens`);
      await notice("list_tokens");
      await follow(page, "Streams");
      await page.getByText("1 stream. Those that your token may not list are left out", { exact: true }).waitFor();
      await follow(page, "/chat/42");
      await notice("view");
      await follow(page, "Live tail");
      await notice("view");
      await follow(page, "Details");
      await notice("stream_inspect");
      await page.goto(`${dashboard.adminUrl}/#/streams/private`);
      await page.getByText('Not permitted: token "narrow" does not cover the stream "/private"').waitFor();

      await press(page, "Log out");
      expect(await storedToken(page)).toBeNull();
      await logIn(page, await issue("unlisted", { ...READER, groups: {}, ops: ["read", "head"] }));
      await follow(page, "Streams");
      await notice("list");
      await page.getByLabel("Stream name").fill("chat/42");
      await press(page, "Open");
      await page.locator(".record-preview").getByText("first").waitFor();
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "the tokens page gives some streams operations of their own, and names the token's groups",
    async () => {
      const page = await dashboard.open("#/tokens");
      await logIn(page, ROOT);
      await press(page, "Issue token");
      await page.getByLabel("Id", { exact: true }).fill("etl");
      await page.getByLabel("Streams", { exact: true }).fill("/chat/42");
      await page.getByLabel("Consumer groups").fill("etl-*");
      await press(page, "Add streams with other permissions");
      await page.getByLabel("Further streams").fill("/copies/*");
      await press(page, "Review");
      await page.getByText("Enter the further streams and their operations").waitFor();
      await page.getByRole("group", { name: "Operations on these streams" }).getByLabel("create").check();
      await press(page, "Review");
      await press(page, "Issue");
      const token = await page.locator(".secret .command").textContent();
      const statusesOf = (method: string) =>
        Promise.all(["/chat/42", "/copies/42"].map((name) => statusOf(token, dashboard.picoUrl + name, { method })));
      expect([await statusesOf("PUT"), await statusesOf("GET")]).toEqual([
        [403, 201],
        [200, 403],
      ]);
      const row = page.getByRole("row", { name: "etl" });
      for (const text of ["/copies/* (create)", "consumer groups: etl-*"]) await row.getByText(text).waitFor();
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "the tokens page issues a token, shows its secret once and revokes it",
    async () => {
      const id = `a/%2F?#${HOSTILE}`;
      const page = await dashboard.open("#/tokens");
      await logIn(page, ROOT);
      await press(page, "Issue token");
      await page.getByLabel("Id", { exact: true }).fill(id);
      await press(page, "Review");
      await page.getByText("Enter the streams that the token may use").waitFor();
      await page.getByLabel("Streams", { exact: true }).fill(`chat/*\n/${HOSTILE}`);
      await page.getByLabel("Expires").selectOption("In 1 hour");
      await page.locator("summary", { hasText: "Limits" }).click();
      await page.getByLabel("Appends, in KiB/s").fill("many");
      await press(page, "Review");
      await page.getByText("must be a number").waitFor();
      await page.getByLabel("Appends, in KiB/s").fill("64");
      await press(page, "Review");
      await press(page, "Issue");
      const token = await page.locator(".secret .command").textContent();
      const statusesOf = (...names: string[]) => Promise.all(names.map((name) => statusOf(token, dashboard.picoUrl + name)));
      expect(await statusesOf("/chat/42", "/private")).toEqual([200, 403]);
      const cells = page.getByRole("row", { name: id }).getByRole("cell");
      await cells.first().waitFor();
      const expected = ["Read streams", `/chat/*/${HOSTILE}`, "Pico, Durable Streams", expect.stringMatching(/^appends 64.*KiB\/s$/)];
      await page.evaluate("document.dispatchEvent(new Event('visibilitychange'))");
      await cells.getByText("1 request").waitFor();
      const texts = await cells.allTextContents();
      expect([texts.slice(0, 4), texts[5]]).toEqual([expected, expect.stringMatching(/\d\d:\d\d/)]);
      await page.setViewportSize({ width: 360, height: 740 });
      expect(await page.evaluate<number>("document.documentElement.scrollWidth")).toBe(360);
      await press(page, "Done");
      expect(await page.content()).not.toContain(token ?? "");
      await press(page, `Revoke ${id}`);
      await page.getByLabel("Type the name").fill(id);
      expect(await dashboard.hasRun(page)).toBe(false);
      await press(page, "Revoke");
      await cells.first().waitFor({ state: "detached" });
      expect(await statusesOf("/chat/42")).toEqual([401]);
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "a page on another origin follows a stream with EventSource and a signed token, until the signer is revoked",
    async () => {
      const backend = await issue("backend", READER);
      const { token } = await ok(backend, `${dashboard.picoUrl}/_sys/sign`, { method: "POST", body: { streams: ["/chat/42"] } });
      const page = await (await dashboard.newContext()).newPage();
      const statuses: number[] = [];
      page.on("response", (response) => response.url().includes("/chat/42") && statuses.push(response.status()));
      await page.goto(site.url.href);
      await page.evaluate(`
        var received = [], errors = 0;
        var [source, outside] = ["/chat/42", "/private"].map((name) => new EventSource("${dashboard.picoUrl}" + name + "?seq=now&live=sse&access_token=${token}"));
        source.addEventListener("data", ({ data }) => received.push(...JSON.parse(data).map(({ body }) => body)));
        source.addEventListener("error", () => errors++);`);
      await untilInPage(page, "source.readyState === EventSource.OPEN && outside.readyState === EventSource.CLOSED");
      await append("before");
      await untilInPage(page, "received.length === 1");
      await revoke("backend");
      await untilInPage(page, "errors > 0");
      await append("after");
      await untilInPage(page, "source.readyState === EventSource.CLOSED");
      expect(await page.evaluate<string[]>("received")).toEqual(["before"]);
      await eventually("the reconnect gets 401", async () => statuses.at(-1) === 401);
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "a token with an automatic prefix finds its finished jobs, and one with few rights is told what it lacks",
    async () => {
      const url = `${dashboard.picoUrl}/_sys/queues/%2Facme%2Fmail`;
      await ok(ROOT, url, { method: "PUT", body: { source: "/acme/mail", finishedJobs: "/acme/ends" } });
      const { ref } = await ok(ROOT, `${url}/messages`, { method: "POST", body: { body: "welcome" } });
      await ok(ROOT, `${url}/messages/${ref}`, { method: "DELETE" });
      const hasEnd = async () => (await ok(ROOT, `${dashboard.picoUrl}/acme/ends`)).length === 1;
      await eventually("the end is stored", hasEnd);
      const page = await dashboard.open(`#/queues/mail?job=${ref}`);
      await logIn(page, await issue("tenant", { ...READER, streams: [{ prefix: "/acme/" }], autoPrefixStreams: true }));
      await page.getByRole("button", { name: "Send again", disabled: true }).press("Enter");
      await page.getByText(/Not permitted: .*append/).waitFor();
      expect(await page.getByRole("dialog").count()).toBe(0);

      await press(page, "Log out");
      await page.goto(`${dashboard.adminUrl}/#/queues/%2Facme%2Fmail?tab=finished`);
      await logIn(page, await issue("support", { ...READER, streams: [{ prefix: "/acme/mail" }] }));
      await page.getByText("it needs the operation view on /acme/ends").waitFor();
      await page.locator(".job", { hasText: "cancelled" }).locator(`a[href$="${ref}"]`).click();
      await page.getByRole("heading", { name: "Job #0" }).waitFor();
      await page.getByText("it needs the operation view on /acme/ends").waitFor();
      await page.close();
    },
    TEST_MS_MAX,
  );
});
