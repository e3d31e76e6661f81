/** A node dies and restarts while a page is open. The page reports it, and its live tail neither misses nor repeats a record. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { Dashboard, untilInPage } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { append, createStream } from "./streams.ts";

describeInBrowser("a node that dies and restarts", () => {
  let dashboard: Dashboard;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    dashboard.expectFailures(/status of (404|410|502)/, /status of 400 .*\/pico\/(tail|again)\?/);
    await createStream(dashboard.picoUrl, "/tail", { "content-type": "text/plain" });
  }, TEST_MS_MAX);

  // Restart the node if the previous test failed while it was down, so that the failure does not spread.
  beforeEach(async () => {
    if (dashboard.node.hasExited) await dashboard.restart();
  }, TEST_MS_MAX);

  afterAll(async () => {
    await dashboard[Symbol.asyncDispose]();
    expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
  }, TEST_MS_MAX);

  async function appendRange(from: number, to: number): Promise<void> {
    for (let index = from; index < to; index++) await append(dashboard.picoUrl, "/tail", `line ${index}`);
  }

  test(
    "after kill -9, pages are dimmed and marked stale; after a restart they recover and the live tail shows each record once",
    async () => {
      const overview = await dashboard.open("");
      const live = await dashboard.open("#/streams/tail?view=live");
      const lines = () => live.locator(".record-preview").allTextContents();
      const expectLines = async (count: number) => {
        await untilInPage(live, `document.querySelectorAll(".record").length >= ${count}`);
        expect(await lines()).toEqual(Array.from({ length: count }, (_, index) => `line ${count - 1 - index}`));
      };
      await live.getByText("Live", { exact: true }).waitFor();
      await appendRange(0, 20);
      await expectLines(20);
      await overview.getByText("This node is ready").waitFor();

      await dashboard.kill();
      for (const page of [overview, live]) {
        await page.getByText("Unreachable").waitFor();
        expect(await page.locator("#status-update").textContent()).toMatch(/^Data from \d\d:\d\d:\d\d, .+ ago$/);
        expect(await page.locator("#status-error").textContent()).toMatch(/the node is not responding; retrying in \d+ s/);
        await untilInPage(page, "Number(getComputedStyle(document.querySelector('.page')).opacity) < 1");
      }
      await overview.getByText(/The node has not responded since/).waitFor();
      // The records already shown remain visible.
      expect(await lines()).toHaveLength(20);
      await live.getByText("Interrupted, retrying").waitFor();

      await dashboard.restart();
      await appendRange(20, 60);
      for (const page of [overview, live]) {
        await page.locator("#status-pill").getByText("Ready", { exact: true }).waitFor();
        await untilInPage(page, 'document.documentElement.dataset.link === "live"');
      }
      await expectLines(60);
      await dashboard.kill();
      await live.getByText("Unreachable").waitFor();
      await dashboard.restart();
      await appendRange(60, 70);
      await live
        .getByRole("button", { name: "Try now" })
        .click({ force: true, timeout: 500 })
        .catch(() => {
          // The page already reconnected, which hides the button.
        });
      await expectLines(70);
      await live.close();
      await overview.close();
    },
    TEST_MS_MAX,
  );

  test(
    "an error response from a proxy marks the node as unreachable",
    async () => {
      const page = await dashboard.open("");
      await page.getByText("This node is ready").waitFor();
      await page.route("**/ready", (route) => route.fulfill({ status: 502, body: "Bad Gateway" }));
      await page.locator("#status-pill").getByText("Unreachable").waitFor();
      await page.getByText("Bad Gateway (502").waitFor();
      await page.unrouteAll({ behavior: "wait" });
      await page.locator("#status-pill").getByText("Ready", { exact: true }).waitFor();
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "a live tail reports when its stream is closed or deleted",
    async () => {
      await createStream(dashboard.picoUrl, "/ends", { "content-type": "text/plain" });
      const page = await dashboard.open("#/streams/ends?view=live");
      await page.getByText("Live", { exact: true }).waitFor();
      await append(dashboard.picoUrl, "/ends", "last", { "pico-closed": "true" });
      await page.getByText("The stream is closed; no more records will arrive").waitFor();
      // Rows are drawn in the next animation frame, so they can follow the notice.
      await page.locator(".record-preview").first().waitFor();
      expect(await page.locator(".record-preview").allTextContents()).toEqual(["last"]);
      await page.goto(`${dashboard.adminUrl}/#/streams/tail?view=live`);
      await page.getByText("Live", { exact: true }).waitFor();
      expect((await fetch(`${dashboard.picoUrl}/tail`, { method: "DELETE" })).status).toBe(204);
      await page.getByText("Stream not found").waitFor();
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "records trimmed while a live tail is paused appear as a gap",
    async () => {
      const { picoUrl } = dashboard;
      await createStream(picoUrl, "/trimmed", { "content-type": "text/plain" });
      await append(picoUrl, "/trimmed", "kept by the page");
      const page = await dashboard.open("#/streams/trimmed?view=live");
      await page.locator(".record").waitFor();
      await page.getByRole("button", { name: "Pause" }).click();
      await append(picoUrl, "/trimmed", "never seen");
      await append(picoUrl, "/trimmed", "seen");
      expect((await fetch(`${picoUrl}/trimmed`, { method: "POST", headers: { "pico-trim-seq": "2" } })).status).toBe(200);
      await page.getByRole("button", { name: "Resume" }).click();
      await page.getByText("Offsets 1 to 1 were trimmed").waitFor();
      await page.locator('[data-offset="2"]').waitFor();
      expect(await page.locator(".record-preview").allTextContents()).toEqual(["seen", "kept by the page"]);
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "a live tail restarts, with a notice, if the stream was recreated while it was paused",
    async () => {
      const { picoUrl } = dashboard;
      await createStream(picoUrl, "/again", { "content-type": "text/plain" });
      for (const body of ["a", "b", "c"]) await append(picoUrl, "/again", body);
      const page = await dashboard.open("#/streams/again?view=live");
      await page.locator('[data-offset="2"]').waitFor();
      await page.getByRole("button", { name: "Pause" }).click();
      expect((await fetch(`${picoUrl}/again`, { method: "DELETE" })).status).toBe(204);
      await createStream(picoUrl, "/again", { "content-type": "text/plain" });
      await append(picoUrl, "/again", "new");
      await page.getByRole("button", { name: "Resume" }).click();
      await page.getByText("The stream was deleted and recreated").waitFor();
      await untilInPage(page, 'document.querySelectorAll(".record").length === 4');
      expect(await page.locator(".record-preview").allTextContents()).toEqual(["new", "c", "b", "a"]);
      await page.close();
    },
    TEST_MS_MAX,
  );
});
