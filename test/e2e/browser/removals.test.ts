/**
 * The pages of streams and topics after an erasure, under a size limit and under protection. Another node owns the streams, and the token
 * covers only `/shop/`. `PICO_TEST_SCREENSHOTS` names a directory for pictures of the pages.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { freePort } from "../../../scripts/free-port.ts";
import { AUDIENCES } from "../../../src/domain/auth/scope.ts";
import { RawKafkaClient } from "../../api/kafka/support/raw-client.ts";
import { RawProducer, TOPIC } from "../../api/kafka/transactions/producer.ts";
import { ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { TestNode } from "../cluster/test-node.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { createStream } from "./streams.ts";

const ALL = { read: true, write: true };

describeInBrowser("removed records", () => {
  let owner: TestNode;
  let dashboard: Dashboard;
  let page: Page;

  function flagsOf(nodeId: number): string[] {
    const at = (path: string) => join(owner.folder, path);
    const stores = ["--storage", `1@file://${at("objects")}`, "--wal", `2@file://${at(`wal-${nodeId}`)}`];
    const auth = ["--auth", "required", "--auth-bootstrap-token", ROOT];
    return ["--node-id", String(nodeId), "--meta-url", `sqlite:${at("meta.db")}`, ...stores, ...auth];
  }

  beforeAll(async () => {
    owner = await TestNode.create();
    dashboard = await Dashboard.start({ flags: flagsOf(1) });
    await owner.start(...flagsOf(2));
    const scope = { audiences: AUDIENCES, streams: [{ prefix: "/shop/" }], groups: { stream: ALL, admin: { read: true } } };
    const { token } = await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id: "shop", scope } });
    const context = await dashboard.newContext();
    await context.addInitScript({ content: `if (origin !== "null") sessionStorage.setItem("pico-admin-token", "${token}")` });
    page = await dashboard.open("#/streams", context);
  }, TEST_MS_MAX);

  afterAll(async () => {
    try {
      await dashboard[Symbol.asyncDispose]();
    } finally {
      await owner[Symbol.asyncDispose]();
    }
  }, TEST_MS_MAX);

  const call = (method: string, path: string, body: string | object = "", headers = {}) =>
    ok(ROOT, `http://127.0.0.1:${owner.ports.admin}/pico${path}`, { method, headers, ...(method !== "GET" && { body }) });
  const append = (name: string, count: number, key: string, body = key) => {
    const records = Array.from({ length: count }, () => ({ key, body }));
    return call("POST", name, { records }, { "content-type": "application/vnd.picomq.batch+json" });
  };
  const visit = (hash: string) => page.evaluate(`location.hash = ${JSON.stringify(hash)}`);
  const press = (name: string) => page.getByRole("button", { name, exact: true }).last().click();
  const see = (text: string | RegExp) => page.getByText(text).waitFor();
  const seeTile = (text: string) => page.locator(".tile", { hasText: new RegExp(`^${text}$`) }).waitFor();
  const shownKeys = async () => [...new Set(await page.locator(".record-key").allTextContents())];
  const pageTest = (name: string, run: () => Promise<void>) => test(name, run, TEST_MS_MAX);

  async function erase(name: string, key: string): Promise<void> {
    await call("POST", `/_sys/erase${name}`, { keys: [key] });
    await eventually("the erasure", async () => (await call("GET", `/_sys/erase${name}`)).milestone !== "started", TEST_MS_MAX);
  }

  async function leaveDialog(button = "Go back"): Promise<void> {
    const count = await page.locator("dialog").count();
    await press(button);
    await eventually("the dialog closes", async () => (await page.locator("dialog").count()) < count, TEST_MS_MAX);
  }

  async function photograph(name: string): Promise<void> {
    const directory = process.env.PICO_TEST_SCREENSHOTS;
    if (directory === undefined) return;
    for (const [width, colorScheme] of [
      [390, "dark"],
      [1280, "light"],
    ] as const) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 1000 });
      await page.screenshot({ path: join(directory, `${name}-${width}.png`) });
    }
  }

  pageTest("erased records leave an open search, and no dialog counts them", async () => {
    await call("PUT", "/shop/users");
    await append("/shop/users", 60, "ben");
    await append("/shop/users", 60, "anna");
    await call("PUT", "/_groups/billing/offsets", { offsets: { "/shop/users": { position: 50 } } });
    await visit("#/streams/shop/users?text=anna");
    await see("Done: 60 matching in 120 records");
    await erase("/shop/users", "anna");
    await see("Records were erased");
    await see("Done: 0 matching in up to 120 records");
    expect([await shownKeys(), await page.getByRole("button", { name: "Save all matches" }).isVisible()]).toEqual([[], false]);
    await seeTile("Records60");
    await photograph("erased");

    await press("Trim");
    await page.getByLabel("First offset to keep").fill("60");
    await see("This removes 60 records, and keeps none.");
    await page.getByLabel("First offset to keep").fill("45");
    await see("This removes 45 records, and keeps 15.");
    await photograph("trim");
    await leaveDialog();
    await press("Delete");
    await see("The stream is deleted with 60 records");
    await leaveDialog();

    await page.getByLabel("Filter").fill("");
    await press("Search");
    await visit("#/streams/shop/users?view=live");
    await page.locator('.live-panel [data-offset="59"]').waitFor();
    await visit("#/groups/billing");
    await press("Reset");
    await page.getByRole("dialog").getByText("End", { exact: true }).click();
    await see("The group will skip 10 records that it has not read.");
    // A reset may be the way past records that cannot be read.
    dashboard.expectFailures(/status of 500 .*_sys\/count/);
    await page.route("**/_sys/count/**", (route) => route.fulfill({ status: 500 }));
    await page.getByRole("dialog").getByText("Start", { exact: true }).click();
    await see("The group will read up to 50 records again.");
    await page.unroute("**/_sys/count/**");
    await leaveDialog();
  });

  pageTest("erased records leave a topic's live tail, which then shows the earlier ones, as its last page does", async () => {
    await call("PUT", "/shop/orders", "", { "pico-partitions": "2" });
    await append("/shop/orders", 5, "ben");
    await append("/shop/orders", 70, "anna");
    await visit("#/streams/shop/orders?view=live");
    await page.locator(".record-key", { hasText: "anna" }).first().waitFor();
    await erase("/shop/orders", "anna");
    await see("Records were erased");
    await see("5 records since this view was opened");
    expect(await shownKeys()).toEqual(["ben"]);
    await seeTile("Records5");
    await photograph("live");
    await visit("#/streams/shop/orders?view=records");
    await see("5 records, the end");
  });

  pageTest("matches that were removed a moment ago are not saved as an empty file", async () => {
    await call("PUT", "/shop/saved");
    await append("/shop/saved", 2, "anna");
    await visit("#/streams/shop/saved?text=anna");
    await see("Done: 2 matching in 2 records");
    // The page must not learn of the erasure first.
    await page.route("**/_sys/erased/**", (route) => route.fulfill({ json: { appliedId: 0, latest: null } }));
    await erase("/shop/saved", "anna");
    await press("Save all matches");
    await see("Nothing was saved, because the matching records have been removed since the search.");
    await page.unrouteAll({ behavior: "wait" });
  });

  pageTest("a queue's page lists the copies that an erasure has reached, and those that it has not", async () => {
    await call("PUT", "/_sys/queues/mail", { source: "/shop/mail", attemptsMax: 1, leaseMs: 1000 });
    await call("POST", "/_sys/queues/mail/messages", { body: "address", key: "anna" });
    await call("POST", "/_sys/queues/mail/receive", {});
    await eventually("the job dies", async () => (await call("GET", "/_sys/queues/mail")).dead === 1, TEST_MS_MAX);
    await erase("/shop/mail", "anna");
    await visit("#/queues/mail");
    const panel = page.getByRole("region", { name: "Latest erasure in the source" });
    await panel.getByRole("list", { name: "Reached", exact: true }).getByText("1 dead letter").waitFor();
    await panel.getByText("Not reached").click();
    await panel.getByRole("list", { name: "Not reached" }).getByText("any backups").waitFor();
    await photograph("queue");
  });

  for (const [queue, settings] of Object.entries({ kept: {}, recorded: { keepFinishedMs: 0, finishedJobs: "/shop/ends" } })) {
    pageTest(`an erased job that was ${queue} is not sent again, and leaves its page and a search`, async () => {
      const path = `/_sys/queues/${queue}`;
      const source = `/shop/${queue}`;
      await call("PUT", path, { source, ...settings });
      const keys = ["anna", "ben", "cora", "dan"];
      for (const key of keys) await call("POST", `${path}/messages`, { body: `address of ${key}`, key, id: `order-${key}` });
      const { messages } = await call("POST", `${path}/receive`, { max: keys.length });
      await call("POST", `${path}/settle`, { ack: messages.map(({ receipt }) => receipt) });
      const refOf = (key: string) => messages.find((job) => job.key === key).ref;
      await eventually("the endings are stored", async () => (await call("GET", `${path}/finished`)).messages.length === 4, TEST_MS_MAX);

      await visit(`#/queues/${queue}?job=${refOf("anna")}`);
      await see("address of anna");
      await erase(source, "anna");
      await page.getByText("address of anna").waitFor({ state: "hidden" });
      await visit(`#/queues/${queue}?tab=finished&search=key:ben`);
      await see("address of ben");
      await erase(source, "ben");
      await page.getByText("address of ben").waitFor({ state: "hidden" });

      // The page must not learn of these erasures first.
      await page.route("**/_sys/erased/**", (route) => route.fulfill({ json: { appliedId: 0, latest: null } }));
      await visit(`#/queues/${queue}?tab=finished&search=key:cora`);
      await press("Resend 1 matching");
      await erase(source, "cora");
      await press("Resend");
      await see("Resent 0 finished jobs. 1 not sent");
      await visit(`#/queues/${queue}?job=${refOf("dan")}`);
      await press("Send again");
      await erase(source, "dan");
      await press("Send");
      await see("The job has been erased or has expired");
      await leaveDialog("Cancel");
      await page.unrouteAll({ behavior: "wait" });
      expect(await call("GET", path)).toMatchObject({ ready: 0 });
    });
  }

  pageTest("a size limit is shown with the size that it applies to, and its confirmation says what it removes", async () => {
    await call("PUT", "/shop/logs", "", { "pico-partitions": "2" });
    await append("/shop/logs", 100, "k", "x".repeat(10_239));
    await visit("#/streams/shop/logs?view=details");
    await see(/^about 9\d\d KiB before compression$|^about 0\.98 MiB before compression$/);
    await photograph("size");
    await press("Settings");
    await see(/before compression, in each partition\. The largest has about /);
    await page.getByLabel("Retention bytes", { exact: true }).fill("100");
    await page.getByLabel("Unit of retention bytes").selectOption("KiB");
    await photograph("settings");
    await press("Save");
    await see(/removes 90 of its 100 records, .* before compression, in each partition\. The largest has about /);
    await photograph("retention");
    await leaveDialog();
    await leaveDialog("Cancel");
  });

  pageTest("a protected stream or topic says so before its name is asked for", async () => {
    for (const [noun, headers] of Object.entries({ stream: {}, topic: { "pico-partitions": "2" } })) {
      await call("PUT", `/shop/protected-${noun}`, "", { ...headers, "pico-protected": "true" });
      await visit(`#/streams/shop/protected-${noun}`);
      await page.getByRole("heading", { name: `/shop/protected-${noun}` }).waitFor();
      for (const action of ["Delete", "Trim"]) {
        await press(action);
        await see(`This ${noun} is protected`);
        await photograph("protected");
        await leaveDialog("OK");
      }
    }
    await press("Settings");
    await page.getByLabel("Retention", { exact: true }).fill("1");
    await press("Save");
    await see("is protected, and this change would remove records");
    expect(await page.getByLabel("Type the name").count()).toBe(0);
    await leaveDialog("Cancel");
  });

  pageTest("Append counts blank lines, Consumers lists subscriptions, and a table shows its expiry and its misfits", async () => {
    await call("PUT", "/shop/events", "", { "content-type": "application/json" });
    await call("PUT", "/shop/wakes", "", { "content-type": "application/json" });
    for (const [id, pattern] of Object.entries({ indexer: "*", unrelated: "users" })) {
      await call("PUT", `/_sys/subscriptions/${id}?root=/shop`, { type: "pull-wake", pattern, wake_stream: "wakes" });
    }
    await call("PATCH", "/_streams/shop/events", { files: "iceberg", tableRetentionDays: 30, columns: [{ name: "price", type: "long" }] });
    await visit("#/streams/shop/events?view=append");
    await page.getByText("One per line", { exact: true }).click();
    await page.getByLabel("Body").fill('\n{"price":1}\n\n{"price":');
    await press("Append");
    await see("Line 4 is not JSON");
    await page.getByLabel("Body").fill('\n{"price":1}\n\n{"price":"free"}');
    await press("Append");
    await see("2 records durable");

    await call("POST", "/_streams/shop/events?flush");
    await visit("#/streams/shop/events?view=consumers");
    const rows = page.getByRole("region", { name: "Subscriptions" }).locator("tbody tr");
    await rows.getByRole("cell", { name: "2", exact: true }).waitFor();
    expect(await rows.locator("th").allTextContents()).toEqual(["indexer under /shop"]);
    await see("Values did not fit the typed column price");
    await see("rows expire after 30 days");
    await photograph("consumers");
    const { streams, totals } = await call("GET", "/_sys/subscriptions/unrelated?root=/shop&stream=/shop/events");
    expect([streams, totals.streams]).toEqual([[], 0]);
    await visit("#/streams/shop/events?view=details");
    await see("30 days after the day of their append has ended");
    await photograph("table");
  });
});

describeInBrowser("aborted records", () => {
  test(
    "a stream's page does not count them, and claims no exact number if the node cannot count",
    async () => {
      const port = await freePort();
      await using dashboard = await Dashboard.start({ flags: ["--kafka-listen", `127.0.0.1:${port}`] });
      await createStream(dashboard.picoUrl, `/${TOPIC}`, { "content-type": "text/plain" });
      using client = await RawKafkaClient.connect(port);
      const producer = new RawProducer(client, 2, "billing");
      await producer.init(600_000);
      for (const ending of ["commit", "abort", "commit"] as const) {
        await producer.send(ending);
        await producer.end(ending);
      }
      const page = await dashboard.open("#/streams");
      await page.getByText("≤ 3").waitFor();
      await page.getByRole("link", { name: TOPIC }).click();
      await page.locator(".tile", { hasText: /^Records2$/ }).waitFor();

      // A node of 0.11.0 does not have the route.
      dashboard.expectFailures(/status of 400 .*_sys\/count/);
      await page.route("**/_sys/count/**", (route) => route.fulfill({ status: 400 }));
      await page.locator(".tile", { hasText: /^Records≤ 3$/ }).waitFor();
      await page.getByRole("button", { name: "Trim" }).click();
      await page.getByLabel("First offset to keep").fill("2");
      await page.getByText("This removes up to 2 records, and keeps up to 1.").waitFor();
    },
    TEST_MS_MAX,
  );
});
