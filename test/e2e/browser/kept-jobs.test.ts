/** The finished jobs that a queue keeps: their pages, the search for their ids, the setting, and what the confirmations say of them. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { PermanentError, PicoClient } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { Dashboard, HOSTILE } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const HOUR_MS = 3_600_000;

describeInBrowser("kept jobs", () => {
  let dashboard: Dashboard;
  let client: PicoClient;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    client = new PicoClient({ url: dashboard.picoUrl });
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  const section = (page: Page, name: string) => page.getByRole("region", { name, exact: true });
  const stepsIn = (page: Page) => page.getByRole("list", { name: "Steps" });
  const stateIs = (page: Page, state: string) => page.locator(".job-state").getByText(state, { exact: true }).waitFor();
  const click = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).first().click();
  const visit = (page: Page, hash: string) => page.goto(`${dashboard.adminUrl}/${hash}`);

  async function expectDialog(page: Page, button: string, text: string): Promise<void> {
    await click(page, button);
    await page.getByRole("dialog").getByText(text).waitFor();
    await click(page, "Go back");
  }

  async function createQueue(name: string, settings = {}) {
    const queue = client.queue(name);
    await queue.create(settings);
    return queue;
  }

  test(
    "a dead job whose letter has gone has its body from the stream of finished jobs",
    async () => {
      const queue = await createQueue("declined", { finishedJobs: "/declined-ends" });
      const ref = await queue.send({ city: "Porto" }, { id: "order-8" });
      await queue.work(() => Promise.reject(new PermanentError("declined")), { untilEmpty: true, onError: () => {} });
      await eventually("the letter is stored", async () => (await Array.fromAsync(queue.deadLetters())).length === 1);
      await queue.purge({ dead: true });
      expect(await queue.job(ref).describe()).toMatchObject({ state: "done", outcome: "dead" });
      const page = await dashboard.open(`#/queues/declined?job=${ref}`);
      await section(page, "Body").getByText("Porto").waitFor();
    },
    TEST_MS_MAX,
  );

  test.each([
    ["without a stream", "orders", {}],
    ["beside a stream of finished jobs", "recorded", { finishedJobs: "/recorded-ends" }],
  ])(
    "%s, a job's page has its body, steps and result, and sends it again",
    async (_title, name, settings) => {
      const queue = await createQueue(name, settings);
      const ref = await queue.send({ city: "Lyon" }, { id: "order-7", key: "anna", output: true });
      const page = await dashboard.open(`#/queues/${name}?job=${ref}`);
      const ship = async (job) => {
        await job.step("charge", () => HOSTILE);
        await stepsIn(page).getByText("charge").waitFor();
        await job.step("pack", () => "parcel 12");
        return "shipped";
      };
      await queue.work(ship, { untilEmpty: true });
      const expectWholeJob = async () => {
        await stateIs(page, "succeeded");
        await stepsIn(page).getByText("parcel 12").waitFor();
        await section(page, "Body").getByText("Lyon").waitFor();
        await section(page, "Result").getByText("shipped").waitFor();
        expect(await stepsIn(page).locator("code").allTextContents()).toEqual([JSON.stringify(HOSTILE), '"parcel 12"']);
        expect(await page.locator(".timeline-omission").textContent()).toBe("");
        expect([await page.locator(".job-offer").isVisible(), await dashboard.hasRun(page)]).toEqual([false, false]);
      };
      await expectWholeJob();
      await page.reload();
      await expectWholeJob();

      await click(page, "Send again");
      await click(page, "Send");
      await page.getByText("The job is sent").waitFor();
      await queue.work((job) => job.json(), { untilEmpty: true });
      await page.getByRole("link", { name: "Show it" }).click();
      await section(page, "Result").getByText("Lyon").waitFor();
      await section(page, "Details").getByText("anna").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a page says what was too large to keep",
    async () => {
      const albums = await createQueue("albums");
      const photos = await createQueue("photos");
      const ref = await albums.send("x".repeat(1_100_000));
      const large = "x".repeat(600_000);
      const handle = async (job) => {
        if (job.json() === "photo") return large;
        await job.step("read", () => large);
        await job.call("resize", photos, "photo");
        await job.step("publish", () => "online");
      };
      await client.work(["albums", "photos"], handle, { untilEmpty: true });
      const page = await dashboard.open(`#/queues/albums?job=${ref}`);
      await stepsIn(page).getByText("online").waitFor();
      const [read, resize] = await stepsIn(page).getByRole("listitem").allTextContents();
      expect(read).toContain("The value was not kept.");
      expect(resize).toContain("1 child: 1 unknown");
      expect(resize).not.toMatch(/open|unfinished/);
      await section(page, "Body").getByText("The body was not kept.").waitFor();
      expect(await page.getByRole("button", { name: "Send again" }).count()).toBe(0);

      // Real steps would have to fill 768 KiB without their values.
      await page.route(`**/messages/${ref}`, async (route) => {
        await route.fulfill({ json: { ...(await (await route.fetch()).json()), stepsOmitted: true } });
      });
      await page.reload();
      await page.getByText("The job's later steps were not kept.").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a taken job has its own body, and not the steps of its taker",
    async () => {
      const chats = await createQueue("chats", { ordered: true });
      const ref = await chats.send("hello", { key: "ada" });
      await chats.send("goodbye", { key: "ada", id: "second" });
      await chats.work((job) => job.next("turn", HOUR_MS), { untilEmpty: true });
      const page = await dashboard.open(`#/queues/chats?job=${ref}`);
      await stepsIn(page).getByText("goodbye").waitFor();
      const stepRequests: string[] = [];
      page.on("request", (request) => request.url().includes("/steps") && stepRequests.push(request.url()));
      await stepsIn(page).getByRole("link", { name: "this job" }).click();
      await section(page, "Body").getByText("goodbye").waitFor();
      await page.waitForResponse("**/_sys/queues/chats");
      expect(stepRequests).toEqual([]);
    },
    TEST_MS_MAX,
  );

  test(
    "an id finds one in a link and in both search boxes, and a miss says how long jobs are kept",
    async () => {
      const queue = await createQueue("found", { deduplicationMs: 0, historyMax: 0 });
      const ref = await queue.send("order", { id: "order-12" });
      const plainRef = await queue.send("plain");
      await queue.work(() => {}, { untilEmpty: true });
      // This stream will never have the job.
      const late = await createQueue("late", { deduplicationMs: 0 });
      const lateRef = await late.send("order", { id: "order-13" });
      await late.job(lateRef).cancel();
      await late.updateSettings({ finishedJobs: "/late-ends" });

      const page = await dashboard.open("#/queues/found?job=order-12");
      const expectJob = async (state: string, wanted: string) => {
        await stateIs(page, state);
        expect(page.url()).toEndWith(`job=${wanted}`);
      };
      await expectJob("succeeded", ref);
      for (const [tab, text] of Object.entries({ ready: "order-12", finished: "id:order-12" })) {
        await visit(page, `#/queues/found?tab=${tab}`);
        await page.getByLabel("Find jobs").fill(text);
        await click(page, "Search");
        await expectJob("succeeded", ref);
      }
      await visit(page, "#/queues");
      await page.getByLabel("Job id").fill("order-13");
      await click(page, "Find in all queues");
      await expectJob("cancelled", lateRef);

      await visit(page, "#/queues?id=order-14");
      await page.getByText("a finished job is found only for as long as the queue keeps it").waitFor();
      await visit(page, "#/queues/found?job=order-14");
      await page.getByText('No job has the id "order-14". The queue keeps a finished job for up to 1 d').waitFor();
      for (const query of ["tab=finished", `job=${plainRef}`]) {
        await visit(page, `#/queues/found?${query}`);
        await page.getByText(/^For up to 1 d, the queue keeps a job with an id, .* Of its other jobs, it remembers only/).waitFor();
      }
    },
    TEST_MS_MAX,
  );

  test(
    "the confirmations say which jobs are kept, until the setting turns that off",
    async () => {
      const queue = await createQueue("mails");
      await queue.send("dies");
      await queue.work(() => Promise.reject(new PermanentError("no address")), { untilEmpty: true, onError: () => {} });
      await queue.job(await queue.send("unwanted", { id: "mail-1" })).cancel();
      await queue.send("waits");
      const describe = async () => (await fetch(`${dashboard.picoUrl}/_sys/queues/mails`)).json();
      await eventually("the job is kept", async () => (await describe()).keptSinceMs !== undefined);

      const page = await dashboard.open("#/streams/mails");
      await expectDialog(page, "Delete", "The kept jobs of the queue mails stay");
      await visit(page, "#/queues/mails?tab=ready");
      await page.locator(".tags").getByText("finished jobs kept for 1 d").waitFor();
      for (const button of ["Cancel", "Cancel all 1"]) await expectDialog(page, button, "is kept for up to 1 d, with its body and steps");
      await visit(page, "#/queues/mails?tab=dead");
      for (const button of ["Discard", "Discard all 1"]) await expectDialog(page, button, "The jobs that are removed here are not kept");
      await visit(page, "#/queues/mails?view=settings");
      await page.getByText("The kept jobs reach back to").waitFor();
      await expectDialog(page, "Purge", "Jobs that are kept already stay for up to 1 d.");
      await expectDialog(page, "Delete queue", "The finished jobs that the queue itself keeps are deleted with it.");

      const setHours = async (before: string, hours: string) => {
        await click(page, "Change how long");
        expect(await page.getByLabel("Time in hours").inputValue()).toBe(before);
        await page.getByLabel("Time in hours").fill(hours);
        await click(page, "Save");
      };
      await setHours("24", "1.5");
      await page.locator(".tags").getByText("finished jobs kept for 1 h 30 min").waitFor();
      expect(await describe()).toMatchObject({ keepFinishedMs: 1.5 * HOUR_MS });
      await setHours("1.5", "0");
      await page.locator(".tags").getByText("finished jobs not kept").waitFor();
      await click(page, "Purge");
      expect(await page.getByRole("dialog").textContent()).not.toContain("kept");
      await visit(page, "#/queues/mails?job=mail-1");
      await page.getByText("The queue keeps no finished jobs").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "an erasure shows on the pages of the source, of the finished jobs and of a job that it has ended",
    async () => {
      const queue = await createQueue("private", { finishedJobs: "/private-ends", leaseMs: HOUR_MS });
      await queue.send("address", { key: "anna", id: "order-20" });
      await queue.work(() => {}, { untilEmpty: true });
      // The lookup waits until the job is kept. An erasure before that would find no copy.
      await queue.job({ id: "order-20" }).describe();
      await queue.send("address", { key: "anna" });
      await queue.receive();
      await client.stream("/private").erase("anna", { until: "unreadable" });
      // The queue may trim its source while the page reads it.
      dashboard.expectFailures(/status of 410 .*\/pico\/private\?/);
      const page = await dashboard.open("#/streams/private");
      await page.getByRole("list", { name: "Reached", exact: true }).getByText("1 finished job").waitFor();
      await visit(page, "#/streams/private-ends");
      await page.getByText("for the copies of erased jobs. 1 record erased.").waitFor();
      await visit(page, "#/queues/private?tab=finished");
      await page.locator(".job", { hasText: "erased" }).getByRole("link").click();
      await section(page, "Body").getByText("The body was erased.").waitFor();
    },
    TEST_MS_MAX,
  );
});
