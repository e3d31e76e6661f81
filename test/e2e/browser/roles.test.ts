/** Every page and action of the dashboard, with each role. A refused request is a browser error, which fails the test. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import type { Page } from "playwright-core";
import { ROLES, type Role, scopeOfRole, VIEW_OPERATIONS } from "../../../src/domain/auth/roles.ts";
import { AUDIENCES, type ScopeInput } from "../../../src/domain/auth/scope.ts";
import { ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";
import { type Action, createTeam, type Visit } from "./role-actions.ts";

/** The buttons that change nothing on the node. Any other must be disabled for a viewer. */
const LOOKING =
  /^(First|Previous|Next|Latest|Older|Newer|Go|Jump|Search|Stop|Continue|Apply|Show .*|Expand all|Clear|Copy|Save all matches|Measure|Find in all queues|Count again)$/;

describeInBrowser("roles", () => {
  let dashboard: Dashboard;
  /** Those who change nothing share one team's data. */
  let sharedVisits: Visit[];

  beforeAll(async () => {
    dashboard = await Dashboard.start({ flags: ["--auth", "required", "--auth-bootstrap-token", ROOT, "--webhook-allow", "127.0.0.1"] });
    // A page may poll once more for what its action has deleted.
    dashboard.expectFailures(/status of 404/);
    sharedVisits = await createTeam(dashboard.picoUrl, "/shared");
  }, TEST_MS_MAX);

  afterEach(async () => {
    await dashboard.closePages();
    expect(dashboard.violations.errors.splice(0)).toEqual([]);
  }, TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  async function openWith(token: string, hash = ""): Promise<Page> {
    const context = await dashboard.newContext();
    await context.addInitScript({ content: `if (origin !== "null") sessionStorage.setItem("pico-admin-token", "${token}")` });
    return dashboard.open(hash, context);
  }

  const issue = async (id: string, scope: ScopeInput): Promise<string> =>
    (await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id, scope } })).token;
  const pagesOffered = (page: Page) => page.getByRole("navigation", { name: "Main" }).getByRole("link").allTextContents();

  async function open(page: Page, { hash, shows }: Visit): Promise<void> {
    await page.evaluate(`location.hash = ${JSON.stringify(hash)}`);
    await page.locator("main").getByText(shows).filter({ visible: true }).first().waitFor();
  }

  async function expectNoEnabledAction(page: Page, { hash }: Visit): Promise<void> {
    const enabled = page.locator("main button:visible:not(:disabled, [aria-disabled], .sort, .json-fold, .last-run)");
    const isLooking = (label: string) => LOOKING.test(label) || (label === "Pause" && hash.endsWith("view=live"));
    expect({ hash, actions: (await enabled.allTextContents()).filter((label) => !isLooking(label)) }).toEqual({ hash, actions: [] });
  }

  async function take(page: Page, role: Role, { button: label, needs, fields = {}, isImmediate, asksAgain }: Action): Promise<void> {
    const name = label.endsWith(" all") ? new RegExp(`^${label}`) : label;
    const button = page.locator("main").getByRole("button", { name, exact: true }).first();
    if (ROLES.indexOf(role) < ROLES.indexOf(needs)) {
      expect(`${label}: ${await button.getAttribute("title")}`).toContain(": Not permitted: token ");
      return expect(await button.isDisabled()).toBe(true);
    }
    const form = isImmediate ? page.locator("main") : page.getByRole("dialog").last();
    if (!isImmediate) await button.click();
    for (const [field, value] of Object.entries(fields)) await form.getByLabel(field, { exact: true }).fill(value);
    const changed = page.waitForResponse((response) => !["GET", "HEAD"].includes(response.request().method()));
    if (isImmediate) await button.click();
    else await submitDialog(page);
    if (asksAgain) {
      // It opens once the node has counted what the change removes.
      await page.getByLabel("Type the name").waitFor();
      await submitDialog(page);
    }
    const response = await changed;
    expect(`${label}: ${response.status()}`).toMatch(/: 20\d$/);
    await page.getByRole("dialog").first().waitFor({ state: "detached" });
  }

  async function submitDialog(page: Page): Promise<void> {
    const dialog = page.getByRole("dialog").last();
    await dialog.waitFor();
    const confirmation = dialog.getByLabel("Type the name");
    if (await confirmation.isVisible()) await confirmation.fill(await dialog.locator(".name-to-type").textContent());
    await dialog.locator("[type=submit]").click();
  }

  for (const role of ROLES) {
    for (const isNarrowed of [false, true]) {
      const id = isNarrowed ? `narrow-${role}` : role;
      test(
        `${id}: no request is refused, and each enabled action succeeds`,
        async () => {
          const root = role === "viewer" ? "/shared" : `/${id}`;
          const visits = role === "viewer" ? sharedVisits : await createTeam(dashboard.picoUrl, root);
          const streams = [{ prefix: isNarrowed ? `${root}/` : "" }];
          const page = await openWith(await issue(id, { ...scopeOfRole(role, { isNarrowed }), streams, audiences: AUDIENCES }));
          await page.getByRole("button", { name: `Signed in as ${id}` }).waitFor();
          expect((await pagesOffered(page)).includes("Tokens")).toBe(id === "admin");
          for (const visit of visits) {
            await open(page, visit);
            if (role === "viewer") await expectNoEnabledAction(page, visit);
            for (const action of visit.actions ?? []) await take(page, role, action);
          }
          await open(page, { hash: "#/tokens", shows: id === "admin" ? "yours" : "does not allow the operation list_tokens" });
          if (!isNarrowed) return;
          for (const hash of ["#/streams/other", "#/queues/%2Fother", "#/groups/%2Fother", "#/subscriptions/a?root=/other"]) {
            await open(page, { hash, shows: `Not permitted: token "${id}" ` });
          }
        },
        TEST_MS_MAX,
      );
    }
  }

  test(
    "a token with only --view and the audience admin opens on the streams, sees their pages and downloads",
    async () => {
      const page = await openWith(await issue("analyst", { streams: [{ prefix: "/" }], ops: VIEW_OPERATIONS, audiences: ["admin"] }));
      await page.getByRole("heading", { name: "Streams", exact: true }).waitFor();
      expect(await pagesOffered(page)).toEqual(["Streams", "Queues", "Groups", "API"]);
      for (const visit of sharedVisits.filter(({ hash }) => hash !== "#/")) {
        const isDenied = /subscriptions|orders\?view=details/.test(visit.hash);
        await open(page, isDenied ? { ...visit, shows: "Not permitted" } : visit);
        await expectNoEnabledAction(page, visit);
      }
      for (const [offset, content] of ["first", "a payload"].entries()) {
        const row = page.locator(`[data-offset="${offset}"]`);
        await row.locator("summary").click();
        const [download] = await Promise.all([page.waitForEvent("download"), row.getByRole("link", { name: "Download" }).click()]);
        expect(readFileSync(await download.path(), "utf8")).toBe(content);
      }
    },
    TEST_MS_MAX,
  );

  test(
    "the dialog issues a role for one stream, whose holder sees their scope and is told what it leaves out",
    async () => {
      const admin = await openWith(ROOT, "#/tokens");
      await admin.getByRole("button", { name: "Issue token" }).click();
      await admin.getByLabel("Id", { exact: true }).fill("support");
      await admin.getByLabel("Role").selectOption("Operator");
      await admin.getByText("erases no keys").waitFor();
      await admin.getByLabel("Role").selectOption("Viewer");
      await admin.getByLabel("Streams", { exact: true }).fill("/shared/mail");
      await admin.getByRole("button", { name: "Review" }).click();
      // During an upgrade, a node that does not know the member `role` may get the request.
      await admin.route("**/admin/tokens", (route) => {
        const body = route.request().postDataJSON();
        return route.continue(body === null ? {} : { postData: { ...body, role: undefined } });
      });
      await admin.getByRole("button", { name: "Issue", exact: true }).click();
      const page = await openWith(await admin.locator(".secret .command").textContent());
      await open(page, { hash: "#/queues/%2Fshared%2Fmail?tab=dead", shows: "no such address" });
      await page.getByRole("link", { name: "#0" }).click();
      await page.getByText('does not cover the prefix "/shared/mail/output/"').waitFor();
      await page.getByRole("button", { name: "Signed in as support" }).click();
      expect(await page.getByRole("dialog").locator("dd, tbody :is(th, td)").allTextContents()).toEqual([
        ...["support", "Viewer", "View the cluster, view, head, list", "never"],
        ...["/shared/mail", "head, list, view"],
      ]);
    },
    TEST_MS_MAX,
  );
});
