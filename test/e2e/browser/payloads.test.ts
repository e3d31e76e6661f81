/** Payloads in the dashboard, and between a page and a bucket. */

import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { PicoClient } from "../../../src/client/index.ts";
import { describeOnMinio } from "../../support/minio.ts";
import { sampleBytes } from "../../support/payload-bytes.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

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

  describeOnMinio("on MinIO", (minio) => {
    test(
      "a page on another origin uploads to the bucket and downloads from it, and so does the dashboard",
      async () => {
        const built = await Bun.build({ entrypoints: [join(import.meta.dir, "../../../src/client/index.ts")], target: "browser" });
        const routes = {
          "/": new Response("<!doctype html><title>Payloads</title>", { headers: { "content-type": "text/html" } }),
          "/client.js": new Response(await built.outputs[0]?.text(), { headers: { "content-type": "text/javascript" } }),
        };
        await using pages = Bun.serve({ hostname: "127.0.0.1", port: 0, routes });
        const flags = ["--storage", minio().uri("/browser"), "--cors-origin", pages.url.origin];
        await using dashboard = await Dashboard.start({ flags, environment: minio().environment });
        const page = await (await dashboard.newContext()).newPage();
        const toBucket: string[] = [];
        page.on("response", (response) => response.url().startsWith(minio().endpoint) && toBucket.push(response.request().method()));
        await page.goto(pages.url.href);
        const text = await page.evaluate(
          async ({ url, script }) => {
            const client = new (await import(script)).PicoClient({ url });
            const stream = client.stream("/notes");
            await stream.create();
            await stream.appendPayload(new Blob(["from a page"], { type: "text/html" }));
            const { records } = await stream.read();
            return (await client.payload(records[0].payload).blob()).text();
          },
          { url: dashboard.picoUrl, script: "/client.js" },
        );
        expect([text, toBucket]).toEqual(["from a page", ["PUT", "GET"]]);

        const records = await dashboard.open("#/streams/notes");
        await records.getByText("payload, text/html").click();
        const link = records.getByRole("link", { name: "Download the payload" });
        const [download] = await Promise.all([records.waitForEvent("download"), link.click()]);
        expect(readFileSync(await download.path(), "utf8")).toBe("from a page");
      },
      TEST_MS_MAX,
    );
  });
});
