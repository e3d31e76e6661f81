/** What a queue's page shows after an action, what its confirmations say, and what its forms send. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Locator, Page } from "playwright-core";
import { PicoClient } from "../../../src/client/index.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const HOUR_MS = 3_600_000;
const PHONE_WIDTH = 390;

type Queue = ReturnType<PicoClient["queue"]>;

const click = (scope: Page | Locator, name: string) => scope.getByRole("button", { name, exact: true }).click();
const textOf = (page: Page) => page.getByRole("dialog").textContent();

/** Makes dead letters of the next `count` jobs. */
async function reject(queue: Queue, count: number, error: string): Promise<void> {
  for (let left = count; left > 0; ) {
    const jobs = await queue.receive({ max: left, waitMs: 10_000 });
    await queue.settle({ reject: jobs.map(({ receipt }) => ({ receipt, error })) });
    left -= jobs.length;
  }
}

describeInBrowser("acting on a queue", () => {
  let dashboard: Dashboard;
  let client: PicoClient;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    client = new PicoClient({ url: dashboard.picoUrl });
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  /** Makes the next job wait for a signal, as a worker would. `from` is the number of its stored records. */
  async function waitForSignal(queue: Queue, ref: string, name: string, from: number): Promise<void> {
    const [{ receipt }] = await queue.receive({ waitMs: 10_000 });
    const body = JSON.stringify({ receipt, from, step: { type: "wait", name, ms: HOUR_MS } });
    const response = await fetch(`${dashboard.picoUrl}/_sys/queues/${queue.name}/messages/${ref}/steps`, { method: "POST", body });
    expect(await response.json()).toMatchObject({ stored: true });
    await queue.settle({ snooze: [{ receipt, delayMs: HOUR_MS }] });
  }

  test(
    "a search shows a workflow that waits again after its first signal, and Cancel says that it is half-finished",
    async () => {
      const queue = client.queue("approvals");
      await queue.create({ finishedJobs: "/approved" });
      const ref = await queue.send("order-7");
      await waitForSignal(queue, ref, "manager", 0);
      const page = await dashboard.open("#/queues/approvals?tab=delayed&search=order-7");
      await click(page, "Send signal");
      await click(page.getByRole("dialog"), "Send");
      await waitForSignal(queue, ref, "finance", 2);
      await page.getByText('waits for the signal "finance"').waitFor();

      await click(page, "Cancel 1 matching");
      expect(await textOf(page)).toContain("This ends 1 half-finished workflow.");
      expect(await textOf(page)).toContain("The finished jobs in /approved stay");
      await click(page, "Go back");

      await page.getByLabel("Find jobs").fill("outcome:failed");
      await click(page, "Search");
      await page.getByRole("alert").getByText('No job has the outcome "failed"').waitFor();
      expect(await page.getByText("No job in this tab matches").isVisible()).toBe(false);
    },
    TEST_MS_MAX,
  );

  test(
    "a redriven row and a redriven group return when they die again",
    async () => {
      const queue = client.queue("charges");
      const error = "Stripe API error 402";
      await queue.create();
      await Promise.all(Array.from({ length: 31 }, (_, at) => queue.send(`charge-${at}.`)));
      await reject(queue, 30, error);
      await reject(queue, 1, "Stripe API error 503");
      const rowPage = await dashboard.open("#/queues/charges?tab=dead&search=503");
      const groupPage = await dashboard.open("#/queues/charges?tab=dead");
      await groupPage.getByRole("region", { name: "Errors" }).getByRole("link", { name: error }).click();
      await click(groupPage, "Redrive 30 matching");
      await click(groupPage.getByRole("dialog"), "Redrive");
      await groupPage.getByText("The queue still has 30 unfinished jobs, and a redriven job may die again.").waitFor();
      await reject(queue, 30, error);

      await click(rowPage, "Redrive");
      await rowPage.getByText("No job in this tab matches").waitFor();
      await reject(queue, 1, "Stripe API error 503");
      await rowPage.getByRole("button", { name: "Redrive 1 matching" }).waitFor();
      await groupPage.getByRole("button", { name: "Redrive 30 matching" }).waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a discard of 150 matches takes one request, and leaves a letter that has died again meanwhile",
    async () => {
      const queue = client.queue("imports");
      await queue.create();
      const [ref] = await Promise.all(Array.from({ length: 150 }, () => queue.send("row")));
      await reject(queue, 150, "bad row");
      const page = await dashboard.open("#/queues/imports?tab=dead&search=row");
      const cancels: string[] = [];
      page.on("request", (request) => void (request.url().includes("/cancel") && cancels.push(request.url())));
      await click(page, "Discard 150 matching");
      await queue.job(ref ?? "").retry();
      await reject(queue, 1, "bad row");
      await page.getByLabel("Type the name").fill("imports");
      await click(page, "Discard permanently");
      await page.getByText("Discarded 149 dead letters. 1 had moved on.").waitFor();
      await page.getByRole("button", { name: "Discard 1 matching" }).waitFor();
      expect(cancels).toHaveLength(1);
    },
    TEST_MS_MAX,
  );

  test(
    "a key that was typed with a space is paused, and can be resumed on a phone after fair is turned off",
    async () => {
      const key = "a-tenant-with-quite-a-long-name";
      const queue = client.queue("tenants");
      await queue.create({ fair: true });
      await queue.send("job", { key });
      const context = await dashboard.newContext({ viewport: { width: PHONE_WIDTH, height: 800 } });
      const page = await dashboard.open("#/queues/tenants?view=keys", context);
      const rightEdgeOf = (name: string) => page.getByRole("button", { name }).evaluate((button) => button.getBoundingClientRect().right);
      expect(await rightEdgeOf(`Pause ${key}`)).toBeLessThan(PHONE_WIDTH);
      await click(page, "Pause a key");
      await page.getByLabel("Key", { exact: true }).fill(`${key} `);
      await click(page, "Pause key");
      await page.getByRole("dialog").waitFor({ state: "detached" });
      await page.getByRole("link", { name: "Settings" }).click();
      await click(page, "Turn off fair");
      await page.getByRole("button", { name: "Turn on fair" }).waitFor();
      await page.getByRole("link", { name: "Keys" }).click();
      expect((await queue.describe()).pausedKeys).toMatchObject([{ key }]);
      await click(page, `Resume ${key}`);
      await page.getByRole("region", { name: "Paused keys" }).waitFor({ state: "hidden" });
      expect(await queue.receive()).toHaveLength(1);

      await queue.schedule("nightly", "report", { cron: "0 3 * * *" });
      await page.getByRole("link", { name: "Schedules" }).click();
      expect(await rightEdgeOf("Delete")).toBeLessThan(PHONE_WIDTH);
    },
    TEST_MS_MAX,
  );

  test(
    "the forms of settings keep a colleague's changes, and a delete says which streams go and which stay",
    async () => {
      const queue = client.queue("mails");
      await queue.create({ finishedJobs: "/mails/finished" });
      await queue.send("mail");
      await reject(queue, 1, "no mailbox");
      const page = await dashboard.open("#/queues/mails?view=settings");
      await click(page, "Change limits");
      await queue.updateSettings({ rateMax: 7, leaseMs: 90_000 });
      await page.getByLabel("Jobs at a time").fill("1,000");
      await click(page, "Save");
      await page.getByText("Across all workers: 1,000 at a time, 7 in 1 s.").waitFor();
      await click(page, "Change attempts");
      await page.getByLabel("Attempts", { exact: true }).fill("3");
      await click(page, "Save");
      await page.getByText("after 3 failed attempts. An attempt fails if its worker is silent for 1 min 30 s.").waitFor();

      await click(page, "Delete queue");
      expect(await textOf(page)).toContain("Its source /mails is deleted too, with the jobs and their outputs. So is /mails/dead");
      expect(await textOf(page)).toContain("The finished jobs stay in /mails/finished, with their bodies and results.");
      await page.getByLabel("Keep the source").check();
      expect(await textOf(page)).toContain("The dead letters stay in /mails/dead.");
      await click(page, "Go back");
      await client.queue("audit").create({ source: "/mails" });
      await click(page, "Delete queue");
      expect(await textOf(page)).toContain("Its source /mails stays");
    },
    TEST_MS_MAX,
  );

  test(
    "a schedule refuses broken JSON, keeps a colleague's change, and is not created again after a delete",
    async () => {
      const queue = client.queue("reports");
      await queue.create();
      const page = await dashboard.open("#/queues/reports?view=schedules");
      await click(page, "Add schedule");
      await page.getByLabel("Name", { exact: true }).fill("digest ");
      await page.getByLabel("Or an interval").fill("3600");
      await page.getByLabel("Body").fill('{"to": "all"');
      await click(page, "Save");
      await page.getByText("The body is not JSON").waitFor();
      await page.getByLabel("Body").fill('{"to": "all"}');
      await click(page, "Save");

      await click(page, "Edit");
      await queue.schedule("digest", "from a colleague", { everyMs: HOUR_MS });
      await page.getByLabel("Or an interval").fill("7200");
      await click(page, "Save");
      await page.getByRole("row", { name: /every 2 h.*from a colleague/ }).waitFor();

      await click(page, "Edit");
      await fetch(`${dashboard.picoUrl}/_sys/queues/reports/schedules/digest`, { method: "DELETE" });
      dashboard.expectFailures(/status of 404.*\/schedules\/digest/);
      await page.getByLabel("Body").fill('"too late"');
      await click(page, "Save");
      await page.getByText("The schedule digest has been deleted meanwhile").waitFor();
      await page.getByText("This queue has none.").waitFor();
    },
    TEST_MS_MAX,
  );
});
