/** A token gets the rights that the dashboard shows, and the dashboard offers and counts only what a narrowed token has. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Page } from "playwright-core";
import { VIEW_OPERATIONS } from "../../../src/domain/auth/roles.ts";
import { AUDIENCES, OPERATION_GROUPS, type ScopeInput } from "../../../src/domain/auth/scope.ts";
import { ok, ROOT, statusOf } from "../../services/auth/secure-cluster.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const { read: READ, write: WRITE } = OPERATION_GROUPS.stream;

describeInBrowser("narrowed tokens", () => {
  let dashboard: Dashboard;

  const asRoot = (method: string, path: string, body?: object | string) =>
    ok(ROOT, dashboard.picoUrl + path, { method, ...(body !== undefined && { body }) });
  const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).first();
  const go = (page: Page, hash: string) => page.evaluate(`location.hash = ${JSON.stringify(hash)}`);

  beforeAll(async () => {
    dashboard = await Dashboard.start({ flags: ["--auth", "required", "--auth-bootstrap-token", ROOT, "--webhook-allow", "127.0.0.1"] });
    for (const name of ["/lab/g1", "/web/clicks", "/shop/ledger", "/other/a", "/other/b"]) await asRoot("PUT", name, "first");
  }, TEST_MS_MAX);

  afterEach(async () => {
    await dashboard.closePages();
    expect(dashboard.violations.errors.splice(0)).toEqual([]);
  }, TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  async function openAs(id: string, scope: ScopeInput, hash: string): Promise<Page> {
    const body = { id, scope: { audiences: AUDIENCES, ...scope } };
    const { token } = await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body });
    const context = await dashboard.newContext();
    await context.addInitScript({ content: `if (origin !== "null") sessionStorage.setItem("pico-admin-token", "${token}")` });
    return dashboard.open(hash, context);
  }

  async function openIssueForm(issuer: string): Promise<Page> {
    const all = { read: true, write: true };
    const streams = ["/lab/", "/web/", "/shop/"].map((prefix) => ({ prefix }));
    const page = await openAs(issuer, { streams, tokens: [{ prefix: "team/" }], groups: { stream: all, tokens: all } }, "#/tokens");
    await button(page, "Issue token").click();
    return page;
  }

  async function addStreams(page: Page, names: string, operations: readonly string[]): Promise<void> {
    await button(page, "Add streams with other permissions").click();
    await page.getByLabel("Further streams").last().fill(names);
    const group = page.getByRole("group", { name: "Operations on these streams" }).last();
    for (const operation of operations) await group.getByLabel(operation, { exact: true }).check();
  }

  async function listedRights(page: Page): Promise<string[]> {
    const cells = page.getByRole("dialog").getByRole("table", { name: "Rights on streams" }).locator("tbody :is(th, td)");
    await cells.first().waitFor();
    return cells.allTextContents();
  }

  /** Returns the reason that a button gives, or null if it is permitted. */
  const refusalOf = (page: Page, name: string) => button(page, name).getAttribute("title");

  test(
    "a draft returns to the fields that it came from, and the token gets the rights that were listed",
    async () => {
      const page = await openIssueForm("lead-1");
      await page.getByLabel("Id", { exact: true }).fill("team/etl");
      await page.getByLabel("Streams", { exact: true }).fill("/lab/g1");
      await addStreams(page, "/shop/*", ["view"]);
      await addStreams(page, "/web/*", WRITE);
      await button(page, "Remove these streams").click();
      await page.keyboard.press("Escape");
      await button(page, "Issue token").click();
      await page.getByText("does not show them yet: Further streams, Operations on these streams.").waitFor();
      expect(await page.locator("dialog details input:checked").count()).toBe(0);

      await button(page, "Add streams with other permissions").click();
      await button(page, "Review").click();
      expect(await listedRights(page)).toEqual(["/lab/g1", "read, head, list, view", "/web/*", WRITE.join(", ")]);
      await button(page, "Issue").click();
      const token = await page.locator(".secret .command").textContent();
      expect(await statusOf(token, `${dashboard.picoUrl}/lab/g1`, { method: "DELETE" })).toBe(403);
      await page.getByRole("dialog").first().waitFor({ state: "detached" });
    },
    TEST_MS_MAX,
  );

  test(
    "a row that gives less than another is refused, and one that adds is listed with the rights of both",
    async () => {
      dashboard.expectFailures(/status of 400.*token-preview/);
      const page = await openIssueForm("lead-2");
      await page.getByLabel("Id", { exact: true }).fill("team/shop");
      await page.getByLabel("Streams", { exact: true }).fill("/shop/*");
      await page.getByLabel("Write streams").check();
      await addStreams(page, "/shop/ledger", VIEW_OPERATIONS);
      await button(page, "Review").click();
      await page.getByText(/gives the stream "\/shop\/ledger" less than the prefix "\/shop\/".*delete there/).waitFor();

      await page.getByLabel("Write streams").uncheck();
      await page.getByRole("group", { name: "Operations on these streams" }).getByLabel("append").check();
      await button(page, "Review").click();
      expect(await listedRights(page)).toEqual(["/shop/*", "read, head, list, view", "/shop/ledger", "read, head, list, append, view"]);
    },
    TEST_MS_MAX,
  );

  test(
    "each stream, topic, queue and group offers what the token may do with that one",
    async () => {
      await ok(ROOT, `${dashboard.picoUrl}/lab/topic`, { method: "PUT", headers: { "pico-partitions": "2" } });
      for (const [name, source] of Object.entries({ theirs: "/lab/g1", mine: "/shop/jobs" })) {
        await asRoot("PUT", `/_sys/queues/${name}`, { source });
        await asRoot("PUT", `/_groups/${name}/offsets`, { offsets: { [source]: { position: 0 } } });
      }
      const streams = [
        { prefix: "/lab/", ops: READ },
        { prefix: "/web/", ops: WRITE },
        { prefix: "/shop/", ops: [...READ, ...WRITE] },
      ];
      const page = await openAs("etl", { streams, consumerGroups: [{ exact: "mine" }] }, "#/streams?prefix=/web/");
      await page.getByRole("heading", { name: "Found no stream under /web/ that your token may list" }).waitFor();
      await page.getByLabel("Stream name").fill("/web/clicks");
      await button(page, "Open").click();
      await page.getByLabel("Body").fill("second");
      await button(page, "Append").click();
      await page.getByText("1 record durable").waitFor();

      await go(page, "#/streams/lab/topic");
      await button(page, "Add partitions").waitFor();
      expect(await refusalOf(page, "Delete")).toContain('does not allow the operation delete on the stream "/lab/topic"');

      const visits = [
        { hash: "#/streams/lab/g1", title: "g1", action: "Delete", refusal: "operation delete" },
        { hash: "#/streams/shop/ledger", title: "ledger", action: "Delete", refusal: null },
        { hash: "#/queues/theirs", title: "theirs", action: "Pause", refusal: "Not permitted" },
        { hash: "#/queues/mine", title: "mine", action: "Pause", refusal: null },
        { hash: "#/groups/theirs", title: "theirs", action: "Reset", refusal: "consumerGroups" },
        { hash: "#/groups/mine", title: "mine", action: "Reset", refusal: null },
      ];
      for (const { hash, title, action, refusal } of visits) {
        await go(page, hash);
        await page.getByRole("heading", { level: 1, name: title }).waitFor();
        const reason = await page.locator("main button", { hasText: action }).first().getAttribute("title");
        expect({ hash, reason }).toEqual({ hash, reason: refusal === null ? null : expect.stringContaining(refusal) });
      }

      await button(page, "Signed in as etl").click();
      const everything = [...READ, ...WRITE, "view"].join(", ");
      expect(await listedRights(page)).toEqual(["/lab/*", "read, head, list, view", "/web/*", WRITE.join(", "), "/shop/*", everything]);
    },
    TEST_MS_MAX,
  );

  test(
    "the details say that the token does not cover a fork's source, or a stream's forks",
    async () => {
      for (const [fork, source] of Object.entries({ "/forks/copy": "/other/a", "/other/copy": "/forks/copy" })) {
        await ok(ROOT, dashboard.durableStreamsUrl + fork, { method: "PUT", headers: { "stream-forked-from": source } });
      }
      const scope = { streams: [{ prefix: "/forks/" }], ops: [...VIEW_OPERATIONS, "stream_inspect"] } as const;
      const page = await openAs("forker", scope, "#/streams/forks/copy?view=details");
      const tree = await page.locator(".fork-tree").textContent();
      expect(tree).toMatch(/^a stream that your token does not cover below offset \d+\/forks\/copyforks that your token does not cover$/);
    },
    TEST_MS_MAX,
  );

  test(
    "the overview counts only the token's streams, appends and failing subscriptions",
    async () => {
      using webhook = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response(null, { status: 500 }) });
      await asRoot("PUT", "/crm/leads");
      const subscription = { type: "webhook", pattern: "*", webhook: { url: webhook.url.href } };
      for (const root of ["crm", "other"]) await asRoot("PUT", `/_sys/subscriptions/${root}-hook?root=/${root}`, subscription);
      await asRoot("POST", "/other/b", "x".repeat(500_000));
      await asRoot("POST", "/crm/leads", "x");
      const page = await openAs("crm", { streams: [{ prefix: "/crm/" }], ops: VIEW_OPERATIONS, groups: { admin: { read: true } } }, "");
      const tile = (label: string) => page.locator(".tile").filter({ has: page.getByRole("heading", { name: label, exact: true }) });
      await tile("Streams").getByText("that your token covers").waitFor();
      expect(await tile("Streams").locator(".tile-value").textContent()).toBe("1");
      await tile("Records appended")
        .getByText(/^\d+ B\/s of yours/)
        .waitFor();
      await page.locator(".subscriptions-alert").getByText("crm-hook").waitFor();
      expect(await page.locator(".subscriptions-alert li").count()).toBe(1);
      await page.getByText("1, 1 failing", { exact: true }).waitFor();
      expect([await tile("Live readers").count(), await tile("Stored").count(), await page.locator(".charts").isVisible()]).toEqual([
        0,
        0,
        false,
      ]);
    },
    TEST_MS_MAX,
  );
});
