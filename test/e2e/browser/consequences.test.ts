/** A confirmation waits for the consequences that it loads, and says so if it cannot find them out. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { appendMany, createStream } from "./streams.ts";

const CHECKING = "Checking what this affects…";

const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).last();

/** Holds back the matching requests until the returned function is called. */
async function holdRequests(page: Page, pattern: RegExp): Promise<() => void> {
  // On a slow machine, they would time out first.
  await page.evaluate("void (AbortSignal.timeout = () => new AbortController().signal)");
  const { promise, resolve } = Promise.withResolvers<void>();
  await page.route(pattern, (route) => promise.then(() => route.fallback()));
  return resolve;
}

async function photograph(page: Page, name: string): Promise<void> {
  const directory = process.env.PICO_TEST_SCREENSHOTS;
  if (directory === undefined) return;
  for (const width of [1280, 390]) {
    await page.setViewportSize({ width, height: 844 });
    await page.screenshot({ path: join(directory, `${name}-${width}.png`), fullPage: name === "overview" });
  }
}

describeInBrowser("the consequences of an action", () => {
  let dashboard: Dashboard;

  async function send(method: string, path: string, body: object): Promise<void> {
    const request = { method, headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
    const response = await fetch(dashboard.picoUrl + path, request);
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`);
  }

  async function expectHeldUntil(release: () => void, page: Page, submitLabel: string): Promise<void> {
    expect([await page.getByText(CHECKING).last().isVisible(), await button(page, submitLabel).isDisabled()]).toEqual([true, true]);
    release();
    await page.getByRole("button", { name: submitLabel, disabled: false }).waitFor();
    expect(await page.getByText(CHECKING).last().isVisible()).toBe(false);
  }

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    dashboard.expectFailures(/status of 503/);
    for (const queue of ["another", "mail"]) await send("PUT", `/_sys/queues/${queue}`, { fair: true });
    await appendMany(dashboard.picoUrl, "/mail", 1, String);
    for (const name of ["/shop/orders", "/shop/refunds", "/shop/wakes"]) await createStream(dashboard.picoUrl, name);
    for (const stream of ["orders", "refunds"]) {
      await send("PUT", `/_sys/subscriptions/of-${stream}?root=/shop`, { type: "pull-wake", streams: [stream], wake_stream: "wakes" });
      await appendMany(dashboard.picoUrl, `/shop/${stream}`, 3, String);
    }
    await send("PUT", "/_groups/billing/offsets", { offsets: { "/shop/orders": { position: 2 } } });
  }, TEST_MS_MAX);
  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  test.each(["Delete", "Trim"])(
    "%s names the stream's own queue first, and waits for the other queues",
    async (action) => {
      const page = await dashboard.open("#/streams/mail");
      const release = await holdRequests(page, /\/queues\/another$/);
      await button(page, action).click();
      if (action === "Trim") await page.getByLabel("First offset to keep").fill("1");
      await page.getByLabel("Type the name").fill("/mail");
      await page.getByText("The queue mail has 1 unfinished job here").waitFor();
      await photograph(page, action);
      await expectHeldUntil(release, page, `${action} permanently`);
    },
    TEST_MS_MAX,
  );

  test(
    "a purge waits for the queues that may keep their dead letters in its source",
    async () => {
      const page = await dashboard.open("#/queues/mail?view=settings");
      const release = await holdRequests(page, /\/queues\/another$/);
      await button(page, "Purge").click();
      await page.getByLabel("Type the name").fill("mail");
      await expectHeldUntil(release, page, "Purge permanently");
    },
    TEST_MS_MAX,
  );

  test(
    "a delete names the subscription that is behind, and can be confirmed after a check has failed",
    async () => {
      const page = await dashboard.open("#/streams/shop/orders");
      await page.route(/\/_groups\?/, (route) => route.fulfill({ status: 503 }));
      await button(page, "Delete").click();
      await page.getByLabel("Type the name").fill("/shop/orders");
      await page.getByRole("button", { name: "Delete permanently", disabled: false }).waitFor();
      const text = await page.getByRole("dialog").textContent();
      expect(text).toContain("The subscription of-orders under /shop follows it, and its lag here is 3.");
      expect(text).toContain("Failed to check whether a group reads it");
      expect(text).not.toContain("of-refunds");
      await photograph(page, "subscription");
    },
    TEST_MS_MAX,
  );

  test(
    "a reset says why it cannot count while a stream's node is down, and counts once that is back",
    async () => {
      const page = await dashboard.open("#/groups/billing");
      let isDown = true;
      await page.route(/\/pico\/shop\/orders$/, (route) => (isDown ? route.fulfill({ status: 503 }) : route.fallback()));
      await button(page, "Reset").click();
      await page.getByText("The records cannot be counted now: the node that has the data is down or not ready").waitFor();
      await photograph(page, "reset");
      isDown = false;
      await page.getByText("The group will read 2 records again.").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "the overview keeps dead letters apart from successes, and shows a whole act on a phone",
    async () => {
      await send("POST", "/_sys/queues/another/pause-key", { key: "acme", forMs: 60_000 });
      const page = await dashboard.open("#/tokens", await dashboard.newContext({ viewport: { width: 390, height: 844 } }));
      // A real sample takes 15 s.
      const jobs = { queueCount: 2, sampledCount: 2, ready: 0, leased: 0, delayed: 0, dead: 1579, succeeded: 1003 };
      await page.route(/history\?kind=queue$/, (route) => route.fulfill({ json: { samples: [], growing: [], jobs, complete: true } }));
      await page.getByRole("link", { name: "Overview" }).click();
      await page.getByText("in 2 queues; 1,003 other jobs succeeded").waitFor();
      const row = page.getByRole("region", { name: "Recent acts" }).locator("tr", { hasText: "pause key" });
      await row.waitFor();
      await photograph(page, "overview");
      const boxes = await Promise.all((await row.locator("th, td").all()).map((cell) => cell.boundingBox()));
      expect(boxes.map((box) => box !== null && box.x + box.width <= 390)).toEqual(new Array(6).fill(true));
    },
    TEST_MS_MAX,
  );
});
