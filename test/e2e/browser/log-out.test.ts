/** Logging out in a browser that keeps the earlier pages of a tab alive, in its back/forward cache. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Browser, Page } from "playwright-core";
import { ALL, ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { TestProvider } from "../../support/oidc-provider.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const SUPPORT = { streams: [{ prefix: "" }], groups: { stream: ALL, admin: { read: true } }, audiences: ["admin"] };
const WAIT_MS_MAX = 90_000;
const COUNT_RESTORED_PAGES = `addEventListener("pageshow", ({ persisted }) => {
  if (persisted) localStorage.restoredCount = Number(localStorage.restoredCount ?? 0) + 1;
})`;
const SESSION = '(await import("/app/auth/session.js")).session';

const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click();
const follow = (page: Page, name: string) => page.getByRole("link", { name, exact: true }).first().click();

/** Playwright's own waits lose track of a page that comes back from the cache. */
function untilTrue(page: Page, condition: string): Promise<unknown> {
  return eventually(condition, () => page.evaluate<boolean>(`(async () => ${condition})()`).catch(() => false), WAIT_MS_MAX);
}

const untilExplorer = (page: Page, lock: "locked" | "unlocked") =>
  untilTrue(page, `document.querySelector(".btn.authorize.${lock}") !== null`);
const untilLoginForm = (page: Page) => untilTrue(page, 'document.querySelector("input[type=password]") !== null');
const untilLoggedIn = (page: Page) => untilTrue(page, 'document.getElementById("log-out")?.hidden === false');

/** Goes through the tab's history, to a page that the browser has kept. */
async function restore(page: Page, steps: number): Promise<void> {
  const before = await page.evaluate<number>("Number(localStorage.restoredCount ?? 0)");
  await page.evaluate(`void setTimeout(() => history.go(${steps}))`);
  await untilTrue(page, `localStorage.restoredCount > ${before}`);
}

describeInBrowser("the back/forward cache", () => {
  let provider: TestProvider;
  let dashboard: Dashboard;
  let browser: Browser;

  beforeAll(async () => {
    provider = await TestProvider.start();
    provider.users.set("supporter", { groups: ["support"] });
    const flags = ["--auth", "required", "--auth-bootstrap-token", ROOT, ...provider.flags, "--oidc-client-id", provider.clientId];
    dashboard = await Dashboard.start({ flags });
    provider.allowRedirectTo(`${dashboard.adminUrl}/`);
    await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id: "oidc/support", scope: SUPPORT } });
    browser = dashboard.browser;
  }, TEST_MS_MAX);

  afterEach(async () => {
    for (const context of browser.contexts()) await context.close();
  });

  afterAll(async () => {
    await using _ = provider;
    await dashboard[Symbol.asyncDispose]();
  }, TEST_MS_MAX);

  /** Leaves the dashboard, the API explorer and the dashboard again in the tab's history. */
  async function logInAndBrowse(way: "a token" | "a provider"): Promise<Page> {
    const page = await browser.newPage();
    page.setDefaultTimeout(WAIT_MS_MAX);
    await page.addInitScript(COUNT_RESTORED_PAGES);
    await page.goto(dashboard.adminUrl);
    if (way === "a token") {
      await page.getByLabel("Token", { exact: true }).fill(ROOT);
      await press(page, "Log in");
    } else {
      await press(page, "Sign in");
      await page.getByLabel("User").fill("supporter");
      await press(page, "Allow");
    }
    await untilLoggedIn(page);
    await follow(page, "API");
    await untilExplorer(page, "locked");
    await follow(page, "Queues");
    await untilLoggedIn(page);
    return page;
  }

  test.each(["a token", "a provider"] as const)(
    "after a logout, Back does not return to a session that began with %s",
    async (way) => {
      const page = await logInAndBrowse(way);
      await press(page, "Log out");
      await untilLoginForm(page);
      await restore(page, -1);
      await untilExplorer(page, "unlocked");
      await restore(page, -1);
      await untilLoginForm(page);
      // A refresh token would yield a new access token.
      expect(await page.evaluate(`(async () => ${SESSION}.replacementFor(null))()`)).toBeNull();
      expect(await page.evaluate<number>("sessionStorage.length")).toBe(0);
    },
    TEST_MS_MAX,
  );

  test(
    "without a logout, Back keeps the session, with the tokens that a later page has renewed",
    async () => {
      const page = await logInAndBrowse("a provider");
      const renew = () => page.evaluate<string | null>(`(async () => ${SESSION}.replacementFor(${SESSION}.token))()`);
      const renewed = await renew();
      expect(renewed).toBeString();
      await restore(page, -2);
      await untilTrue(page, `${SESSION}.token === "${renewed}"`);
      await untilLoggedIn(page);
      expect([null, renewed]).not.toContain(await renew());
    },
    TEST_MS_MAX,
  );
});
