/** How the dashboard shows subscriptions. */
import { expect, test } from "bun:test";
import { Dashboard, HOSTILE } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

describeInBrowser("subscriptions", () => {
  test(
    "the overview names one that makes no progress",
    async () => {
      await using dashboard = await Dashboard.start();
      await using webhook = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response("ok") });
      const send = (method: string, path: string, body?: object) =>
        fetch(dashboard.durableStreamsUrl + path, { method, headers: { "content-type": "application/json" }, body: JSON.stringify(body) });
      const page = await dashboard.open("");
      await page.getByText("This node is ready").waitFor();
      const path = `/__ds/subscriptions/${encodeURIComponent(HOSTILE)}`;
      expect((await send("PUT", path, { type: "webhook", webhook: { url: webhook.url }, pattern: "*", lease_ttl_ms: 1000 })).status).toBe(
        201,
      );
      await send("PUT", "/events", { n: 1 });

      const alert = page.getByRole("alert").filter({ hasText: `The subscription "${HOSTILE}" is failing` });
      await alert.getByText("without an ack that moved a cursor").waitFor();
      await page.getByText("1, 1 failing").waitFor();
      expect(await (await send("GET", path)).json()).toMatchObject({ status: "failed", next_attempt_at: expect.any(String) });
      expect(await dashboard.hasRun(page)).toBe(false);

      await send("DELETE", path);
      await alert.waitFor({ state: "hidden" });
      expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
    },
    TEST_MS_MAX,
  );

  test(
    "the pages fetch only the links that they show, and the webhook can be changed",
    async () => {
      await using dashboard = await Dashboard.start();
      await using webhook = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response("ok") });
      const url = `${dashboard.picoUrl}/_sys/subscriptions/indexer`;
      const streams = Array.from({ length: 600 }, (_, index) => `chat/${index}`);
      await fetch(url, { method: "PUT", body: JSON.stringify({ type: "webhook", webhook: { url: webhook.url }, streams }) });
      await fetch(`${dashboard.durableStreamsUrl}/chat/599`, { method: "PUT", body: "hello" });

      const page = await dashboard.open("#/subscriptions");
      const nextLinkCount = async () => (await (await page.waitForResponse(/subscriptions\/indexer/)).json()).streams.length;
      await page.locator('[data-cell="links"]', { hasText: "600" }).waitFor();
      await page.getByRole("link", { name: "indexer" }).click();
      await page.getByText("and 100 more streams").waitFor();
      expect(await nextLinkCount()).toBe(500);
      await page.locator(".tile", { hasText: "With new records1" }).waitFor();
      await page.getByRole("link", { name: "/chat/599" }).waitFor();
      expect(await page.getByRole("rowheader").first().textContent()).toBe("/chat/599");

      await page.getByRole("button", { name: "Change webhook" }).click();
      await page.getByLabel("Webhook URL").fill(`${webhook.url}new`);
      await page.getByRole("dialog").getByRole("button", { name: "Save" }).click();
      await page.getByText(`${webhook.url}new`).waitFor();
      expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
    },
    TEST_MS_MAX,
  );
});
