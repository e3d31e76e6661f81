/** The groups of errors in the tab of dead letters, a job's stack, and the editing of a letter. */
import { afterAll, afterEach, beforeAll, expect, test } from "bun:test";
import type { Page, Route } from "playwright-core";
import { z } from "zod";
import { PicoClient } from "../../../src/client/index.ts";
import { Dashboard, HOSTILE } from "./dashboard.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

describeInBrowser("dead letters", () => {
  let dashboard: Dashboard;

  beforeAll(async () => {
    dashboard = await Dashboard.start();
  }, TEST_MS_MAX);

  afterEach(() => dashboard.closePages(), TEST_MS_MAX);
  afterAll(() => dashboard[Symbol.asyncDispose](), TEST_MS_MAX);

  const call = async (method: string, path: string, body?: object) =>
    (await fetch(`${dashboard.picoUrl}/_sys/queues/${path}`, { method, body: JSON.stringify(body) })).json();
  const jobsOf = async (queue: string, state: string) => (await call("GET", `${queue}/messages?state=${state}`)).messages;
  const bodiesOf = async (queue: string, state: string) => (await jobsOf(queue, state)).map(({ body }) => body);
  const button = (page: Page, name: string) => page.getByRole("button", { name, exact: true });
  const groups = (page: Page) => page.getByRole("region", { name: "Errors" }).getByRole("listitem");

  async function addLetter(queue: string, error: string, job: object): Promise<string> {
    await call("PUT", queue);
    await call("POST", `${queue}/messages`, job);
    const [{ receipt, ref }] = (await call("POST", `${queue}/receive`)).messages;
    await call("POST", `${queue}/settle`, { reject: [{ receipt, error }] });
    // A list waits until the letter is stored, so that each has a later time.
    await jobsOf(queue, "dead");
    return ref;
  }

  test(
    "a redrive of all letters that is confirmed again after a timeout shows its whole count",
    async () => {
      for (const body of ["a", "b"]) await addLetter("slow", "no mailbox", { body });
      const page = await dashboard.open("#/queues/slow");
      dashboard.expectFailures(/status of 504/);
      const timeOut = async (route: Route): Promise<void> => {
        await route.fetch();
        await route.fulfill({ status: 504, json: { message: "the gateway has timed out" } });
      };
      await page.route(/\/redrive/, timeOut, { times: 1 });
      await button(page, "Redrive all 2").click();
      const dialog = page.getByRole("dialog");
      await dialog.getByRole("button", { name: "Redrive" }).click();
      await dialog.getByText("the gateway has timed out").waitFor();
      await dialog.getByRole("button", { name: "Redrive" }).click();
      expect(await page.getByText(/^Redrove/).textContent()).toContain("Redrove 2 dead letters");
    },
    TEST_MS_MAX,
  );

  test(
    "a click on an error shows its letters, and a redrive takes only those, in the order of their key",
    async () => {
      const refs: string[] = [];
      for (const order of [1, 22, 333])
        refs.push(await addLetter("mail", `no mailbox ${order} ${HOSTILE}`, { body: `order ${order}`, key: "a" }));
      await addLetter("mail", `no mailbox 1 ${HOSTILE} and more`, { body: `no mailbox 1 ${HOSTILE}`, key: "a" });
      const page = await dashboard.open("#/queues/mail");
      await page.getByText("Looked at 4 dead letters").waitFor();
      await page.getByText("order 22").waitFor();
      expect(await groups(page).locator("strong").allTextContents()).toEqual(["1", "3"]);
      expect(await page.locator(".job-preview").last().textContent()).toBe("order 1");

      await groups(page).last().click();
      await page.reload();
      await page.getByText("order 22").waitFor();
      expect(await page.locator(".job-preview").allTextContents()).toEqual(["order 333", "order 22", "order 1"]);
      await addLetter("mail", `no mailbox 4 ${HOSTILE}`, { body: "late" });
      await page.getByRole("link", { name: "Dead (5)" }).waitFor();
      const batch = page.waitForRequest("**/retries");
      await button(page, "Redrive 3 matching").click();
      await page.getByRole("dialog").getByRole("button", { name: "Redrive" }).click();
      await page.getByText("Redrove 3 dead letters.").waitFor();
      expect((await batch).postDataJSON().requests).toMatchObject(refs.map((ref) => ({ ref, key: "a" })));
      expect(await bodiesOf("mail", "dead")).toEqual([`no mailbox 1 ${HOSTILE}`, "late"]);
      const countedAtMs = Date.now();
      await page.clock.setFixedTime(countedAtMs);
      await page.getByRole("link", { name: "All errors" }).click();
      await page.getByText("Looked at 2 dead letters").waitFor();

      const [oldest] = await jobsOf("mail", "dead");
      const [{ receipt }] = (await call("POST", "mail/receive")).messages;
      await Promise.all([
        call("DELETE", `mail/messages/${oldest.ref}`),
        call("POST", "mail/settle", { reject: [{ receipt, error: "another cause" }] }),
      ]);
      await page.locator(".job-error", { hasText: "another cause" }).waitFor();
      await page.waitForResponse(/state=dead(?!.*brief)/);
      expect(await groups(page).getByText("another cause").count()).toBe(0);
      await page.clock.setFixedTime(countedAtMs + 15_000);
      await groups(page).getByText("another cause").waitFor();
      expect(await dashboard.hasRun(page)).toBe(false);
    },
    TEST_MS_MAX,
  );

  test(
    "a group's dialog lists its errors and warns about order, and a search cannot empty a protected queue",
    async () => {
      await call("PUT", "guarded", { ordered: true });
      for (const error of ["down", "no order 1", "no order 1", "no order 2"]) await addLetter("guarded", error, { body: "job", key: "a" });
      await call("PATCH", "guarded", { protected: true });
      const page = await dashboard.open("#/queues/guarded?tab=dead&search=outcome:dead");
      await button(page, "Discard 4 matching").click();
      await page.locator(".toast", { hasText: "The queue is protected" }).waitFor();
      await groups(page).getByText("no order").click();
      await button(page, "Redrive 3 matching").click();
      await page.getByText("would run before older letters").waitFor();
      expect(await page.getByRole("dialog").getByRole("listitem").allTextContents()).toEqual(["2 × no order 1", "1 × no order 2"]);
    },
    TEST_MS_MAX,
  );

  test(
    "a count stops after ten pages, and goes on when asked",
    async () => {
      for (let at = 0; at < 12; at++) await addLetter("many", at % 2 ? "odd" : "even", { body: `job ${at}` });
      const context = await dashboard.newContext();
      await context.route(/brief=true/, (route) => route.continue({ url: route.request().url().replace("limit=1000", "limit=1") }));
      const page = await dashboard.open("#/queues/many?tab=dead&error=odd", context);
      await page.getByText("Looked at the newest 10 of 12 dead letters").waitFor();
      await button(page, "Redrive 5 matching").click();
      await page.getByText("Not every dead letter has been looked at").waitFor();
      await page.keyboard.press("Escape");
      await button(page, "Count more").click();
      await button(page, "Redrive 6 matching").click();
      await page.getByRole("dialog").getByRole("button", { name: "Redrive" }).click();
      await page.getByText("Redrove 6 dead letters.").waitFor();
      expect(await bodiesOf("many", "dead")).toEqual([0, 2, 4, 6, 8, 10].map((at) => `job ${at}`));
    },
    TEST_MS_MAX,
  );

  test(
    "the terms of a search combine, for dead and finished jobs and for a bulk button",
    async () => {
      await call("PUT", "tenants", { finishedJobs: "/tenants/finished" });
      await addLetter("tenants", "SMTP is down", { body: '{"n":1}', key: "tenant-1" });
      await addLetter("tenants", "SMTP is down", { body: '{"n":2}', key: "tenant-10" });
      await addLetter("tenants", "no template", { body: '{"n":3}', key: "tenant-1" });
      await addLetter("tenants", "SMTP is down", { body: '{"n":4}', key: "tenant-1" });
      const page = await dashboard.open("#/queues/tenants?tab=dead&search=key:tenant-1+SMTP");
      await page.getByRole("link", { name: "Dead (2 of 4)" }).waitFor();
      expect(await page.locator(".job-preview").allTextContents()).toEqual(['{"n":4}', '{"n":1}']);
      await page.getByLabel("Find jobs").fill("key:Anna Smith");
      await page.keyboard.press("Enter");
      await page.getByText('search for key:"Anna Smith"').waitFor();
      await page.getByLabel("Find jobs").fill("SMTP .n < 4 key:tenant-1");
      await page.keyboard.press("Enter");
      await page.getByRole("link", { name: "Finished (1)" }).waitFor();
      await groups(page).click();
      await button(page, "Redrive 1 matching").click();
      await page.getByRole("dialog").getByRole("button", { name: "Redrive" }).click();
      await page.getByText("Redrove 1 dead letter.").waitFor();
      expect(await bodiesOf("tenants", "ready")).toEqual(['{"n":1}']);
    },
    TEST_MS_MAX,
  );

  test(
    "a job's page names the field that zod has refused, and shows the handler's frame once and no others",
    async () => {
      const queue = new PicoClient({ url: dashboard.picoUrl }).queue("checked");
      await queue.create({ attemptsMax: 2, backoffMs: 0 });
      const ref = await queue.send({}, { output: true });
      const handle = () => {
        // In Bun, zod's own error has no frames.
        throw new Error("invalid", { cause: z.object({ to: z.string(HOSTILE) }).safeParse({}).error });
      };
      await queue.work(handle, { untilEmpty: true, onError: () => {} });
      const page = await dashboard.open(`#/queues/checked?job=${ref}`);
      await page.getByText(`dead: invalid: ZodError: to: ${HOSTILE}`).waitFor();
      const text = (await page.locator(".job-page pre:visible").allTextContents()).join("\n");
      expect(text.match(/^ +at .*/gm)).toEqual([expect.stringContaining("dead-letters.test.ts")]);
      await page.getByText(/\d other frames?/).click();
      await page.getByText("attempt.ts").waitFor();
      expect(await dashboard.hasRun(page)).toBe(false);
    },
    TEST_MS_MAX,
  );

  test(
    "an edited letter becomes one job, although a response is lost",
    async () => {
      const options = { key: "anna", id: "order-7", unique: "one", priority: 5, attemptsMax: 9, output: true };
      const body = '{"id": 12345678901234567890,\r\n"to": "x", "rate": 1.0}';
      await addLetter("edited", HOSTILE, { ...options, body, headers: [{ name: "raw", value_b64: "/w==" }] });
      const page = await dashboard.open("#/queues/edited");
      await button(page, "Edit").dblclick();
      const field = page.getByLabel("Body");
      const shown = await field.inputValue();
      await field.fill("{");
      await button(page, "Replace the letter").click();
      await page.getByText("The body is not JSON").waitFor();

      dashboard.expectFailures(/status of (504|409)/);
      await page.route("**/rerun", (route) => route.fetch().then(() => route.fulfill({ status: 504, body: "no response" })), { times: 1 });
      await field.fill(shown.replace('"x"', '"y"'));
      await button(page, "Replace the letter").dblclick();
      await page.getByText("no response").waitFor();

      await field.fill(shown.replace('"x"', '"z"'));
      const refusal = page.waitForResponse("**/rerun");
      await button(page, "Replace the letter").click();
      expect((await refusal).status()).toBe(409);
      await field.fill(shown.replace('"x"', '"y"'));
      await button(page, "Replace the letter").click();
      await page.getByText("A new job has replaced the letter").waitFor();
      const ready = await jobsOf("edited", "ready");
      expect(ready).toMatchObject([{ body: body.replace('"x"', '"y"'), key: "anna", priority: 5 }]);
      const headers = Object.fromEntries(ready[0].headers.map(({ name, value, value_b64 }) => [name, value ?? value_b64]));
      expect(headers).toMatchObject({ raw: "/w==", "pico-attempts-max": "9", "pico-output": "true" });
      expect([await jobsOf("edited", "dead"), await dashboard.hasRun(page)]).toEqual([[], false]);
    },
    TEST_MS_MAX,
  );

  test(
    "a binary body is edited as base64, and a payload is refused",
    async () => {
      await addLetter("binary", "bad", { body_b64: "/wA=", key_b64: "/g==" });
      const page = await dashboard.open("#/queues/binary");
      await button(page, "Edit").click();
      expect(await page.getByLabel("Body in base64").inputValue()).toBe("/wA=");
      await page.getByLabel("Body in base64").fill("/w\nE=");
      await button(page, "Replace the letter").click();
      await page.getByText("A new job has replaced the letter").waitFor();
      expect(await jobsOf("binary", "ready")).toMatchObject([{ body_b64: "/wE=", key_b64: "/g==" }]);

      const client = new PicoClient({ url: dashboard.picoUrl });
      await client.stream("/binary").appendPayload(new Uint8Array(9));
      const queue = client.queue("binary");
      await queue.settle({ reject: (await queue.receive({ max: 2 })).map(({ receipt }) => ({ receipt })) });
      await page.locator(".job", { hasText: "payload," }).getByRole("button", { name: "Edit" }).click();
      await page.getByText("The body is a payload").waitFor();
    },
    TEST_MS_MAX,
  );

  test(
    "a letter that holds messages says so in its row, on its page and before it is discarded or edited",
    async () => {
      const queue = new PicoClient({ url: dashboard.picoUrl }).queue("chats");
      await queue.create({ ordered: true, attemptsMax: 1 });
      const ref = await queue.send(1, { key: "anna" });
      await queue.send(2, { key: "anna" });
      await queue.work((job) => job.next("reply", 0).then(() => Promise.reject(new Error("refused"))), { untilEmpty: true, onError() {} });
      await jobsOf("chats", "dead");
      const note = "This dead letter also holds 1 later message among its steps";
      const page = await dashboard.open("#/queues/chats");
      await page.locator(".job").getByText(note).waitFor();
      await button(page, "Discard").click();
      await page.getByRole("dialog").getByText(note).waitFor();

      const jobPage = await dashboard.open(`#/queues/chats?job=${ref}`);
      await jobPage.locator(".job-notice").getByText(note).waitFor();
      await button(jobPage, "Edit").click();
      const body = jobPage.getByRole("dialog").getByLabel("Body", { exact: true });
      expect(await body.inputValue()).toBe("2");
      await jobPage.getByLabel("Correct").selectOption("the job's own body");
      expect(await body.inputValue()).toBe("1");
      await body.fill("3");
      await button(jobPage, "Replace the letter").click();
      await jobPage.getByText("A new job has replaced the letter").waitFor();
      expect(await bodiesOf("chats", "ready")).toEqual(["3"]);
    },
    TEST_MS_MAX,
  );

  test.each([
    ["Edit", "Replace the letter", "so nothing was sent"],
    ["Discard", "Discard permanently", "The job is ready already"],
  ])(
    "%s leaves a letter that is redriven while its dialog is open",
    async (action, confirmation, refusal) => {
      const ref = await addLetter(action, "bad", { body: "text" });
      const page = await dashboard.open(`#/queues/${action}?job=${ref}`);
      await button(page, action).click();
      await page.getByRole("dialog").waitFor();
      await call("POST", `${action}/redrive`);
      await page.locator(".job-state .tag", { hasText: "ready" }).waitFor();
      await button(page, confirmation).click();
      await page.getByText(refusal).waitFor();
      expect(await jobsOf(action, "ready")).toMatchObject([{ ref }]);
    },
    TEST_MS_MAX,
  );
});
