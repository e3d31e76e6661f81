/** The filter above the list of queues. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { Dashboard, HOSTILE } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const TENANTS = Array.from({ length: 2000 }, (_, index) => `crm/tenant-${String(index).padStart(4, "0")}`);
const OTHERS = ["billing/Initech", "crm/initech", "initech", "old-crm/acme"];

describeInBrowser("the filter of queues", () => {
  let dashboard: Dashboard;

  beforeAll(async () => {
    dashboard = await Dashboard.start({ flags: ["--auth", "required", "--auth-bootstrap-token", ROOT] });
    dashboard.expectFailures(/status of 40[13]/);
    const create = (name: string) => ok(ROOT, `${dashboard.picoUrl}/_sys/queues/${encodeURIComponent(name)}`, { method: "PUT", body: {} });
    const names = [...TENANTS, ...OTHERS];
    for (let at = 0; at < names.length; at += 100) await Promise.all(names.slice(at, at + 100).map(create));
  }, TEST_MS_MAX);

  afterAll(async () => {
    await dashboard[Symbol.asyncDispose]();
    expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
  }, TEST_MS_MAX);

  async function open(fragment: string, token = ROOT): Promise<Page> {
    const page = await dashboard.open(fragment);
    await page.getByLabel("Token", { exact: true }).fill(token);
    await page.getByRole("button", { name: "Log in", exact: true }).click();
    return page;
  }

  async function namesAt(page: Page, status: string): Promise<string[]> {
    await page.getByText(status, { exact: true }).waitFor();
    return page.locator("tbody .stream-name").allTextContents();
  }

  const filter = (page: Page, text: string) => page.getByLabel("Names that contain").fill(text);

  test(
    "matches any part of a name in either case, and pages through the matches",
    async () => {
      const page = await open("#/queues");
      await filter(page, "initech");
      expect(await namesAt(page, "Queues: 3")).toEqual(["billing/Initech", "crm/initech", "initech"]);

      await filter(page, " crm/initech ");
      expect(await namesAt(page, "Queues: 1")).toEqual(["crm/initech"]);

      const matches = TENANTS.filter((name) => name.includes("19"));
      await filter(page, "19");
      expect(await namesAt(page, "Queues: 100 on this page")).toEqual(matches.slice(0, 100));
      await page.getByRole("button", { name: "Next" }).click();
      const lastStatus = `Queues: ${matches.length - 100} on this page`;
      expect(await namesAt(page, lastStatus)).toEqual(matches.slice(100));
      await page.reload();
      expect(await namesAt(page, lastStatus)).toEqual(matches.slice(100));

      await filter(page, HOSTILE);
      await page.getByRole("heading", { name: `No queue's name contains ${HOSTILE}` }).waitFor();
      expect(await dashboard.hasRun(page)).toBe(false);
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "a link with a prefix lists the names that begin with it, until the user types",
    async () => {
      const page = await open("#/queues?prefix=init");
      expect(await namesAt(page, "Queues that begin with init: 1")).toEqual(["initech"]);
      await filter(page, "inite");
      expect(await namesAt(page, "Queues: 3")).toContain("crm/initech");
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "a token that is narrowed to a prefix finds only its own queues",
    async () => {
      const scope = { streams: [{ prefix: "/crm/" }], groups: { stream: { read: true } }, audiences: ["admin", "pico"] };
      const { token } = await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id: "crm", scope } });
      const page = await open("#/queues", token);
      await filter(page, "initech");
      expect(await namesAt(page, "Queues: 1")).toEqual(["crm/initech"]);
      await page.close();
    },
    TEST_MS_MAX,
  );
});
