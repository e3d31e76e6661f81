/** The overview's section about the outbox. */
import { expect, test } from "bun:test";
import { createApplication, PASSWORD } from "../../support/outbox-migration.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { Dashboard, HOSTILE } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

describeInBrowser("outbox", () => {
  describeOnPostgres("with Postgres", (server) => {
    test(
      "the overview shows the rows that wait and those that failed as text, and then a problem of the relay",
      async () => {
        await using application = await createApplication(server());
        await application.sql`INSERT INTO pico_outbox (stream) VALUES ('/app/mail'), ('/app/mail'), (${HOSTILE})`;
        await using dashboard = await Dashboard.start({ flags: application.flags });
        const page = await dashboard.open("");
        const waiting = page.getByRole("region", { name: "Waiting rows" }).getByRole("row").filter({ hasText: "does not exist" });
        expect(await waiting.textContent()).toMatch(/^\/app\/mail.*reads it2/);
        await page.getByRole("region", { name: "Failed rows" }).getByText(HOSTILE, { exact: true }).waitFor();
        await page.getByText("UPDATE pico_outbox SET error = NULL").waitFor();
        expect(await dashboard.hasRun(page)).toBe(false);

        await application.sql`DROP TABLE pico_outbox`;
        await page.locator(".outbox-alert").getByText("pico outbox sql").waitFor();
        expect(await page.content()).not.toContain(PASSWORD);
        expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
      },
      TEST_MS_MAX,
    );
  });
});
