/** What a queue's page shows of running and finished jobs, and how it behaves while they change. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { PicoClient } from "../../../src/client/index.ts";
import { Dashboard, HOSTILE, untilInPage } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const HOUR_MS = 3_600_000;

/** Lists the text that is drawn on a canvas in `drawnLabels`, and the text that does not fit on it in `cutLabels`. */
const RECORD_LABELS = `{
  Object.assign(globalThis, { drawnLabels: [], cutLabels: [] });
  const { fillText } = CanvasRenderingContext2D.prototype;
  CanvasRenderingContext2D.prototype.fillText = function (text, x, y) {
    const { actualBoundingBoxLeft, actualBoundingBoxRight } = this.measureText(text);
    drawnLabels.push(text);
    if (x - actualBoundingBoxLeft < 0 || x + actualBoundingBoxRight > this.canvas.width) cutLabels.push(text);
    fillText.call(this, text, x, y);
  };
}`;

describeInBrowser("the jobs of a queue", () => {
  let dashboard: Dashboard;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  async function createQueue(name: string) {
    const queue = new PicoClient({ url: dashboard.picoUrl }).queue(name);
    await queue.create({ leaseMs: HOUR_MS });
    return queue;
  }

  /** `members` is JSON text, so that numbers keep their digits. */
  async function report(queue: string, { ref, receipt }: { ref: string; receipt: string }, members: string): Promise<void> {
    const url = `${dashboard.picoUrl}/_sys/queues/${queue}/messages/${ref}/output`;
    const response = await fetch(url, { method: "POST", body: `{"receipt":"${receipt}",${members}}` });
    expect(response.status).toBe(200);
  }

  const rowOf = (page: Page, text: string) => page.locator(".job", { hasText: text });
  const focusedText = (page: Page) => page.evaluate<string>("document.activeElement.textContent");

  test(
    "the focus stays on a job while others come and go, and passes to the next one when it leaves",
    async () => {
      const queue = await createQueue("focus");
      for (const body of ["first", "second", "third"]) await queue.send(body);
      const page = await dashboard.open("#/queues/focus");
      await rowOf(page, "second").getByRole("link").focus();
      await queue.send("fourth");
      await queue.receive({ max: 1 });
      await Promise.all([rowOf(page, "fourth").waitFor(), rowOf(page, "first").waitFor({ state: "detached" })]);
      expect(await page.locator(".job:has(a:focus) .job-preview").textContent()).toBe('"second"');

      await page.keyboard.press("Tab");
      await page.keyboard.press("Enter");
      await page.getByRole("button", { name: "Remove the job" }).press("Enter");
      await rowOf(page, "third").locator("a:focus").waitFor();
      await queue.receive({ max: 10 });
      await page.getByText("No job waits for a worker.").waitFor();
      expect(await focusedText(page)).toStartWith("Ready");
    },
    TEST_MS_MAX,
  );

  test(
    "a job that a trim has removed is shown as lost",
    async () => {
      const ref = await (await createQueue("trimmed")).send("order");
      await fetch(`${dashboard.picoUrl}/trimmed`, { method: "POST", headers: { "pico-trim-seq": "1" } });
      const page = await dashboard.open("#/queues/trimmed");
      await page.getByText("removed 1 unfinished message from the source").waitFor();
      await page.getByLabel("Find jobs").fill(ref);
      await page.getByText("removed this job before it had finished").waitFor();
      expect(await page.locator(".job-state .tag").allTextContents()).toEqual(["lost"]);
    },
    TEST_MS_MAX,
  );

  test(
    "a warning names the group that keeps finished jobs stored, unless it is only briefly behind",
    async () => {
      const queue = await createQueue("unread");
      const body = JSON.stringify({ offsets: { "/unread": { position: 0 } } });
      await fetch(`${dashboard.picoUrl}/_groups/audit/offsets`, { method: "PUT", body });
      await queue.job(await queue.send("order")).cancel();
      const page = await dashboard.open("#/queues/unread");
      // The warning needs a minute without progress, so the test changes the node's response.
      let changes: object = { idleMs: 60_000 };
      await page.route(/\/queues\/unread$/, async (route) => {
        const response = await route.fetch();
        const json = await response.json();
        if (json.slowestReader) Object.assign(json.slowestReader, changes);
        await route.fulfill({ response, json });
      });
      const warning = page.getByText("/unread keeps 1 finished message");
      expect(await warning.textContent()).toContain("for the group audit, which is behind. Let it catch up");
      changes = { idleMs: 60_000, name: HOSTILE, unreachable: true };
      await page.getByText(`for the group ${HOSTILE}, which cannot be asked`).waitFor();
      expect(await dashboard.hasRun(page)).toBe(false);
      changes = { idleMs: 0 };
      await warning.waitFor({ state: "detached" });
      await page.unrouteAll({ behavior: "ignoreErrors" });
    },
    TEST_MS_MAX,
  );

  test(
    "the bar shows progress that is a number, a text or an object, and the output keeps the focus",
    async () => {
      const queue = await createQueue("progress");
      await queue.send("render", { output: true });
      const [job] = await queue.receive({ max: 1 });
      if (job === undefined) throw new Error("no job is ready");
      const page = await dashboard.open("#/queues/progress");
      const barShows = (percent: number) => page.locator(`progress[value="${percent}"]`).waitFor();
      await report("progress", job, `"progress":["50"]`);
      await barShows(50);
      await rowOf(page, "render").getByRole("link").click();
      await page.getByText('progress: "50"').focus();
      await report("progress", job, `"progress":[{"percent":60}]`);
      await barShows(60);
      await report("progress", job, `"progress":[70,${JSON.stringify(HOSTILE)}]`);
      await barShows(70);
      expect(await focusedText(page)).toEndWith(`progress: ${JSON.stringify(HOSTILE)}`);
      expect(await dashboard.hasRun(page)).toBe(false);
    },
    TEST_MS_MAX,
  );

  test(
    "finished jobs are listed latest first with their outcomes, and a result keeps its digits",
    async () => {
      const queue = await createQueue("finishing");
      const page = await dashboard.open("#/queues/finishing?view=charts");
      await page.getByText("history of 1,000 jobs").waitFor();
      await page.getByRole("img", { name: "Attempts per minute: succeeded0, failed0" }).waitFor();
      await queue.send("report", { output: true });
      await queue.send("unwanted");
      const [failed, unwanted] = await queue.receive({ max: 2 });
      if (failed === undefined || unwanted === undefined) throw new Error("two jobs must be ready");
      await queue.settle({ retry: [{ receipt: failed.receipt, delayMs: 0 }] });
      const [job = failed] = await queue.receive({ max: 1 });
      const result = `{"id":1234567890123456789,"note":${JSON.stringify(HOSTILE)}}`;
      await report("finishing", job, `"result":${result}`);
      await queue.settle({ ack: [job.receipt] });
      await fetch(`${dashboard.picoUrl}/_sys/queues/finishing/messages/${unwanted.ref}`, { method: "DELETE" });
      await page.getByRole("img", { name: /^Attempts per minute: succeeded[1-9].*, failed[1-9]/ }).waitFor();

      await page.getByRole("link", { name: "Jobs", exact: true }).click();
      await page.getByRole("link", { name: "Finished" }).click();
      await rowOf(page, "cancelled").waitFor();
      expect(await page.locator(".job .tag").allTextContents()).toEqual(["cancelled", "succeeded"]);
      await rowOf(page, "succeeded").getByRole("cell", { name: "2", exact: true }).waitFor();
      await rowOf(page, "succeeded").getByRole("link").click();
      await page.getByText(`result: ${result}`).waitFor();
      await page.getByRole("region", { name: "Result" }).getByText("1234567890123456789", { exact: true }).waitFor();
      expect(await dashboard.hasRun(page)).toBe(false);

      const purgedRef = await queue.send("purged");
      await queue.purge();
      await page.goBack();
      await page.getByLabel("Find jobs").fill(purgedRef);
      await page.locator(".job-state .tag", { hasText: "purged" }).waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a job that waits shows its steps only on its page, outlasts Run all, and gets a signal",
    async () => {
      const queue = await createQueue("workflows");
      const ref = await queue.send("order");
      await queue.send("nap");
      const stop = new AbortController();
      await queue.work(
        async (message) => {
          if (message.json() === "nap") {
            stop.abort();
            await message.sleep("rest", HOUR_MS);
          }
          await message.step(HOSTILE, () => HOSTILE.repeat(100));
          await message.waitFor("approval", HOUR_MS);
        },
        { signal: stop.signal },
      );
      const context = await dashboard.newContext();
      const stepRequests: string[] = [];
      context.on("request", (request) => request.url().includes("/steps") && stepRequests.push(request.url()));
      const page = await dashboard.open("#/queues/workflows", context);
      await page.getByText('waits for the signal "approval" until').waitFor();
      await page.getByText('sleeps in "rest" until').waitFor();
      expect(await page.locator(".job .tag").allTextContents()).toEqual(["needs signal", "sleeping"]);
      await page.getByRole("button", { name: "Run all" }).click();
      await page.getByRole("button", { name: "Run", exact: true }).click();
      await page.getByText("Ended the wait of 1 delayed job, and left 1 job waiting for a signal").waitFor();
      expect(stepRequests).toEqual([]);

      await rowOf(page, "order").getByRole("link").click();
      const steps = page.getByRole("list", { name: "Steps" }).getByRole("listitem");
      await steps.getByText("approval").waitFor();
      expect(await steps.allTextContents()).toEqual([expect.stringContaining("… (pico queue steps"), expect.stringContaining("wait for")]);
      await page.getByRole("button", { name: "Send signal" }).click();
      const send = async (text: string) => {
        await page.getByRole("dialog").getByLabel("Value").fill(text);
        await page.getByRole("button", { name: "Send", exact: true }).click();
      };
      await send("yes");
      await page.getByText("The value is not JSON").waitFor();
      await send("1234567890123456789");
      await page.getByText("The signal is sent").waitFor();
      expect((await queue.job(ref).steps({ parse: String })).at(-1)).toMatchObject({ name: "approval", value: "1234567890123456789" });

      const stopAgain = new AbortController();
      const waitAgain = (message) => {
        stopAgain.abort();
        return message.json() === "order" ? message.waitFor("second", HOUR_MS) : null;
      };
      await queue.work(waitAgain, { concurrency: 2, signal: stopAgain.signal });
      await page.getByText('waits for the signal "second" until').first().waitFor();
      await page.getByRole("button", { name: "Time out" }).click();
      await queue.job(ref).signal("second");
      await page.getByRole("dialog").getByRole("button", { name: "Time out" }).click();
      await page.getByText("is no longer in this wait").waitFor();
      expect(await dashboard.hasRun(page)).toBe(false);
    },
    TEST_MS_MAX,
  );

  /** Does what a worker does whose handler reaches these sleeps or waits. */
  async function putToSleep(name: string, type: "sleep" | "wait", waitNames: readonly string[]): Promise<void> {
    const queue = new PicoClient({ url: dashboard.picoUrl }).queue(name);
    for (const { ref, receipt } of await queue.receive({ waitMs: 30_000 })) {
      for (const waitName of waitNames) {
        const from = (await queue.job(ref).steps()).length;
        const body = JSON.stringify({ receipt, from, step: { type, name: waitName, ms: HOUR_MS } });
        await fetch(`${dashboard.picoUrl}/_sys/queues/${name}/messages/${ref}/steps`, { method: "POST", body });
      }
      await queue.settle({ snooze: [{ receipt, delayMs: HOUR_MS }] });
    }
  }

  test(
    "a late Run now leaves the next waits open, and the page lists them, signals any of them, and shows a very deep value",
    async () => {
      const queue = await createQueue("racing");
      const job = queue.job(await queue.send("order"));
      await putToSleep("racing", "sleep", ["rest"]);
      const page = await dashboard.open("#/queues/racing");
      let retryCount = 0;
      await page.route(/\/retry/, async (route) => {
        retryCount += 1;
        await job.retry();
        await putToSleep("racing", "wait", ["cancel", "approval"]);
        await route.continue();
      });
      await page.getByRole("button", { name: "Run now" }).dblclick();
      await page.getByText("The job has moved on").waitFor();
      expect(retryCount).toBe(1);

      const deep = `{"type":"signal","name":"old","value":${"[".repeat(100_000)}${"]".repeat(100_000)},"atMs":5}`;
      await page.route(/\/steps\?from=0&/, (route) => route.fulfill({ body: `{"next":4,"more":false,"steps":[${deep}]}` }));
      await rowOf(page, 'waits for the signal "approval"').getByRole("link").click();
      await page.getByRole("list", { name: "Steps" }).getByText("[[[[").waitFor();
      await page.getByText('waits for the signal "cancel"').waitFor();
      await page.getByRole("button", { name: "Send signal" }).click();
      await page.getByRole("dialog").getByRole("combobox").selectOption("cancel");
      await page.getByRole("dialog").getByLabel("Value").fill("null");
      await page.getByRole("button", { name: "Send", exact: true }).click();
      await page.getByText("would look like the wait's timeout").waitFor();
      await page.getByRole("dialog").getByLabel("Value").fill("");
      await page.getByRole("button", { name: "Send", exact: true }).click();
      await page.getByText("The signal is sent").waitFor();
      expect((await job.steps()).at(-1)).toMatchObject({ type: "signal", name: "cancel", value: true });

      await putToSleep("racing", "wait", ["address"]);
      await page.getByText('waits for the signal "address"').first().waitFor();
      await page.getByRole("button", { name: "Time out the wait" }).click();
      await page.getByRole("dialog").getByRole("button", { name: "Time out" }).click();
      await page.getByText("The wait has timed out").waitFor();
      expect((await job.steps()).slice(-2)).toMatchObject([{ type: "wait" }, { type: "elapsed", name: "address" }]);
    },
    TEST_MS_MAX,
  );

  test(
    "a schedule shows its last run, which leads to the job, and can still be edited",
    async () => {
      const queue = await createQueue("nightly");
      const url = `${dashboard.picoUrl}/_sys/queues/nightly/schedules/backup`;
      await fetch(url, { method: "PUT", body: JSON.stringify({ everyMs: 100 }) });
      const nextTick = async () => (await queue.receive({ max: 1, waitMs: 30_000 })).map(({ receipt }) => receipt);
      const ticks = [...(await nextTick()), ...(await nextTick())];
      await fetch(url, { method: "PUT", body: JSON.stringify({ cron: "@yearly" }) });
      const page = await dashboard.open("#/queues/nightly?view=schedules");
      const schedules = page.getByRole("region", { name: "Schedules" });
      await queue.settle({ ack: ticks.slice(0, 1) });
      await schedules.getByRole("button", { name: "succeeded" }).waitFor();
      await queue.settle({ reject: ticks.slice(1).map((receipt) => ({ receipt, error: "the disk is full" })) });
      await schedules.getByRole("button", { name: "dead" }).click();
      await page.getByRole("region", { name: "Last error" }).getByText("the disk is full").waitFor();
      expect(await page.locator(".job-state .tag").textContent()).toBe("dead");

      await page.goBack();
      await schedules.getByRole("button", { name: "Edit" }).click();
      await page.getByLabel("Cron expression").fill("@monthly");
      await page.getByRole("button", { name: "Save" }).click();
      await schedules.getByText("@monthly").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "Pause is on the first screen and Purge is among the settings, and the list marks a paused queue",
    async () => {
      await createQueue("pausing");
      const page = await dashboard.open("#/queues/pausing");
      await page.locator(".page-head").getByRole("button", { name: "Pause" }).click();
      await page.locator(".page-head").getByRole("button", { name: "Resume" }).waitFor();
      expect(await page.getByRole("button", { name: "Purge" }).count()).toBe(0);
      await page.getByRole("link", { name: "Settings" }).click();
      await page.getByRole("button", { name: "Purge" }).waitFor();
      await page.getByLabel("Path").getByRole("link", { name: "Queues" }).click();
      await page.getByRole("rowheader", { name: "pausing paused" }).waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "an axis is as wide as its longest label",
    async () => {
      const context = await dashboard.newContext({ viewport: { width: 390, height: 844 } });
      await context.addInitScript({ content: RECORD_LABELS });
      const page = await dashboard.open("#/queues", context);
      await page.evaluate(`Promise.all([import("/app/charts.js"), import("/app/format.js")]).then(([{ makeChart }, { formatDuration }]) => {
        const series = [{ label: "age", color: "--series-p99", value: (sample) => sample.ageMs }];
        const chart = makeChart({ title: "Age", series, format: formatDuration, signal: new AbortController().signal });
        document.querySelector("main").append(chart.node);
        chart.show([{ atMs: 0, ageMs: 0 }, { atMs: 60000, ageMs: 1200000 }], 60000, 0);
      })`);
      await untilInPage(page, "drawnLabels.includes('16 min 40 s')");
      expect(await page.evaluate<string[]>("cutLabels")).toEqual([]);
    },
    TEST_MS_MAX,
  );
});
