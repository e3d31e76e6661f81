/** The overview covers a whole cluster, or says what it leaves out. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { scopeOfRole } from "../../../src/domain/auth/roles.ts";
import { ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { TestNode } from "../cluster/test-node.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

describeInBrowser("a whole cluster", () => {
  let other: TestNode;
  let dashboard: Dashboard;
  let webhook: Bun.Server<undefined>;
  let shopToken: string;

  const send = (method: string, path: string, body: string | object = "", headers = {}) =>
    ok(ROOT, dashboard.picoUrl + path, { method, body, headers });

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
    // A stream may be moving between the nodes.
    dashboard.expectFailures(/status of 503/);
    for (const name of ["shop%2Fmail", "shop%2Fpay", "crm%2Fmail"]) await send("PUT", `/_sys/queues/${name}`, {});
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
