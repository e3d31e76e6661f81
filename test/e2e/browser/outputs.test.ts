/** The outputs of jobs in the list of streams. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

describeInBrowser("outputs of jobs", () => {
  test(
    "are one folder, in which none appears as never written, and a search says that it leaves them out",
    async () => {
      await using dashboard = await Dashboard.start();
      const queue = new PicoClient({ url: dashboard.picoUrl }).queue("reports");
      await queue.create();
      const ref = await queue.send("May", { output: true });
      await queue.work(() => "done", { untilEmpty: true });

      const page = await dashboard.open("#/streams?prefix=/reports/");
      await page.getByRole("row", { name: "outputs of jobs" }).getByRole("link", { name: "/reports/output/" }).click();
      const sentAt = ref.split("-").at(-1);
      const cells = page.getByRole("row", { name: sentAt }).locator("td");
      expect([await cells.nth(0).textContent(), await cells.nth(2).textContent()]).toEqual(["2", "unknown"]);

      const searched = await dashboard.open("#/streams");
      await searched.locator("#search").fill(sentAt);
      await searched.getByText("Most outputs of jobs are searched only inside their folder").waitFor();
    },
    TEST_MS_MAX,
  );
});
