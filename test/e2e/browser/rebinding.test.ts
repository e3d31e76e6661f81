/** DNS rebinding: a page whose host name resolves to this machine must not be able to read or change anything. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import type { Browser } from "playwright-core";
import { launchChromium } from "../../support/chromium.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { append, createStream } from "./streams.ts";

const HOST = "rebound.example";
/** Chromium's own protection is disabled. The node must not rely on it, because other browsers lack it. */
const FLAGS = [`--host-resolver-rules=MAP ${HOST} 127.0.0.1`, "--disable-features=LocalNetworkAccessChecks"];

describeInBrowser("DNS rebinding", () => {
  let dashboard: Dashboard;
  let browser: Browser;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    const launched = await launchChromium(FLAGS);
    if (launched === null) throw new Error("Chromium is not installed");
    browser = launched;
    await createStream(dashboard.picoUrl, "/private");
    await append(dashboard.picoUrl, "/private", "a secret");
  }, TEST_MS_MAX);

  afterAll(async () => {
    await browser.close();
    await dashboard[Symbol.asyncDispose]();
  }, TEST_MS_MAX);

  /** Returns the statuses of same-origin requests sent by a page at `origin`. */
  async function statuses(origin: string, calls: readonly (readonly [string, string])[]): Promise<number[]> {
    const page = await browser.newPage();
    // Simulate a page that was loaded before the name was rebound.
    await page.route(`${origin}/page`, (route) => route.fulfill({ contentType: "text/html", body: "<title>page</title>" }));
    await page.goto(`${origin}/page`);
    const send = async (requests: readonly (readonly [string, string])[]) => {
      const results: number[] = [];
      for (const [method, path] of requests) results.push((await fetch(path, { method, referrerPolicy: "no-referrer" })).status);
      return results;
    };
    const results = await page.evaluate(send, calls);
    await page.close();
    return results;
  }

  test(
    "every listener rejects requests to a rebound name, and accepts them for localhost",
    async () => {
      const { admin, pico, durableStreams } = dashboard.ports;
      const reads = ["/admin/cluster", "/admin/activity", "/metrics", "/openapi.json", "/pico", "/pico/private?format=raw"];
      const adminCalls = reads.map((path) => ["GET", path] as const);
      expect(await statuses(`http://localhost:${admin}`, adminCalls)).toEqual(adminCalls.map(() => 200));
      expect(await statuses(`http://${HOST}:${admin}`, [...adminCalls, ["DELETE", "/pico/private"]])).toEqual(
        [...adminCalls, null].map(() => 403),
      );
      for (const port of [pico, durableStreams]) {
        expect(await statuses(`http://localhost:${port}`, [["GET", "/private"]])).toEqual([200]);
        expect(
          await statuses(`http://${HOST}:${port}`, [
            ["GET", "/private"],
            ["HEAD", "/private"],
          ]),
        ).toEqual([403, 403]);
      }
    },
    TEST_MS_MAX,
  );
});
