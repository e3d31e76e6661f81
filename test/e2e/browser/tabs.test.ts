/** All tabs of a browser share six connections to the node. Every tab must load and stay live, and hidden tabs send no requests. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { eventually } from "../../support/eventually.ts";
import { Dashboard, untilInPage } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { append, createStream } from "./streams.ts";

const TABS = 8;

describeInBrowser("tabs", () => {
  let dashboard: Dashboard;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    await createStream(dashboard.picoUrl, "/shared", { "content-type": "text/plain" });
  }, TEST_MS_MAX);

  // Tabs that a failed test left open would hold event streams, and fail the next test too.
  afterEach(() => dashboard.closePages(), TEST_MS_MAX);

  afterAll(async () => {
    await dashboard[Symbol.asyncDispose]();
    expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
  }, TEST_MS_MAX);

  /** Returns the number of event streams open on the node. */
  async function eventStreams(): Promise<number> {
    const response = await fetch(`${dashboard.adminUrl}/admin/activity`);
    return ((await response.json()) as { readers: { sse: number } }).readers.sse;
  }

  /** Simulates hiding or showing a tab. A headless browser treats every page as visible. */
  async function setHidden(page: Page, isHidden: boolean): Promise<void> {
    await page.evaluate(`
      Object.defineProperty(document, "hidden", { configurable: true, get: () => ${isHidden} });
      document.dispatchEvent(new Event("visibilitychange"));
    `);
  }

  test(
    "eight live tails all load and receive every record, with at most three event streams",
    async () => {
      // A headless browser would draw the animation of all eight tabs, in software, and leave little CPU time for loading the next.
      const context = await dashboard.newContext({ reducedMotion: "reduce" });
      const pages: Page[] = [];
      while (pages.length < TABS) pages.push(await dashboard.open("#/streams/shared?view=live", context));
      for (const page of pages) await page.getByText(/^Live/).first().waitFor();
      for (let index = 0; index < 30; index++) await append(dashboard.picoUrl, "/shared", `record ${index}`);
      for (const page of pages) {
        await untilInPage(page, 'document.querySelectorAll(".record").length >= 30');
        expect(await page.locator(".record-preview").allTextContents()).toEqual(
          Array.from({ length: 30 }, (_, index) => `record ${29 - index}`),
        );
        expect(await page.locator("#status-pill").textContent()).toBe("Ready");
      }
      await eventually("3 event streams", async () => (await eventStreams()) === 3);
      // Connections are still available for another page.
      const ninth = await dashboard.open("", context);
      await ninth.getByText("This node is ready").waitFor();
      await context.close();
      await eventually("0 event streams", async () => (await eventStreams()) === 0);
    },
    TEST_MS_MAX,
  );

  test(
    "a hidden tab holds no connection, sends no requests, and resumes when shown",
    async () => {
      await createStream(dashboard.picoUrl, "/hidden", { "content-type": "text/plain" });
      for (let index = 0; index < 30; index++) await append(dashboard.picoUrl, "/hidden", `record ${index}`);
      const page = await dashboard.open("#/streams/hidden?view=live");
      await untilInPage(page, 'document.querySelectorAll(".record").length >= 20');
      const before = await page.locator(".record").count();
      await eventually("1 event streams", async () => (await eventStreams()) === 1);
      await setHidden(page, true);
      await page.getByText("Paused while hidden").waitFor();
      await eventually("0 event streams", async () => (await eventStreams()) === 0);
      const requested: string[] = [];
      page.on("request", (request) => requested.push(request.url()));
      for (let index = 30; index < 60; index++) await append(dashboard.picoUrl, "/hidden", `record ${index}`);
      // Wait for two polls by another page. A visible page would have sent a request in that time.
      const other = await dashboard.open("");
      const polls: string[] = [];
      other.on("request", (request) => polls.push(request.url()));
      await eventually("two polls", async () => polls.filter((url) => url.endsWith("/ready")).length > 1);
      expect(requested).toEqual([]);
      await setHidden(page, false);
      await untilInPage(page, `document.querySelectorAll(".record").length >= ${before + 30}`);
      const offsets = await page.locator(".record-offset").allTextContents();
      expect(offsets).toEqual(Array.from({ length: before + 30 }, (_, index) => String(59 - index)));
    },
    TEST_MS_MAX,
  );

  test(
    "a live tail keeps the last 400 of thousands of records, shows the newest unless the user scrolls, and filters",
    async () => {
      await createStream(dashboard.picoUrl, "/busy", { "content-type": "text/plain" });
      const page = await dashboard.open("#/streams/busy?view=live");
      await page.getByText("Live", { exact: true }).waitFor();
      const records = Array.from({ length: 2500 }, (_, index) => ({ body: `busy ${index}` }));
      for (let round = 0; round < 2; round++) {
        await append(dashboard.picoUrl, "/busy", JSON.stringify({ records }), { "content-type": "application/vnd.picomq.batch+json" });
      }
      await page.locator('[data-offset="4999"]').waitFor();
      expect(await page.locator(".record").count()).toBe(400);
      expect(await page.locator(".record-offset").last().textContent()).toBe("4600");
      await page.getByText("5,000 records since this view was opened").waitFor();
      const topOf = async (offset: number) => (await page.locator(`[data-offset="${offset}"]`).boundingBox())?.y ?? Number.NaN;
      const isInWindow = async (offset: number) => (await topOf(offset)) > 0 && (await topOf(offset)) < 700;
      expect(await isInWindow(4999)).toBe(true);

      await page.evaluate('document.querySelector(".live-scroller").scrollTop = 1000');
      const topBefore = await topOf(4965);
      await append(dashboard.picoUrl, "/busy", "one more");
      await page.getByText("5,001 records since").waitFor();
      expect(Math.abs((await topOf(4965)) - topBefore)).toBeLessThan(2);
      await page.getByRole("button", { name: "Show the newest" }).click();
      expect(await isInWindow(5000)).toBe(true);

      await page.getByLabel("Filter").fill("MORE");
      await page.keyboard.press("Enter");
      await page.locator('[data-offset="4999"]').waitFor({ state: "hidden" });
      for (const body of ["and more", "no match"]) await append(dashboard.picoUrl, "/busy", body);
      await page.getByText("5,003 records since").waitFor();
      await page.getByText("and more", { exact: true }).waitFor();
      expect(await page.locator(".record-preview:visible").allTextContents()).toEqual(["and more", "one more"]);
    },
    TEST_MS_MAX,
  );
});
