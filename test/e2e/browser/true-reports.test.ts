/** On a cluster, and for a narrowed token too, the dashboard claims only what was checked, and advises only what can be done in it. */
import { Database } from "bun:sqlite";
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { freePort } from "../../../scripts/free-port.ts";
import { AUDIENCES } from "../../../src/domain/auth/scope.ts";
import { GroupClient } from "../../api/kafka/groups/group-client.ts";
import { RawKafkaClient } from "../../api/kafka/support/raw-client.ts";
import { ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { FAKE_BUCKET, FakeS3 } from "../../support/fake-s3.ts";
import { TestNode } from "../cluster/test-node.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const SLOW_DOWN = { status: 503, body: "<Error><Code>SlowDown</Code><Message>away</Message></Error>" };
const DENIED = { status: 403, body: "<Error><Code>AccessDenied</Code><Message>no</Message></Error>" };
const ENVIRONMENT = { AWS_ACCESS_KEY_ID: "fake", AWS_SECRET_ACCESS_KEY: "fake-secret", AWS_REGION: "us-east-1" };

describeInBrowser("true reports", () => {
  let store: FakeS3;
  let folder: TestNode;
  let other: Dashboard;
  let dashboard: Dashboard;
  let shopToken: string;
  const kafkaPorts: number[] = [];

  const it = (name: string, run: () => Promise<void>) => test(name, run, TEST_MS_MAX);
  const send = (method: string, path: string, body: string | object = "") => ok(ROOT, dashboard.picoUrl + path, { method, body });
  const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).last().click();
  const databasePath = () => join(folder.folder, "meta.db");

  async function issue(id: string, request: object): Promise<string> {
    return (await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id, ...request } })).token;
  }

  async function open(hash: string, token = ROOT): Promise<Page> {
    const context = await dashboard.newContext();
    await context.addInitScript({ content: `if (origin !== "null") sessionStorage.setItem("pico-admin-token", "${token}")` });
    return dashboard.open(hash, context);
  }

  async function startNode(nodeId: number): Promise<Dashboard> {
    kafkaPorts.push(await freePort());
    const listeners = ["--routing", "proxy", "--kafka-listen", `127.0.0.1:${kafkaPorts.at(-1)}`];
    const stores = ["--meta-url", `sqlite:${databasePath()}`, "--storage", `s3://${FAKE_BUCKET}?endpoint=${store.endpoint}&pathStyle=true`];
    const access = ["--auth", "required", "--auth-bootstrap-token", ROOT, "--webhook-allow", "127.0.0.1"];
    return Dashboard.start({ flags: ["--node-id", String(nodeId), ...listeners, ...stores, ...access], environment: ENVIRONMENT });
  }

  beforeAll(async () => {
    store = await FakeS3.start();
    store.plan(({ query }) => query.has("versioning") || query.has("lifecycle"), { kind: "answer", answer: DENIED }, 4);
    folder = await TestNode.create();
    dashboard = await startNode(1);
    other = await startNode(2);
    dashboard.expectFailures(/status of (401|409|503)/);
    shopToken = await issue("shop", { role: "admin", scope: { streams: [{ prefix: "/shop/" }], audiences: AUDIENCES } });
    await send("PUT", "/shop/orders", "first");
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(async () => {
    await other[Symbol.asyncDispose]();
    await dashboard[Symbol.asyncDispose]();
    await folder[Symbol.asyncDispose]();
    await store.stop();
  }, TEST_MS_MAX);

  it("the overview gives no all-clear for groups and queues that have not been checked", async () => {
    const pages = await Promise.all([ROOT, shopToken].map((token) => open("#/streams", token)));
    await Promise.all(pages.map((page) => page.getByRole("link", { name: "Overview" }).waitFor()));
    // With a lag, or a job, it takes three samples to tell a trend.
    await send("PUT", "/_groups/billing/offsets", { offsets: { "/shop/orders": { position: 0 } } });
    await send("PUT", "/_sys/queues/shop%2Fmail", {});
    await send("POST", "/_sys/queues/shop%2Fmail/messages", { body: "welcome" });
    for (const page of pages) {
      await page.getByRole("link", { name: "Overview" }).click();
      const line = page.locator(".all-clear", { hasText: "1 group has not been checked yet. 1 queue has not been checked yet." });
      expect(await line.textContent()).not.toMatch(/falling behind|growing/);
    }
  });

  it("the records of hidden streams are not counted as appended, and those streams are not among the busiest", async () => {
    let deliveryCount = 0;
    const respond = () => {
      deliveryCount += 1;
      return new Response(null, { status: 500 });
    };
    using webhook = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: respond });
    const countAppended = async () => {
      const headers = { authorization: `Bearer ${ROOT}` };
      const texts = await Promise.all(
        [dashboard, other].map(async ({ adminUrl }) => (await fetch(`${adminUrl}/metrics`, { headers })).text()),
      );
      return texts.reduce((sum, text) => sum + Number(/^pico_appended_records_total\S* (\d+)/m.exec(text)?.[1]), 0);
    };
    const before = await countAppended();
    await send("PUT", "/_sys/subscriptions/hook?root=/shop", { type: "webhook", webhook: { url: webhook.url.href }, streams: ["orders"] });
    await send("POST", "/shop/orders", "second");
    await eventually("the webhook is retried", async () => deliveryCount > 1, TEST_MS_MAX);
    const [job] = (await send("POST", "/_sys/queues/shop%2Fmail/receive", {})).messages;
    await send("DELETE", `/_sys/queues/shop%2Fmail/messages/${job.ref}`);
    await eventually("the append is counted", async () => (await countAppended()) > before, TEST_MS_MAX);
    expect(await countAppended()).toBe(before + 1);

    // The group's hidden stream is written for as long as the page takes to show that nothing is appended.
    const page = await open("");
    let position = 0;
    const commitAndCheck = async () => {
      position = 1 - position;
      await send("PUT", "/_groups/billing/offsets", { offsets: { "/shop/orders": { position } } });
      await Bun.sleep(500);
      return page.getByText("No appends in the last 10 s.").isVisible();
    };
    await eventually("the page shows no appends", commitAndCheck, TEST_MS_MAX);
    expect(await page.locator('.nodes-table [data-label="Records/s"]').allTextContents()).toEqual(["0", "0"]);
  });

  it("a partition with records and no commit has a time lag", async () => {
    await ok(ROOT, `${dashboard.picoUrl}/shop/clicks`, {
      method: "PUT",
      headers: { "content-type": "text/plain", "pico-partitions": "2" },
    });
    await send("POST", "/shop/clicks?partition=0", "unread");
    // Only the group's coordinator accepts the commit.
    const commitOn = async (port: number) => {
      using connection = await RawKafkaClient.connect(port);
      await connection.request("SaslHandshake", 1, { mechanism: "PLAIN" });
      await connection.request("SaslAuthenticate", 2, { authBytes: new TextEncoder().encode(`\0root\0${ROOT}`) });
      return await new GroupClient(connection, "latest", "shop.clicks").commit({ 1: 0 });
    };
    await eventually("the commit is accepted", async () => (await Promise.all(kafkaPorts.map(commitOn))).includes("NONE"), TEST_MS_MAX);
    const page = await open("#/groups/latest", shopToken);
    const cell = page.getByRole("row", { name: "not committed" }).locator('[data-label="Time lag"]');
    expect(await cell.textContent()).toMatch(/^\d/);
  });

  it("a conflict advises what can be done in the dashboard", async () => {
    const page = await open("#/streams", shopToken);
    const problem = page.locator("dialog .dialog-foot .form-problem");
    await press(page, "Create stream");
    await page.getByRole("dialog").getByLabel("Name", { exact: true }).fill("/shop/orders");
    await page.getByLabel("TTL", { exact: true }).fill("5");
    await press(page, "Create");
    await problem.getByText(/already exists.*; choose another name, or change its settings on its page/).waitFor();

    await page.evaluate('location.hash = "#/queues"');
    await press(page, "Create queue");
    await page.getByRole("dialog").getByLabel("Name", { exact: true }).fill("shop/mail");
    await page.getByLabel("Attempts (optional)").fill("2");
    await press(page, "Create");
    await problem.getByText(/already exists.*; choose another name, or change its settings on its page/).waitFor();

    await page.evaluate('location.hash = "#/subscriptions"');
    await press(page, "Create subscription");
    await page.getByLabel("Id", { exact: true }).fill("hook");
    await page.getByRole("dialog").getByLabel("Streams", { exact: true }).fill("orders");
    await page.getByLabel("Webhook URL").fill(`${dashboard.adminUrl}/health`);
    await press(page, "Create");
    await problem.getByText("use another id, or change the webhook's URL on its page").waitFor();
    await send("DELETE", "/_sys/subscriptions/hook?root=/shop");
  });

  it("the form offers the roles that the node says a token may pass on", async () => {
    const groups = { stream: { read: true }, admin: { read: true }, tokens: { read: true, write: true } };
    const scope = { streams: [{ prefix: "/shop/" }], tokens: [{ prefix: "shop/" }], groups, audiences: ["admin", "pico"] };
    const page = await open("#/tokens", await issue("lead", { scope }));
    await press(page, "Issue token");
    expect(await page.getByLabel("Role").locator("option:not([disabled])").allTextContents()).toEqual(["None", "Viewer"]);
    expect(await page.getByLabel("Write streams").isDisabled()).toBe(true);
    await page.getByLabel("Id", { exact: true }).fill("shop/support");
    await page.getByLabel("Role").selectOption("viewer");
    await press(page, "Review");
    await press(page, "Issue");
    await page.getByRole("row", { name: "shop/support" }).getByText("Viewer", { exact: true }).waitFor();
  });

  it("the API's page names the audience, and drops its responses once another node has revoked the token", async () => {
    const token = await issue("visitor", { role: "viewer", scope: { streams: [{ prefix: "/shop/" }], audiences: ["admin"] } });
    const page = await open("docs", token);
    await page.getByText("so a token needs the audience admin").waitFor();
    const operation = page.locator('[id$="-getAdminIdentity"]');
    await operation.locator(".opblock-summary-control").click();
    await press(page, "Try it out");
    await press(page, "Execute");
    await page.locator(".live-responses-table").getByText("visitor").waitFor();
    await ok(ROOT, `${other.adminUrl}/admin/tokens/visitor`, { method: "DELETE" });
    await page.getByText("The node has rejected your token").waitFor();
    expect(await page.locator(".live-responses-table").count()).toBe(0);

    await page.locator(".btn.authorize.unlocked").click();
    await page
      .locator(".auth-container input")
      .fill(await issue("program", { scope: { streams: [{ prefix: "/" }], ops: ["read"], audiences: ["pico"] } }));
    await page.locator(".auth-container .authorize").click();
    await page.getByText(/rejected your token: .*audiences include admin/).waitFor();
  });

  it("an outage of the bucket or of the database is one banner, which names the one that has failed", async () => {
    const [page, narrowed] = await Promise.all([open(""), open("", shopToken)]);
    const expectBanner = async (shown: Page, text: RegExp) => {
      await shown.getByRole("region", { name: "Outage" }).getByText(text).waitFor();
      expect(await shown.locator(".alert:visible").count()).toBe(1);
    };
    const untilOver = () => page.getByRole("region", { name: "Outage" }).waitFor({ state: "hidden" });
    store.plan(({ method }) => method === "PUT", { kind: "answer", answer: SLOW_DOWN }, Number.POSITIVE_INFINITY);
    const appending = fetch(`${dashboard.picoUrl}/shop/orders`, {
      method: "POST",
      headers: { authorization: `Bearer ${ROOT}` },
      body: "x",
    });
    await expectBanner(page, new RegExp(`^The write-ahead log .*${FAKE_BUCKET}.* is failing for nodes? \\d`));
    await expectBanner(narrowed, /^The write-ahead log is failing for nodes? \d/);
    expect(await narrowed.locator("main").textContent()).not.toContain(FAKE_BUCKET);
    store.forget();
    await appending;
    await untilOver();

    using database = new Database(databasePath());
    database.run("PRAGMA busy_timeout = 30000; BEGIN IMMEDIATE");
    for (const shown of [page, narrowed]) await expectBanner(shown, /^The metadata database is failing for nodes 1 and 2\.$/);
    await page.locator("#status-pill", { hasText: "Outage" }).waitFor();
    database.run("ROLLBACK");
    await untilOver();
  });
});
