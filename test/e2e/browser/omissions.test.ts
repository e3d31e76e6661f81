/** A confirmation, a saved file and a search for an id say what they leave out. `PICO_TEST_SCREENSHOTS` names a directory for pictures. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { Dashboard } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

describeInBrowser("what the dashboard leaves out", () => {
  let dashboard: Dashboard;
  let page: Page;

  const call = (method: string, path: string, body: string | object = "", headers = {}) =>
    ok(ROOT, dashboard.picoUrl + path, { method, headers, ...(method !== "GET" && { body }) });
  const append = (name: string, bodies: string[]) =>
    call("POST", name, { records: bodies.map((body) => ({ body })) }, { "content-type": "application/vnd.picomq.batch+json" });
  const visit = (hash: string) => page.evaluate(`location.hash = ${JSON.stringify(hash)}`);
  const press = (name: string) => page.getByRole("button", { name, exact: true }).last().click();
  const see = (text: string | RegExp) => page.getByText(text).waitFor();
  const pageTest = (name: string, run: () => Promise<void>) => test(name, run, TEST_MS_MAX);

  async function openWith(token: string, hash: string): Promise<Page> {
    const context = await dashboard.newContext();
    await context.addInitScript({ content: `if (origin !== "null") sessionStorage.setItem("pico-admin-token", "${token}")` });
    return dashboard.open(hash, context);
  }

  async function photograph(name: string): Promise<void> {
    const directory = process.env.PICO_TEST_SCREENSHOTS;
    if (directory === undefined) return;
    for (const width of [390, 1280]) {
      await page.setViewportSize({ width, height: 800 });
      await page.screenshot({ path: join(directory, `${name}-${width}.png`) });
    }
  }

  beforeAll(async () => {
    dashboard = await Dashboard.start({ flags: ["--auth", "required", "--auth-bootstrap-token", ROOT] });
    page = await openWith(ROOT, "#/streams");
  }, TEST_MS_MAX);

  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  pageTest("saving matches asks about a record that cannot be searched, although the page has not reached it", async () => {
    await call("PUT", "/mixed");
    await append("/mixed", [...new Array(300).fill('{"a":1}'), "not JSON"]);
    await visit("#/streams/mixed?text=.a+%3D+1");
    await see(/^Paused: 200 matching/);
    await press("Save all matches");
    await page.getByRole("dialog").getByText("Skipped 1 record: the body is not JSON").waitFor();
    await photograph("save");
    const [download] = await Promise.all([page.waitForEvent("download"), press("Save without them")]);
    expect([download.suggestedFilename(), await download.failure()]).toEqual(["mixed-partial-matches.jsonl", null]);
  });

  pageTest("a trim asks again if the stream has grown past its offset, and asks only the groups that read the stream", async () => {
    for (const name of ["/growing", "/other"]) {
      await call("PUT", name, "first");
      await call("PUT", `/_groups/of-${name.slice(1)}/offsets`, { offsets: { [name]: { position: 0 } } });
    }
    await visit("#/streams/growing");
    await see("0 to 0, the end");
    const [listing] = await Promise.all([page.waitForResponse(/\/_groups\?/), press("Trim")]);
    expect((await listing.json()).items).toEqual(["of-growing"]);
    await page.getByLabel("First offset to keep").fill("3");
    await see("3 is beyond the end.");
    await append("/growing", ["a", "b", "c"]);
    await page.getByLabel("Type the name").fill("/growing");
    await press("Trim permanently");
    await see("This would remove more records than were shown, so nothing was deleted.");
    await see("This removes 3 records, and keeps 1.");
    expect(await call("GET", "/growing")).toHaveLength(4);
    await press("Trim permanently");
    await see("The first offset of /growing is 3");
  });

  test.each([
    ["#/groups/slow", "Reset", /\/offsets$/],
    ["#/groups/slow", "Delete", /\/offsets$/],
    ["#/streams/slow", "Settings", /\/_streams\/slow$/],
  ])(
    "at %s, the dialog %s does not open once the user has left",
    async (hash, button, pattern) => {
      await call("PUT", "/slow");
      await call("PUT", "/_groups/slow/offsets", { offsets: { "/slow": { position: 0 } } });
      await visit(hash);
      const left = Promise.withResolvers<void>();
      await page.getByRole("heading", { name: /slow/, level: 1 }).waitFor();
      await page.route(pattern, (route) => left.promise.then(() => route.continue()));
      await press(button);
      await visit("#/subscriptions");
      await page.getByRole("heading", { name: "Subscriptions", level: 1 }).waitFor();
      const finished = page.waitForEvent("requestfinished", (request) => pattern.test(request.url()));
      left.resolve();
      await finished;
      await page.evaluate('fetch("/ready").then((response) => response.text())');
      await page.unroute(pattern);
      expect(await page.getByRole("dialog").count()).toBe(0);
    },
    TEST_MS_MAX,
  );

  pageTest("the id box finds the finished job of a deleted queue, and no job that does not exist", async () => {
    const settings = { finishedJobs: "/paid" };
    await call("PUT", "/_sys/queues/pay", settings);
    const { ref } = await call("POST", "/_sys/queues/pay/messages", { id: "order-8", body: "job" });
    await visit(`#/queues?id=${ref.replace("-0-0-", "-0-9-")}`);
    await page.getByRole("heading", { name: "No job found" }).waitFor();

    const doubt = { items: ["pay"], lookups: [{ job: { ref, state: "done", isInDoubt: true } }] };
    await page.route(/jobId=/, (route) => route.fulfill({ json: doubt }));
    for (const id of [ref, "order-8"]) {
      await visit(`#/queues?id=${id}`);
      await page.getByRole("heading", { name: `Jobs with the id ${id}` }).waitFor();
      await page.locator(".id-matches", { hasText: "pay In doubt" }).waitFor();
    }
    await page.unroute(/jobId=/);

    const { messages } = await call("POST", "/_sys/queues/pay/receive", { max: 1 });
    await call("POST", "/_sys/queues/pay/settle", { ack: [messages[0].receipt] });
    await eventually("the finished job is stored", async () => JSON.stringify(await call("GET", "/paid")).includes("order-8"));
    await call("DELETE", "/_sys/queues/pay");
    await call("PUT", "/_sys/queues/pay", settings);
    for (const id of [ref, "order-8"]) {
      await visit(`#/queues?id=${id}`);
      await page.getByRole("heading", { name: `Jobs with the id ${id}` }).waitFor();
      await page.locator(".id-matches", { hasText: "pay Finished succeeded" }).waitFor();
    }
  });

  pageTest("the delete of a queue says what becomes of the outputs if its source is shared, or gone", async () => {
    await call("PUT", "/_sys/queues/mail", {});
    await call("PUT", "/_sys/queues/copy", { source: "/mail" });
    await visit("#/queues/mail?view=settings");
    await press("Delete queue");
    await see("Its source /mail stays, with the records of the jobs and their outputs.");
    await press("Go back");
    await call("DELETE", "/mail");
    await press("Delete queue");
    await see("Its source /mail is gone already. The outputs of its jobs are deleted.");
    await page.getByLabel("Type the name").fill("mail");
    dashboard.expectFailures(/status of 404 .*\/queues\/mail/);
    const [request] = await Promise.all([page.waitForRequest((each) => each.method() === "DELETE"), press("Delete permanently")]);
    expect(request.url()).toEndWith("keepSource=false");
  });

  pageTest("a narrow token's confirmation says what it could not check, and its absolute names open their pages", async () => {
    await call("PUT", "/acme/orders", "first");
    await call("PUT", "/_sys/queues/%2Facme%2Fmail", { source: "/acme/mail" });
    const scope = {
      streams: [{ prefix: "/acme/" }],
      autoPrefixStreams: true,
      groups: { stream: { read: true, write: true } },
      audiences: ["admin", "pico"],
    };
    const { token } = await ok(ROOT, `${dashboard.adminUrl}/admin/tokens`, { method: "POST", body: { id: "acme", scope } });
    await dashboard.closePages();
    page = await openWith(token, "#/streams/orders");
    await press("Trim");
    await see("Your token may not check whether it has forks.");
    for (const noun of ["Groups", "Queues"]) await see(`${noun} that your token does not cover were not checked.`);
    await photograph("narrow");
    await visit("#/queues/%2Facme%2Fmail");
    await page.getByRole("link", { name: "Ready (0)" }).waitFor();
  });
});
