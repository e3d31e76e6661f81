/** Every page of the dashboard with real data, in a real browser against the executable. */

import { afterAll, beforeAll, expect, test } from "bun:test";
import type { Page, Route } from "playwright-core";
import { PicoClient } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { Dashboard, untilInPage } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { append, appendMany, createStream } from "./streams.ts";

describeInBrowser("pages", () => {
  let dashboard: Dashboard;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    dashboard.expectFailures(/status of (404|503)/, /status of 400 .*seq=9999999/);
    const { picoUrl } = dashboard;
    await createStream(picoUrl, "/orders/eu");
    await appendMany(picoUrl, "/orders/eu", 240, (index) => `{"order":${index},"total":12345678901234567890}`);
    await createStream(picoUrl, "/orders/us", { "pico-ttl": "86400" });
    await createStream(picoUrl, "/logs/app", { "content-type": "text/plain" });
    await append(picoUrl, "/logs/app", "a line of text", {
      "pico-producer-id": "worker-1",
      "pico-producer-epoch": "3",
      "pico-producer-seq": "0",
    });
    await createStream(picoUrl, "/raw", { "content-type": "application/octet-stream" });
    await fetch(`${picoUrl}/raw`, { method: "POST", body: new Uint8Array([0, 255, 16, 32, 65]) });
    const fork = await fetch(`${dashboard.durableStreamsUrl}/orders/replay`, {
      method: "PUT",
      headers: { "content-type": "application/json", "stream-forked-from": "/orders/eu", "stream-fork-offset": "00000000000000000100" },
    });
    expect(fork.status).toBe(201);
  }, TEST_MS_MAX);

  afterAll(async () => {
    await dashboard[Symbol.asyncDispose]();
    expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
  }, TEST_MS_MAX);

  const textOf = (page: Page, selector: string) => page.locator(selector).first().textContent();
  const tile = (page: Page, label: string) => page.locator(".tile", { has: page.getByRole("heading", { name: label, exact: true }) });

  test(
    "the overview shows the node's health, traffic and components",
    async () => {
      const page = await dashboard.open("");
      await page.getByText("This node is ready").waitFor();
      expect(await textOf(page, "#status-pill")).toBe("Ready");
      expect(await page.title()).toBe("Overview · PicoMQ");
      expect(await tile(page, "Streams").textContent()).toContain("5");
      expect(await tile(page, "Cluster").textContent()).toContain("picomq");
      await tile(page, "Write-ahead log").getByText("%").waitFor();
      expect(await page.getByRole("meter").count()).toBeGreaterThan(0);
      await page.getByRole("row").filter({ hasText: "this node" }).waitFor();
      await page.getByText(/^\d+ loops, none failing$/).waitFor();
      await page.getByText("Background loops").click();
      await page.getByRole("rowheader", { name: "upload" }).waitFor();
      const scrub = page.locator(".facts div", { hasText: "Last scrub" });
      await scrub.getByText("none since this node started").waitFor();
      expect((await fetch(`${dashboard.adminUrl}/admin/scrub`, { method: "POST" })).status).toBe(202);
      await scrub.getByText(/: healthy$/).waitFor();
      // A sample arrives every two seconds. Once one has both appends and reads, every chart shows numbers.
      await eventually("values on all charts", async () => {
        await appendMany(dashboard.picoUrl, "/orders/eu", 50, (index) => `{"more":${index}}`);
        await (await fetch(`${dashboard.picoUrl}/orders/eu`)).text();
        return !(await page.locator(".chart-figure").allTextContents()).includes("–");
      });
      expect(await page.locator(".chart-canvas canvas").count()).toBe(4);
      expect(await textOf(page, "#status-update")).toMatch(/^Updated \d\d:\d\d:\d\d, every 2 s$/);
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "the overview has the totals of jobs, counts no output as a stream, and puts empty panels in one line",
    async () => {
      const page = await dashboard.open("");
      const allClear = page.locator(".all-clear");
      await allClear.getByText(/^No groups falling behind, growing queues or pending transfers\. No failovers.* since startup/).waitFor();
      expect(await page.getByRole("heading", { name: /Growing queues|Pending transfers|Ready jobs/ }).count()).toBe(0);

      // A real sample takes 15 s, and a trend takes minutes.
      const jobs = { queueCount: 3, sampledCount: 2, ready: 1200, leased: 4, delayed: 5, dead: 6, succeeded: 7 };
      const growing = [{ name: "mail", value: 1200, perMinute: 60 }];
      await page.route(/history\?kind=queue$/, (route) => route.fulfill({ json: { samples: [], growing, jobs, complete: true } }));
      await page.route(/history\?kind=group$/, (route) => route.fulfill({ json: { samples: [], growing: [], complete: false } }));
      const mail = new PicoClient({ url: dashboard.picoUrl }).queue("mail");
      await mail.create();
      await mail.job(await mail.send(1, { output: true })).outputStream();
      await page.reload();
      await page.getByRole("region", { name: "Growing queues" }).waitFor();
      await page.getByText("None known: a node did not respond").waitFor();
      await allClear.getByText("No pending transfers").waitFor();
      expect(await page.getByRole("region", { name: "Jobs" }).locator(".tile-value").allTextContents()).toEqual(["1,200", "4", "5", "6"]);
      expect(await tile(page, "Ready jobs").textContent()).toContain("in 2 of 3 queues");
      // The queue's source counts, and its job's output does not.
      expect(await tile(page, "Streams").locator(".tile-value").textContent()).toBe("6");
      await mail.delete();
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "the overview shows how many nodes it omits",
    async () => {
      const page = await dashboard.open("");
      await page.getByRole("row").filter({ hasText: "this node" }).waitFor();
      expect(await page.getByText("more node").isVisible()).toBe(false);
      await page.route("**/admin/nodes", async (route) => {
        const response = await route.fetch();
        await route.fulfill({ json: { ...(await response.json()), nodeCount: 31 } });
      });
      await page.getByText("and 30 more nodes").waitFor();
      await page.unrouteAll({ behavior: "wait" });
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "the overview shows when a GC hold ends, until it is released",
    async () => {
      const postGc = async (body: object) => {
        const init = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
        const response = await fetch(`${dashboard.adminUrl}/admin/gc`, init);
        expect(response.status).toBe(200);
        return (await response.json()) as { heldUntilMs: number };
      };
      const page = await dashboard.open("");
      const gcRow = page.locator(".facts div", { hasText: "Objects to delete" }).locator("dd");
      const { heldUntilMs } = await postGc({ holdSeconds: 3600 });
      const end = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" }).format(heldUntilMs);
      await gcRow.getByText(`on hold until ${end}`).waitFor();
      await postGc({ release: true });
      await gcRow.getByText(/^\d+$/).waitFor();
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "the overview shows the date of errors and loop failures unless they happened today, and unfolds the loops only if one fails",
    async () => {
      const page = await dashboard.open("#/x");
      // Set the node's clock to noon, far from a change of date.
      const nowMs = new Date().setHours(12, 0, 0, 0);
      const dayOf = (atMs: number) => new Intl.DateTimeFormat("en-GB", { dateStyle: "medium" }).format(atMs);
      const oldMs = nowMs - 3 * 86_400_000;
      let lastSuccessAtMs: number | null = nowMs;
      await page.route("**/admin/activity?*", async (route) => {
        const activity = await (await route.fetch()).json();
        const loop = { name: "upload", intervalMs: 0, lastSuccessAtMs };
        const errors = [
          { atMs: nowMs, level: "warn", message: "a new one", count: 1 },
          { atMs: oldMs, level: "error", message: "an old one", count: 1 },
        ];
        const loops = [{ ...loop, lastFailureAtMs: oldMs, lastError: "failed long ago", failures: 1 }];
        await route.fulfill({ json: { ...activity, nowMs, loops, errors } });
      });
      await page.goto(`${dashboard.adminUrl}/#/`);
      await page.locator(".errors li", { hasText: "an old one" }).getByText(dayOf(oldMs)).waitFor();
      expect(await page.locator(".errors li", { hasText: "a new one" }).locator("time").textContent()).toMatch(/^\d\d:\d\d:\d\d$/);
      expect(await page.getByRole("region", { name: "Background loops" }).isVisible()).toBe(false);
      lastSuccessAtMs = null;
      await page.evaluate('document.dispatchEvent(new Event("visibilitychange"))');
      await page.getByRole("alert").getByText('The background loop "upload" is failing').waitFor();
      await page.locator(".row-note", { hasText: "failed long ago" }).getByText(dayOf(oldMs)).waitFor();
      await page.unrouteAll({ behavior: "wait" });
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "lists streams by folder and by search with their record counts, opens one, and returns with the back button",
    async () => {
      const page = await dashboard.open("#/streams");
      const cellsOf = (name: string) => page.getByRole("row", { name }).getByRole("cell").allTextContents();
      await page.getByText("1 folder and 2 streams").waitFor();
      expect(await page.locator("tbody a").allTextContents()).toEqual(["/logs/app", "/orders/", "/raw"]);
      expect(await cellsOf("/raw")).toEqual([
        "1",
        expect.stringMatching(/^\d+ B$/),
        expect.stringMatching(/ago$|just now/),
        "application/octet-stream",
        "never",
        "open",
      ]);
      await page.getByRole("link", { name: "/orders/" }).click();
      await page.getByText("3 streams in /orders/").waitFor();
      expect((await cellsOf("/orders/replay")).slice(0, 3)).toEqual(["100", expect.stringMatching(/B$/), "never"]);
      await page.getByRole("link", { name: "All", exact: true }).click();
      await page.getByText("All names").click();
      await page.getByText("5 streams").waitFor();
      await page.keyboard.press("/");
      await page.keyboard.type("DERS/");
      await untilInPage(page, 'location.hash === "#/streams?search=DERS%2F&flat=1"');
      await page.getByText("3 matching streams").waitFor();
      await page.getByRole("link", { name: "/orders/eu" }).click();
      await page.getByRole("heading", { name: "/orders/eu" }).waitFor();
      await page.locator(".record").first().waitFor();
      expect(await page.locator(".record").count()).toBe(50);
      await page.goBack();
      await untilInPage(page, 'document.querySelectorAll(".stream-name").length === 3');
      expect(await page.locator("#search").inputValue()).toBe("DERS/");
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "pages through records from any offset, with a shareable URL",
    async () => {
      const page = await dashboard.open("#/streams/orders/eu?from=100");
      await page.locator('[data-offset="100"]').waitFor();
      expect(await page.locator(".record-offset").last().textContent()).toBe("149");
      await page.getByRole("button", { name: "Next" }).click();
      await page.locator('[data-offset="150"]').waitFor();
      expect(new URL(page.url()).hash).toBe("#/streams/orders/eu?from=150");
      await page.getByRole("button", { name: "First" }).click();
      await page.locator('[data-offset="0"]').waitFor();
      await page.getByLabel("From offset").fill("77");
      await page.getByRole("button", { name: "Go" }).click();
      await page.locator('[data-offset="77"]').waitFor();
      await page.reload();
      await page.locator('[data-offset="77"]').waitFor();
      await page.getByLabel("From offset").fill("9999999");
      await page.getByRole("button", { name: "Go" }).click();
      await page.getByText("No records at this offset").waitFor();
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "filters records, and jumps to a local time",
    async () => {
      await createStream(dashboard.picoUrl, "/timed");
      await appendMany(dashboard.picoUrl, "/timed", 120, (index) => `"Early ${index}"`);
      const laterMs = Math.ceil((Date.now() + 100) / 1000) * 1000;
      const context = await dashboard.newContext({ timezoneId: "Asia/Tokyo" });
      const page = await dashboard.open("#/streams/timed?from=0", context);
      await page.locator(".record").first().waitFor();
      expect(await page.locator(".record-headings span").allTextContents()).toEqual(["Offset", "Time", "Key", "Body", "Size"]);
      await page.getByLabel("Filter").fill('early 11"');
      await page.keyboard.press("Enter");
      await page.getByText("Done: 1 matching in 120 records").waitFor();
      expect(await page.locator(".record-offset").allTextContents()).toEqual(["11"]);
      await page.getByLabel("Filter").fill("late");
      await page.keyboard.press("Enter");
      await page.getByText("Done: 0 matching in 120 records").waitFor();
      await page.getByLabel("Filter").fill("");

      // The field drops zero seconds from its value, which `fill` takes for a failure.
      const tokyoTime = new Date(laterMs + 9 * 3_600_000).toISOString().slice(0, 19).replace(/:00$/, "");
      await page.getByLabel("From time").fill(tokyoTime);
      await page.getByRole("button", { name: "Jump" }).click();
      await page.getByText("No record was written at or after").waitFor();
      await eventually("the time has passed", async () => Date.now() > laterMs + 100);
      await append(dashboard.picoUrl, "/timed", '"late"');
      await page.getByRole("button", { name: "Jump" }).click();
      await page.getByText("120 to 120").waitFor();
      await context.close();
      await fetch(`${dashboard.picoUrl}/timed`, { method: "DELETE" });
    },
    TEST_MS_MAX,
  );

  test(
    "retries a failed read of records automatically",
    async () => {
      const page = await dashboard.open("#/x");
      let isUnavailable = true;
      await page.route(
        ({ pathname, searchParams }) => pathname === "/pico/logs/app" && searchParams.has("seq"),
        (route) =>
          isUnavailable ? route.fulfill({ status: 503, json: { error: "unavailable", message: "taken over" } }) : route.continue(),
      );
      await page.goto(`${dashboard.adminUrl}/#/streams/logs/app`);
      await page.getByRole("heading", { name: "Failed to load records" }).waitFor();
      isUnavailable = false;
      await page.locator(".record").waitFor();
      expect(await page.getByText("Failed to load").isVisible()).toBe(false);
      expect(await page.locator(".list-status").textContent()).toBe("0 to 0, the end");
      await page.unrouteAll({ behavior: "wait" });
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "a tab opened later starts at the current tail, not the tail at page load",
    async () => {
      await createStream(dashboard.picoUrl, "/growing", { "content-type": "text/plain" });
      await appendMany(dashboard.picoUrl, "/growing", 1, () => "early");
      const page = await dashboard.open("#/streams/growing?view=details");
      const nextOffset = tile(page, "Next offset").locator(".tile-value");
      await nextOffset.getByText("1", { exact: true }).waitFor();
      await appendMany(dashboard.picoUrl, "/growing", 200, (index) => `late ${index}`);
      await nextOffset.getByText("201", { exact: true }).waitFor();
      for (const [view, first] of [
        ["Records", "151"],
        ["Live tail", "200"],
      ] as const) {
        await page.getByRole("link", { name: view }).click();
        // The previous tab may show the same record.
        await page.locator('[aria-current="page"]', { hasText: view }).waitFor();
        await page.locator('[data-offset="200"]').waitFor();
        expect(await page.locator(".record-offset").first().textContent()).toBe(first);
      }
      await page.close();
      await fetch(`${dashboard.picoUrl}/growing`, { method: "DELETE" });
    },
    TEST_MS_MAX,
  );

  test(
    "shows a body as text, as hex, and as JSON with its numbers unchanged",
    async () => {
      const page = await dashboard.open("#/streams/orders/eu?from=3");
      await page.locator('[data-offset="3"] summary').click();
      const body = page.locator('[data-offset="3"] .record-text');
      expect(await body.textContent()).toBe('{\n  "order": 3,\n  "total": 12345678901234567890\n}');
      await page.getByText("Text", { exact: true }).click();
      expect(await body.textContent()).toBe('{"order":3,"total":12345678901234567890}');
      await page.getByText("Hex", { exact: true }).click();
      expect(await body.textContent()).toStartWith("00000000  7b 22 6f 72 64 65 72");
      await page.goto(`${dashboard.adminUrl}/#/streams/raw`);
      await page.getByRole("heading", { name: "/raw" }).waitFor();
      await page.locator('[data-offset="0"]').waitFor();
      await page.getByRole("button", { name: "Expand all" }).click();
      expect(await page.locator(".record-text").textContent()).toMatch(/^00000000 {2}00 ff 10 20 41 +·{2}· A$/);
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "the details show producers, forks and a fork's source",
    async () => {
      const page = await dashboard.open("#/streams/logs/app?view=details");
      await page.getByRole("cell", { name: "worker-1" }).waitFor();
      await page.goto(`${dashboard.adminUrl}/#/streams/orders/eu?view=details`);
      await page.getByRole("link", { name: "/orders/replay" }).click();
      await page.getByRole("heading", { name: "/orders/replay" }).waitFor();
      await page.getByRole("link", { name: "Details" }).click();
      await page.getByText("below offset 100").waitFor();
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "shows the details while the stream is unavailable, and the stats while the inspection hangs",
    async () => {
      const page = await dashboard.open("#/x");
      const isHead = (route: Route) => route.request().method() === "HEAD";
      await page.route("**/pico/orders/eu", (route) => (isHead(route) ? route.fulfill({ status: 503 }) : route.continue()));
      await page.goto(`${dashboard.adminUrl}/#/streams/orders/eu?view=details`);
      await page.getByText(/^node \d+ \(this node\)$/).waitFor();
      await page.getByRole("alert").getByText("503").waitFor();
      expect(await tile(page, "Next offset").locator(".tile-value").textContent()).toBe("–");

      let release = () => {};
      const released = new Promise<void>((resolve) => (release = resolve));
      await page.route("**/admin/streams/logs/app", async (route) => {
        await released;
        await route.continue();
      });
      await page.goto(`${dashboard.adminUrl}/#/streams/logs/app?view=details`);
      await tile(page, "Next offset").getByText("1", { exact: true }).waitFor();
      await append(dashboard.picoUrl, "/logs/app", "one more");
      await tile(page, "Next offset").getByText("2", { exact: true }).waitFor();
      expect(await page.getByRole("cell", { name: "worker-1" }).count()).toBe(0);
      release();
      await page.getByRole("cell", { name: "worker-1" }).waitFor();
      await page.unrouteAll({ behavior: "wait" });
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "shows a stream's TTL, and a not-found page for a missing stream or route, and says that auth is off",
    async () => {
      const page = await dashboard.open("#/streams/orders/us");
      await page.getByText("expires 1 d after its last use").waitFor();
      await page.goto(`${dashboard.adminUrl}/#/streams/does/not/exist`);
      await page.getByText("Stream not found").waitFor();
      await page.goto(`${dashboard.adminUrl}/#/streams/bad%zz`);
      await page.getByText("Page not found").waitFor();
      await page.getByRole("link", { name: "Tokens" }).click();
      await page.getByText("Auth is off").waitFor();
      await page.getByText("No tokens yet").waitFor();
      await page.close();
    },
    TEST_MS_MAX,
  );

  test(
    "the chosen theme persists across a reload",
    async () => {
      const context = await dashboard.newContext({ colorScheme: "light" });
      const page = await dashboard.open("", context);
      const background = () => page.evaluate("getComputedStyle(document.documentElement).backgroundColor");
      const light = await background();
      await page.getByRole("button", { name: /^Theme: system/ }).click();
      await page.getByRole("button", { name: /^Theme: light/ }).click();
      const dark = await background();
      expect(dark).not.toBe(light);
      await page.reload();
      expect(await background()).toBe(dark);
      await page.getByRole("button", { name: /^Theme: dark/ }).click();
      expect(await background()).toBe(light);
      await context.close();
    },
    TEST_MS_MAX,
  );
});
