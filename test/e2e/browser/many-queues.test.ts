/** The sorted list of queues and the search for an id cover all queues, or say what they leave out. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import { mapConcurrently } from "../../../src/lib/async/map-concurrently.ts";
import { ok } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const QUEUE_COUNT = 145;

describeInBrowser("many queues", () => {
  let dashboard: Dashboard;

  const send = (method: string, path: string, body: object) => ok(null, dashboard.picoUrl + path, { method, body });
  const queuePath = (name: string) => `/_sys/queues/${encodeURIComponent(name)}`;

  async function endJobs(queue: string, ids: readonly string[], how: "ack" | "reject"): Promise<void> {
    for (const id of ids) await send("POST", `${queuePath(queue)}/messages`, { id, body: "job" });
    const { messages } = await send("POST", `${queuePath(queue)}/receive`, { max: ids.length });
    const ended = messages.map(({ receipt }: { receipt: string }) => (how === "ack" ? receipt : { receipt }));
    await send("POST", `${queuePath(queue)}/settle`, { [how]: ended });
  }

  beforeAll(async () => {
    dashboard = await Dashboard.start();
    const names = Array.from({ length: QUEUE_COUNT - 2 }, (_, at) => `crm/q${String(at).padStart(3, "0")}`);
    await mapConcurrently(names, 8, (name) => send("PUT", queuePath(name), {}));
    await send("PUT", queuePath("shop/mail"), { deadLetters: "/shop/failures" });
    await send("PUT", queuePath("shop/pay"), { finishedJobs: "/shop/paid", deduplicationMs: 0, keepFinishedMs: 0 });
    await endJobs("crm/q140", ["a", "b"], "reject");
    await endJobs("shop/mail", ["c", "d", "order 7"], "reject");
    await endJobs("shop/pay", ["order-8"], "ack");
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  test(
    "a sort by dead letters covers every page, and asks only the queues that it shows",
    async () => {
      const page = await dashboard.open("#/queues");
      await page.getByText("Queues: 100 on this page").waitFor();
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
      const page = await dashboard.open("#/queues?search=shop");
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
        JSON.stringify(await ok(null, `${dashboard.picoUrl}/shop/paid`)).includes("order-8"),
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
});
