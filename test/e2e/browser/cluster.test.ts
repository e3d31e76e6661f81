/** One node's dashboard while another node receives a stream, is killed, and restarts. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import { TestNode } from "../cluster/test-node.ts";
import { Dashboard, HOSTILE, untilInPage } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { append, createStream } from "./streams.ts";

describeInBrowser("several nodes", () => {
  let other: TestNode;
  let dashboard: Dashboard;

  beforeAll(async () => {
    other = await TestNode.create();
    dashboard = await Dashboard.start({ flags: flagsOf(1) });
    await other.start(...flagsOf(2));
  }, TEST_MS_MAX);

  afterAll(async () => {
    await dashboard[Symbol.asyncDispose]();
    await other[Symbol.asyncDispose]();
    expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
  }, TEST_MS_MAX);

  /** Returns the flags that give both nodes the same database and object store. */
  function flagsOf(nodeId: number): string[] {
    const at = (path: string) => join(other.folder, path);
    const stores = ["--storage", `1@file://${at("objects")}`, "--wal", `2@file://${at(`wal-${nodeId}`)}`];
    return ["--node-id", String(nodeId), "--meta-url", `sqlite:${at("meta.db")}`, ...stores];
  }

  test(
    "shows nodes, a move and a failover as they happen",
    async () => {
      const page = await dashboard.open("");
      const nodes = page.locator("section", { has: page.getByRole("heading", { name: "Nodes", exact: true }) });
      const second = nodes.getByRole("row").filter({ hasText: `http://127.0.0.1:${other.ports.pico}` });
      await second.getByText("live", { exact: true }).waitFor();
      await second.getByText("just now").waitFor();
      await page.locator(".all-clear", { hasText: "failovers" }).waitFor();
      // The node table does not overflow on a phone.
      await page.setViewportSize({ width: 390, height: 844 });
      expect(await nodes.locator(".table-scroll").evaluate(({ scrollWidth, clientWidth }) => scrollWidth - clientWidth)).toBe(0);

      await createStream(dashboard.picoUrl, "/moves", { "content-type": "text/plain" });
      await append(dashboard.picoUrl, "/moves", "kept");
      const request = { method: "POST", headers: { "content-type": "application/json" }, body: '{"stream":"/moves","toNode":2}' };
      expect((await fetch(`${dashboard.adminUrl}/admin/transfer`, request)).status).toBe(202);
      await page.getByText("1 stream moved from node 1 to node 2").waitFor();

      // The stream's page can read and append although another node owns the stream.
      const stream = await dashboard.open("#/streams/moves");
      await stream.locator(".record-preview").getByText("kept", { exact: true }).waitFor();
      await stream.getByRole("link", { name: "Append" }).click();
      await stream.getByLabel("Body").fill(" and added to");
      await stream.getByRole("button", { name: "Append", exact: true }).click();
      await stream.getByText("1 record durable").waitFor();
      await stream.getByRole("link", { name: "Live tail" }).click();
      await stream.getByText("Live", { exact: true }).waitFor();
      await untilInPage(stream, 'document.querySelectorAll(".record").length === 2');
      await stream.getByRole("navigation", { name: "Main" }).getByRole("link", { name: "Streams" }).click();
      // The second record is not uploaded yet, so only the owner knows of it.
      await stream.getByRole("row", { name: "/moves" }).getByRole("cell", { name: "2", exact: true }).waitFor();
      await stream.close();

      await other.process.kill();
      await second.getByText("unresponsive").waitFor();
      await other.start(...flagsOf(2));
      await page.getByText(/^Node 2 was restarted after a crash; 1 stream recovered by node 2 in \d/).waitFor();
      await second.getByText("live", { exact: true }).waitFor();
      expect(await (await fetch(`${dashboard.picoUrl}/moves?format=raw`)).text()).toBe("kept and added to");
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "shows another node's traffic, and its busiest stream by name",
    async () => {
      const page = await dashboard.open("");
      await page.setViewportSize({ width: 390, height: 844 });
      const url = `http://127.0.0.1:${other.ports.pico}`;
      const name = `/${"long".repeat(30)}${HOSTILE}`;
      const path = name.split("/").map(encodeURIComponent).join("/");
      expect((await fetch(url + path, { method: "PUT", headers: { "content-type": "text/plain" } })).status).toBe(201);
      const busiest = page.getByRole("region", { name: "Busiest streams" });
      const row = busiest.getByRole("row").filter({ has: page.getByRole("link", { name, exact: true }) });
      const second = page.getByRole("region", { name: "Nodes" }).getByRole("row").filter({ hasText: url });
      // Rates cover the last ten seconds, so the appends continue until the page has shown them.
      const shown = new AbortController();
      const appending = (async () => {
        while (!shown.signal.aborted) {
          await (await fetch(url + path, { method: "POST", headers: { "content-type": "text/plain" }, body: "x".repeat(100) })).text();
          await Bun.sleep(200);
        }
      })();
      try {
        await row.locator("td:first-of-type", { hasText: /^2$/ }).waitFor();
        await second.locator('[data-label="Bytes/s"]', { hasText: /^[1-9]/ }).waitFor();
        expect(await busiest.evaluate(({ scrollWidth, clientWidth }) => scrollWidth - clientWidth)).toBe(0);
        await row.getByRole("link").click();
        await page.locator(".record").first().waitFor();
      } finally {
        shown.abort();
        await appending;
      }
      await page.close();
    },
    TEST_MS_MAX,
  );
});
