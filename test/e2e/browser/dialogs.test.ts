/** What every dialog does with what its user has typed, and the form that issues a token. */

import { afterAll, beforeAll, expect, test } from "bun:test";
import { eventually } from "../../support/eventually.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const button = (page, name) => page.getByRole("button", { name, exact: true });

describeInBrowser("dialogs", () => {
  let dashboard: Dashboard;
  beforeAll(async () => {
    dashboard = await Dashboard.start();
  }, TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  test(
    "keeps what was typed, until Cancel discards it",
    async () => {
      const page = await dashboard.open("#/queues");
      await page.getByRole("link", { name: "Tokens" }).click();
      const dialog = page.getByRole("dialog");
      const id = page.getByLabel("Id", { exact: true });
      await button(page, "Issue token").click();
      // A drag that ends outside must not close the dialog, even before anything is typed.
      await page.getByRole("heading", { name: "Issue a token" }).hover();
      await page.mouse.down();
      await page.mouse.move(5, 400);
      await page.mouse.up();
      await id.fill("support");
      await page.getByLabel("Role").selectOption("viewer");
      await page.mouse.click(5, 400);
      expect(await dialog.count()).toBe(1);

      for (const dismiss of [() => page.keyboard.press("Escape"), () => page.goBack()]) {
        await dismiss();
        await dialog.waitFor({ state: "detached" });
        await page.getByRole("link", { name: "Tokens" }).click();
        await button(page, "Issue token").click();
        expect(await id.inputValue()).toBe("support");
        await page.getByText("Looks at every page but the tokens").waitFor();
        expect(await button(page, "Review").isEnabled()).toBe(true);
      }
      await button(page, "Start over").click();
      expect([await id.inputValue(), await page.getByLabel("Role").inputValue()]).toEqual(["", ""]);

      await id.fill("other");
      await button(page, "Cancel").click();
      await button(page, "Issue token").click();
      expect(await id.inputValue()).toBe("");
      await page.mouse.click(5, 400);
      await dialog.waitFor({ state: "detached" });
    },
    TEST_MS_MAX,
  );

  test(
    "restores the fields that appear later, and names those that are missing",
    async () => {
      const page = await dashboard.open("#/streams");
      const reopen = async (name) => {
        await page.keyboard.press("Escape");
        await button(page, name).first().click();
      };
      await button(page, "Create stream").first().click();
      await page.getByText("Partitioned topic", { exact: true }).click();
      await page.getByLabel("Partitions", { exact: true }).fill("3");
      await page.getByText("More settings").click();
      await page.getByLabel("Retention", { exact: true }).fill("7");
      await reopen("Create stream");
      await page.getByText("This has what you typed earlier, and did not send.", { exact: true }).waitFor();
      expect(await page.getByLabel("Partitions", { exact: true }).inputValue()).toBe("3");
      expect(await page.getByLabel("Retention", { exact: true }).inputValue()).toBe("7");
      await button(page, "Cancel").click();

      await page.getByRole("link", { name: "Tokens" }).click();
      await button(page, "Issue token").click();
      await button(page, "Add streams with other permissions").click();
      await page.getByLabel("Further streams").fill("/events/*");
      await reopen("Issue token");
      await page.getByText("does not show them yet: Further streams.").waitFor();
      await button(page, "Add streams with other permissions").click();
      expect(await page.getByLabel("Further streams").inputValue()).toBe("/events/*");
    },
    TEST_MS_MAX,
  );

  test(
    "opens once on a double click, though it loads something first",
    async () => {
      await fetch(`${dashboard.picoUrl}/orders`, { method: "PUT" });
      const page = await dashboard.open("#/streams/orders");
      // Loading the settings takes longer than a double click.
      const held = [];
      await page.route(/\/admin\/settings$/, (route) => held.push(route));
      await button(page, "Settings").dblclick();
      await eventually("both clicks have asked for the settings", () => held.length === 2, TEST_MS_MAX);
      for (const route of held) await route.continue();
      await Promise.all(held.map(async (route) => (await route.request().response()).finished()));
      await page.getByRole("dialog").first().waitFor();
      expect(await page.getByRole("dialog").count()).toBe(1);
    },
    TEST_MS_MAX,
  );

  test(
    "reads a token's streams as they are meant, and lists its role",
    async () => {
      const page = await dashboard.open("#/tokens");
      await button(page, "Issue token").click();
      await page.getByLabel("Id", { exact: true }).fill("sales");
      await page.getByLabel("Role").selectOption("operator");
      await page.getByLabel("Streams", { exact: true }).fill("/crm/*/leads");
      await button(page, "Review").click();
      await page.getByText('"/crm/*/leads" has a * before its end').waitFor();
      await page.getByLabel("Streams", { exact: true }).fill("/crm/, /shop/* ");
      await button(page, "Review").click();
      await button(page, "Issue").click();
      await page.getByRole("row", { name: /sales/ }).getByText("Operator", { exact: true }).waitFor();
      const { tokens } = await (await fetch(`${dashboard.adminUrl}/admin/tokens`)).json();
      expect(tokens.find(({ id }) => id === "sales").scope.streams).toEqual([{ prefix: "/crm/" }, { prefix: "/shop/" }]);
    },
    TEST_MS_MAX,
  );
});
