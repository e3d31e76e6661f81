/** What the dashboard says of a job that is named by its id, and what it remembers of the jobs that it has resent. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { PermanentError, PicoClient } from "../../../src/client/index.ts";
import type { QueueSettingsInput } from "../../../src/wire/queue-settings.ts";
import { eventually } from "../../support/eventually.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

describeInBrowser("the ids of jobs", () => {
  let dashboard: Dashboard;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
  const stateIs = (page: Page, state: string) => page.locator(".job-state .tag", { hasText: state }).waitFor();
  const reject = () => Promise.reject(new PermanentError("no address"));

  async function createQueue(name: string, settings: QueueSettingsInput = {}) {
    const queue = new PicoClient({ url: dashboard.picoUrl }).queue(name);
    await queue.create(settings);
    return queue;
  }

  async function untilEnds(stream: string, count: number): Promise<void> {
    const countEnds = async () => (await (await fetch(`${dashboard.picoUrl}/_sys/search${stream}?count=1`)).json()).total;
    await eventually("the finished jobs are stored", async () => (await countEnds()) === count);
  }

  test(
    "a resend goes on where it stopped, after a visit to another page and after a reload",
    async () => {
      const queue = await createQueue("resent", { finishedJobs: "/resent-ends" });
      for (const order of [0, 1, 2, 3, 4]) await queue.send(order, { key: "anna" });
      await queue.work(() => {}, { untilEmpty: true });
      await untilEnds("/resent-ends", 5);
      const page = await dashboard.open("#/queues/resent?tab=finished&search=key:anna");
      const sent: { id: string; body: string }[] = [];
      const lostResponse = Promise.withResolvers<void>();
      await page.route("**/resent/messages", async (route) => {
        const count = sent.push(route.request().postDataJSON());
        if (count === 2) {
          await page.evaluate('location.hash = "#/queues"');
          await page.getByLabel("Job id").waitFor();
        }
        if (count !== 4) return route.continue();
        await route.fetch();
        lostResponse.resolve();
      });
      const resend = async (count: number) => {
        await button(page, `Resend ${count} matching`).click();
        await button(page, "Resend").click();
      };
      await resend(5);
      await page.getByText("Resent 2 finished jobs. 3 not done.").waitFor();
      await page.goBack();
      await page.getByText("2 already resent").waitFor();
      await resend(3);
      await lostResponse.promise;
      await page.reload();
      await page.getByText("3 already resent").waitFor();
      await resend(2);
      await page.getByText("5 already resent").waitFor();
      expect(sent.map(({ body }) => body)).toEqual(["0", "1", "2", "3", "3", "4"]);
      expect(sent[4]?.id).toBe(sent[3]?.id);
      expect(await queue.describe()).toMatchObject({ ready: 5 });
    },
    TEST_MS_MAX,
  );

  test(
    "a link finds an id among the finished jobs, and passes over its duplicates",
    async () => {
      const queue = await createQueue("linked", { finishedJobs: "/linked-ends", deduplicationMs: 0, keepFinishedMs: 0 });
      const ref = await queue.send("order", { id: "order-5" });
      await queue.work(() => {}, { untilEmpty: true });
      await untilEnds("/linked-ends", 1);
      const duplicate = { queue: "linked", id: "order-5", ref: ref.replace("-0-0-", "-0-1-"), outcome: "duplicate" };
      await new PicoClient({ url: dashboard.picoUrl }).stream("/linked-ends").append([{ body: JSON.stringify(duplicate) }]);
      const page = await dashboard.open("#/queues/linked?job=order-5");
      await stateIs(page, "succeeded");
      expect(page.url()).toEndWith(`job=${ref}`);
      await page.goto(`${dashboard.adminUrl}/#/queues/linked?job=order-6`);
      await page.getByText('No job has the id "order-6".', { exact: true }).waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a job that is dropped as a duplicate is not reported as sent",
    async () => {
      const queue = await createQueue("taken");
      await queue.send("order", { id: "dead" });
      await queue.work(reject, { untilEmpty: true, onError: () => {} });
      const succeeded = await queue.send("order", { id: "succeeded" });
      await queue.work(() => {}, { untilEmpty: true });
      const ready = await queue.send("order", { id: "ready" });
      const page = await dashboard.open("#/queues/taken");
      await button(page, "Send job").click();
      await page.getByText("The job is dropped if one with this id is unfinished").waitFor();
      await page.getByLabel("Body").fill("7");
      const send = async (id: string) => {
        await page.getByLabel("Id (optional)").fill(id);
        await button(page, "Send").click();
      };
      for (const [id, ref] of Object.entries({ succeeded, ready })) {
        await send(id);
        await page.getByText(`dropped as a duplicate of ${ref}, which has the id "${id}"`).waitFor();
      }
      expect(await page.getByText("The job is sent").count()).toBe(0);
      await send("dead");
      await page.getByText("The job is sent. Show it").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "the box for an id takes id:, and calls a discarded dead letter cancelled, as do the job's pages",
    async () => {
      const queue = await createQueue("discarded", { finishedJobs: "/discarded-ends" });
      const ref = await queue.send("order", { id: "order-8" });
      await queue.work(reject, { untilEmpty: true, onError: () => {} });
      await untilEnds("/discarded-ends", 1);
      await queue.job(ref).cancel();
      const page = await dashboard.open("#/queues");
      await page.getByLabel("Job id").fill("ID:order-8");
      await page.keyboard.press("Enter");
      await stateIs(page, "cancelled");
      await page.getByText("its dead letter was discarded").waitFor();
      await page.goBack();
      await page.locator(".id-matches", { hasText: "discarded Finished cancelled" }).waitFor();

      await page.getByLabel("Job id").fill('"id:order-8"');
      await page.keyboard.press("Enter");
      await page.getByRole("heading", { name: "No job found with the id id:order-8" }).waitFor();

      await page.goto(`${dashboard.adminUrl}/#/queues/discarded?tab=finished&search=ID:order-8`);
      await page.locator(".job-link").click();
      await page.getByText(`The job's state is now "cancelled".`).waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a dead letter whose id a newer job has taken says so, and is redriven or rerun only after a warning",
    async () => {
      const queue = await createQueue("paid");
      const ref = await queue.send("first card", { id: "order-9" });
      await queue.work(reject, { untilEmpty: true, onError: () => {} });
      await queue.send("second card", { id: "order-9" });
      await queue.work(() => {}, { untilEmpty: true });
      const page = await dashboard.open(`#/queues/paid?job=${ref}`);
      const warning = "Another job has taken this job's id";
      await page.getByText(warning).waitFor();
      const dialog = page.locator("dialog[open]");
      await button(page, "Edit").click();
      await dialog.getByText(warning).waitFor();
      await page.keyboard.press("Escape");
      await button(page, "Redrive").click();
      await dialog.getByText(warning).waitFor();
      expect(await queue.job(ref).describe()).toMatchObject({ state: "dead", isIdTakenOver: true });
      await button(page, "Redrive anyway").click();
      await stateIs(page, "ready");
    },
    TEST_MS_MAX,
  );
});
