/** The Files panel of a stream and of a topic. */

import { expect, test } from "bun:test";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PicoClient } from "../../../src/client/index.ts";
import { avroRecord, FakeRegistry, framed } from "../../services/schemas/fake-registry.ts";
import { eventually } from "../../support/eventually.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const FILE_SOURCE = /(?<=date=\*\/)[0-9a-f]{8}-\d+/;

describeInBrowser("files", () => {
  test(
    "records with a schema are shown and filtered as JSON, or as stored while the registry is down",
    async () => {
      const registry = new FakeRegistry();
      using listener = registry.listen();
      await using dashboard = await Dashboard.start({ flags: ["--schema-registry", listener.url.origin] });
      dashboard.expectFailures(/status of 503 .*decode=/);
      const id = registry.add(avroRecord("Order", { id: "long", item: "string" }));
      const topic = new PicoClient({ url: dashboard.picoUrl }).topic("/orders");
      await topic.create({ partitions: 2, valueFormat: "registry" });
      await topic.append([framed(id, 2n ** 60n + 1n, "tea"), framed(id, 2, "jam")].map((body) => ({ key: "k", body })));
      registry.fault = 503;
      const page = await dashboard.open("#/streams/orders?view=records");
      await page.locator(".record summary").first().click();
      await page.getByText("Not decoded: the schema registry").waitFor();
      registry.fault = null;
      await page.reload();
      await page.getByText('{"id":2,"item":"jam"}').waitFor();
      await page.getByLabel("Filter", { exact: true }).fill(".item = tea");
      await page.keyboard.press("Enter");
      await page.getByText('{"id":2,"item":"jam"}').waitFor({ state: "hidden" });
      await page.locator(".record summary").click();
      expect(await page.locator(".record-text.json").textContent()).toContain('"id": 1152921504606846977');
      const live = await dashboard.open("#/streams/orders?view=live");
      await live.getByText('{"id":2,"item":"jam"}').waitFor();
      await topic.append([{ key: "k", body: framed(id, 3, "oil") }]);
      await live.getByText('{"id":3,"item":"oil"}').waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "the header of a stream or topic says whether it is a table, or is exported",
    async () => {
      await using dashboard = await Dashboard.start();
      const client = new PicoClient({ url: dashboard.picoUrl });
      await client.stream("/shop/orders").create({ files: "iceberg" });
      await client.stream("/shop/orders").append(["a"]);
      await client.stream("/shop/orders").flushFiles();
      await client.topic("/clicks").create({ partitions: 2, files: "parquet" });

      const page = await dashboard.open("#/streams/shop/orders");
      const tag = page.locator(".page-head .files-tag");
      await tag.getByText("table shop.orders").click();
      await page.locator(".files-panel").getByText("Iceberg table").waitFor();
      await page.goto(`${dashboard.adminUrl}/#/streams/clicks`);
      await tag.getByText("exported as Parquet").waitFor();
      await client.topic("/clicks").updateSettings({ files: null });
      await page.getByRole("link", { name: "Records", exact: true }).click();
      await tag.waitFor({ state: "hidden" });
    },
    TEST_MS_MAX,
  );

  test(
    "the Details tab follows the export, and its query can be copied with the path as a literal",
    async () => {
      await using folder = await makeTemporaryFolder();
      const root = join(folder.path, "it's [a] <img src=x>");
      mkdirSync(root);
      // The export fails while a file has the name of the stream's directory.
      writeFileSync(join(root, "orders"), "");
      await using dashboard = await Dashboard.start({ flags: ["--files", root] });
      const client = new PicoClient({ url: dashboard.picoUrl });
      const stream = client.stream("/orders");
      await stream.create({ files: "parquet" });
      await stream.append(["a", "b"]);
      await stream.updateSettings({ filesIntervalMs: 1000 });

      const context = await dashboard.newContext({ permissions: ["clipboard-read", "clipboard-write"] });
      const page = await dashboard.open("#/streams/orders?view=details", context);
      const panel = page.locator(".files-panel");
      await panel.getByText("The export is failing").waitFor();
      expect(await panel.locator("dd").allTextContents()).toEqual(["Parquet", "1 s", `file://${root}/orders`, "0", "2 records"]);
      expect(await panel.textContent()).toContain("the files hold the bodies as binary data");
      expect(await dashboard.hasRun(page)).toBe(false);
      await panel.getByRole("button", { name: "Copy" }).click();
      await page.getByText("Copied").waitFor();
      const literal = `${folder.path}/it''s [[]a] <img src=x>`;
      expect((await page.evaluate<string>("navigator.clipboard.readText()")).replace(FILE_SOURCE, "SOURCE")).toBe(
        `select * from read_parquet('${literal}/orders/date=*/SOURCE-*.parquet', union_by_name = true) limit 100;`,
      );

      await page.getByRole("button", { name: "Delete", exact: true }).click();
      await page.getByRole("dialog").getByText("The export is failing, so the last records will be in no file").waitFor();
      expect(await dashboard.hasRun(page)).toBe(false);
      await page.getByRole("button", { name: "Go back" }).click();

      rmSync(join(root, "orders"));
      await stream.flushFiles();
      await panel.getByText("0 records", { exact: true }).waitFor();
      expect([await panel.locator("dd").nth(3).textContent(), await panel.getByText("failing").count()]).toEqual(["1", 0]);
      await stream.updateSettings({ files: null });
      await panel.waitFor({ state: "detached" });

      await client.topic("/clicks").create({ partitions: 2, files: "jsonl" });
      await page.goto(`${dashboard.adminUrl}/#/streams/clicks?view=details`);
      expect(await panel.locator("pre").textContent()).toStartWith(`select * from read_ndjson('${literal}/clicks/date=*/`);

      await client.topic("/clicks").updateSettings({ files: "iceberg", columns: [{ name: "n", type: "long", path: "<b>" }] });
      await client.topic("/clicks").append({ key: "k", body: "not JSON" });
      await client.topic("/clicks").flushFiles();
      await panel.getByRole("cell", { name: "1", exact: true }).waitFor();
      expect(await panel.locator("td").allTextContents()).toEqual(["n", "long", "<b>", "1"]);
      await panel.getByText("Query the field <b> as n.").waitFor();
      await panel.getByText("could not be read as JSON objects").waitFor();
      await panel.getByText("Query in Spark").waitFor();
      const queries = await panel.locator("pre").allTextContents();
      expect(queries.map((query) => query.includes(`${dashboard.picoUrl}/_sys/iceberg`))).toEqual([true, true, true]);
      expect(queries[0]).toEndWith('select * from pico."default"."clicks" limit 100;');

      const path = "<img src=x> it's";
      await client.topic("/clicks").updateSettings({ columns: [{ name: "price", type: "long", path }] });
      await client.topic("/clicks").append({ key: "k", body: JSON.stringify({ [path]: 19.99 }) });
      await client.topic("/clicks").flushFiles();
      const notes = panel.locator(".column-notes");
      await notes.getByText("The column price (long) is null for values that did not fit it (numbers)").waitFor();
      await notes.getByRole("button", { name: "Copy" }).click();
      const command = String.raw`pico topic set /clicks --columns 'price=<img src=x> it'\''s:decimal(38,9)' --backfill --endpoint '${dashboard.picoUrl}'`;
      await eventually("the copy", async () => (await page.evaluate<string>("navigator.clipboard.readText()")) === command);
      expect([await notes.locator("pre").textContent(), await dashboard.hasRun(page)]).toEqual([command, false]);

      await page.getByRole("link", { name: "Records", exact: true }).click();
      await page.getByText("Values did not fit the typed column price").getByRole("link").click();
      await notes.getByRole("button", { name: "Copy" }).waitFor();

      await page.goto(`${dashboard.adminUrl}/#/`);
      const warning = page.locator(".misfits-alert li", { hasText: "the column price (long) is null" });
      await warning.getByRole("link", { name: "/clicks" }).click();
      await notes.getByRole("button", { name: "Copy" }).waitFor();
      expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
    },
    TEST_MS_MAX,
  );
});
