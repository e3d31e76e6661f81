/** The overview, the sorted lists and the search for an id cover a whole cluster, or say what they leave out. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { scopeOfRole } from "../../../src/domain/auth/roles.ts";
import { mapConcurrently } from "../../../src/lib/async/map-concurrently.ts";
import { ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { TestNode } from "../cluster/test-node.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const QUEUE_COUNT = 145;

describeInBrowser("a whole cluster", () => {
  let other: TestNode;
  let dashboard: Dashboard;
  let webhook: Bun.Server<undefined>;
  let shopToken: string;

  const send = (method: string, path: string, body: string | object = "", headers = {}) =>
    ok(ROOT, dashboard.picoUrl + path, { method, body, headers });
  const queuePath = (name: string) => `/_sys/queues/${encodeURIComponent(name)}`;

  async function endJobs(queue: string, ids: readonly string[], how: "ack" | "reject"): Promise<void> {
    for (const id of ids) await send("POST", `${queuePath(queue)}/messages`, { id, body: "job" });
    const { messages } = await send("POST", `${queuePath(queue)}/receive`, { max: ids.length });
    const ended = messages.map(({ receipt }: { receipt: string }) => (how === "ack" ? receipt : { receipt }));
    await send("POST", `${queuePath(queue)}/settle`, { [how]: ended });
  }

  async function open(hash: string, token = ROOT): Promise<Page> {
    const context = await dashboard.newContext();
    await context.addInitScript({ content: `if (origin !== "null") sessionStorage.setItem("pico-admin-token", "${token}")` });
    return dashboard.open(hash, context);
  }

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
    const access = ["--auth", "required", "--auth-bootstrap-token", ROOT, "--webhook-allow", "127.0.0.1"];
    return ["--node-id", String(nodeId), "--routing", "proxy", ...stores, ...access];
  }

  beforeAll(async () => {
    webhook = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response(null, { status: 500 }) });
    other = await TestNode.create();
    await other.start(...flagsOf(2));
    // The subscriptions are created while node 2 is alone, so that it runs them.
    const sendToOther = (method: string, path: string, body: string | object) =>
      ok(ROOT, `http://127.0.0.1:${other.ports.pico}${path}`, { method, body });
    for (const team of ["shop", "crm"]) {
      const config = { type: "webhook", webhook: { url: webhook.url.href }, streams: ["orders"] };
      await sendToOther("PUT", `/_sys/subscriptions/${team}-hook?root=/${team}`, config);
      await sendToOther("PUT", `/${team}/orders`, "first");
    }
    dashboard = await Dashboard.start({ flags: flagsOf(1) });
    const names = Array.from({ length: QUEUE_COUNT - 2 }, (_, at) => `crm/q${String(at).padStart(3, "0")}`);
    await mapConcurrently(names, 32, (name) => send("PUT", queuePath(name), {}));
    await send("PUT", queuePath("shop/mail"), { deadLetters: "/shop/failures" });
    await send("PUT", queuePath("shop/pay"), { finishedJobs: "/shop/paid", deduplicationMs: 0 });
    await endJobs("crm/q140", ["a", "b"], "reject");
    await endJobs("shop/mail", ["c", "d", "order 7"], "reject");
    await endJobs("shop/pay", ["order-8"], "ack");
    const scope = { ...scopeOfRole("viewer", { isNarrowed: true }), streams: [{ prefix: "/shop/" }], audiences: ["admin", "pico"] };
    shopToken = (await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id: "shop", scope } })).token;
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(async () => {
    await webhook.stop(true);
    await other[Symbol.asyncDispose]();
    await dashboard[Symbol.asyncDispose]();
  }, TEST_MS_MAX);

  test(
    "a sort by dead letters covers every page, and asks only the queues that it shows",
    async () => {
      const page = await open("#/queues");
      await page.getByText("Queues: 100 on this page").waitFor();
      await page.locator("[data-cell=pending]").first().waitFor({ state: "detached" });
      const asked = new Set<string>();
      page.on("request", (request) => void (request.url().includes("/_sys/queues/") && asked.add(request.url())));
      await page.getByRole("button", { name: "Dead" }).click();
      await page.getByText(`Sorted across all ${QUEUE_COUNT} queues.`).waitFor();
      expect((await page.locator("tbody .stream-name").allTextContents()).slice(0, 3)).toEqual(["shop/mail", "crm/q140", "crm/q000"]);
      expect((await page.locator("[data-cell=dead]").allTextContents()).slice(0, 3)).toEqual(["3", "2", "0"]);
      expect(asked.size).toBeLessThan(QUEUE_COUNT);
      await page.getByRole("button", { name: "Next" }).click();
      await page.getByText("Queues: 45 on this page").waitFor();
      expect(await page.locator("tbody .stream-name").first().textContent()).toBe("crm/q098");
    },
    TEST_MS_MAX,
  );

  test(
    "one box finds an id in any queue, opens its tab, and names the queues that it could not search",
    async () => {
      const page = await open("#/queues?search=shop");
      const find = async (id: string) => {
        await page.getByLabel("Job id").fill(id);
        await page.getByRole("button", { name: "Find in all queues" }).click();
      };
      await find(" order 7 ");
      await page.waitForURL(/#\/queues\/shop%2Fmail\?tab=dead&search=id%3A%22order\+7%22$/);
      await page.getByRole("link", { name: "Dead (1 of 3)" }).waitFor();
      await page.goBack();
      await page.locator(".id-matches", { hasText: "shop/mail Dead" }).waitFor();
      await page.getByText('Only queues whose names contain "shop" are included.').waitFor();

      await eventually("the finished job is stored", async () =>
        JSON.stringify(await ok(ROOT, `${dashboard.picoUrl}/shop/paid`)).includes("order-8"),
      );
      await page.goto(`${dashboard.adminUrl}/#/queues?id=order-8`);
      await page.locator(".id-matches", { hasText: "shop/pay Finished succeeded" }).waitFor();
      await page.getByText(/^Searched 3 queues\..* Skipped 142 queues that never had a job\.$/).waitFor();

      dashboard.expectFailures(/status of 503/);
      await page.route(/crm%2Fq140\/ref/, (route) =>
        route.fulfill({ status: 503, json: { error: "unavailable", message: "it is moving" } }),
      );
      await find("order-9");
      await page.getByText("crm/q140: it is moving").waitFor();
      await page.getByRole("heading", { name: "Not found so far: order-9" }).waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a narrowed role sees its own failures and acts on groups, and is told what is hidden",
    async () => {
      for (const team of ["shop", "crm"]) {
        await send("PUT", `/_groups/${team}-billing/offsets`, { offsets: { [`/${team}/orders`]: { position: 1 } } });
        await send("DELETE", `/_groups/${team}-billing`);
      }
      const page = await open("", shopToken);
      await page.getByText('The subscription "shop-hook" under /shop is failing').waitFor();
      await page.getByText("They are hidden from a token that covers only some streams").waitFor();
      await page.locator(".all-clear", { hasText: "Your token covers only some streams" }).waitFor();
      const acts = page.getByRole("region", { name: "Recent acts" });
      for (const act of ["reset offsets", "delete group"]) await acts.getByRole("row", { name: `${act} shop-billing` }).waitFor();
      await page
        .getByRole("region", { name: "Jobs" })
        .getByText(/2 queues/)
        .first()
        .waitFor();
      expect(await page.locator(".all-clear").textContent()).not.toContain("warnings");
      expect(await page.locator("main").textContent()).not.toContain("crm");
    },
    TEST_MS_MAX,
  );

  test(
    "the overview shows another node's failing webhooks, a stalled group, and a node that does not respond",
    async () => {
      const page = await open("#/tokens");
      // A real sample takes 15 s.
      const groups = { groupCount: 3, sampledCount: 2, stalledCount: 1, stalled: [{ name: "billing", value: 140_000 }] };
      await page.route(/history\?kind=group$/, (route) => route.fulfill({ json: { samples: [], growing: [], groups, complete: true } }));
      await page.getByRole("link", { name: "Overview" }).click();
      await page.getByText('The subscription "crm-hook" under /crm is failing: the webhook responded with status 500').waitFor();
      await page.getByRole("row", { name: "billing 140,000 stalled" }).waitFor();
      const allClear = page.locator(".all-clear", { hasText: "Only 2 of 3 groups were checked." });
      expect(await allClear.textContent()).not.toMatch(/warnings|falling behind/);
      await other.process.kill();
      await page.getByText("Node 2 did not report").waitFor();
      await page.getByText("Those of node 2 are missing.").waitFor();
    },
    TEST_MS_MAX,
  );
});
