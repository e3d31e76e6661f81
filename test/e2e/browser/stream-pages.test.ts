/**
 * The pages of streams and topics show what the node says, count what they remove, keep drafts, and read what people type. The node
 * requires a token. `PICO_TEST_SCREENSHOTS` names a directory for pictures of the pages.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Glob } from "bun";
import type { Page } from "playwright-core";
import { ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

describeInBrowser("the pages of streams", () => {
  let dashboard: Dashboard;
  let page: Page;

  beforeAll(async () => {
    dashboard = await Dashboard.start({ flags: ["--auth", "required", "--auth-bootstrap-token", ROOT] });
    const context = await dashboard.newContext({ timezoneId: "Asia/Kolkata" });
    await context.addInitScript({ content: `if (origin !== "null") sessionStorage.setItem("pico-admin-token", "${ROOT}")` });
    page = await dashboard.open("#/streams", context);
  }, TEST_MS_MAX);

  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  const call = (method: string, path: string, body: string | object = "", headers = {}) =>
    ok(ROOT, dashboard.picoUrl + path, { method, headers, ...(method !== "GET" && { body }) });
  const append = (name: string, records: object[]) =>
    call("POST", name, { records }, { "content-type": "application/vnd.picomq.batch+json" });
  const numbered = (count: number) => Array.from({ length: count }, (_, index) => ({ key: "k", body: `record ${index}` }));
  const visit = (path: string) => page.evaluate(`location.hash = ${JSON.stringify(`#/streams${path}`)}`);
  const press = (name: string) => page.getByRole("button", { name, exact: true }).last().click();
  const follow = (name: string) => page.getByRole("link", { name, exact: true }).click();
  const see = (text: string | RegExp) => page.getByText(text).waitFor();
  const offsets = () => page.locator(".record-offset").allTextContents();

  async function create(name: string, records: object[], headers = {}): Promise<void> {
    await call("PUT", name, "", headers);
    await append(name, records);
  }

  async function confirm(button: string, name: string): Promise<void> {
    await page.getByLabel("Type the name").fill(name);
    await press(button);
  }

  async function photograph(name: string): Promise<void> {
    const directory = process.env.PICO_TEST_SCREENSHOTS;
    if (directory === undefined) return;
    for (const width of [390, 1280]) {
      await page.setViewportSize({ width, height: 1000 });
      await page.screenshot({ path: join(directory, `${name}-${width}.png`) });
    }
  }

  const pageTest = (name: string, run: () => Promise<void>) => test(name, run, TEST_MS_MAX);

  pageTest("a trim takes 1,000, counts what it removes, and its records leave the open page", async () => {
    await create("/trimmed", numbered(1020));
    await visit("/trimmed");
    await see("970 to 1,019, the end");
    await press("Trim");
    await page.getByLabel("First offset to keep").fill("1,0");
    await see('"1,0" is not a whole number');
    await page.getByLabel("First offset to keep").fill("1,000");
    await see("This removes 1,000 records, and keeps 20.");
    await confirm("Trim permanently", "/trimmed");
    await see("30 records shown here have been trimmed");
    await see("1,000 to 1,019, the end");
    expect(await offsets()).toHaveLength(20);
    await photograph("trimmed");
    await page.getByLabel("From offset").fill("1,010");
    await press("Go");
    await see("1,010 to 1,019, the end");
  });

  pageTest("a topic's page of records is in the address, and follows a trim", async () => {
    await create("/paged", numbered(120), { "pico-partitions": "2" });
    await visit("/paged?view=records");
    await see("50 records, the end");
    const partition = (await offsets())[0]?.split(":")[0] ?? "";
    const startsAt = (offset: number) => page.locator(`.record:first-child[data-offset="${offset}"]`).waitFor();
    await press("Previous");
    await startsAt(20);
    const link = page.url();
    await press("Next");
    await startsAt(70);
    await press("First");
    await startsAt(0);
    await page.goBack();
    await startsAt(70);
    await visit("");
    await page.goto(link);
    await startsAt(20);

    await press("Trim");
    await page.getByLabel("Partition", { exact: true }).selectOption(partition);
    await page.getByLabel("First offset to keep").fill("30");
    await see("This removes 30 records, and keeps 90.");
    await confirm("Trim permanently", "/paged");
    await startsAt(30);
    await see("40 records; newer ones follow");
  });

  pageTest("a new table offers a flush, and each removal says that the table, a fork and a group stay", async () => {
    await create("/kept", numbered(3));
    await ok(ROOT, `${dashboard.durableStreamsUrl}/kept-fork`, { method: "PUT", headers: { "stream-forked-from": "/kept" } });
    await call("PUT", "/_groups/billing/offsets", { offsets: { "/kept": { position: 1 } } });
    await call("PATCH", "/_streams/kept", { files: "iceberg", filesIntervalMs: 86_400_000 });
    await visit("/kept?view=details");
    await see(/^A query misses 3 records that are not in the table yet\. The next write is due at .*\d\d:\d\d:\d\d\.$/);
    await photograph("flush");
    await press("Flush now");
    await see("No record is waiting to be written to the table.");
    const { location, lagRecords } = (await call("GET", "/_streams/kept")).filesStatus;
    expect(lagRecords).toBe(0);

    const seeWhatStays = async (table: string) => {
      for (const text of [table, "Its fork keeps the shared records", "The group billing reads it, and its lag is 2"]) await see(text);
      expect(await page.getByRole("dialog").last().textContent()).not.toContain("permanently deleted");
    };
    await press("Delete");
    await see(/The stream is deleted with 3 records/);
    await see("Its name stays taken until all forks are deleted");
    await seeWhatStays(`Its table leaves the catalog, but its files keep every row, in ${location}.`);
    await photograph("delete");
    await press("Go back");
    await page.getByRole("dialog").waitFor({ state: "detached" });
    await press("Trim");
    await page.getByLabel("First offset to keep").fill("2");
    await seeWhatStays("Its table keeps every row");
    await photograph("trim");
    await press("Go back");

    await press("Settings");
    await page.getByLabel("Retention", { exact: true }).fill("0");
    await photograph("settings");
    await press("Save");
    await see("A retention of 0 keeps nothing, not even new records. Within minutes, the new retention removes all its 3 records");
    await seeWhatStays("Its table keeps every row");
    await photograph("retention");
    await press("Go back");
    await press("Cancel");
  });

  pageTest("a retention is compared with the one that a colleague has set meanwhile, and only it is sent", async () => {
    await create("/shared", numbered(2), { "pico-retention-ms": "86400000" });
    await visit("/shared");
    await see("0 to 1, the end");
    await press("Settings");
    await page.getByLabel("Retention", { exact: true }).fill("7");
    await call("PATCH", "/_streams/shared", { retentionMs: null, retentionBytes: 5000 });
    await press("Save");
    await see("The new retention removes no record now");
    await confirm("Change the settings", "/shared");
    await see("Changed the settings of /shared");
    expect(await call("GET", "/_streams/shared")).toMatchObject({ retentionMs: 7 * 86_400_000, retentionBytes: 5000 });
  });

  pageTest("the query of files leaves out those of a deleted stream of the same name", async () => {
    for (const body of ["old", "new"]) {
      if (body === "new") await call("DELETE", "/reused");
      await create("/reused", [{ body }]);
      await call("PATCH", "/_streams/reused", { files: "jsonl" });
      await call("POST", "/_streams/reused?flush");
    }
    await visit("/reused?view=details");
    const query = await page.locator(".files-panel pre", { hasText: "read_ndjson" }).textContent();
    const paths = [...new Glob(query?.split("'")[1] ?? "").scanSync()];
    expect(paths.map((path) => JSON.parse(readFileSync(path, "utf8")).value)).toEqual(["new"]);
  });

  pageTest("clearing the filter of a live tail shows the records that it has hidden", async () => {
    await create("/tailed", [{ body: "match" }]);
    await visit("/tailed?view=live&text=match");
    await see("1 record since");
    await append("/tailed", [{ body: "hidden" }, { body: "match" }]);
    await see("3 records since");
    expect(await offsets()).toEqual(["2", "0"]);
    await page.getByLabel("Filter").fill("");
    await page.locator('[data-offset="1"]').waitFor();
    expect(await offsets()).toEqual(["2", "1", "0"]);
    await press("Trim");
    await page.getByLabel("First offset to keep").fill("1");
    await confirm("Trim permanently", "/tailed");
    await page.locator('[data-offset="0"][data-trimmed]').waitFor();
    await photograph("live");
  });

  pageTest("a search reads spaces, a header with a colon and a link's seconds, and rejects times that nothing can match", async () => {
    const wanted = { key: "order-7", headers: [{ name: "src", value: "web" }], body: "paid", event_time: "1970-01-01T00:00:00Z" };
    await create("/searched", [{ body: "other" }, wanted]);
    await visit("/searched");
    await see("0 to 1, the end");
    for (const [label, typed] of Object.entries({ Filter: "paid ", "With key": " order-7 ", "With header": "src: web" })) {
      await page.getByLabel(label).fill(typed);
    }
    await press("Search");
    await see("Done: 1 matching in 2 records");
    await page.locator(".record summary").click();
    await page.locator(".record-facts div", { hasText: "Event time" }).getByText("1970-01-01").waitFor();
    await photograph("search");

    await page.getByLabel("Since").fill("2020-01-02T00:00");
    await page.getByLabel("Until").fill("2020-01-01T00:00");
    await press("Search");
    await page.getByRole("alert").getByText("is after Until").waitFor();

    const [{ timestamp }] = await call("GET", "/searched");
    const [since, until] = [timestamp, timestamp + 1].map((ms) => new Date(ms).toISOString());
    await visit(`/searched?since=${since}&until=${until}`);
    await see("Done: 2 matching in 2 records");
    await page.getByLabel("Filter").fill("paid");
    await press("Search");
    await see("Done: 1 matching in 2 records");
    expect(decodeURIComponent(page.url())).toEndWith(`since=${since}&until=${until}`);
  });

  pageTest("all matches are saved, beyond those that the page shows", async () => {
    await create("/saved", numbered(3000), { "pico-partitions": "2" });
    await visit("/saved?text=record+1");
    await see(/^Paused: 200 matching/);
    const [download] = await Promise.all([page.waitForEvent("download"), press("Save all matches")]);
    expect([download.suggestedFilename(), download.url().includes(ROOT)]).toEqual(["saved-matches.jsonl", false]);
    const lines = readFileSync(await download.path(), "utf8")
      .trimEnd()
      .split("\n");
    const bodies = numbered(3000).map(({ body }) => body);
    expect(lines.map((line) => JSON.parse(line).value)).toEqual(bodies.filter((body) => body.startsWith("record 1")));
  });

  pageTest("a name and a key lose their spaces, and a draft lasts until it is sent or the user logs out", async () => {
    await visit("");
    await press("Create stream");
    await page.getByLabel("Name", { exact: true }).fill(" /drafted ");
    await press("Create");
    await see("No records yet");
    await follow("Append");
    const body = page.getByLabel("Body");
    const key = page.getByLabel("Key (optional)");
    await page.getByText("One per line", { exact: true }).click();
    await body.fill("1\n2");
    await key.fill("a ");
    await follow("Details");
    await see("Stream id");
    await visit("");
    await see("Create stream");
    await visit("/drafted?view=append");
    expect(await body.inputValue()).toBe("1\n2");
    await page.reload();
    await key.waitFor();
    await photograph("append");
    await press("Append");
    await see("2 records durable");
    expect(await call("GET", "/drafted")).toMatchObject([
      { key: "a", body: "1" },
      { key: "a", body: "2" },
    ]);
    await follow("Details");
    await follow("Append");
    expect(await body.inputValue()).toBe("");

    await body.fill("private");
    await press("Log out");
    await page.reload();
    expect([await body.inputValue(), await key.inputValue()]).toEqual(["", ""]);
  });
});
