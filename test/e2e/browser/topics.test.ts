/** The pages of elastic and partitioned topics, and of their segments. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { encodeStreamPath } from "../../../src/wire/stream-name.ts";
import { eventually } from "../../support/eventually.ts";
import { Dashboard, HOSTILE, untilInPage } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { append, appendMany, createStream } from "./streams.ts";

describeInBrowser("topics", () => {
  let dashboard: Dashboard;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    dashboard.expectFailures(/status of (404|410)/);
  }, TEST_MS_MAX);

  afterAll(async () => {
    await dashboard[Symbol.asyncDispose]();
    expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
  }, TEST_MS_MAX);

  const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click();
  const follow = (page: Page, name: string) => page.getByRole("link", { name, exact: true }).click();

  /** Submits the open dialog, after typing the topic's name if one is given, and waits until it has closed. */
  async function confirm(page: Page, label: string, name: string | null = null): Promise<void> {
    const dialog = page.getByRole("dialog");
    if (name !== null) await dialog.getByLabel("Type the name of the topic").fill(name);
    await dialog.getByRole("button", { name: label, exact: true }).click();
    await dialog.waitFor({ state: "detached" });
  }

  test(
    "a hot key is listed as text",
    async () => {
      const headers = { "content-type": "text/plain", "pico-segments": "1..1" };
      expect((await fetch(`${dashboard.picoUrl}/hot`, { method: "PUT", headers })).status).toBe(201);
      const json = { "content-type": "application/json" };
      await fetch(`${dashboard.picoUrl}/_streams/hot`, { method: "PATCH", headers: json, body: '{"splitRecordsPerSec":1}' });
      const page = await dashboard.open("#/streams/hot");
      const cell = page.getByRole("region", { name: "Hot keys" }).getByRole("cell", { name: HOSTILE, exact: true });
      const body = JSON.stringify({ records: Array(50).fill({ key: HOSTILE, body: "x" }) });
      await eventually("the key is listed", async () => {
        await fetch(`${dashboard.picoUrl}/hot`, { method: "POST", headers: { "content-type": "application/vnd.picomq.batch+json" }, body });
        return cell.isVisible();
      });
    },
    TEST_MS_MAX,
  );

  test(
    "a notice says that a topic has keys in librdkafka's partitions and in Java's",
    async () => {
      await createStream(dashboard.picoUrl, "/mixed", { "content-type": "text/plain", "pico-partitions": "8" });
      const request = { method: "POST", headers: { "content-type": "text/plain", "pico-key": "order-1" }, body: "x" };
      for (const query of ["", `?partition=${Bun.hash.crc32("order-1") % 8}`]) {
        expect((await fetch(`${dashboard.picoUrl}/mixed${query}`, request)).status).toBe(200);
      }
      const page = await dashboard.open("#/streams/mixed");
      await page.getByRole("status").filter({ hasText: "partitioner=murmur2_random" }).waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "an elastic topic is created, split and merged, and its chart links to each segment",
    async () => {
      const name = `/elastic${HOSTILE}`;
      const page = await dashboard.open("#/streams");
      await press(page, "Create stream");
      await page.getByLabel("Name", { exact: true }).fill(name);
      await page.getByText("Elastic topic", { exact: true }).click();
      await page.getByLabel("Maximum segments").fill("2");
      await confirm(page, "Create");
      await page.getByText("elastic topic, 1..2 segments").waitFor();
      await append(dashboard.picoUrl, name, '"before the split"');

      await press(page, "Split segment 0");
      await confirm(page, "Split");
      await page.getByRole("link", { name: "Segment 2, active, node 1" }).waitFor();
      expect(await page.getByRole("button", { name: "Split segment 1" }).isDisabled()).toBe(true);
      await press(page, "Merge segments 1 and 2");
      await confirm(page, "Merge");
      await page.getByRole("listitem").filter({ hasText: "Merge 1 and 2 into 3" }).getByText("requested by an operator").waitFor();

      const boxOf = (id: number) => page.locator(`[data-segment="${id}"]`);
      await boxOf(3).hover();
      await page.getByText(/^Segment 3: 100 % of the keys.*Merged from 1 and 2.*requested by an operator/).waitFor();
      const [root, lower, upper, merged] = await Promise.all([0, 1, 2, 3].map((id) => boxOf(id).boundingBox()));
      expect((lower?.height ?? 0) + (upper?.height ?? 0)).toBeCloseTo(root?.height ?? -1, 0);
      expect((lower?.x ?? 0) + (lower?.width ?? 0)).toBeCloseTo(merged?.x ?? -1, 0);
      await page.setViewportSize({ width: 390, height: 844 });
      await untilInPage(page, "document.documentElement.scrollWidth <= document.documentElement.clientWidth");

      await boxOf(0).click();
      await page.getByRole("link", { name: "continues in segment 2" }).waitFor();
      await page.locator(".record-preview").getByText("before the split").waitFor();
      await follow(page, "Details");
      await page.getByText("node 1 (this node)").waitFor();
      await page.goto(`${dashboard.adminUrl}/#/streams${encodeStreamPath(name)}?segment=9`);
      await page.getByText("Segment not found").waitFor();
      expect(await dashboard.hasRun(page)).toBe(false);
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "records are paged over the whole topic, and the live tail resumes across a split without repeats",
    async () => {
      await createStream(dashboard.picoUrl, "/orders", { "pico-segments": "2..8" });
      await appendMany(dashboard.picoUrl, "/orders", 60, String);
      const page = await dashboard.open("#/streams/orders?view=records");
      await page.getByText("50 records, the end").waitFor();
      await press(page, "First");
      await page.getByText("50 records; newer ones follow").waitFor();
      await press(page, "Next");
      await page.getByText("10 records, the end").waitFor();
      await page.getByLabel("From time").fill("2999-01-01T00:00");
      await press(page, "Jump");
      await page.getByText("No records here").waitFor();
      await page.getByLabel("From time").fill("2001-01-01T00:00");
      await press(page, "Jump");
      await page.getByText("50 records; newer ones follow").waitFor();
      await page.getByLabel("Filter").fill("key-3");
      await page.keyboard.press("Enter");
      await page.getByText("Done: 9 matching in 60 records").waitFor();
      await page.getByLabel("Filter").fill("");
      await page.getByText("50 records, the end").waitFor();

      await follow(page, "Live tail");
      await page.getByText("20 records since").waitFor();
      await press(page, "Pause");
      expect((await fetch(`${dashboard.picoUrl}/_sys/topics/orders`, { method: "POST", body: '{"split":0}' })).status).toBe(200);
      await appendMany(dashboard.picoUrl, "/orders", 7, String);
      await press(page, "Resume");
      await page.getByText("27 records since").waitFor();
      await append(dashboard.picoUrl, "/orders", HOSTILE, { "pico-key": "last" });
      await page.getByText("28 records since").waitFor();
      const positions = await page.locator(".record-offset").allTextContents();
      expect(new Set(positions.filter((position) => /^\d+:\d+$/.test(position))).size).toBe(28);

      await page.locator(".record summary").first().click();
      const download = await page.getByRole("link", { name: "Download" }).getAttribute("href");
      expect(await (await fetch(dashboard.adminUrl + download)).text()).toBe(HOSTILE);
      expect(await dashboard.hasRun(page)).toBe(false);
      await follow(page, "Details");
      await page.getByText("10,000 records/s or 10 MiB/s").waitFor();
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "a stream's page follows its growth into a topic, which is appended to, grown, trimmed, closed and deleted",
    async () => {
      await createStream(dashboard.picoUrl, "/clicks");
      await appendMany(dashboard.picoUrl, "/clicks", 3, String);
      const page = await dashboard.open("#/streams/clicks");
      await page.locator(".record").first().waitFor();
      expect((await fetch(`${dashboard.picoUrl}/_streams/clicks`, { method: "PATCH", body: '{"partitions":2}' })).status).toBe(200);
      await press(page, "Add partitions");
      await confirm(page, "Add partitions", "/clicks");
      await page.getByRole("link", { name: /^Partition 2/ }).waitFor();

      await press(page, "Trim");
      await page.getByText("From 0 to 3").waitFor();
      await page.getByLabel("First offset to keep").fill("2");
      await confirm(page, "Trim permanently", "/clicks");
      expect((await fetch(`${dashboard.picoUrl}/clicks?partition=0`, { method: "HEAD" })).headers.get("pico-start-seq")).toBe("2");

      await follow(page, "Append");
      await page.getByLabel("Body").fill('"by hand"');
      await press(page, "Append");
      await page.getByRole("link", { name: /^offset \d of partition \d$/ }).click();
      await page.getByRole("heading", { name: /^\/clicks partition \d$/ }).waitFor();
      await page.locator(".record-preview").getByText("by hand").waitFor();

      await page.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Streams" }).click();
      await page.getByRole("row").filter({ hasText: "3 partitions" }).getByRole("link", { name: "/clicks" }).click();
      await page.getByText("partitioned topic").waitFor();
      await press(page, "Close");
      await confirm(page, "Close permanently", "/clicks");
      await page.getByText("closed", { exact: true }).waitFor();
      await press(page, "Delete");
      await confirm(page, "Delete permanently", "/clicks");
      await page.getByText("Deleted /clicks").waitFor();
      await page.getByRole("heading", { name: "Streams", exact: true }).waitFor();
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "the overview links a busy partition to its topic, whose page notices a delete",
    async () => {
      await createStream(dashboard.picoUrl, "/busy", { "pico-partitions": "2" });
      const page = await dashboard.open("");
      const link = page.getByRole("region", { name: "Busiest streams" }).getByRole("link", { name: "partition 1 of /busy" });
      // Rates cover the last ten seconds, so the appends continue until the page has shown them.
      const shown = new AbortController();
      const appending = (async () => {
        while (!shown.signal.aborted) {
          await (await fetch(`${dashboard.picoUrl}/busy?partition=1`, { method: "POST", body: "x".repeat(10_000) })).text();
          await Bun.sleep(200);
        }
      })();
      try {
        await link.click();
        await page.locator('[data-load="1"]', { hasText: /[1-9].*\/s$/ }).waitFor();
      } finally {
        shown.abort();
        await appending;
      }
      await fetch(`${dashboard.picoUrl}/busy`, { method: "DELETE" });
      await page.getByText("Stream not found").waitFor();
      await page.close();
    },
    TEST_MS_MAX,
  );
});
