/** A payload in the dashboard. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { PicoClient } from "../../../src/client/index.ts";
import { sampleBytes } from "../../support/payload-bytes.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser } from "./describe-in-browser.ts";

const TEST_MS_MAX = 90_000;

describeInBrowser("payloads", () => {
  test(
    "a record shows its payload's size and downloads it, and a copy of its claim check does not",
    async () => {
      await using dashboard = await Dashboard.start();
      const bytes = sampleBytes(2 * 1024 * 1024);
      const stream = new PicoClient({ url: dashboard.picoUrl }).stream("/videos");
      await stream.create();
      await stream.appendPayload(bytes, { contentType: "video/mp4" });
      const claimCheck = await (await fetch(`${dashboard.picoUrl}/videos?format=raw`)).text();
      await fetch(`${dashboard.picoUrl}/videos`, { method: "POST", body: claimCheck });
      const page = await dashboard.open("#/streams/videos");
      await page.getByText("payload, video/mp4").click();
      expect((await page.locator(".record-size").allTextContents()).sort()).toEqual(["2 MiB", `${claimCheck.length} B`].sort());
      const [download] = await Promise.all([
        page.waitForEvent("download"),
        page.getByRole("link", { name: "Download the payload" }).click(),
      ]);
      expect(readFileSync(await download.path()).equals(bytes)).toBe(true);
      expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
    },
    TEST_MS_MAX,
  );
});
