/** The progress of an erasure on the pages of a stream and of a topic. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { Dashboard, HOSTILE } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

describeInBrowser("erasure", () => {
  test(
    "the pages of a stream and of a topic show what the server says about the latest erasure",
    async () => {
      await using dashboard = await Dashboard.start();
      const client = new PicoClient({ url: dashboard.picoUrl });
      const stream = client.stream("/signups");
      const topic = client.topic("/orders");
      await stream.create();
      await topic.create({ partitions: 2 });
      for (const handle of [stream, topic]) await handle.append(["c1", "c2", "c2"].map((key) => ({ key, body: "x" })));
      const openPanel = async (name: string) => (await dashboard.open(`#/streams${name}`)).getByRole("region", { name: "Latest erasure" });

      const before = await openPanel("/signups");
      await before.page().getByText("Objects").waitFor();
      expect(await before.isVisible()).toBe(false);

      await Promise.all([stream, topic].map((handle) => handle.erase("c2", { until: "unreadable" })));
      for (const name of ["/signups", "/orders"]) {
        const panel = await openPanel(name);
        await panel.getByText("for 1 key. 2 records erased.").waitFor();
        await panel
          .page()
          .locator(".tile", { hasText: /^Records1$/ })
          .waitFor();
        await panel.getByText("Not reached").click();
        await panel.getByRole("listitem").filter({ hasText: "backups" }).first().waitFor();
      }

      const context = await dashboard.newContext({ viewport: { width: 390, height: 800 } });
      await context.route("**/_sys/erased/signups", async (route) => {
        const details = await (await route.fetch()).json();
        const erasure = { ...details.latest, milestone: "unreadable", stage: "store", isFailing: true, note: HOSTILE.repeat(3) };
        await route.fulfill({ json: { ...details, latest: erasure } });
      });
      const page = await dashboard.open("#/streams/signups", context);
      await page.getByText(`The stage "store" is failing, and will be tried again: ${HOSTILE}`).waitFor();
      expect(await page.locator(".erasure-panel .tag").textContent()).toBe("unreadable");
      expect(await dashboard.hasRun(page)).toBe(false);
      expect(await page.evaluate<number>("document.documentElement.scrollWidth")).toBeLessThanOrEqual(390);
    },
    TEST_MS_MAX,
  );
});
