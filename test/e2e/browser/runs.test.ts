/** What the dashboard shows of workflows, and finds in a search. A narrowed token looks at one node, and the work is done on another. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { PicoClient } from "../../../src/client/index.ts";
import { VIEW_OPERATIONS } from "../../../src/domain/auth/roles.ts";
import { AUDIENCES } from "../../../src/domain/auth/scope.ts";
import { ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { TestNode } from "../cluster/test-node.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const HOUR_MS = 3_600_000;

describeInBrowser("runs", () => {
  let other: TestNode;
  let dashboard: Dashboard;
  let client: PicoClient;
  let token: string;

  function flagsOf(nodeId: number): string[] {
    const at = (path: string) => join(other.folder, path);
    const stores = ["--storage", `1@file://${at("objects")}`, "--wal", `2@file://${at(`wal-${nodeId}`)}`];
    const auth = ["--auth", "required", "--auth-bootstrap-token", ROOT];
    return ["--node-id", String(nodeId), "--meta-url", `sqlite:${at("meta.db")}`, ...stores, ...auth];
  }

  beforeAll(async () => {
    other = await TestNode.create();
    dashboard = await Dashboard.start({ flags: flagsOf(1) });
    await other.start(...flagsOf(2));
    client = new PicoClient({ url: `http://127.0.0.1:${other.ports.pico}`, token: ROOT });
    const scope = { audiences: AUDIENCES, streams: [{ prefix: "/shop/" }], ops: VIEW_OPERATIONS };
    ({ token } = await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id: "support", scope } }));
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(async () => {
    await dashboard[Symbol.asyncDispose]();
    await other[Symbol.asyncDispose]();
  }, TEST_MS_MAX);

  const section = (page: Page, name: string) => page.getByRole("region", { name, exact: true });
  const stepsIn = (page: Page) => page.getByRole("list", { name: "Steps" });
  const previews = (page: Page) => page.locator(".job-preview").allTextContents();
  const queueHash = (name: string, query: string) => `#/queues/${encodeURIComponent(`/shop/${name}`)}?${query}`;

  async function open(hash: string): Promise<Page> {
    const context = await dashboard.newContext({ timezoneId: "UTC" });
    await context.addInitScript({ content: `if (origin !== "null") sessionStorage.setItem("pico-admin-token", "${token}")` });
    return dashboard.open(hash, context);
  }

  async function createQueue(name: string, settings = {}) {
    const queue = client.queue(`/shop/${name}`);
    await queue.create(settings);
    return queue;
  }

  async function search(page: Page, text: string, label = "Find jobs"): Promise<void> {
    await page.getByLabel(label, { exact: true }).fill(text);
    await page.keyboard.press("Enter");
  }

  test(
    "a step that has failed once is no error of the job, and stays on its timeline after the end",
    async () => {
      const queue = await createQueue("orders", { backoffMs: 0 });
      const ref = await queue.send({ city: "Lyon" }, { id: "order-7" });
      let chargeCount = 0;
      const handle = async (job) => {
        await job.step("charge", () => {
          if (++chargeCount === 1) throw new Error("the bank is down");
          return "receipt 12";
        });
        await job.waitFor("approval", HOUR_MS);
      };
      const work = () => queue.work(handle, { untilIdle: true, onError: () => {} });
      await eventually("the job waits", async () => {
        await work();
        return (await queue.job(ref).describe()).wait?.name === "approval";
      });

      const page = await open(queueHash("orders", "tab=delayed"));
      await page.locator(".job", { hasText: "needs signal" }).waitFor();
      expect(await page.locator(".job .job-error").textContent()).toBe("");
      await search(page, "bank is down");
      await page.getByText("0 matching in 1 job").waitFor();

      await queue.job(ref).signal("approval", true);
      await work();
      await search(page, "order-7");
      await page.locator(".job-state").getByText("succeeded", { exact: true }).waitFor();
      await stepsIn(page).getByText("receipt 12").waitFor();
      await stepsIn(page).locator('[data-type="retry"]').getByText("attempt 1: Error: the bank is down").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "the tab of finished jobs lists the kept ones with the latest others, and searches them",
    async () => {
      const queue = await createQueue("mails", { historyMax: 3 });
      const numbers = Array.from({ length: 30 }, (_, n) => n);
      for (const n of numbers) await queue.send({ n }, { id: `mail-${n}`, key: n === 4 ? "anna" : "ben" });
      await queue.work(() => {}, { untilEmpty: true, concurrency: 1 });
      await queue.job(await queue.send({ n: 30 }, { id: "mail-30" })).cancel();
      await queue.job(await queue.send("plain")).cancel();
      const bodiesOf = (wanted: number[]) => wanted.map((n) => `{"n":${n}}`);

      const page = await open(queueHash("mails", "tab=finished"));
      await page.getByText('{"n":30}').waitFor();
      const firstPage = await previews(page);
      await page.getByRole("button", { name: "Older" }).click();
      await page.getByText('{"n":0}').waitFor();
      expect([...firstPage, ...(await previews(page))]).toEqual(["", ...bodiesOf([30, ...numbers.toReversed()])]);

      const searches = { ".n in (3, 17)": [17, 3], "key:anna": [4], "outcome:cancelled": [30], "mail-2 .n > 27": [29, 28], Porto: [] };
      for (const [query, wanted] of Object.entries(searches)) {
        await search(page, query);
        await eventually(`${query} has its matches`, async () => Bun.deepEquals(await previews(page), bodiesOf(wanted)));
        await page.getByText(`${wanted.length} matching in 31 jobs`).waitFor();
      }
      await page.getByText("No kept job matches.").waitFor();

      dashboard.expectFailures(/status of 400/);
      for (const [query, reason] of Object.entries({ ".id = a or b": 'has no "or"', ".n > 10 and .n < 5": "no value is within" })) {
        await search(page, query);
        await page.getByRole("alert").getByText(reason).waitFor();
        expect(await page.getByText("0 matching").isVisible()).toBe(false);
      }
    },
    TEST_MS_MAX,
  );

  test(
    "a conversation shows the messages that it has taken and those that wait, and keeps its progress over many wakes",
    async () => {
      const queue = await createQueue("chats", { ordered: true });
      const ref = await queue.send("hello", { key: "ada", output: true });
      const chat = async (job) => {
        await job.report(40);
        for (let turn = 1; ; turn++) await job.next(`turn ${turn}`, HOUR_MS);
      };
      const workUntilTaken = (message: string) =>
        eventually("the message is taken", async () => {
          await queue.work((job) => (job.ref === ref ? chat(job) : undefined), { untilIdle: true });
          return (await queue.job(message).describe()).outcome === "taken";
        });
      for (let turn = 1; turn <= 12; turn++) await workUntilTaken(await queue.send(`question ${turn}`, { key: "ada" }));
      const { events, next } = await ok(ROOT, `${dashboard.picoUrl}/_sys/queues/%2Fshop%2Fchats/messages/${ref}/output`);
      expect([next > events.length, events.some(({ type }) => type === "progress")]).toEqual([true, false]);
      const unanswered = await queue.send("anyone there?", { key: "ada" });
      await queue.send("of another customer", { key: "ben" });

      const page = await open(queueHash("chats", `job=${ref}`));
      await stepsIn(page).getByText("question 12").waitFor();
      const waiting = section(page, "Waiting messages");
      await waiting.getByText("anyone there?").waitFor();
      expect(await waiting.getByRole("listitem").count()).toBe(1);
      await page.locator(".job-progress").getByText("40 %").waitFor();

      // A signal would keep the message from being taken.
      const messagePage = await open(queueHash("chats", `job=${unanswered}`));
      await messagePage.getByRole("button", { name: "Cancel", exact: true }).waitFor();
      expect(await messagePage.getByRole("button", { name: "Send signal" }).count()).toBe(0);
      await messagePage.close();

      await workUntilTaken(unanswered);
      await stepsIn(page).getByText("anyone there?").waitFor();
      await waiting.waitFor({ state: "hidden" });
      expect(await stepsIn(page).evaluate((list) => list.scrollTop)).toBeGreaterThan(0);
    },
    TEST_MS_MAX,
  );

  test(
    "a redriven conversation and the newer one that it waits for are not each other's messages",
    async () => {
      const queue = await createQueue("support", { ordered: true, attemptsMax: 1 });
      const older = await queue.send("hello", { key: "bob" });
      const newer = await queue.send("hello again", { key: "bob" });
      const chat = async (job) => {
        await job.step("greet", () => "hi");
        if (job.ref === older) throw new Error("the model is down");
        await job.next("turn", HOUR_MS);
      };
      await eventually("the newer one waits", async () => {
        await queue.work(chat, { untilIdle: true, onError: () => {} });
        return (await queue.job(newer).describe()).wait !== undefined;
      });
      await queue.job(older).retry();

      const page = await open(queueHash("support", `job=${newer}`));
      await section(page, "Waiting messages")
        .getByText(/^Not taken: .* cannot be taken/)
        .waitFor();
      await queue.send("anyone there?", { key: "bob" });
      const olderPage = await open(queueHash("support", `job=${older}`));
      const later = section(olderPage, "Later jobs of this key");
      await later.getByText("anyone there?").waitFor();
      expect(await later.getByRole("listitem").count()).toBe(1);
    },
    TEST_MS_MAX,
  );

  test(
    "a search of records understands a list, and finds a row from and until the second that it shows",
    async () => {
      await ok(ROOT, `${dashboard.picoUrl}/shop/clicks`, { method: "PUT" });
      await client.stream("/shop/clicks").append(["a", "b", "c"].map((id) => ({ body: JSON.stringify({ id }) })));
      const [{ timestamp }] = await ok(ROOT, `${dashboard.picoUrl}/shop/clicks`);
      const page = await open("#/streams/shop/clicks");
      // The browser leaves out seconds that are zero.
      const second = new Date(timestamp).toISOString().slice(0, 19).replace(/:00$/, "");
      for (const label of ["Since", "Until"]) await page.getByLabel(label).fill(second);
      await search(page, ".id in (a, c)", "Filter");
      await page.getByText("Done: 2 matching in 3 records").waitFor();
    },
    TEST_MS_MAX,
  );
});
