/** Finding a record, and looking back, in a topic on three nodes. `PICO_TEST_SCREENSHOTS` names a directory for pictures of the pages. */

import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { PicoClient } from "../../../src/client/pico-client.ts";
import { eventually } from "../../support/eventually.ts";
import { TestNode } from "../cluster/test-node.ts";
import { Dashboard, HOSTILE, untilInPage } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { append, appendMany, createStream } from "./streams.ts";

const RECORDS = "#/streams/orders?view=records";
const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click();
const positionsOf = (page: Page) => page.locator(".record-offset").allTextContents();

async function photograph(page: Page, name: string): Promise<void> {
  const directory = process.env.PICO_TEST_SCREENSHOTS;
  if (directory !== undefined) await page.screenshot({ path: join(directory, `${name}.png`) });
}

describeInBrowser("a topic on three nodes", () => {
  let others: [TestNode, TestNode];
  let dashboard: Dashboard;
  const addOrders = (count: number) => appendMany(dashboard.picoUrl, "/orders", count, (n) => JSON.stringify({ order: { n } }));

  beforeAll(async () => {
    others = [await TestNode.create(), await TestNode.create()];
    const at = (path: string) => join(others[0].folder, path);
    const shared = ["--meta-url", `sqlite:${at("meta.db")}`, "--storage", `1@file://${at("objects")}`];
    const flagsOf = (id: number) => [...shared, "--node-id", String(id), "--wal", `2@file://${at(`wal-${id}`)}`];
    dashboard = await Dashboard.start({ flags: flagsOf(1) });
    await Promise.all(others.map((node, index) => node.start(...flagsOf(index + 2))));
    await createStream(dashboard.picoUrl, "/orders", { "pico-partitions": "6" });
    await new PicoClient({ url: dashboard.picoUrl }).queue("mail").create({ source: "/orders" });
    const body = JSON.stringify({
      offsets: Object.fromEntries([0, 1, 2, 3, 4, 5].map((id) => [`/orders?partition=${id}`, { position: 0 }])),
    });
    expect((await fetch(`${dashboard.picoUrl}/_groups/billing/offsets`, { method: "PUT", body })).ok).toBe(true);
    await addOrders(3000);
    const records = [{ key: "rare", headers: [{ name: "trace", value: "a&b" }], body: JSON.stringify(HOSTILE) }];
    await append(dashboard.picoUrl, "/orders", JSON.stringify({ records }), { "content-type": "application/vnd.picomq.batch+json" });
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);

  afterAll(async () => {
    for (const node of others) await node[Symbol.asyncDispose]();
    await dashboard[Symbol.asyncDispose]();
  }, TEST_MS_MAX);

  test(
    "one search covers all partitions, and can be stopped and continued",
    async () => {
      const page = await dashboard.open(RECORDS);
      await page.getByText("50 records, the end").waitFor();
      for (const [label, value] of Object.entries({ "With key": "rare", "With header": "trace=a&b", Filter: "<SCRIPT>" })) {
        await page.getByLabel(label).fill(value);
        await press(page, "Search");
        await page.getByText("Done: 1 matching in 3,001 records").waitFor();
        expect(await dashboard.hasRun(page)).toBe(false);
        await page.getByLabel(label).fill("");
      }
      for (const [typed, remedy] of [
        ["$.order.n = 1", "start with a dot: .order.n = 1"],
        [".order.n: 2", "use an operator: .order.n = 2"],
        [".order.n is not 3", "use an operator: .order.n != 3"],
      ] as const) {
        await page.getByLabel("Filter").fill(typed);
        await press(page, "Search");
        await page.getByText(remedy).waitFor();
      }
      const hint = page.getByText("start with a dot: .order.n >= 2700");
      await page.getByLabel("Filter").fill("order.n >= 2700");
      await press(page, "Search");
      await hint.waitFor();
      await page.getByLabel("Filter").fill(".order.n >= 2700");
      await press(page, "Search");
      await hint.waitFor({ state: "hidden" });
      await page.getByText(/^Paused: 200 matching in .* of 3,001 records/).waitFor();
      await photograph(page, "search");
      // Holds the request, so that there is time to stop it.
      await page.route("**/_sys/search/**", () => {}, { times: 1 });
      await press(page, "Continue");
      await press(page, "Stop");
      await press(page, "Continue");
      await page.getByText("Done: 300 matching in 3,001 records").waitFor();
      expect(new Set(await positionsOf(page)).size).toBe(300);
      await page.getByLabel("Until").fill("2001-01-01T00:00");
      await press(page, "Search");
      await page.getByText("Done: 0 matching in 0 records").waitFor();
      await page.setViewportSize({ width: 390, height: 844 });
      await untilInPage(page, "document.documentElement.scrollWidth === 390");
      await photograph(page, "search-narrow");
      await press(page, "Show all");
      await page.getByText("50 records, the end").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a search is in the address, and says what it could not read",
    async () => {
      await createStream(dashboard.picoUrl, "/notes", { "content-type": "text/plain" });
      for (const body of ['{"note":"a&b #1"}', "not JSON"])
        await append(dashboard.picoUrl, "/notes", body, { "content-type": "text/plain" });
      const page = await dashboard.open("#/streams/notes?from=1");
      const done = page.getByText("Done: 1 matching in 2 records; 1 could not be read");
      await page.getByLabel("Filter").fill('.note = "a&b #1"');
      await page.getByLabel("Since").fill("2001-02-03T04:05");
      await press(page, "Search");
      await done.waitFor();
      await page.reload();
      await done.waitFor();
      await page.getByText(/^Skipped 1 record: the body is not JSON/).waitFor();
      expect(await page.getByLabel("Since").inputValue()).toBe("2001-02-03T04:05");
      const link = page.url();
      await page.getByRole("link", { name: "Details" }).click();
      await page.getByRole("link", { name: "Records" }).click();
      await done.waitFor();
      expect(page.url()).toBe(link);
      await press(page, "Show all");
      expect(new URL(page.url()).hash).toBe("#/streams/notes");
      // A link also works in a tab that already shows the stream, and for a topic.
      await page.goto(link);
      await done.waitFor();
      await page.goto(link.replace(/#.*/, "#/streams/orders?key=rare"));
      await page.getByText(/^Done: 1 matching in 3,0/).waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "Previous leads back from the latest page while the topic grows",
    async () => {
      const page = await dashboard.open(RECORDS);
      await page.getByText("50 records, the end").waitFor();
      const latest = await positionsOf(page);
      const records = (await (await fetch(`${dashboard.picoUrl}/orders?last=100`)).json()) as { segment: number; seq: number }[];
      await addOrders(70);
      await press(page, "Previous");
      await page.getByText("50 records; newer ones follow").waitFor();
      expect([...(await positionsOf(page)), ...latest]).toEqual(records.map(({ segment, seq }) => `${segment}:${seq}`));
      await photograph(page, "previous");
      await press(page, "Next");
      await page
        .locator(".record-offset")
        .getByText(latest[0] ?? "", { exact: true })
        .waitFor();
      await page.getByText("50 records; newer ones follow").waitFor();
      expect(await positionsOf(page)).toEqual(latest);
    },
    TEST_MS_MAX,
  );

  test(
    "every node has the history, and the pages open with it",
    async () => {
      for (const { ports } of [dashboard, ...others]) {
        const valuesOf = async (query: string) => {
          const response = await fetch(`http://127.0.0.1:${ports.admin}/admin/history?${query}`);
          return ((await response.json()) as { samples: [number, number][] }).samples.map(([, value]) => value);
        };
        const appended = async () => (await valuesOf("kind=stream&name=/orders")).reduce((sum, rate) => sum + rate * 15, 0);
        await eventually("the traffic of all partitions", async () => (await appended()) > 3000, TEST_MS_MAX);
        for (const query of ["kind=group&name=billing", "kind=queue&name=mail"]) {
          await eventually(query, async () => (await valuesOf(query)).some((value) => value >= 3000), TEST_MS_MAX);
        }
      }
      const page = await dashboard.open("#/streams/orders");
      await page.getByRole("img", { name: /^Records per second: appended\d/ }).waitFor();
      await photograph(page, "topic");
      // A real trend takes minutes.
      const growing = [{ name: "billing", value: 3000, perMinute: 60 }];
      await page.route(/history\?kind=group$/, (route) => route.fulfill({ json: { samples: [], growing, complete: true } }));
      await page.getByRole("link", { name: "Overview" }).click();
      await page.getByRole("region", { name: "Groups falling behind" }).getByRole("link", { name: "billing" }).click();
      for (const name of ["Partition", "End offset", "Member"]) await page.getByRole("columnheader", { name, exact: true }).waitFor();
      await photograph(page, "group");
    },
    TEST_MS_MAX,
  );

  test(
    "a logged error and an unformatted value fail a test",
    async () => {
      const page = await dashboard.open(RECORDS);
      const { errors } = dashboard.violations;
      expect(errors).toEqual([]);
      await page.evaluate("document.body.append({}, undefined, NaN), void fetch('/pico/missing')");
      await eventually("four errors", async () => errors.length === 4);
      errors.length = 0;
    },
    TEST_MS_MAX,
  );
});
