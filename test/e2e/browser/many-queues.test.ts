/** The lists of queues, groups and subscriptions, and the search for an id, take a few requests. Another node owns half of what they show. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { AUDIENCES } from "../../../src/domain/auth/scope.ts";
import { mapConcurrently } from "../../../src/lib/async/map-concurrently.ts";
import { ALL, ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { TestNode } from "../cluster/test-node.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const QUEUE_COUNT = 145;
const REQUESTS_MAX = 5;

describeInBrowser("many queues", () => {
  let other: TestNode;
  let dashboard: Dashboard;
  let shopToken: string;

  const sendTo = (url: string, method: string, body: object | string) => ok(ROOT, url, { method, body });
  const send = (method: string, path: string, body: object | string) => sendTo(`http://127.0.0.1:${other.ports.pico}${path}`, method, body);
  const queuePath = (name: string) => `/_sys/queues/${encodeURIComponent(name)}`;
  const names = (page: Page) => page.locator("tbody a.stream-name").allTextContents();
  const cells = (page: Page, key: string) => page.locator(`[data-cell=${key}]`).allTextContents();

  /** With no slots anywhere, each stream stays on the node that has created it. */
  function flagsOf(nodeId: number): string[] {
    const at = (path: string) => join(other.folder, path);
    const stores = [
      "--meta-url",
      `sqlite:${at("meta.db")}`,
      "--storage",
      `1@file://${at("objects")}`,
      "--wal",
      `2@file://${at(`wal-${nodeId}`)}`,
    ];
    const auth = ["--auth", "required", "--auth-bootstrap-token", ROOT];
    return ["--node-id", String(nodeId), "--slots", "0", "--routing", "proxy", ...stores, ...auth];
  }

  async function endJobs(queue: string, ids: readonly string[], how: "ack" | "reject"): Promise<void> {
    for (const id of ids) await send("POST", `${queuePath(queue)}/messages`, { id, body: "job" });
    const { messages } = await send("POST", `${queuePath(queue)}/receive`, { max: ids.length });
    const ended = messages.map(({ receipt }: { receipt: string }) => (how === "ack" ? receipt : { receipt }));
    await send("POST", `${queuePath(queue)}/settle`, { [how]: ended });
  }

  async function open(token: string, hash: string): Promise<Page> {
    const context = await dashboard.newContext();
    await context.addInitScript({ content: `if (origin !== "null") sessionStorage.setItem("pico-admin-token", "${token}")` });
    return dashboard.open(hash, context);
  }

  /** Returns the requests for data that the page makes until it shows the text. A slow machine may repeat a sort, or refresh the list. */
  async function requestsUntil(page: Page, hash: string, text: string | RegExp): Promise<string[]> {
    const urls = new Set<string>();
    page.on("request", (request) => void (request.url().includes("/pico/") && urls.add(request.url())));
    await page.evaluate(`location.hash = ${JSON.stringify(hash)}`);
    await page.getByText(text).first().waitFor();
    return [...urls];
  }

  beforeAll(async () => {
    other = await TestNode.create();
    dashboard = await Dashboard.start({ flags: flagsOf(1) });
    await other.start(...flagsOf(2));
    const numbers = Array.from({ length: QUEUE_COUNT - 3 }, (_, at) => at);
    await mapConcurrently(numbers, 8, (at) => {
      const path = queuePath(`crm/q${String(at).padStart(3, "0")}`);
      return at % 2 === 0 ? send("PUT", path, {}) : sendTo(dashboard.picoUrl + path, "PUT", {});
    });
    await send("PUT", queuePath("shop/mail"), { deadLetters: "/shop/failures" });
    await send("PUT", queuePath("shop/pay"), { finishedJobs: "/shop/paid", deduplicationMs: 0, keepFinishedMs: 0 });
    await send("PUT", queuePath("shop/ship"), { deduplicationMs: 0 });
    await endJobs("crm/q140", ["a", "b"], "reject");
    await endJobs("shop/mail", ["c", "d", "order 7"], "reject");
    await endJobs("shop/pay", ["order-8"], "ack");

    const { ref } = await send("POST", `${queuePath("shop/ship")}/messages`, { id: "parcel-1", body: "job" });
    const [{ receipt }] = (await send("POST", `${queuePath("shop/ship")}/receive`, {})).messages;
    await send("POST", `${queuePath("shop/ship")}/messages/${ref}/steps`, {
      receipt,
      from: 0,
      step: { type: "step", name: "print label", value: 1 },
    });
    await send("POST", `${queuePath("shop/ship")}/settle`, { ack: [receipt] });

    const scope = { audiences: AUDIENCES, streams: [{ prefix: "/shop/" }], groups: { stream: ALL } };
    shopToken = (await sendTo(`${dashboard.adminUrl}/admin/tokens`, "POST", { id: "shop", scope })).token;
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(async () => {
    await other[Symbol.asyncDispose]();
    await dashboard[Symbol.asyncDispose]();
  }, TEST_MS_MAX);

  test(
    "a page of queues takes a few requests, also if it is sorted across all pages",
    async () => {
      const page = await open(ROOT, "#/subscriptions");
      await page.getByText("No subscriptions yet").waitFor();
      expect(await requestsUntil(page, "#/queues", "Queues: 100 on this page")).toHaveLength(1);
      expect(await cells(page, "ready")).toHaveLength(100);

      const requests = await requestsUntil(page, "#/queues?sort=-dead", `Sorted across all ${QUEUE_COUNT} queues.`);
      expect(requests.length).toBeLessThanOrEqual(REQUESTS_MAX);
      expect((await names(page)).slice(0, 3)).toEqual(["shop/mail", "crm/q140", "crm/q000"]);
      expect((await cells(page, "dead")).slice(0, 3)).toEqual(["3", "2", "0"]);
      await page.getByRole("button", { name: "Next" }).click();
      await page.getByText("Queues: 45 on this page").waitFor();
      expect((await names(page))[0]).toBe("crm/q098");

      const narrowed = await open(shopToken, "#/queues?sort=-dead");
      await narrowed.getByText("Queues: 3").waitFor();
      expect(await names(narrowed)).toEqual(["shop/mail", "shop/pay", "shop/ship"]);
    },
    TEST_MS_MAX,
  );

  test(
    "a sort that the node has not finished says so and goes on, and a response of an earlier release is not shown as sorted",
    async () => {
      const page = await open(ROOT, "#/queues");
      await page.getByText("Queues: 100 on this page").waitFor();
      const noted = Promise.withResolvers<void>();
      await page.route(/sort=-ready/, async (route) => {
        if (!route.request().url().includes("waitMs=1000")) return noted.promise.then(() => route.continue());
        const json = await (await route.fetch()).json();
        return route.fulfill({ json: { ...json, sorted: { ...json.sorted, uncheckedCount: 40 } } });
      });
      await page.getByRole("button", { name: "Ready" }).click();
      await page.getByText(`Sorting: 40 of ${QUEUE_COUNT} queues have yet to be checked`).waitFor();
      noted.resolve();
      await page.getByText("Sorted across all").waitFor();

      const sorted = { total: QUEUE_COUNT, isCut: false, uncheckedCount: 40, failedCount: 0 };
      const short = { items: [], rows: [], lookups: [], sorted, next: "Pg", isShortOfMemory: true };
      await page.route(/sort=-delayed|jobId=order-1/, (route) => route.fulfill({ json: short }));
      expect(await requestsUntil(page, "#/queues?sort=-delayed", /This sort is incomplete.*short of memory/)).toHaveLength(1);
      await requestsUntil(page, "#/queues?id=order-1", "Search the other queues");
      await requestsUntil(page, "#/queues", "Queues: 100 on this page");

      await page.route(/sort=-leased|jobId=/, (route) => route.fulfill({ json: { items: ["crm/q000"] } }));
      await page.getByRole("button", { name: "Leased" }).click();
      await page.getByText("a node of an earlier release has responded").waitFor();
      expect(await page.getByText("Sorted across all").isVisible()).toBe(false);
      await page.evaluate('location.hash = "#/queues?id=order-8"');
      await page.getByText("which cannot search all queues").waitFor();
      await page.getByRole("heading", { name: "Not found so far: order-8" }).waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "one box finds an id in any queue, also that of a finished workflow, and names the queues that it could not search",
    async () => {
      const page = await open(shopToken, "#/queues?search=shop");
      const find = async (id: string) => {
        await page.getByLabel("Job id").fill(id);
        await page.getByRole("button", { name: "Find in all queues" }).click();
      };
      await find(" order 7 ");
      await page.waitForURL(/#\/queues\/shop%2Fmail\?.*job=/);
      await page.goBack();
      await page.locator(".id-matches", { hasText: "shop/mail Dead" }).waitFor();
      await page.getByText('Only queues whose names contain "shop" are included.').waitFor();
      await find("parcel-1");
      await page.getByText("print label").first().waitFor();
      await requestsUntil(page, "#/queues?id=a", "No job found with the id");

      await eventually("the finished job is stored", async () =>
        JSON.stringify(await ok(ROOT, `${dashboard.picoUrl}/shop/paid`)).includes("order-8"),
      );
      const root = await open(ROOT, "#/groups");
      await root.getByText("No groups yet").waitFor();
      expect(await requestsUntil(root, "#/queues?id=order-8", "Jobs with the id")).toHaveLength(1);
      await root.locator(".id-matches", { hasText: "shop/pay Finished succeeded" }).waitFor();
      const requests = await requestsUntil(root, "#/queues?id=order-9", "No job found with the id");
      expect(requests.length).toBeLessThanOrEqual(REQUESTS_MAX);
      await root.getByText(`Searched ${QUEUE_COUNT} queues.`).waitFor();

      await send("PUT", queuePath("shop/refund"), { finishedJobs: "/books/refunds" });
      await requestsUntil(page, "#/queues?id=order-9", /^shop\/refund: .*\/books\/refunds/);
      await page.getByRole("heading", { name: "Not found so far: order-9" }).waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "the lists of groups and subscriptions take one request, and count only what the token covers",
    async () => {
      for (const root of ["shop", "crm"]) {
        await send("PUT", `/${root}/wakes`, "");
        await send("PUT", `/${root}/events`, "");
        await send("PUT", `/_sys/subscriptions/${root}?root=/${root}`, { type: "pull-wake", wake_stream: "wakes", streams: ["events"] });
      }
      for (const stream of ["/shop/events", "/crm/events", "/crm/events"]) await send("POST", stream, "event");
      const start = { position: 0 };
      await send("PUT", "/_groups/audit/offsets", { offsets: { "/shop/events": start, "/crm/events": start } });
      await send("PUT", "/_groups/sales/offsets", { offsets: { "/crm/events": start } });

      const page = await open(ROOT, "#/queues?search=shop");
      await page.getByText(/^Queues: /).waitFor();
      expect(await requestsUntil(page, "#/groups?sort=lag", "Groups: 2")).toHaveLength(1);
      expect([await names(page), await cells(page, "lag")]).toEqual([
        ["sales", "audit"],
        ["2", "3"],
      ]);
      expect(await requestsUntil(page, "#/subscriptions?sort=-lag", "Subscriptions: 2")).toHaveLength(1);
      await eventually("the subscriptions know their lags", async () => (await cells(page, "lag")).join() === "2,1");
      expect(await names(page)).toEqual(["crm", "shop"]);

      const narrowed = await open(shopToken, "#/groups");
      await narrowed.getByText("Groups: 1").waitFor();
      expect([await names(narrowed), await cells(narrowed, "lag")]).toEqual([["audit"], ["1"]]);
      await requestsUntil(narrowed, "#/subscriptions", "Subscriptions: 1");
      expect(await names(narrowed)).toEqual(["shop"]);
    },
    TEST_MS_MAX,
  );
});
