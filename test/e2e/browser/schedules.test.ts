/** The panels of a queue's limits and schedules. */
import { expect, test } from "bun:test";
import type { Route } from "playwright-core";
import { PicoClient } from "../../../src/client/index.ts";
import { eitherDayWarning } from "../../../src/services/queues/definitions/cron/either-day.ts";
import { Dashboard, HOSTILE } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

describeInBrowser("schedules and limits", () => {
  test(
    "pauses and limits a queue, and adds, edits and deletes a schedule",
    async () => {
      await using dashboard = await Dashboard.start();
      const queue = new PicoClient({ url: dashboard.picoUrl }).queue("reports");
      await queue.create();
      const page = await dashboard.open("#/queues");
      const click = (name: string) => page.getByRole("button", { name, exact: true }).click();
      await page.getByRole("link", { name: "reports", exact: true }).click();
      await click("Pause");
      await page.getByText("The queue is paused").waitFor();
      await page.getByRole("link", { name: "Settings" }).click();
      await click("Change limits");
      await page.getByLabel("Jobs at a time").fill("4");
      await click("Save");
      await page.getByText("Across all workers: 4 at a time.").waitFor();
      await click("Show errors");
      await page.getByText("can read the job's error").waitFor();
      expect(await queue.describe()).toMatchObject({ hideErrors: false, paused: true, concurrencyMax: 4, rateMax: null });

      await page.getByRole("link", { name: "Schedules" }).click();
      await click("Add schedule");
      await page.getByLabel("Name", { exact: true }).fill(`a/b?${HOSTILE}`);
      await page.getByLabel("Body").fill(HOSTILE);
      dashboard.expectFailures(/status of 400.*\/schedules\//);
      await page.getByLabel("Cron expression").fill("0 25 * * *");
      await click("Save");
      await page.getByText('"25" is not a valid hour').waitFor();
      await page.getByLabel("Cron expression").fill("0 9 1-7 * mon");
      await click("Save");
      await page.getByText(eitherDayWarning("0 9 1-7 * mon")).waitFor();
      await click("Edit");
      await page.getByLabel("Cron expression").fill("0 9 * * *");
      await page.getByLabel("Time zone").fill("Asia/Tokyo");
      await click("Save");
      await page.getByText("0 9 * * * Asia/Tokyo").waitFor();
      await page.getByRole("cell", { name: HOSTILE, exact: true }).waitFor();
      await click("Add schedule");
      await page.getByLabel("Name", { exact: true }).fill(`a/b?${HOSTILE}`);
      await click("Save");
      await page.getByText("already has a schedule named").waitFor();
      await page.keyboard.press("Escape");
      await click("Delete");
      await click("Delete schedule");
      await page.getByText("This queue has none.").waitFor();
      expect(await dashboard.hasRun(page)).toBe(false);
    },
    TEST_MS_MAX,
  );

  test(
    "runs a schedule once, despite double clicks and a lost response",
    async () => {
      await using dashboard = await Dashboard.start();
      const queue = new PicoClient({ url: dashboard.picoUrl }).queue("reports");
      await queue.create({ deduplicationMs: 0 });
      await queue.schedule(`a/b?${HOSTILE}`, "digest", { everyMs: 86_400_000 });
      const page = await dashboard.open("#/queues");
      await page.getByRole("link", { name: "reports", exact: true }).click();
      await page.getByRole("link", { name: "Schedules" }).click();
      dashboard.expectFailures(/\/run\?id=/);
      const loseResponse = async (route: Route): Promise<void> => {
        await route.fetch();
        await route.abort();
      };
      await page.route(/\/run\?id=/, loseResponse, { times: 1 });
      await page.getByRole("button", { name: "Run now" }).dblclick();
      await page.getByRole("button", { name: "Send its job" }).click();
      await page.locator(".form-problem:not(:empty)").waitFor();
      await page.getByRole("button", { name: "Send its job" }).dblclick();
      await page.waitForURL(/job=/);
      const jobs = await queue.receive({ max: 10 });
      expect(jobs.map((job) => job.json())).toEqual(["digest"]);
      expect(page.url()).toContain(jobs[0]?.ref ?? "");
      expect(await dashboard.hasRun(page)).toBe(false);
    },
    TEST_MS_MAX,
  );
});
