/** Finding jobs on a queue's page, acting on the matches, and following a workflow to its children. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Page, Route } from "playwright-core";
import { PermanentError, PicoClient } from "../../../src/client/index.ts";
import { refPrefixOf } from "../../../src/wire/jobs.ts";
import type { QueueSettingsInput } from "../../../src/wire/queue-settings.ts";
import { eventually } from "../../support/eventually.ts";
import { Dashboard, HOSTILE } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { appendMany, createStream } from "./streams.ts";

const HOUR_MS = 3_600_000;

describeInBrowser("finding jobs", () => {
  let dashboard: Dashboard;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  async function createQueue(name: string, settings: QueueSettingsInput = {}) {
    const queue = new PicoClient({ url: dashboard.picoUrl }).queue(name);
    await queue.create({ leaseMs: HOUR_MS, ...settings });
    return queue;
  }

  const get = async (path: string) => (await fetch(dashboard.picoUrl + path)).json();
  const post = (path: string, body: string) => fetch(dashboard.picoUrl + path, { method: "POST", body });
  const jobsOf = async (queue: string, state: string) => (await get(`/_sys/queues/${queue}/messages?state=${state}`)).messages;
  const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
  const link = (page: Page, name: string) => page.getByRole("link", { name, exact: true });
  const previews = (page: Page) => page.locator(".job-preview").allTextContents();

  async function search(page: Page, text: string): Promise<void> {
    await page.getByLabel("Find jobs").fill(text);
    await page.keyboard.press("Enter");
  }

  test(
    "a search counts its matches in each tab and is not repeated, and a bulk button acts on exactly those",
    async () => {
      const queue = await createQueue("shops");
      const refs = await Promise.all(Array.from({ length: 60 }, (_, order) => queue.send({ order, shop: order % 2 })));
      await post("/_sys/queues/shops/messages", JSON.stringify({ body: HOSTILE, id: "plain-id" }));
      await queue.send({ order: "late", shop: 1 });
      const rejections = (await queue.receive({ max: 62 })).map(({ receipt }) => ({ receipt, error: "closed" }));
      await queue.settle({ reject: rejections.slice(0, -1) });
      const page = await dashboard.open("#/queues/shops?tab=dead&search=plain-id");
      await link(page, "Dead (1 of 61)").waitFor();
      expect([await previews(page), await dashboard.hasRun(page)]).toEqual([[HOSTILE], false]);

      const searches: string[] = [];
      page.on("request", (request) => request.url().includes("state=dead&where") && searches.push(request.url()));
      await search(page, ".shop = 1");
      await page.getByText("30 matching in 61 jobs").waitFor();
      await page.getByText("1 record could not be read (not JSON)").waitFor();
      await link(page, "Leased (1 of 1)").click();
      await page.getByText('"late"').waitFor();
      await page.goBack();
      const searchCount = searches.length;
      await queue.settle({ reject: rejections.slice(-1) });
      await link(page, "Dead (30 of 62)").waitFor();
      expect(searches).toHaveLength(searchCount);

      await queue.job(refs[1] ?? "").retry();
      await button(page, "Discard 30 matching").dblclick();
      await page.getByLabel("Type the name of the queue").fill("shops");
      dashboard.expectFailures(/status of 503/);
      // The first request gets through ten letters, and the second fails. The route that is added last applies first.
      await page.route("**/cancels", (route) => route.fulfill({ status: 503, body: "try later" }), { times: 1 });
      const cancelTen = async (route: Route): Promise<void> => {
        const { requests } = route.request().postDataJSON();
        const { responses } = await (await route.fetch({ postData: { requests: requests.slice(0, 10) } })).json();
        await route.fulfill({ json: { responses: [...responses, ...requests.slice(10).map(() => ({ status: "alone" }))] } });
      };
      await page.route("**/cancels", cancelTen, { times: 1 });
      await button(page, "Discard permanently").click();
      await page.getByText("try later").waitFor();
      await page.getByText(/^Discarded \d+ dead letters.* \d+ not done/).waitFor();
      await button(page, "Discard permanently").dblclick();
      await page.getByText("Discarded 29 dead letters. 1 had moved on.", { exact: true }).waitFor();
      const bodies = (await jobsOf("shops", "dead")).map(({ body }) => body);
      expect([bodies.length, bodies.filter((body) => body.includes('"shop":1'))]).toEqual([32, ['{"order":"late","shop":1}']]);
      expect(await jobsOf("shops", "ready")).toMatchObject([{ ref: refs[1] }]);
    },
    TEST_MS_MAX,
  );

  test(
    "a bulk cancel keeps its jobs from the workers until their turn",
    async () => {
      const queue = await createQueue("unwanted");
      await queue.send("first");
      const last = await queue.send("last");
      const page = await dashboard.open("#/queues/unwanted?tab=ready");
      const received: unknown[] = [];
      await page.route(`**/${last}`, async (route) => {
        received.push(...(await queue.receive({ max: 2 })));
        await route.continue();
      });
      await button(page, "Cancel all 2").click();
      await page.getByLabel("Type the name of the queue").fill("unwanted");
      await button(page, "Remove the jobs").click();
      await page.getByText("Cancelled 2 ready jobs.", { exact: true }).waitFor();
      expect(received).toEqual([]);
    },
    TEST_MS_MAX,
  );

  test(
    "a redrive of matches starts none of them in an ordered dead-letter queue",
    async () => {
      const queue = await createQueue("mended");
      await queue.send("order 1", { key: "a" });
      const last = await queue.send("order 2", { key: "a" });
      await queue.settle({ reject: (await queue.receive({ max: 2 })).map(({ receipt }) => ({ receipt })) });
      await eventually(async () => (await jobsOf("mended", "dead")).length === 2);
      const letters = await createQueue("mended-dead", { source: (await queue.describe()).deadLetters, ordered: true, trim: true });
      await letters.settle({ retry: (await letters.receive()).map(({ receipt }) => ({ receipt, delayMs: HOUR_MS })) });
      const page = await dashboard.open("#/queues/mended?tab=dead&search=order");
      const receivedCounts: number[] = [];
      await page.route(`**/${last}/retry*`, async (route) => {
        receivedCounts.push((await letters.receive()).length);
        await route.continue();
      });
      await button(page, "Redrive 2 matching").click();
      await page.getByRole("dialog").getByRole("button", { name: "Redrive", exact: true }).click();
      await page.getByText("Redrove 2 dead letters.", { exact: true }).waitFor();
      expect(receivedCounts).toEqual([0]);
    },
    TEST_MS_MAX,
  );

  test(
    "a job can be sent, a long search can be stopped and continued, and an ignored filter is refused",
    async () => {
      await createQueue("long");
      const page = await dashboard.open("#/queues/long");
      await page.locator(".tile", { hasText: "A worker last askednone seen" }).waitFor();
      await page.setViewportSize({ width: 375, height: 740 });
      const cutPixels = await page.locator(".tile-value", { hasText: "none seen" }).evaluate((value) => {
        value.textContent = "59 min 59 s ago";
        return value.scrollWidth - value.clientWidth;
      });
      expect(cutPixels).toBe(0);
      await button(page, "Send job").click();
      await page.getByLabel("Body").fill("{id: 7}");
      await button(page, "Send").click();
      await page.getByText("The body is not JSON").waitFor();
      await page.getByLabel("Body").fill('{"id": 1234567890123456789}');
      await page.getByLabel("Key (optional)").fill("alice");
      await button(page, "Send").click();
      await page.getByText("The job is sent").waitFor();
      const messages = await jobsOf("long", "ready");
      expect(messages).toMatchObject([{ key: "alice", body: '{"id": 1234567890123456789}' }]);

      await page.route(/state=ready&key=alice&limit/, (route) =>
        route.fulfill({ json: { messages, filtered: true, scanned: 500, next: "more" } }),
      );
      await page.route(/cursor=more/, () => {});
      await search(page, "key:alice");
      await page.getByText("Searching: 1 matching in 500").waitFor();
      expect(await button(page, "Cancel 1 matching").isDisabled()).toBe(true);
      await button(page, "Stop").click();
      await page.getByText("Stopped: 1 matching in 500").waitFor();
      const lastPage = { messages: [{ ...messages[0], ref: "other" }], filtered: true, scanned: 600 };
      await page.route(/cursor=more/, (route) => route.fulfill({ json: lastPage }));
      await button(page, "Continue").click();
      await button(page, "Cancel 2 matching").waitFor();
      expect([await page.locator(".job").count(), await button(page, "Cancel 2 matching").isEnabled()]).toEqual([2, true]);
    },
    TEST_MS_MAX,
  );

  test(
    "finished jobs can be turned on, are found in a shared topic, and are sent again unchanged",
    async () => {
      await createStream(dashboard.picoUrl, "/ends", { "pico-partitions": "3" });
      const queue = await createQueue("orders");
      const page = await dashboard.open("#/queues/orders?tab=finished");
      await button(page, "Record all finished jobs").click();
      await page.getByLabel("Stream or topic").fill("/ends");
      await button(page, "Turn on").click();
      await page.getByText("/ends has no job of this queue yet").waitFor();

      const body = `{"order": 1234567890123456789, "2":1.10, "city":"Z\\u00fcrich", "note":${JSON.stringify(HOSTILE)}}`;
      const content = { body, key: "alice", headers: [{ name: "tenant", value_b64: "/w==" }] };
      await post("/_sys/queues/orders/messages", JSON.stringify({ ...content, id: "first", output: true }));
      const [job] = await queue.receive();
      if (job === undefined) throw new Error("no job is ready");
      await post(`/_sys/queues/orders/messages/${job.ref}/output`, `{"receipt":"${job.receipt}","result":9876543210987654321}`);
      await queue.settle({ ack: [job.receipt] });
      const hasEnds = async (count: number) => (await get("/_sys/search/ends?count=1")).total === count;
      await eventually("the first end is stored", () => hasEnds(1));
      await appendMany(dashboard.picoUrl, "/ends", 200, (order) => JSON.stringify({ queue: "other", outcome: "purged", body: { order } }));
      const largeRef = await queue.send("x".repeat(1_100_000));
      await queue.job(largeRef).cancel();
      await eventually("the second end is stored", () => hasEnds(202));

      await button(page, "Refresh").click();
      const row = page.getByRole("row", { name: /^succeeded first key alice · #0 .* ended .* · ran \d.* 1 Send again$/ });
      await row.waitFor();
      expect(await page.locator(".job-link").first().getAttribute("href")).toEndWith(largeRef);
      expect([await previews(page), await button(page, "Send again").count()]).toEqual([["", body], 1]);
      for (const query of ["order", ".order > 5", "id:first"]) {
        await search(page, query);
        await page.getByText("1 matching in 202 jobs").waitFor();
      }
      await row.getByRole("link").click();
      await page.reload();
      await page.getByText("9876543210987654321", { exact: true }).waitFor();
      await button(page, "Send again").click();
      await button(page, "Send").dblclick();
      await page.getByText("The job is sent").waitFor();
      await page.goBack();
      await button(page, "Resend 1 matching").click();
      await page.getByText("This includes 1 job that had succeeded").waitFor();
      await button(page, "Resend").click();
      await page.getByText("Resent 0 finished jobs. 1 not sent, because a newer job has the same id,").waitFor();
      expect(await jobsOf("orders", "ready")).toMatchObject([{ ...content, headers: expect.arrayContaining(content.headers) }]);
      expect([(await queue.receive({ max: 5 })).map(({ id }) => id), await dashboard.hasRun(page)]).toEqual([["first"], false]);
    },
    TEST_MS_MAX,
  );

  test(
    "a resend that is stopped and begun again sends each job once, in its key's order and with its output",
    async () => {
      const queue = await createQueue("undone", { finishedJobs: "/undone-ends" });
      const jobs = ["a", "b", "c", "b", "d", "e"].map((id, at) => {
        const ending = {
          queue: "undone",
          ref: `${refPrefixOf("undone")}-0-${at + 8}-1700000000000`,
          sentAtMs: 1_700_000_000_000,
          outcome: "purged",
        };
        return { key: "anna", body: JSON.stringify({ ...ending, id, output: true, body: at }) };
      });
      const ends = new PicoClient({ url: dashboard.picoUrl }).stream("/undone-ends");
      await ends.append([...jobs, { body: '{"queue":"undone","outcome":"purged","bodyOmitted":true}' }]);
      const page = await dashboard.open("#/queues/undone?tab=finished&search=key:anna");
      const sent: { body: string; output?: boolean }[] = [];
      await page.route("**/undone/messages", async (route) => {
        if (sent.push(route.request().postDataJSON()) === 2) await page.keyboard.press("Escape");
        await route.continue();
      });
      for (const report of [/^Resent .* not done/, /^Resent [^.]*\.$/]) {
        await page.getByRole("button", { name: /^Resend \d matching/ }).click();
        await button(page, "Resend").click();
        await page.getByText(report).waitFor();
      }
      expect(sent.map(({ body, output }) => [body, output])).toEqual(["0", "1", "2", "4", "5"].map((body) => [body, true]));
      expect(await queue.describe()).toMatchObject({ ready: 5 });

      await search(page, "outcome:purged id:c");
      await page.getByText("1 already resent", { exact: true }).waitFor();
      await page.getByText("only in the Finished tab").waitFor();

      await search(page, "order = 4711");
      await page.getByText("start with a dot: .order = 4711").waitFor();
      await page.getByText("1 record could not be read").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a call is one step with the counts of its children, and a dead child names its step and links back",
    async () => {
      const albums = await createQueue("albums");
      const photos = await createQueue("photos/é");
      const ref = await albums.send("holiday");
      const files = Array.from({ length: 12 }, (_, value) => ({ value }));
      const stopParent = new AbortController();
      const parents = albums.work((message) => message.callEach("resize", photos, files), { signal: stopParent.signal });
      await eventually("the parent waits", async () => (await jobsOf("albums", "delayed")).length === 1);
      stopParent.abort();
      await parents;
      const stopChild = new AbortController();
      await photos.work(
        (message) =>
          message.step(HOSTILE, () => {
            stopChild.abort();
            throw new PermanentError("not an image");
          }),
        { concurrency: 1, signal: stopChild.signal },
      );

      const page = await dashboard.open(`#/queues/albums?job=${ref}`);
      const steps = page.getByRole("list", { name: "Steps" });
      await steps.getByText("12 children: 1 dead, 11 open").waitFor();
      expect([await steps.getByRole("listitem").count(), await button(page, "Run now").count()]).toEqual([1, 0]);
      expect(await page.locator("main .tag").allTextContents()).toEqual(["awaits children", "died", "open", "open", "open", "open"]);
      await link(page, "child 0").click();
      await page.getByText(`Step "${HOSTILE}" failed:`).waitFor();
      await steps.getByText(`failed in ${HOSTILE}`).waitFor();
      expect(await dashboard.hasRun(page)).toBe(false);
      const parentLink = page.getByRole("region", { name: "Related jobs" }).getByRole("link", { name: ref });
      await parentLink.click();
      await link(page, "Find all children").click();
      await Promise.all([link(page, "Dead (1 of 1)").waitFor(), link(page, "Ready (11 of 11)").waitFor()]);
      await page.goBack();
      expect(page.url()).toEndWith(`#/queues/albums?job=${ref}`);
      await page.goBack();
      await parentLink.waitFor();
    },
    TEST_MS_MAX,
  );
});
