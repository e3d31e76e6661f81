/** The Files panel of a stream and of a topic. */

import { expect, test } from "bun:test";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PicoClient } from "../../../src/client/index.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

describeInBrowser("files", () => {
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
      expect(await page.evaluate<string>("navigator.clipboard.readText()")).toBe(
        `select * from read_parquet('${literal}/orders/date=*/*.parquet', union_by_name = true) limit 100;`,
      );

      rmSync(join(root, "orders"));
      await stream.flushFiles();
      await panel.getByText("0 records").waitFor();
      expect([await panel.locator("dd").nth(3).textContent(), await panel.getByText("failing").count()]).toEqual(["1", 0]);
      await stream.updateSettings({ files: null });
      await panel.waitFor({ state: "detached" });

      await client.topic("/clicks").create({ partitions: 2, files: "jsonl" });
      await page.goto(`${dashboard.adminUrl}/#/streams/clicks?view=details`);
      expect(await panel.locator("pre").textContent()).toBe(
        `select * from read_ndjson('${literal}/clicks/date=*/*.jsonl', union_by_name = true) limit 100;`,
      );

      await client.topic("/clicks").updateSettings({ files: "iceberg", columns: [{ name: "n", type: "long", path: "<b>" }] });
      await client.topic("/clicks").append({ key: "k", body: "not JSON" });
      await client.topic("/clicks").flushFiles();
      await panel.getByRole("cell", { name: "1", exact: true }).waitFor();
      expect(await panel.locator("td").allTextContents()).toEqual(["n", "long", "<b>", "1"]);
      await panel.getByText("Query in Spark").waitFor();
      const queries = await panel.locator("pre").allTextContents();
      expect(queries.map((query) => query.includes(`${dashboard.picoUrl}/_sys/iceberg`))).toEqual([true, true, true]);
      expect(queries[0]).toEndWith('select * from pico."default"."clicks" limit 100;');
      expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
    },
    TEST_MS_MAX,
  );
});
