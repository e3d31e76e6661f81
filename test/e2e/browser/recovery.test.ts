/** Recovering a dead workflow from its page. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { PermanentError, PicoClient, type PicoQueue, type QueueHandler } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { Dashboard, HOSTILE } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const NAME = '<b>&"é';

describeInBrowser("recovering a workflow", () => {
  let dashboard: Dashboard;
  let client: PicoClient;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    client = new PicoClient({ url: dashboard.picoUrl });
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
  const stateIs = (page: Page, state: string) => page.locator(".job-state").getByText(state, { exact: true }).waitFor();
  const repeatedSteps = (page: Page) => page.getByRole("list", { name: "Steps that run again" }).getByRole("listitem").allTextContents();
  const work = (handlers: Record<string, QueueHandler>) =>
    client.work(Object.keys(handlers), (job, queue) => handlers[queue](job), { concurrency: 4, untilEmpty: true, onError() {} });
  const fail = () => Promise.reject(new PermanentError("no such price"));

  async function createQueue(name: string, settings = {}): Promise<PicoQueue> {
    const queue = client.queue(name);
    await queue.create({ attemptsMax: 1, ...settings });
    return queue;
  }

  /** Each step returns the job's body. */
  const runSteps = async (job) => [
    await job.step("fetch", () => job.json()),
    await job.step(NAME, () => job.json()),
    await job.step(HOSTILE, () => job.json()),
  ];

  test(
    "Rerun from here lists the steps that run again, and the old page leads to the new job",
    async () => {
      const queue = await createQueue("imports", { finishedJobs: "/imports-finished" });
      const ref = await queue.send("old", { output: true, id: "import-7" });
      await work({ imports: (job) => runSteps(job).then(fail) });
      const page = await dashboard.open(`#/queues/imports?job=${ref}`);
      await button(page, `Rerun from here: ${NAME}`).dblclick();
      await page.getByRole("dialog").getByText("a repeated charge charges again").waitFor();
      expect(await repeatedSteps(page)).toEqual([`step ${NAME}`, `step ${HOSTILE}`]);
      expect((await queue.job(ref).describe()).state).toBe("dead");
      await button(page, "Rerun").click();
      await stateIs(page, "replaced");
      expect(await page.getByText("Rerun from here").count()).toBe(0);

      await page.reload();
      await page.getByRole("link", { name: "Show the new job" }).click();
      await stateIs(page, "ready");
      await page.locator(".timeline li").waitFor();
      expect(await page.locator(".timeline strong").allTextContents()).toEqual(["fetch"]);
      expect(await page.getByRole("heading", { level: 1 }).textContent()).toBe("Job import-7");
      expect([await page.getByText("Rerun from here").count(), await dashboard.hasRun(page)]).toEqual([0, false]);
    },
    TEST_MS_MAX,
  );

  test(
    "the failed step has Rerun from here, and the dialog warns that this step repeats its effects",
    async () => {
      const queue = await createQueue("charges");
      const ref = await queue.send("order");
      await work({ charges: (job) => runSteps(job).then(() => job.step("charge", fail)) });
      const page = await dashboard.open(`#/queues/charges?job=${ref}`);
      await page.getByText("failed in charge").waitFor();
      await button(page, "Rerun from here: charge").click();
      await page.getByRole("dialog").getByText("a repeated charge charges again").waitFor();
      expect(await repeatedSteps(page)).toEqual(["step charge"]);
      await button(page, "Rerun").click();
      await stateIs(page, "replaced");
      expect(await page.getByText("Rerun from here").count()).toBe(0);
    },
    TEST_MS_MAX,
  );

  test(
    "an edit keeps all stored steps, or starts at one that the user chooses",
    async () => {
      const queue = await createQueue("edited");
      const ref = await queue.send("old", { output: true });
      await work({ edited: (job) => runSteps(job).then(() => job.step("store", fail)) });
      const page = await dashboard.open(`#/queues/edited?job=${ref}`);
      await button(page, "Edit").click();
      await page.getByRole("dialog").getByLabel("Body").fill('"new"');
      await page.getByText("keeps 3 of the stored steps").waitFor();
      expect(await repeatedSteps(page)).toEqual(["step store"]);
      await page.getByLabel("Run again from").selectOption(`step ${NAME}`);
      await page.getByText("keeps 1 of the stored steps").waitFor();
      await button(page, "Replace the letter").click();
      await stateIs(page, "replaced");
      await work({ edited: runSteps });
      expect(await queue.job(ref).result()).toEqual(["old", "new", "new"]);
    },
    TEST_MS_MAX,
  );

  test(
    "a redrive of the matching letters leaves one whose id a newer job has taken",
    async () => {
      const queue = await createQueue("resent", { deduplicationMs: 1 });
      await queue.send("first order", { id: "order" });
      await queue.send("other order");
      await work({ resent: fail });
      await eventually(async () => (await queue.job(await queue.send("again", { id: "order" })).describe()).state === "ready");
      const page = await dashboard.open("#/queues/resent?tab=dead&search=order");
      await button(page, "Redrive 2 matching").click();
      await page.getByRole("dialog").getByRole("button", { name: "Redrive" }).click();
      await page.getByText("left 1 letter whose id a newer job has taken").waitFor();
      expect(await queue.describe()).toMatchObject({ ready: 2, dead: 1 });
    },
    TEST_MS_MAX,
  );

  test(
    "after a refund, an edit preselects no step, and both dialogs list the kept steps and ask to confirm them",
    async () => {
      const queue = await createQueue("refunded");
      const ref = await queue.send("order");
      const refund = (job, error) => job.step("refund", () => 1).then(() => Promise.reject(error));
      await work({
        refunded: (job) => job.step("charge", () => 1).then(() => job.step("ship", fail).catch((error) => refund(job, error))),
      });
      const page = await dashboard.open(`#/queues/refunded?job=${ref}`);
      const keptSteps = () => page.getByRole("list", { name: "Steps that are kept" }).getByRole("listitem").allTextContents();
      await button(page, "Rerun from here: ship").click();
      await page.getByRole("dialog").getByText('The failure of the step "ship" is final').waitFor();
      expect([await keptSteps(), await repeatedSteps(page)]).toEqual([["step charge"], ["step ship", "step refund"]]);
      await button(page, "Rerun").click();
      await page.getByText("confirm that no kept step is undone").waitFor();
      await page.keyboard.press("Escape");

      await button(page, "Edit").click();
      await button(page, "Replace the letter").click();
      await page.getByText("Choose the step from which the job runs again").waitFor();
      expect((await queue.job(ref).describe()).state).toBe("dead");
      await page.getByLabel("Run again from").selectOption("step charge");
      await page.getByText("keeps 0 of the stored steps").waitFor();
      expect([await keptSteps(), await repeatedSteps(page)]).toEqual([[], ["step charge", "step ship", "step refund"]]);
      await page.getByLabel("Run again from").selectOption("step ship");
      await page.getByLabel("The job has undone none of the kept steps").check();
      await button(page, "Replace the letter").click();
      await stateIs(page, "replaced");
    },
    TEST_MS_MAX,
  );

  test(
    "Redrive takes the dead child along, and shows the call that it has skipped",
    async () => {
      const orders = await createQueue("orders");
      const bills = await createQueue("bills");
      const ref = await orders.send("order");
      const order = async (job) => {
        await job.callEach(NAME, bills, [{ value: 1 }, { value: 2 }]);
        return job.call("bill", bills, 7);
      };
      await work({ orders: order, bills: fail });
      const page = await dashboard.open(`#/queues/orders?job=${ref}`);
      await button(page, "Redrive").click();
      await page.getByRole("dialog").getByText("with 1 dead descendant redriven").waitFor();
      expect(await page.getByRole("list", { name: "Skipped calls" }).textContent()).toBe(`${NAME}: 2 dead, called by job ${ref} in orders`);
      await button(page, "Close").click();
      await stateIs(page, "ready");
      expect(await bills.describe()).toMatchObject({ ready: 1, dead: 2 });
    },
    TEST_MS_MAX,
  );

  test.each([
    { name: "batches", query: "", label: "Redrive all 3" },
    { name: "uploads", query: "&search=order", label: "Redrive 3 matching" },
  ])(
    "$label takes the dead children along, keeps the order of a key, and shows the skipped calls",
    async ({ name, query, label }) => {
      const parents = await createQueue(name, { ordered: true });
      const children = await createQueue(`${name}-children`);
      const refs: string[] = [];
      for (const body of ["order 1", "order 2", "order 3"]) refs.push(await parents.send(body, { key: "acme" }));
      const parent = async (job) => {
        if (job.json() === "order 3") await job.callEach(NAME, children, [{ value: 1 }]);
        return job.call("bill", children, 7);
      };
      await work({ [parents.name]: parent, [children.name]: fail });

      const page = await dashboard.open(`#/queues/${name}?tab=dead${query}`);
      await button(page, label).click();
      await page.getByRole("dialog").getByRole("button", { name: "Redrive" }).click();
      await page.getByRole("dialog").getByText("Redrove 3 dead letters, with 3 dead descendants.").waitFor();
      const skipped = await page.getByRole("list", { name: "Skipped calls" }).textContent();
      expect(skipped).toBe(`${NAME}: 1 dead, called by job ${refs[2]} in ${name}`);
      expect(await children.describe()).toMatchObject({ ready: 3, dead: 1 });

      const finished: unknown[] = [];
      await work({ [parents.name]: (job) => parent(job).then(() => finished.push(job.json())), [children.name]: () => "paid" });
      expect(finished).toEqual(["order 1", "order 2", "order 3"]);
    },
    TEST_MS_MAX,
  );

  test.each([
    { name: "trees", query: "", label: "Redrive all 3" },
    { name: "forests", query: "&search=part", label: "Redrive 3 matching" },
  ])(
    "$label leaves a child in the same queue to its parent, so one that the parent has gone on without stays dead",
    async ({ name, query, label }) => {
      const queue = await createQueue(name);
      await queue.send("all parts");
      const parent = async (job) => {
        await job.callEach("optional", queue, [{ value: "optional part" }]);
        return job.call("needed", queue, "needed part");
      };
      await work({ [name]: (job) => (job.json() === "all parts" ? parent(job) : fail()) });

      const page = await dashboard.open(`#/queues/${name}?tab=dead${query}`);
      await button(page, label).click();
      await page.getByRole("dialog").getByRole("button", { name: "Redrive" }).click();
      const report = await page.getByText(/^Redrove/).textContent();
      const letters = await Array.fromAsync(queue.deadLetters());
      expect(letters.map((letter) => letter.json())).toEqual(["optional part"]);
      const redriven = query === "" ? "2 dead letters" : "1 dead letter, with 1 dead descendant";
      expect(report).toStartWith(
        `Redrove ${redriven}, and left 1 letter whose id a newer job has taken, or whose parent may have gone on without it`,
      );
    },
    TEST_MS_MAX,
  );

  test(
    "Redrive leaves a job that has died again before the request arrives",
    async () => {
      const queue = await createQueue("flaky");
      const ref = await queue.send("order");
      await work({ flaky: fail });
      const page = await dashboard.open(`#/queues/flaky?job=${ref}`);
      await page.route("**/family-redrive", async (route) => {
        await queue.job(ref).retry();
        await work({ flaky: fail });
        await route.continue();
      });
      await button(page, "Redrive").click();
      await page.getByText("The job has moved on, so nothing was changed").waitFor();
      expect((await queue.job(ref).describe()).state).toBe("dead");
    },
    TEST_MS_MAX,
  );

  test(
    "the parent of an edited child gets its result",
    async () => {
      const sheets = await createQueue("sheets");
      const rows = await createQueue("rows");
      const ref = await sheets.send("sheet", { output: true });
      const handlers = { sheets: (job) => job.call("row", rows, "bad"), rows: (job) => (job.json() === "bad" ? fail() : job.json()) };
      await work(handlers);
      const page = await dashboard.open("#/queues/rows?tab=dead");
      await button(page, "Edit").click();
      await page.getByRole("dialog").getByText("redrive the parent afterwards").waitFor();
      await page.getByRole("dialog").getByLabel("Body").fill('"good"');
      await button(page, "Replace the letter").click();
      await page.getByRole("link", { name: "Show it" }).click();
      await page.getByRole("link", { name: ref, exact: true }).click();
      await button(page, "Redrive").click();
      await stateIs(page, "ready");
      await work(handlers);
      expect(await sheets.job(ref).result()).toBe("good");
    },
    TEST_MS_MAX,
  );
});
