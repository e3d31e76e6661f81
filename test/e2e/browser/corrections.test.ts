/** A queue's actions do what they say, and say what they did. The token covers only /shop/, and another node has the queues. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { z } from "zod";
import { defineQueue, PermanentError, PicoClient, type PicoQueue, type QueueHandler } from "../../../src/client/index.ts";
import { scopeOfRole } from "../../../src/domain/auth/roles.ts";
import { ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { TestNode } from "../cluster/test-node.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const HOUR_MS = 3_600_000;

describeInBrowser("correcting jobs", () => {
  let other: TestNode;
  let dashboard: Dashboard;
  let client: PicoClient;
  let token: string;

  function flagsOf(nodeId: number): string[] {
    const at = (path: string) => join(other.folder, path);
    const stores = ["--storage", `1@file://${at("objects")}`, "--wal", `2@file://${at(`wal-${nodeId}`)}`];
    const access = ["--auth", "required", "--auth-bootstrap-token", ROOT];
    return ["--node-id", String(nodeId), "--routing", "proxy", "--meta-url", `sqlite:${at("meta.db")}`, ...stores, ...access];
  }

  beforeAll(async () => {
    other = await TestNode.create();
    await other.start(...flagsOf(2));
    client = new PicoClient({ url: `http://127.0.0.1:${other.ports.pico}`, token: ROOT });
    dashboard = await Dashboard.start({ flags: flagsOf(1) });
    dashboard.expectFailures(/status of 503/, /net::ERR_FAILED/);
    const scope = { ...scopeOfRole("admin", { isNarrowed: true }), streams: [{ prefix: "/shop/" }], audiences: ["admin", "pico"] };
    ({ token } = await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id: "shop", scope } }));
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(async () => {
    await dashboard[Symbol.asyncDispose]();
    await other[Symbol.asyncDispose]();
  }, TEST_MS_MAX);

  const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
  const stateIs = (page: Page, state: string) => page.locator(".job-state").getByText(state, { exact: true }).waitFor();
  const bodyField = (page: Page) => page.getByRole("dialog").getByLabel("Body", { exact: true });
  const fail = (message = "no such price") => Promise.reject(new PermanentError(message));
  const work = (queue: PicoQueue, handler: QueueHandler) => queue.work(handler, { concurrency: 8, untilEmpty: true, onError() {} });

  async function createQueue(name: string, settings = {}): Promise<PicoQueue> {
    const queue = client.queue(`shop/${name}`);
    await queue.create({ attemptsMax: 1, ...settings });
    return queue;
  }

  async function open(queue: PicoQueue, query: string): Promise<Page> {
    const context = await dashboard.newContext();
    await context.addInitScript({ content: `if (origin !== "null") sessionStorage.setItem("pico-admin-token", "${token}")` });
    return dashboard.open(`#/queues/${encodeURIComponent(queue.name)}?${query}`, context);
  }

  /** Confirms the open dialog twice. The first request that matches takes effect, but its response is lost. */
  async function confirmTwice(page: Page, label: string, url: RegExp, between = async () => {}): Promise<void> {
    await page.route(url, (route) => route.fetch().then(() => route.abort()), { times: 1 });
    const confirm = page.getByRole("dialog").getByRole("button", { name: label, exact: true });
    await confirm.click();
    await page.getByText("The request may still have taken effect").waitFor();
    await between();
    await confirm.click();
  }

  test(
    "letters that differ in a status form two groups, and a redrive or a discard whose response is lost is reported as done",
    async () => {
      const queue = await createQueue("contacts");
      await Promise.all(Array.from({ length: 10 }, (_, contact) => queue.send(contact)));
      await work(queue, (job) => fail(`contact ${job.json()}: got ${job.json() < 7 ? 503 : 401}`));
      const page = await open(queue, "tab=dead");
      const groupOf = (status: number) => page.getByRole("region", { name: "Errors" }).getByRole("link", { name: `got ${status}` });
      await groupOf(503).click();
      await button(page, "Redrive 7 matching").click();
      await confirmTwice(page, "Redrive", /\/retries$/, async () => {
        await page.getByText("7 may be done.").waitFor();
        await work(queue, () => {});
      });
      await page.getByText("Redrove 7 dead letters.", { exact: true }).waitFor();
      expect(await queue.describe()).toMatchObject({ succeeded: 7, dead: 3 });

      await page.getByRole("link", { name: "All errors" }).click();
      await groupOf(401).click();
      await button(page, "Discard 3 matching").click();
      await page.getByLabel("Type the name").fill(queue.name);
      await confirmTwice(page, "Discard permanently", /\/cancels$/);
      await page.getByText("Discarded 3 dead letters.", { exact: true }).waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a cancel whose request is lost does not count the jobs that have succeeded since",
    async () => {
      const queue = await createQueue("late");
      for (const order of [1, 2, 3]) await queue.send(order);
      const page = await open(queue, "tab=ready");
      await page.route(/\/(cancels|withheld)$/, (route) => (route.request().url().endsWith("cancels") ? route.abort() : route.fulfill()));
      await button(page, "Cancel all 3").click();
      await page.getByLabel("Type the name").fill(queue.name);
      await button(page, "Remove the jobs").click();
      await page.getByText("3 may be done.").waitFor();
      await page.unrouteAll();
      await work(queue, () => {});
      await button(page, "Remove the jobs").click();
      await page.getByText("Cancelled 0 ready jobs. 3 had moved on.").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a job that is cancelled or has succeeded is sent again with its id, once",
    async () => {
      const queue = await createQueue("resent", { finishedJobs: "/shop/resent-ends" });
      const first = await queue.send("order", { id: "order-7" });
      const page = await open(queue, `job=${first}`);
      await button(page, "Cancel").click();
      await confirmTwice(page, "Remove the job", /\/messages\/[\w-]+$/);
      await page.getByText("The job is removed").waitFor();

      const list = await open(queue, "tab=finished&search=outcome:cancelled");
      await button(list, "Resend 1 matching").click();
      await confirmTwice(list, "Resend", /\/messages$/);
      await list.getByText("Resent 1 finished job.", { exact: true }).waitFor();
      await button(page, "Send again").click();
      await button(page, "Send").click();
      await page.getByText("A newer job has this id").waitFor();
      expect(await queue.describe()).toMatchObject({ ready: 1 });

      await work(queue, () => {});
      await page.getByRole("link", { name: "Show it" }).click();
      await stateIs(page, "succeeded");
      await button(page, "Send again").click();
      await button(page, "Send").click();
      await page.getByText("The job is sent").waitFor();
      await stateIs(await open(queue, "job=order-7"), "ready");
    },
    TEST_MS_MAX,
  );

  test(
    "an edit of a parent that has died in a call starts at that call",
    async () => {
      const orders = await createQueue("orders");
      const bills = await createQueue("bills");
      const ref = await orders.send("bad", { output: true });
      const order = async (job) => [await job.step("check", () => job.json()), await job.call("bill", bills, job.json())];
      const bill = (job) => (job.json() === "bad" ? fail() : job.json());
      const workBoth = () =>
        client.work([orders.name, bills.name], (job, name) => (name === bills.name ? bill : order)(job), {
          untilEmpty: true,
          onError() {},
        });
      await workBoth();
      const page = await open(orders, `job=${ref}`);
      await button(page, "Edit").click();
      await bodyField(page).fill('"good"');
      expect(await page.getByLabel("Run again from").inputValue()).toBe("call bill");
      await button(page, "Replace the letter").click();
      await stateIs(page, "replaced");
      await workBoth();
      expect(await orders.job(ref).result()).toEqual(["bad", "good"]);
    },
    TEST_MS_MAX,
  );

  test(
    "an edit of a job that has died of an invalid signal starts at that wait, and a send or a discard of all can be repeated",
    async () => {
      const queue = await createQueue("signed");
      const ref = await queue.send("order");
      await queue.job(ref).signal("approval", "yes");
      const typed = defineQueue(client, queue.name, { body: z.string(), signals: { approval: z.boolean() } });
      await typed.work(async (job) => void (await job.waitFor("approval", HOUR_MS)), { untilEmpty: true, onError() {} });
      const page = await open(queue, "tab=dead");
      await button(page, "Edit").click();
      expect(await page.getByLabel("Run again from").inputValue()).toBe("wait approval");
      await button(page, "Go back").click();

      await button(page, "Discard all 1").click();
      await page.getByLabel("Type the name").fill(queue.name);
      await confirmTwice(page, "Discard permanently", /\/purge/);
      await page.getByText("All are discarded").waitFor();
      await button(page, "Send job").click();
      await bodyField(page).fill("7");
      await page.getByLabel("Id (optional)").fill("order-7");
      await confirmTwice(page, "Send", /\/messages$/);
      await page.getByText("probably from the earlier request").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "Rerun from here takes a corrected body",
    async () => {
      const queue = await createQueue("imports");
      const ref = await queue.send("bad", { output: true });
      const handler = async (job) => [
        await job.step("fetch", () => job.json()),
        await job.step("parse", () => (job.json() === "bad" ? fail() : job.json())),
      ];
      await work(queue, handler);
      const page = await open(queue, `job=${ref}`);
      await button(page, "Rerun from here: parse").click();
      await bodyField(page).fill('"good"');
      await button(page, "Rerun").click();
      await stateIs(page, "replaced");
      await work(queue, handler);
      expect(await queue.job(ref).result()).toEqual(["bad", "good"]);
    },
    TEST_MS_MAX,
  );

  test(
    "a bulk discard names the messages that jobs have taken, and an edit corrects one of them",
    async () => {
      const queue = await createQueue("chats", { ordered: true });
      const ref = await queue.send("hello", { key: "anna", output: true });
      for (const message of ["first", "bad"]) await queue.send(message, { key: "anna" });
      let answerCount = 0;
      const chat = async (job) => {
        const said = [job.json()];
        for (const turn of [1, 2]) {
          const message = await job.next(`turn ${turn}`, HOUR_MS);
          said.push(message);
          await job.step(`answer ${turn}`, () => (message === "bad" ? fail() : ++answerCount));
        }
        return said;
      };
      await work(queue, chat);
      const page = await open(queue, "tab=dead");
      await button(page, "Discard all 1").click();
      await page.getByText("Any later messages that these jobs have taken go with them").waitFor();
      await button(page, "Go back").click();
      await page.getByRole("region", { name: "Errors" }).getByRole("link", { name: "no such price" }).click();
      await button(page, "Discard 1 matching").click();
      await page.getByText("the later messages that 1 of these jobs had taken").waitFor();
      await button(page, "Go back").click();

      await button(page, "Edit").click();
      expect([await page.getByLabel("Correct").inputValue(), await bodyField(page).inputValue()]).toEqual([
        "message 2, for turn 2",
        '"bad"',
      ]);
      await bodyField(page).fill('"good"');
      await confirmTwice(page, "Replace the letter", /\/rerun$/);
      await page.getByText("A new job has replaced the letter").waitFor();
      await work(queue, chat);
      expect([await queue.job(ref).result(), answerCount]).toEqual([["hello", "first", "good"], 2]);
    },
    TEST_MS_MAX,
  );

  test(
    "a running and a sleeping job get signals for their later waits, and Run all does not offer to run no job",
    async () => {
      const queue = await createQueue("approvals");
      const ref = await queue.send("order", { output: true });
      const running = Promise.withResolvers<void>();
      const working = work(queue, async (job) => {
        await job.step("pack", () => running.promise);
        await job.sleep("rest", HOUR_MS);
        return [await job.waitFor("paid", HOUR_MS), await job.waitFor("approved", HOUR_MS), await job.waitFor("sent", HOUR_MS)];
      });
      const page = await open(queue, `job=${ref}`);
      for (const [state, name] of [
        ["leased", "paid"],
        ["sleeping", "approved"],
      ]) {
        await stateIs(page, state);
        await button(page, "Send signal").click();
        await page.getByLabel("Signal", { exact: true }).fill(name);
        await page.getByLabel("Value").fill(JSON.stringify(state));
        await button(page, "Send").click();
        await page.getByText(`The job gets it in its wait for "${name}"`).waitFor();
        running.resolve();
      }
      await button(page, "Run now").click();
      await stateIs(page, "needs signal");
      const list = await open(queue, "tab=delayed");
      await button(list, "Run all").click();
      await list.getByText("Nothing to run: the tab has only 1 job waiting for a signal").waitFor();
      expect(await list.getByRole("dialog").count()).toBe(0);
      await queue.job(ref).signal("sent", true);
      await working;
      expect(await queue.job(ref).result()).toEqual(["leased", "sleeping", true]);
    },
    TEST_MS_MAX,
  );

  test(
    "a first backoff above the longest is refused, and the job of a new schedule has that schedule's name",
    async () => {
      const queue = await createQueue("reports");
      dashboard.expectFailures(/status of 400.*reports$/);
      const settings = await open(queue, "view=settings");
      await button(settings, "Change attempts").click();
      await settings.getByLabel("First backoff").fill("600");
      await button(settings, "Save").click();
      await settings.getByText("of 600 s is above the longest (backoffMaxMs) of 300 s").waitFor();
      await settings.getByLabel("Longest backoff").fill("900");
      await button(settings, "Save").click();
      await eventually(async () => (await queue.describe()).backoffMs === 600_000);

      const page = await open(queue, "view=schedules");
      await button(page, "Add schedule").click();
      await page.getByLabel("Name", { exact: true }).fill("digest");
      await page.getByLabel("Or an interval").fill("86400");
      await confirmTwice(page, "Save", /\/schedules\/digest$/);
      await button(page, "Run now").click();
      await button(page, "Send its job").click();
      await page.getByRole("heading", { name: /^Job digest #\d$/ }).waitFor();
    },
    TEST_MS_MAX,
  );
});
