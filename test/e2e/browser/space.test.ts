/** The overview's tile of free space, and its table of the largest streams. */
import { expect, test } from "bun:test";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

describeInBrowser("space", () => {
  test(
    "the overview shows the free space, and lists the largest streams after a click",
    async () => {
      await using dashboard = await Dashboard.start();
      await fetch(`${dashboard.picoUrl}/a-small`, { method: "PUT", body: "x" });
      await fetch(`${dashboard.picoUrl}/b-large`, { method: "PUT", body: "x".repeat(50_000) });
      const page = await dashboard.open("");
      await page
        .locator(".tile", { hasText: "Disk space" })
        .getByText(/left of \d/)
        .waitFor();
      const links = page.getByRole("region", { name: "Largest streams" }).getByRole("link");
      expect(await links.count()).toBe(0);
      await page.getByRole("button", { name: "Measure" }).click();
      await page.getByText("2 of 2 listed").waitFor();
      expect(await links.allTextContents()).toEqual(["/b-large", "/a-small"]);
    },
    TEST_MS_MAX,
  );
});
