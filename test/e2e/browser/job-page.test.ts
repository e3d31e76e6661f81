/** The table of a queue's jobs, the page of one job, and the ways between them. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { JobError, PermanentError, PicoClient, type QueueMessage } from "../../../src/client/index.ts";
import { Dashboard, HOSTILE } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const HOUR_MS = 3_600_000;

describeInBrowser("the page of a job", () => {
  let dashboard: Dashboard;
  let client: PicoClient;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    client = new PicoClient({ url: dashboard.picoUrl });
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  const section = (page: Page, name: string) => page.getByRole("region", { name, exact: true });
  const stateIs = (page: Page, state: string) => page.locator(".job-state").getByText(state, { exact: true }).waitFor();
  const nextPoll = (page: Page, queue: string) => page.waitForResponse(`**/_sys/queues/${queue}`);
  const failAll = (queue: string) =>
    client.queue(queue).work(() => Promise.reject(new PermanentError("no address")), { untilEmpty: true, onError: () => {} });

  /** Holds back the next request to this URL. Returns a promise for its arrival, and the function that lets it go on. */
  async function holdRequest(page: Page, url: string | RegExp) {
    const arrival = Promise.withResolvers<void>();
    const release = Promise.withResolvers<void>();
    await page.route(
      url,
      async (route) => {
        arrival.resolve();
        await release.promise;
        await route.continue();
      },
      { times: 1 },
    );
    return { arrived: arrival.promise, release: release.resolve };
  }

  test(
    "is linked from a row that reads only its progress, and Back returns to that row of the same search",
    async () => {
      const queue = client.queue("listed");
      await queue.create({ leaseMs: HOUR_MS });
      await Promise.all(Array.from({ length: 25 }, (_, order) => queue.send({ order }, { output: true })));
      const ref = await queue.send({ order: "last" }, { id: HOSTILE, key: "anna", output: true });
      await queue.receive({ max: 26 });
      const context = await dashboard.newContext();
      const requests: string[] = [];
      context.on("request", (request) => requests.push(request.url()));
      const page = await dashboard.open("#/queues/listed?tab=leased&search=order", context);
      await page.getByRole("button", { name: "Newer" }).click();
      const row = page.locator(".job", { hasText: "last" });
      const cells = await row.locator("th, td").allTextContents();
      const age = expect.stringMatching(/\d (s|min)$/);
      expect(cells).toEqual(["leased", `${HOSTILE} key anna · #25`, expect.stringContaining('{"order":"last"}'), age, "1", "Cancel"]);
      const jobRequests = requests.filter((url) => url.includes("/messages/"));
      expect(jobRequests).toEqual([...new Set(jobRequests)].filter((url) => url.endsWith("/output")));

      // The link covers the whole row, and not only the job's name.
      const [otherTab] = await Promise.all([context.waitForEvent("page"), row.click({ button: "middle" })]);
      await otherTab.waitForURL(`**/#/queues/listed?job=${ref}`, { waitUntil: "commit" });
      await otherTab.close();

      await row.getByRole("link").press("Enter");
      await section(page, "Body").getByText('"last"').waitFor();
      expect(await page.locator("h1:focus").textContent()).toBe(`Job ${HOSTILE}`);
      expect([await page.title(), await dashboard.hasRun(page)]).toEqual([`Job ${HOSTILE} · listed · PicoMQ`, false]);
      await page.goBack();
      await row.locator("a:focus").waitFor();
      expect([await page.getByLabel("Find jobs").inputValue(), await page.title()]).toEqual(["order", "Queue listed · PicoMQ"]);
      expect(requests.filter((url) => url.includes("state=leased"))).toHaveLength(1);

      await page.goForward();
      await page.getByRole("button", { name: "Cancel" }).press("Enter");
      await page.getByRole("button", { name: "Remove the job" }).press("Enter");
      await stateIs(page, "cancelled");
      await page.locator("h1:focus").waitFor();
      await page.getByLabel("Path").getByRole("link", { name: "listed" }).click();
      await page.getByText("25 matching in 25 jobs").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "opens from a link of an earlier release, follows the job to its result, and leads from a duplicate to it",
    async () => {
      const queue = client.queue("followed");
      await queue.create({ leaseMs: HOUR_MS, keepFinishedMs: 0 });
      await client.queue("another").create();
      const ref = await queue.send(new Uint8Array([255, 0, 65]), { id: "once", output: true });
      const duplicateRef = await queue.send("again", { id: "once" });
      const page = await dashboard.open(`#/queues/another?tab=dead&search=lyon&job=${ref}`);
      await stateIs(page, "ready");
      expect(page.url()).toEndWith(`#/queues/followed?job=${ref}`);

      const ship = async (job: QueueMessage) => {
        await job.step("charge", () => 1);
        await page.getByText("step charge").waitFor();
        return "shipped";
      };
      await queue.work(ship, { untilEmpty: true });
      await stateIs(page, "succeeded");
      expect(await page.locator(".timeline-panel:visible").allTextContents()).toEqual([expect.stringMatching(/charge.*may be incomplete/)]);
      await section(page, "Result").getByText('"shipped"').waitFor();
      expect(await section(page, "Body").textContent()).toContain("ff 00 41");

      await page.goto(`${dashboard.adminUrl}/#/queues/followed?job=${duplicateRef}`);
      await stateIs(page, "duplicate");
      await section(page, "Related jobs").getByRole("link", { name: ref }).click();
      await stateIs(page, "succeeded");
    },
    TEST_MS_MAX,
  );

  test(
    "shows an earlier death from its row among the finished jobs, and leads on to the success",
    async () => {
      const queue = client.queue("revived");
      await queue.create({ finishedJobs: "/revived-ends" });
      const ref = await queue.send("order", { output: true });
      await failAll("revived");
      await queue.job(ref).retry();
      await queue.work(() => "shipped", { untilEmpty: true });
      const page = await dashboard.open("#/queues/revived?tab=finished");
      const link = page.getByRole("row", { name: /^dead/ }).getByRole("link");
      await link.click();
      await section(page, "Last error").getByText("no address").waitFor();
      await stateIs(page, "dead");
      await page.goBack();
      await link.and(page.locator(":focus")).click();
      await page.getByRole("link", { name: "Show its current state" }).click();
      await stateIs(page, "succeeded");
    },
    TEST_MS_MAX,
  );

  test(
    "takes a double click as one, lets a preview be selected, and asks before it redrives a child whose parent has gone on",
    async () => {
      const orders = client.queue("orders");
      const payments = client.queue("payments");
      await Promise.all([orders.create(), payments.create()]);
      const parentRef = await orders.send("order");
      const handle = async (job: QueueMessage) => {
        if (job.json() === "card") throw new PermanentError("declined");
        try {
          await job.call("charge", payments, "card");
        } catch (error) {
          if (!(error instanceof JobError)) throw error;
          await job.step("release", () => true);
          throw new PermanentError("not paid");
        }
      };
      await client.work(["orders", "payments"], handle, { untilEmpty: true, onError: () => {} });

      const page = await dashboard.open("#/queues/payments?tab=dead");
      await page.getByRole("button", { name: "Pause" }).hover();
      const changes: unknown[] = [];
      page.on("request", (request) => request.method() !== "GET" && changes.push(request.postDataJSON()));
      for (const clickCount of [1, 2]) {
        await page.mouse.down({ clickCount });
        await page.mouse.up({ clickCount });
        await page.getByRole("button", { name: "Resume" }).waitFor();
      }

      const preview = page.locator(".job-preview");
      await preview.dragTo(preview, { sourcePosition: { x: 1, y: 8 }, targetPosition: { x: 100, y: 8 } });
      expect(await page.evaluate<string>("String(getSelection())")).toBe('"card"');
      await page.getByRole("button", { name: "Redrive", exact: true }).click();
      await page.getByRole("dialog").getByText('Its parent may have gone on without the result of its call "charge"').waitFor();
      await page.getByRole("button", { name: "Go back" }).click();
      expect(changes).toEqual([{ paused: true }]);

      await page.locator(".job .job-error").click();
      await section(page, "Related jobs").getByText("dead", { exact: true }).waitFor();
      await page.getByRole("button", { name: "Redrive" }).click();
      await page.getByRole("button", { name: "Redrive anyway" }).click();
      await stateIs(page, "ready");
      await page.getByRole("link", { name: parentRef, exact: true }).click();
      await page.locator(".job-state").getByText("1 child: 1 dead, as last reported to this job").waitFor();
      await page.getByText("has been redriven since still counts as dead here").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "leads from an edited letter to its replacement and that job's whole result, and does not offer to send the letter again",
    async () => {
      const queue = client.queue("replaced");
      await queue.create({ finishedJobs: "/replaced-ends" });
      const ref = await queue.send("order", { output: true });
      await failAll("replaced");
      const page = await dashboard.open(`#/queues/replaced?job=${ref}`);
      await page.getByRole("button", { name: "Edit" }).click();
      await page.getByRole("button", { name: "Replace the letter" }).click();
      await page.getByText("a rerun has replaced it").waitFor();
      const result = "ä".repeat(40_000);
      await queue.work(() => result, { untilEmpty: true });
      await section(page, "Related jobs").getByRole("link").click();
      await page.getByText("Only the start of the result is shown").waitFor();
      const downloading = page.waitForEvent("download");
      await page.getByRole("button", { name: "Download the whole result" }).click();
      expect(await Bun.file(await (await downloading).path()).json()).toBe(result);

      await page.goBack();
      await page.reload();
      await page.locator(".job-state").getByText(/died /).waitFor();
      expect(await page.locator(".job-state").textContent()).toMatch(/replaced.*died .* ended /);
      expect([await page.getByRole("button", { name: "Send again" }).count(), await section(page, "Result").count()]).toEqual([0, 0]);
    },
    TEST_MS_MAX,
  );

  test(
    "on a slow link, leaves no dialog, stale match or running search behind",
    async () => {
      const queue = client.queue("slow");
      await queue.create();
      const ref = await queue.send("order", { id: "first" });
      await failAll("slow");
      const page = await dashboard.open("#/queues/slow?tab=dead&search=order");
      const openJob = async () => {
        await page.locator(".job-link").click();
        await stateIs(page, "dead");
      };

      await page.getByRole("button", { name: "Edit" }).click();
      await page.getByRole("dialog", { name: "Edit job first" }).getByRole("button", { name: "Go back" }).click();
      const steps = await holdRequest(page, `**/${ref}/rerun`);
      await page.getByRole("button", { name: "Edit" }).click();
      await steps.arrived;
      await openJob();
      steps.release();
      await nextPoll(page, "slow");
      expect(await page.getByRole("dialog").count()).toBe(0);

      const redrive = await holdRequest(page, "**/family-redrive");
      await page.getByRole("button", { name: "Redrive" }).click();
      await redrive.arrived;
      await page.goBack();
      await page.locator(".job-link").waitFor();
      redrive.release();
      await page.getByText("No job in this tab matches").waitFor();

      let pageCount = 0;
      await page.route(/state=dead.*endless/, (route) => {
        pageCount += 1;
        return route.fulfill({ json: { messages: [], filtered: true, scanned: pageCount, next: "more" } });
      });
      for (const elsewhere of [`job=${ref}`, "view=settings"]) {
        await page.goto(`${dashboard.adminUrl}/#/queues/slow?tab=dead&search=endless`);
        await page.waitForRequest(/state=dead.*endless/);
        await page.goto(`${dashboard.adminUrl}/#/queues/slow?${elsewhere}`);
        await page.getByLabel("Find jobs").waitFor({ state: "hidden" });
        const countOnLeaving = pageCount;
        await nextPoll(page, "slow");
        // A request may have been in flight.
        expect(pageCount).toBeLessThanOrEqual(countOnLeaving + 1);
      }
    },
    TEST_MS_MAX,
  );

  test(
    "says so if the queue has forgotten the job, never had it, or is in doubt about it",
    async () => {
      const queue = client.queue("forgetful");
      await queue.create({ historyMax: 0 });
      const ref = await queue.send("order");
      await queue.job(ref).cancel();
      const page = await dashboard.open(`#/queues/forgetful?job=${ref}`);
      const open = (job: string) => page.goto(`${dashboard.adminUrl}/#/queues/forgetful?job=${job}`);
      await Promise.all([stateIs(page, "done"), page.getByText("does not remember how it ended").waitFor()]);

      dashboard.expectFailures(/status of 404 .*\/forgetful\/messages\//);
      await open(ref.replace("-0-0-", "-0-99-"));
      await Promise.all([stateIs(page, "not found"), page.getByText("has no job with this reference").waitFor()]);

      // A real doubt would need a restore.
      const doubt = { status: 404, headers: { "pico-subcode": "job_in_doubt" }, json: { error: "not_found" } };
      await page.route(`**/messages/${ref}`, (route) => route.fulfill(doubt));
      await open(ref);
      await Promise.all([stateIs(page, "in doubt"), page.getByText("check its effects before you repeat it").waitFor()]);
      expect(await page.locator("main").getByRole("button").count()).toBe(0);

      await open("order-7");
      await page.getByText('No job has the id "order-7"').waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "an id leads to its job, in a link and in the search box",
    async () => {
      const queue = client.queue("by-id");
      await queue.create();
      const id = "order 7&x=1";
      const ref = await queue.send("late", { id, delayMs: HOUR_MS });
      const page = await dashboard.open(`#/queues/by-id?job=${encodeURIComponent(id)}`);
      await stateIs(page, "delayed");
      expect(page.url()).toEndWith(`job=${ref}`);

      await page.getByRole("link", { name: "by-id", exact: true }).click();
      await page.getByLabel("Find jobs").fill(id);
      await page.keyboard.press("Enter");
      await stateIs(page, "delayed");
      await page.goBack();
      await page.getByRole("link", { name: "Delayed (1 of 1)" }).waitFor();
    },
    TEST_MS_MAX,
  );
});
