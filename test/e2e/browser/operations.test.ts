/** What an operator does in the dashboard: resetting groups, changing settings, sorting, filtering and managing subscriptions. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { mapConcurrently } from "../../../src/lib/async/map-concurrently.ts";
import { SETTINGS } from "../../../src/wire/stream-settings.ts";
import { eventually } from "../../support/eventually.ts";
import { Dashboard, HOSTILE, untilInPage } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { append, appendMany, createStream } from "./streams.ts";

describeInBrowser("operations", () => {
  let dashboard: Dashboard;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    dashboard.expectFailures(/status of 40[49] .*\/(_groups|subscriptions)/);
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);

  afterAll(async () => {
    await dashboard[Symbol.asyncDispose]();
    expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
  }, TEST_MS_MAX);

  async function send(method: string, path: string, body?: object) {
    const response = await fetch(dashboard.picoUrl + path, { method, body: JSON.stringify(body) });
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`);
    return response.status === 204 ? null : response.json();
  }

  async function submit(page: Page, label: string): Promise<void> {
    await page.getByRole("dialog").getByRole("button", { name: label }).click();
    await page.getByRole("dialog").waitFor({ state: "detached" });
  }

  async function checkPhoneWidth(page: Page): Promise<void> {
    await page.setViewportSize({ width: 360, height: 800 });
    await untilInPage(page, "document.documentElement.scrollWidth === 360");
    expect(await dashboard.hasRun(page)).toBe(false);
  }

  test(
    "a topic lists its groups and queues, and a group skips a record, is reset and is deleted",
    async () => {
      const group = `/_groups/${encodeURIComponent(HOSTILE)}`;
      await createStream(dashboard.picoUrl, "/jobs", { "pico-segments": "1..4" });
      await appendMany(dashboard.picoUrl, "/jobs", 5, String);
      await send("POST", "/_sys/topics/jobs", { split: 0 });
      await createStream(dashboard.picoUrl, "/idle");
      await send("PUT", "/_groups/other/offsets", { offsets: { "/idle": { position: 0 } } });
      await send("PUT", `${group}/offsets`, { offsets: { "/jobs?segment=0": { position: 2 } } });
      const { memberId } = await send("POST", `${group}/members`, { subscription: ["/jobs"], sessionTimeoutMs: TEST_MS_MAX });
      await send("PUT", "/_sys/queues/mail", { source: "/jobs" });
      await send("PUT", "/_sys/queues/other", { source: "/idle" });
      const position = async () => (await send("GET", `${group}/offsets`)).offsets["/jobs?segment=0"].position;

      const page = await dashboard.open("#/groups?sort=lag");
      await page.locator("tbody tr:last-child", { hasText: "stable" }).waitFor();
      expect((await page.locator("tbody tr:last-child td").allTextContents()).slice(0, 3)).toEqual(["stable", "1", "3"]);
      await page.goto(`${dashboard.adminUrl}/#/streams/jobs?view=consumers`);
      await page.getByRole("region", { name: "Groups" }).getByRole("link", { name: HOSTILE }).waitFor();
      await page.getByRole("region", { name: "Queues" }).getByRole("link", { name: "mail" }).waitFor();
      expect(await page.getByRole("link", { name: "other" }).count()).toBe(0);
      await page.getByRole("link", { name: HOSTILE }).click();

      await page.getByRole("button", { name: "Reset /jobs?segment=0" }).click();
      expect(await page.getByLabel("Next offset to read").inputValue()).toBe("3");
      await page.getByLabel("Type the name").fill(HOSTILE);
      await page.getByRole("dialog").getByRole("button", { name: "Reset" }).click();
      await page.getByText("The group still has members").waitFor();
      await send("DELETE", `${group}/members/${memberId}`);
      await page.getByLabel("Next offset to read").fill("6");
      await page.getByText("Offset 6 does not exist; enter one from 0 to 5").waitFor();
      await page.getByLabel("Next offset to read").fill("3");
      await submit(page, "Reset");
      expect(await position()).toBe(3);

      for (const [target, time, expected] of [
        ["End", null, 5],
        ["Time", "2020-01-01T00:00", 0],
        ["Time", "2999-01-01T00:00", 5],
        ["Start", null, 0],
      ] as const) {
        await page.getByRole("button", { name: "Reset", exact: true }).click();
        await page.getByRole("dialog").getByText(target, { exact: true }).click();
        if (time !== null) await page.getByLabel("From time").fill(time);
        await page.getByLabel("Type the name").fill(HOSTILE);
        await submit(page, "Reset");
        expect(await position()).toBe(expected);
      }
      await checkPhoneWidth(page);
      await page.getByRole("button", { name: "Delete" }).click();
      await page.getByLabel("Type the name").fill(HOSTILE);
      await submit(page, "Delete permanently");
      await page.getByText("Groups: 1").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "the forms offer the table's settings, and send only what was entered",
    async () => {
      const page = await dashboard.open("#/streams");
      await page.getByRole("button", { name: "Create stream" }).click();
      await page.getByLabel("Name", { exact: true }).fill("/tuned");
      await page.getByText("Elastic topic", { exact: true }).click();
      await page.getByText("More settings").click();
      await page.getByLabel("Retention", { exact: true }).fill("1.5");
      await page.getByLabel("Split records per second").fill("77");
      await submit(page, "Create");
      expect(await send("GET", "/_streams/tuned")).toMatchObject({ retentionMs: 129_600_000, splitRecordsPerSec: 77 });

      await page.getByRole("button", { name: "Settings" }).click();
      expect(await page.getByLabel("Retention", { exact: true }).inputValue()).toBe("36");
      // An elastic topic has every setting but the number of partitions.
      expect(await page.locator("dialog .field").count()).toBe(SETTINGS.length - 1);
      expect(await page.getByRole("button", { name: "Save" }).isDisabled()).toBe(true);
      await send("PATCH", "/_streams/tuned", { mergeAfterMs: 1234 });
      await page.getByLabel("Retention", { exact: true }).fill("");
      await page.getByLabel("Retention bytes", { exact: true }).fill("2");
      await page.getByLabel("Files", { exact: true }).selectOption("jsonl");
      await checkPhoneWidth(page);
      await page.getByRole("button", { name: "Save" }).click();
      await page.getByRole("button", { name: "Go back" }).click();
      expect(await send("GET", "/_streams/tuned")).toMatchObject({ retentionBytes: null });
      await page.getByRole("button", { name: "Save" }).click();
      await page.getByLabel("Type the name").fill("/tuned");
      await page.getByRole("button", { name: "Change the settings" }).click();
      await page.getByRole("dialog").first().waitFor({ state: "detached" });
      const expected = { retentionMs: null, retentionBytes: 2 ** 31, files: "jsonl", splitRecordsPerSec: 77, mergeAfterMs: 1234 };
      expect(await send("GET", "/_streams/tuned")).toMatchObject(expected);
    },
    TEST_MS_MAX,
  );

  test(
    "the list sorts by size, and records have headers, fold, and are filtered by a field",
    async () => {
      for (const [name, count] of [
        ["a", 1],
        ["b", 30],
        ["c", 10],
      ] as const) {
        await createStream(dashboard.picoUrl, `/sized/${name}`);
        await appendMany(dashboard.picoUrl, `/sized/${name}`, count, (n) => JSON.stringify({ order: { n } }));
      }
      const page = await dashboard.open("#/streams?prefix=/sized/");
      await page.getByRole("button", { name: "Size" }).click();
      await page.locator("tbody tr:first-child", { hasText: "/sized/b" }).waitFor();
      expect(await page.locator(".stream-name").allTextContents()).toEqual(["/sized/b", "/sized/c", "/sized/a"]);
      const size = (await page.locator('[data-cell="size"]').first().textContent()) ?? "";
      await page.getByRole("link", { name: "/sized/b" }).click();
      await page.locator(".tile", { hasText: size }).waitFor();

      await page.getByRole("link", { name: "Append" }).click();
      const body = { order: { n: 99, [HOSTILE]: [HOSTILE, true] }, last: null };
      await page.getByLabel("Body").fill(JSON.stringify(body));
      await page.getByLabel("Headers").fill(`trace: a:b\nnote: ${HOSTILE}`);
      await page.getByRole("button", { name: "Append" }).click();
      await page.getByText("1 record durable").waitFor();
      await page.getByRole("link", { name: "Records" }).click();
      await page.getByLabel("Filter").fill(".order.n >= 29");
      await page.keyboard.press("Enter");
      await page.getByText("2 matching in 31 records").waitFor();
      await page.locator('[data-offset="30"] summary').click();
      await page.getByText("a:b", { exact: true }).waitFor();
      expect(await page.locator(".record-text").textContent()).toBe(JSON.stringify(body, null, 2));
      await page.getByRole("button", { name: "Fold" }).nth(1).click();
      expect([await page.locator(".json-number").isVisible(), await page.locator(".json-literal").last().isVisible()]).toEqual([
        false,
        true,
      ]);
      await checkPhoneWidth(page);
    },
    TEST_MS_MAX,
  );

  test(
    "a compacted stream is paged and followed across its gaps, and shows tombstones",
    async () => {
      const write = (records: readonly object[]) =>
        append(dashboard.picoUrl, "/latest", JSON.stringify({ records }), { "content-type": "application/vnd.picomq.batch+json" });
      const page = await dashboard.open("#/streams");
      await page.getByRole("button", { name: "Create stream" }).click();
      await page.getByLabel("Name", { exact: true }).fill("/latest");
      await page.getByText("More settings").click();
      await page.getByLabel("Compact", { exact: true }).selectOption("on");
      await page.getByLabel("Compact max lag", { exact: true }).fill("1");
      await page.getByLabel("Unit of compact max lag").selectOption("seconds");
      await submit(page, "Create");
      // Of the first 6,000 records, every hundredth survives, and the tombstone replaces the others.
      const records = Array.from({ length: 6000 }, (_, n) => ({ key: n % 100 === 0 ? `kept-${n}` : "hot", body: "1" }));
      await write([...records, { key: "hot", body: null }]);
      await eventually("the stream is compacted", async () => (await send("GET", "/latest?seq=1&count=1"))[0].seq === 100, TEST_MS_MAX);

      await page.reload();
      await page.getByText(/^\d\d records at [\d,]+ to 6,000, the end$/).waitFor();
      await page.locator('[data-offset="6000"]').getByText("tombstone").waitFor();
      await page.locator(".tile", { hasText: /^Records61$/ }).waitFor();
      await page.getByRole("button", { name: "First" }).click();
      await page.getByText(/^50 records at 0 to 4,900; up to 1,\d+ newer records$/).waitFor();
      await page.getByRole("button", { name: "Next" }).click();
      await page.getByText("11 records at 5,000 to 6,000, the end").waitFor();
      await page.getByRole("button", { name: "Previous" }).click();
      await page.locator('[data-offset="4900"]').waitFor();

      await page.getByRole("link", { name: "Live tail" }).click();
      await page.locator('.live-panel [data-offset="6000"]').waitFor();
      await write([{ key: "new", body: "2" }]);
      await page.locator('[data-offset="6001"]').waitFor();
      expect((await page.locator(".record-offset").allTextContents()).slice(0, 4)).toEqual(["6001", "6000", "5900", "5800"]);
    },
    TEST_MS_MAX,
  );

  test(
    "a subscription under a root is created, shows its lag, and is deleted",
    async () => {
      await createStream(dashboard.picoUrl, "/v1/wakes");
      const page = await dashboard.open("#/subscriptions");
      await page.getByText("No subscriptions yet").waitFor();
      await page.getByRole("button", { name: "Create subscription" }).click();
      await page.getByLabel("Id", { exact: true }).fill(HOSTILE);
      await page.getByLabel("Pattern").fill("/events/*");
      await page.getByText("Wake stream", { exact: true }).click();
      await page.getByLabel("Stream for wakes").fill("/wakes");
      await page.getByText("More settings").click();
      await page.getByLabel("Root").fill("v1");
      await page.getByLabel("Description").fill(HOSTILE);
      await submit(page, "Create");

      await createStream(dashboard.picoUrl, "/v1/events/50% off?");
      await appendMany(dashboard.picoUrl, "/v1/events/50% off?", 4, String);
      await page.locator(".tile", { hasText: "Total lag4" }).waitFor();
      const link = page.getByRole("link", { name: "/v1/events/50% off?" });
      expect(await link.getAttribute("href")).toBe("#/streams/v1/events/50%25%20off%3F");
      await checkPhoneWidth(page);
      await page.getByRole("navigation", { name: "Path" }).getByRole("link").click();
      await page.locator('[data-cell="lag"]', { hasText: "4" }).waitFor();
      await page.getByRole("link", { name: HOSTILE }).click();
      await page.getByRole("button", { name: "Delete" }).click();
      await page.getByLabel("Type the name").fill(HOSTILE);
      await submit(page, "Delete permanently");
      await page.getByText("No subscriptions yet").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a stream lists its live group even if more abandoned ones precede it than a search covers",
    async () => {
      await createStream(dashboard.picoUrl, "/invoices");
      await createStream(dashboard.picoUrl, "/scratch");
      const names = Array.from({ length: 510 }, (_, at) => `console-consumer-${at}`);
      await mapConcurrently(names, 32, (name) => send("PUT", `/_groups/${name}/offsets`, { offsets: { "/scratch": { position: 0 } } }));
      await send("POST", "/_groups/workers/members", { subscription: ["/invoices"], sessionTimeoutMs: TEST_MS_MAX });
      const page = await dashboard.open("#/streams/invoices?view=consumers");
      const groups = page.getByRole("region", { name: "Groups" });
      await groups.getByRole("link", { name: "workers" }).waitFor();
      await page.getByText("Searched 200 groups so far").waitFor();
      await page.getByRole("button", { name: "Search further" }).click();
      await page.getByText(/Searched 5\d\d groups so far/).waitFor();
      expect(await groups.getByRole("link", { name: "workers" }).count()).toBe(1);
    },
    TEST_MS_MAX,
  );
});
