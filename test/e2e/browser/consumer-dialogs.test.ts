/** What the pages of groups and subscriptions say before an action, and how they read what is typed. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { appendMany, createStream } from "./streams.ts";

describeInBrowser("the dialogs of groups and subscriptions", () => {
  let dashboard: Dashboard;

  async function commit(position: number): Promise<void> {
    const body = JSON.stringify({ offsets: { "/orders": { position } } });
    const request = { method: "PUT", headers: { "content-type": "application/json" }, body };
    expect((await fetch(`${dashboard.picoUrl}/_groups/billing/offsets`, request)).ok).toBe(true);
  }

  beforeAll(async () => {
    dashboard = await Dashboard.start({ flags: ["--webhook-allow", "127.0.0.1"] });
    await createStream(dashboard.picoUrl, "/orders");
    await appendMany(dashboard.picoUrl, "/orders", 1500, String);
    await commit(200);
  }, TEST_MS_MAX);
  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  test(
    "a reset counts the records that it skips or repeats, and asks again if the group has moved",
    async () => {
      const page = await dashboard.open("#/groups", await dashboard.newContext({ viewport: { width: 390, height: 844 } }));
      await page.getByLabel("Names that begin with").fill("bill ");
      await page.getByText("Groups that begin with bill: 1").waitFor();
      await page.getByRole("link", { name: "billing" }).click();
      const lag = page.locator(".unit-table [data-label=Lag]");
      const box = await lag.getByText("1,300").boundingBox();
      expect((box?.x ?? 390) + (box?.width ?? 0)).toBeLessThan(390);

      await page.getByRole("button", { name: "Reset /orders" }).click();
      const dialog = page.getByRole("dialog");
      await dialog.getByLabel("Next offset to read").fill("1,000");
      await dialog.getByText("The group will skip 800 records that it has not read.").waitFor();
      await dialog.getByText("Start", { exact: true }).click();
      await dialog.getByText("The group will read 200 records again.").waitFor();
      await dialog.getByText("Time", { exact: true }).click();
      await dialog.getByLabel("From time").fill("2999-01-01T00:00");
      await dialog.getByText("The group will skip 1,300 records that it has not read. That time is in the future").waitFor();
      await commit(100);
      await dialog.getByLabel("Type the name").fill("billing");
      await dialog.getByRole("button", { name: "Reset" }).click();
      await dialog.getByText("The group has moved").waitFor();
      await dialog.getByText("The group will skip 1,400 records").waitFor();
      await dialog.getByRole("button", { name: "Reset" }).click();
      await lag.getByText("0", { exact: true }).waitFor();

      await page.getByRole("button", { name: "Delete" }).click();
      await dialog.getByText(/deletes the group and its 1 committed offset.* The records stay/).waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a subscription is created without stray spaces, saves no unchanged webhook, and says what its delete removes",
    async () => {
      const page = await dashboard.open("#/subscriptions");
      const dialog = page.getByRole("dialog");
      await page.getByRole("button", { name: "Create subscription" }).click();
      await dialog.getByLabel("Id", { exact: true }).fill("indexer ");
      await dialog.getByLabel("Streams", { exact: true }).fill("/orders, /refunds ");
      await dialog.getByLabel("Webhook URL").fill(`${dashboard.adminUrl}/health`);
      await dialog.getByRole("button", { name: "Create" }).click();
      await page.waitForURL(/#\/subscriptions\/indexer$/);
      await page.getByRole("link", { name: "/orders", exact: true }).waitFor();

      await page.getByRole("button", { name: "Change webhook" }).click();
      expect(await dialog.getByRole("button", { name: "Save" }).isDisabled()).toBe(true);
      await dialog.getByRole("button", { name: "Cancel" }).click();
      await page.getByRole("button", { name: "Delete" }).click();
      await dialog.getByText(/deletes the subscription and its place in \d streams?\..* The records stay/).waitFor();
    },
    TEST_MS_MAX,
  );
});
