/** The timeline of a job's steps, while the job runs, and from its summary once it has finished. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { PicoClient } from "../../../src/client/index.ts";
import { Dashboard, HOSTILE } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const HOUR_MS = 3_600_000;

/** Where each bar begins and ends, in percent of its track. */
const MEASURE_BARS = `Array.from(document.querySelectorAll(".timeline-bar"), (bar) => {
  const track = bar.parentNode.getBoundingClientRect();
  const { left, right } = bar.getBoundingClientRect();
  return [left, right].map((x) => Math.round((100 * (x - track.left)) / track.width)).join("-");
})`;
const READ_STARTS = `Array.from(document.querySelectorAll(".timeline-bar"), (bar) => Number(bar.style.getPropertyValue("--start")))`;

describeInBrowser("the timeline of a job", () => {
  let dashboard: Dashboard;
  let client: PicoClient;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    client = new PicoClient({ url: dashboard.picoUrl });
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  const stepsIn = (page: Page) => page.getByRole("list", { name: "Steps" });

  test(
    "stays on the job's page after its end, without the values, and leads to its children",
    async () => {
      const albums = client.queue("albums");
      const photos = client.queue("photos");
      for (const queue of [albums, photos]) await queue.create({ finishedJobs: "/finished", keepFinishedMs: 0 });
      const ref = await albums.send("album");
      const children = Array.from({ length: 12 }, (_, at) => ({ value: `photo ${at}` }));
      const stop = new AbortController();
      const workers = [
        photos.work(() => "resized", { signal: stop.signal }),
        albums.work(
          async (message) => {
            await message.step(HOSTILE, () => "secret");
            await message.callEach("resize", photos, children);
            await message.waitFor("approval", HOUR_MS);
          },
          { signal: stop.signal },
        ),
      ];
      const context = await dashboard.newContext();
      // The browser's clock is wrong.
      await context.clock.setSystemTime(Date.now() + 5 * HOUR_MS);
      const page = await dashboard.open(`#/queues/albums?job=${ref}`, context);
      const steps = stepsIn(page);
      try {
        await steps.getByRole("listitem").filter({ hasText: "approval" }).getByText(", open").waitFor();
        expect([await steps.getByText("secret").count(), await steps.getByText(", open").count()]).toEqual([1, 1]);
        expect(await steps.getByText(", open").textContent()).not.toMatch(/ h|60 min/);
        await albums.job(ref).signal("approval");
        await steps.getByRole("link", { name: "child 9" }).waitFor();
      } finally {
        stop.abort();
        await Promise.all(workers);
      }
      expect(await steps.locator("strong").allTextContents()).toEqual([HOSTILE, "resize", "approval", "approval"]);
      expect(await steps.textContent()).toContain("12 children: 12 succeeded");
      expect(await steps.textContent()).not.toMatch(/secret|open/);
      expect(await dashboard.hasRun(page)).toBe(false);
      expect(await page.evaluate('getComputedStyle(document.querySelector(".timeline a")).textDecorationLine')).toBe("underline");

      await steps.getByRole("link", { name: "child 9" }).click();
      await page.getByRole("region", { name: "Body" }).getByText("photo 9").waitFor();
      await page.getByRole("region", { name: "Related jobs" }).getByRole("link", { name: ref }).click();
      await steps.getByRole("link", { name: "Find all children" }).click();
      await page.locator(".job-preview", { hasText: "photo 11" }).waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "shows each message of a conversation, before and after its end, and a taken job leads to its taker",
    async () => {
      const chats = client.queue("chats");
      await chats.create({ ordered: true, finishedJobs: "/chats-finished", keepFinishedMs: 0 });
      const ref = await chats.send("hello", { key: "ada" });
      await chats.send(HOSTILE, { key: "ada" });
      const converse = async (job) => {
        for (let turn = 1; (await job.next(`turn ${turn}`, HOUR_MS)) !== undefined; turn++);
      };
      const working = chats.work(converse, { untilEmpty: true });
      const page = await dashboard.open(`#/queues/chats?job=${ref}`);
      const steps = stepsIn(page);
      const message = steps.getByRole("listitem").filter({ hasText: "message for turn 1" });
      expect(await message.locator("code").textContent()).toBe(JSON.stringify(HOSTILE));
      await page.getByText("awaits message").waitFor();
      await page.getByText('waits for the next message in "turn 2"').waitFor();
      expect(await page.getByRole("button", { name: "Send signal" }).count()).toBe(0);
      expect(await dashboard.hasRun(page)).toBe(false);

      await page.getByRole("button", { name: "Time out the wait" }).click();
      await page.getByRole("dialog").getByRole("button", { name: "Time out" }).click();
      await working;
      await page.getByText("succeeded").first().waitFor();
      await steps.getByText("no message for turn 2").waitFor();

      await message.getByRole("link", { name: "this job" }).click();
      await page.getByText("has taken this one as a message").waitFor();
      expect(await page.getByRole("button", { name: "Send again" }).count()).toBe(0);
      await page.getByRole("region", { name: "Related jobs" }).getByRole("link", { name: ref }).click();
      await message.waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "starts concurrent and nested steps together in a running, dead and finished job, and leads to a dead child that is not listed",
    async () => {
      const books = client.queue("books");
      const pages = client.queue("pages");
      await books.create({ finishedJobs: "/books-finished", attemptsMax: 1, keepFinishedMs: 0 });
      await pages.create({ attemptsMax: 1 });
      const ref = await books.send("book");
      const children = Array.from({ length: 14 }, (_, at) => ({ value: `page ${at}` }));
      const mayEnd = Promise.withResolvers<void>();
      let isFixed = false;
      const stop = new AbortController();
      const workers = [
        pages.work((message) => (message.text().includes("page 12") ? Promise.reject(new Error("torn")) : null), { signal: stop.signal }),
        books.work(
          async (message) => {
            const pause = (name: string) => message.step(name, () => Bun.sleep(10));
            await Promise.all([pause("cover"), pause("index")]);
            await message.callEach("print", pages, children);
            await message.step("outer", () => pause("inner"));
            await mayEnd.promise;
            if (!isFixed) throw new Error("out of glue");
          },
          { signal: stop.signal },
        ),
      ];
      const page = await dashboard.open(`#/queues/books?job=${ref}`);
      const expectSharedStarts = async () => {
        await stepsIn(page).getByText("outer").waitFor();
        const [cover, index, call, inner, outer] = await page.evaluate<number[]>(READ_STARTS);
        expect([cover, index, outer]).toEqual([0, 0, inner]);
        expect(inner).toBeGreaterThan(call);
      };
      try {
        await expectSharedStarts();
        mayEnd.resolve();
        await page.getByText("out of glue").first().waitFor();
        await page.reload();
        await expectSharedStarts();
        // Only the dashboard asks for the marks.
        expect(await (await fetch(`${dashboard.picoUrl}/_sys/queues/books/messages/${ref}/steps`)).text()).not.toContain('"seen"');
        isFixed = true;
        await books.job(ref).retry();
        await stepsIn(page).getByRole("link", { name: "child 9" }).waitFor();
        await expectSharedStarts();
      } finally {
        mayEnd.resolve();
        stop.abort();
        await Promise.all(workers);
      }
      await stepsIn(page).getByRole("link", { name: "Find dead children" }).click();
      await page.locator(".job-preview", { hasText: "page 12" }).waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "is to scale for a finished job at any width, breaks a long wait, and skips the entries that no queue would write",
    async () => {
      await client.stream("/written").create({ contentType: "application/json" });
      // The queue forgets this job, so the test's records are all that is known of it.
      const queue = client.queue("scaled");
      await queue.create({ historyMax: 0 });
      const ref = await queue.send("order");
      await queue.job(ref).cancel();
      await queue.ensure({ finishedJobs: "/written" });
      const steps = [
        { type: "step", name: "n".repeat(255), atMs: 2000 },
        { type: "sleep", name: "rest", atMs: 2000, ms: 5000, endedAtMs: 7000 },
        { type: "call", name: "bill", atMs: 8000, queue: `${HOSTILE}\ud800`, count: 2, refs: ["javascript:1", 7], children: { dead: "x" } },
        null,
        { type: "constructor", name: "type", atMs: 1 },
        { type: "step", name: {}, atMs: 1 },
        { type: "step", name: "time", atMs: 1e300 },
      ];
      const ending = { queue: "scaled", ref, outcome: "cancelled", startedAtMs: 1000, endedAtMs: 11_000, steps, failedStep: "ship" };
      await client.stream("/written").append(JSON.stringify(ending));
      const page = await dashboard.open("#/queues/scaled?tab=finished");
      await page.locator(".job-link").first().click();
      await page.getByText("failed in ship").waitFor();
      expect(await page.locator(".timeline-duration").allTextContents()).toEqual(["1 s", "5 s", "3 s, unfinished", "4 s"]);
      for (const width of [1280, 360]) {
        await page.setViewportSize({ width, height: 800 });
        expect(await page.evaluate(MEASURE_BARS)).toEqual(["0-10", "10-60", "70-100", "60-100"]);
        expect(await stepsIn(page).evaluate((list) => list.scrollWidth <= list.clientWidth)).toBe(true);
      }
      expect([await stepsIn(page).getByRole("link").count(), await dashboard.hasRun(page)]).toEqual([1, false]);

      const call = { ...steps[2], children: { succeeded: 1, dead: 0, removed: 0, open: 1 } };
      await client.stream("/written").append(JSON.stringify({ ...ending, outcome: "succeeded", steps: [call], stepsOmitted: true }));
      await page.reload();
      await page.getByText("The job's later steps were not kept.").waitFor();
      expect(await page.locator(".timeline-duration").allTextContents()).toEqual(["unknown"]);
      expect(await stepsIn(page).textContent()).not.toContain("open");
      expect(await page.locator(".timeline-break").count()).toBe(0);

      const approval = { type: "wait", name: "approval", atMs: 1200, ms: HOUR_MS, endedAtMs: 241_200 };
      const slowSteps = [{ type: "step", name: "charge", atMs: 1200 }, approval, { type: "step", name: "ship", atMs: 242_000 }];
      await client.stream("/written").append(JSON.stringify({ ...ending, outcome: "succeeded", endedAtMs: 242_000, steps: slowSteps }));
      await page.reload();
      await stepsIn(page).getByRole("listitem").filter({ hasText: "4 min" }).locator(".timeline-break").waitFor();
      expect(await page.evaluate(MEASURE_BARS)).toEqual(["0-10", "10-60", "60-100"]);
    },
    TEST_MS_MAX,
  );

  test(
    "has a row for each failed attempt of a step, in its backoff, as a dead letter and after its end",
    async () => {
      const queue = client.queue("shipments");
      await queue.create({ finishedJobs: "/finished", keepFinishedMs: 0 });
      const ref = await queue.send("order");
      let from = 0;
      const store = async (receipt: string, step: object) => {
        const body = JSON.stringify({ receipt, from, step });
        const response = await fetch(`${dashboard.picoUrl}/_sys/queues/shipments/messages/${ref}/steps`, { method: "POST", body });
        expect(await response.json()).toMatchObject({ stored: true });
        from += 1;
      };
      const attempt = (type: string, number: number) => {
        return { type, name: "ship", value: { attempt: number, error: { name: "TypeError", message: HOSTILE } }, seen: 0, used: 0 };
      };
      const [first] = await queue.receive();
      await store(first.receipt, { ...attempt("retry", 1), ms: 0 });
      await store(first.receipt, { ...attempt("retry", 2), ms: HOUR_MS });
      await queue.settle({ snooze: [{ receipt: first.receipt, delayMs: HOUR_MS }] });

      const page = await dashboard.open(`#/queues/shipments?job=${ref}`);
      const rows = stepsIn(page).getByRole("listitem");
      const readTypes = () => rows.evaluateAll((items) => items.map((item) => item.dataset.type));
      await rows.getByText(`attempt 2: TypeError: ${HOSTILE}`).waitFor();
      await page.getByText('waits to retry the step "ship"').waitFor();
      expect(await readTypes()).toEqual(["retry", "retry"]);
      expect(await rows.last().textContent()).toContain("failed attempt of ship, backoff until");

      await queue.job(ref).retry();
      from += 1;
      const [second] = await queue.receive();
      await store(second.receipt, attempt("failed", 3));
      await store(second.receipt, { type: "reopened", name: "ship" });
      await queue.settle({ reject: [{ receipt: second.receipt, error: "lost", failedStep: "ship" }] });
      await page.getByRole("button", { name: "Rerun from here: ship" }).waitFor();
      await rows.getByText("a redrive can repeat").waitFor();
      const types = ["retry", "retry", "elapsed", "failed", "reopened"];
      expect(await readTypes()).toEqual(types);
      expect(await dashboard.hasRun(page)).toBe(false);

      await queue.job(ref).retry();
      const [third] = await queue.receive({ waitMs: 10_000 });
      await store(third.receipt, { type: "step", name: "ship" });
      await queue.settle({ ack: [third.receipt] });
      await rows.getByText("attempt 2").waitFor({ state: "detached" });
      await rows.nth(types.length).waitFor();
      expect(await readTypes()).toEqual([...types, "step"]);
    },
    TEST_MS_MAX,
  );
});
