/** The pages of work queues. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { Dashboard, HOSTILE } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const QUEUE = `mail/eu?#%${HOSTILE}`;

describeInBrowser("work queues", () => {
  let dashboard: Dashboard;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    dashboard.expectFailures(/status of 404 .*\/queues\//);
  }, TEST_MS_MAX);

  afterAll(async () => {
    await dashboard[Symbol.asyncDispose]();
    expect(dashboard.violations).toEqual({ crossOriginRequests: [], errors: [] });
  }, TEST_MS_MAX);

  test(
    "lists queues, shows the counts and jobs of one, and acts on one job and on all",
    async () => {
      const page = await dashboard.open("#/queues");
      await page.getByText("No queues yet").waitFor();
      const queue = new PicoClient({ url: dashboard.picoUrl }).queue(QUEUE);
      await queue.create({ source: "/mail" });
      await Promise.all(Array.from({ length: 30 }, (_, index) => queue.send(`${index} ${HOSTILE}`)));
      const failed = await queue.receive({ max: 27 });
      await queue.settle({
        reject: failed.map(({ receipt, seq }) => ({ receipt, error: `error ${seq}: ${HOSTILE}\n  at job${seq} (/app/jobs.js:1:1)` })),
      });
      await queue.send("later", { delayMs: 3_600_000 });

      await page.reload();
      const deadCount = page.locator('[data-cell="dead"] a[data-state="bad"]', { hasText: "27" });
      expect(await deadCount.getAttribute("href")).toEndWith("?tab=dead");
      await page.getByRole("link", { name: QUEUE }).click();
      const tile = (label: string, value: number) => page.locator(".tile", { hasText: new RegExp(`^${label}${value}$`) }).waitFor();
      await Promise.all([tile("Ready", 3), tile("Delayed", 1), tile("Dead", 27)]);
      await page.getByRole("link", { name: "Charts" }).click();
      await page.getByRole("img", { name: "Depth: ready3, leased0, delayed1" }).waitFor();
      await page.goBack();
      await page
        .locator(".job", { hasText: `error 26: ${HOSTILE}` })
        .getByRole("link")
        .click();
      await page.getByText("at job26").waitFor();
      expect(await dashboard.hasRun(page)).toBe(false);
      await page.goBack();
      await page.getByRole("button", { name: "Older" }).click();
      await page.locator(".job").getByText(`error 0: ${HOSTILE}`).waitFor();
      expect([await page.locator(".job").count(), await dashboard.hasRun(page)]).toEqual([2, false]);

      const click = (name: string) => page.getByRole("button", { name, exact: true }).first().click();
      await click("Redrive");
      await Promise.all([tile("Ready", 4), page.locator(".job").getByText("error 1:").waitFor({ state: "detached" })]);
      await click("Discard");
      await click("Discard permanently");
      await tile("Dead", 25);
      await page.getByRole("link", { name: "Delayed (1)" }).click();
      await click("Run all");
      await click("Run");
      await tile("Ready", 5);
      await page.getByLabel("Find jobs").fill(failed[0]?.ref ?? "");
      await page.locator(".job-state .tag", { hasText: "cancelled" }).waitFor();
      await page.getByLabel("Path").getByRole("link", { name: QUEUE }).click();
      await page.getByRole("link", { name: "Dead (25)" }).click();
      await click("Redrive all 25");
      await page.getByRole("dialog").getByRole("button", { name: "Redrive", exact: true }).click();
      await Promise.all([tile("Ready", 30), tile("Dead", 0), page.getByText("None. A job appears here").waitFor()]);
      const readers = [{ kind: "subscription", name: HOSTILE }, ...[null, "billing", "audit"].map((name) => ({ kind: "group", name }))];
      await page.route(/purge\?readers=true/, async (route) => {
        const response = await route.fetch();
        await route.fulfill({ json: { ...(await response.json()), readers } });
      });
      await page.getByRole("link", { name: "Settings" }).click();
      await page.getByRole("button", { name: "Purge" }).click();
      await page.getByLabel("Type the name of the queue to confirm").fill(QUEUE);
      await page.getByRole("button", { name: "Purge permanently" }).click();
      const note = `until they are read by the subscription ${HOSTILE}, a group, the group billing, 1 other reader`;
      await Promise.all([page.getByText("Discarded 30 jobs").waitFor(), page.getByText(note).waitFor()]);
      await queue.delete();
      await page.getByText("Queue not found").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a queue is created, flagged until a worker asks, named when its source is to be deleted, and deleted",
    async () => {
      const page = await dashboard.open("#/queues");
      const click = (name: string) => page.getByRole("button", { name, exact: true }).click();
      await click("Create queue");
      await page.getByLabel("Name", { exact: true }).fill("made");
      await page.getByLabel("Lease in seconds").fill("3600");
      await click("Create");
      await page.getByText("Created made").waitFor();
      const queue = new PicoClient({ url: dashboard.picoUrl }).queue("made");
      expect(await queue.describe()).toMatchObject({ leaseMs: 3_600_000 });
      await Promise.all([queue.send("first"), queue.send("second")]);
      await page.goBack();
      await page.getByRole("rowheader", { name: "made no worker" }).getByRole("link").click();

      await page.getByRole("link", { name: "Ready (2)" }).click();
      await click("Cancel all 2");
      await page.getByLabel("Type the name").fill("made");
      expect(await page.getByRole("dialog").getByRole("button").allTextContents()).toEqual(["Go back", "Remove the jobs"]);
      await queue.receive({ max: 1 });
      await click("Remove the jobs");
      await page.getByText("Cancelled 1 ready job. 1 had moved on.").waitFor();
      await queue.send("third");
      await page.getByLabel("Path").getByRole("link").click();
      await page.locator('[data-cell="ready"]', { hasText: "1" }).waitFor();
      await page.getByRole("rowheader", { name: "made", exact: true }).getByRole("link").click();

      await page.getByTitle("The source").click();
      await click("Delete");
      await page.getByText("The queue made has 2 unfinished jobs here").waitFor();
      await page.goBack();
      const filesStatus = { error: "the disk is full", lagRecords: 2 };
      await page.route("**/_streams/made", (route) => route.fulfill({ json: { filesStatus } }));
      await page.getByRole("link", { name: "Settings" }).click();
      await click("Delete queue");
      await page.getByRole("dialog").getByText("will be in no file: the disk is full").waitFor();
      await page.getByLabel("Keep the source").check();
      await page.getByLabel("Type the name").fill("made");
      await click("Delete permanently");
      await page.getByText("No queues yet").waitFor();
      expect((await fetch(`${dashboard.picoUrl}/made`, { method: "HEAD" })).status).toBe(200);
    },
    TEST_MS_MAX,
  );

  test(
    "the dialogs of a dead-letter queue and its source name the first queue, and a trim beyond the end deletes nothing",
    async () => {
      const client = new PicoClient({ url: dashboard.picoUrl });
      await client.queue("failed").create();
      const ship = client.queue("ship");
      await ship.create({ deadLetters: "/failed" });
      await ship.send(new Uint8Array([8, 13, 18, 1, 65]));
      const [{ receipt }] = await ship.receive({ max: 1 });
      await ship.settle({ reject: [{ receipt, error: "bad" }] });

      const page = await dashboard.open("#/queues");
      const click = (name: string) => page.getByRole("button", { name, exact: true }).click();
      const expectInDialog = async (text: string) => {
        await page.getByRole("dialog").getByText(text).waitFor();
        await click("Go back");
      };
      await page.getByRole("link", { name: "ship", exact: true }).click();
      await page.getByRole("link", { name: "Dead (1)" }).click();
      await click("Edit");
      await expectInDialog("Body in base64");

      await page.getByLabel("Path").getByRole("link").click();
      await page.getByRole("link", { name: "failed", exact: true }).click();
      await page.getByRole("link", { name: "Settings" }).click();
      for (const button of ["Purge", "Delete queue"]) {
        await click(button);
        await expectInDialog("the dead letters of the queue ship, which has 1");
      }
      await page.getByTitle("The source").click();
      await click("Close");
      await expectInDialog("The queue ship writes its dead letters here");
      await click("Trim");
      await page.getByLabel("First offset to keep").fill("10");
      await page.getByLabel("Type the name").fill("/failed");
      await click("Trim permanently");
      await expectInDialog("To delete all records, enter 1.");
      expect(await ship.describe()).toMatchObject({ dead: 1 });
    },
    TEST_MS_MAX,
  );
});
