/** `examples/ai-chat` in a real browser, with real processes. The first run needs the npm registry. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, setDefaultTimeout, test } from "bun:test";
import type { Browser, BrowserContext, Route } from "playwright-core";
import { REPLAY_MS } from "../../../src/client/relay/timing.ts";
import { launchLightChromium } from "../../support/chromium.ts";
import { eventually } from "../../support/eventually.ts";
import { describeInBrowser } from "../browser/describe-in-browser.ts";
import { Application } from "./application.ts";
import { ChatTab, WAIT_MS_MAX } from "./chat-tab.ts";
import { TOOL } from "./gate.ts";

setDefaultTimeout(600_000);

const QUESTION = "<b>Sunny</b> & warm?";
const FIRST_TURN = "Let me look up the weather in Lisbon, which takes a few seconds.";
const SECOND_TURN =
  "It is 21 degrees under clear skies. Meanwhile you could have reloaded this page, or opened another tab, and lost nothing.";
const ANSWER = `${FIRST_TURN} ${SECOND_TURN}`;
/** What the mock does for one answer. */
const ONE_RUN = [...FIRST_TURN.split(" "), TOOL, ...SECOND_TURN.split(" ")];

const ANSWERING = "Answering…";
const INCOMPLETE = "This answer is incomplete.";
const OUTAGE = "The server is unavailable. Waiting for it to come back…";
const DISCONNECTED = "The connection was lost. Reconnect";
/** A test waits this long for a killed worker's job. The lease must still outlast a stall of the worker before it is killed. */
const SHORT_LEASE_MS = 10_000;

const answerBefore = (word: string): string => ANSWER.slice(0, ANSWER.indexOf(` ${word} `));

describeInBrowser("the AI chat example", () => {
  let application: Application;
  let browser: Browser;
  let context: BrowserContext;
  let pageErrors: Error[];

  beforeAll(async () => {
    application = await Application.build();
    const launched = await launchLightChromium();
    if (launched === null) throw new Error("Chromium is not installed");
    browser = launched;
    context = await browser.newContext();
    context.setDefaultTimeout(WAIT_MS_MAX);
    context.on("weberror", (report) => pageErrors.push(report.error()));
  });

  afterAll(async () => {
    await browser?.close();
    await application?.[Symbol.asyncDispose]();
  });

  beforeEach(async () => {
    pageErrors = [];
    application.gate.reached.length = 0;
    await application.start();
  });

  afterEach(async () => {
    application.gate.open();
    for (const page of context.pages()) await page.close();
    expect(pageErrors).toEqual([]);
  });

  /** Asks in a new chat, and returns once the page shows the answer up to this word or `TOOL`, at which the mock is held. */
  async function askUpTo(route: string, point: string): Promise<ChatTab> {
    application.gate.holdAt(point);
    const tab = await ChatTab.open(context, `${application.url}/${route}`);
    await tab.ask(QUESTION);
    await tab.shows([QUESTION, point === TOOL ? FIRST_TURN : answerBefore(point)], ANSWERING);
    await application.gate.waitUntilHeld();
    return tab;
  }

  describe.each(["chat", "agent"])("at /%s", (route) => {
    test("a reload and a second tab show each word once, and the model runs once", async () => {
      const { gate } = application;
      const tab = await askUpTo(route, "Lisbon,");
      await tab.page.reload();
      await tab.shows([QUESTION, answerBefore("Lisbon,")], ANSWERING);
      gate.holdAt("Meanwhile");
      await gate.waitUntilHeld();
      const secondTab = await ChatTab.open(context, tab.page.url());
      await secondTab.shows([QUESTION, answerBefore("Meanwhile")], ANSWERING);
      gate.open();
      for (const each of [tab, secondTab]) await each.shows([QUESTION, ANSWER]);
      expect(await secondTab.page.locator(".tool").allTextContents()).toEqual(['weather: {"city":"Lisbon","celsius":21,"sky":"clear"}']);
      expect(gate.reached).toEqual(ONE_RUN);
    });

    test("Stop in a second tab ends the answer amid its tokens, and the history keeps its beginning", async () => {
      const tab = await askUpTo(route, "Meanwhile");
      const secondTab = await ChatTab.open(context, tab.page.url());
      await secondTab.press("Stop");
      for (const each of [tab, secondTab]) await each.shows([QUESTION, answerBefore("Meanwhile")], INCOMPLETE);
      await application.gate.waitUntilAborted();
      await waitUntilSaved(tab, "skies.");
    });

    test("Stop aborts a tool, the model is not called again, and the next question is answered", async () => {
      const { gate } = application;
      const tab = await askUpTo(route, TOOL);
      await tab.press("Stop");
      await tab.shows([QUESTION, FIRST_TURN], INCOMPLETE);
      await gate.waitUntilAborted();
      await waitUntilSaved(tab, "seconds.");
      gate.open();
      await tab.ask("And now?");
      await tab.shows([QUESTION, FIRST_TURN, "And now?", ANSWER], INCOMPLETE);
      expect(gate.reached).toEqual([...FIRST_TURN.split(" "), TOOL, ...ONE_RUN]);
      await tab.page.reload();
      await tab.shows([QUESTION, FIRST_TURN, "And now?", ANSWER], INCOMPLETE);
    });

    test("an answer that ends after the page has loaded the history, and before it resumes, is shown", async () => {
      const tab = await askUpTo(route, "Lisbon,");
      const page = await context.newPage();
      const resuming = Promise.withResolvers<Route>();
      await page.route("**/stream", resuming.resolve);
      await page.goto(tab.page.url());
      const heldRequest = await resuming.promise;
      const openedAtMs = Date.now();
      application.gate.open();
      await tab.shows([QUESTION, ANSWER]);
      await heldRequest.continue();
      const response = await heldRequest.request().response();
      // A machine may be so slow that the replay is over. Even then the page must not claim that the answer is whole.
      const isTooLate = response?.status() === 204 && Date.now() - openedAtMs > REPLAY_MS;
      if (isTooLate) await new ChatTab(page).shows([QUESTION, ""], INCOMPLETE);
      else await new ChatTab(page).shows([QUESTION, ANSWER]);
    });

    test("Reconnect gets the whole answer when other pages no longer get a replay", async () => {
      const first = await askUpTo(route, "Lisbon,");
      const page = await context.newPage();
      const resuming = page.waitForRequest("**/stream");
      // The page's first replay breaks off after its first part.
      await page.addInitScript(() => {
        const realFetch = fetch;
        globalThis.fetch = async (url, init) => {
          const response = await realFetch(url, init);
          if (!String(url).endsWith("/stream")) return response;
          globalThis.fetch = realFetch;
          const start = (controller) => {
            globalThis.cutConnection = () => controller.error(new TypeError("network error"));
          };
          return new Response(response.body.pipeThrough(new TransformStream({ start })), response);
        };
      });
      await page.goto(first.page.url());
      const tab = new ChatTab(page);
      await tab.shows([QUESTION, answerBefore("Lisbon,")], ANSWERING);
      await page.evaluate(() => globalThis.cutConnection());
      application.gate.open();
      await first.shows([QUESTION, ANSWER]);
      const resumeUrl = (await resuming).url();
      await eventually(async () => (await context.request.get(resumeUrl)).status() === 204, 60_000, 500);
      await tab.press("Reconnect");
      await tab.shows([QUESTION, ANSWER]);
    });

    test("a killed node shows as an outage, and the answer goes on after its restart", async () => {
      const { gate } = application;
      const tab = await askUpTo(route, "Lisbon,");
      await application.kill("node");
      gate.holdAt(TOOL);
      const secondTab = await ChatTab.open(context, tab.page.url());
      await tab.shows([QUESTION, answerBefore("Lisbon,")], ANSWERING, OUTAGE);
      await secondTab.shows([], "Loading…", OUTAGE);
      await application.start();
      gate.open();
      for (const each of [tab, secondTab]) await each.shows([QUESTION, ANSWER]);
    });
  });

  test("a Stop that overtakes its question still ends the answer", async () => {
    application.gate.holdAt("Lisbon,");
    const tab = await ChatTab.open(context, `${application.url}/chat`);
    const asking = Promise.withResolvers<Route>();
    await tab.page.route(/\/api\/chat\/[^/]+$/, asking.resolve);
    await tab.ask(QUESTION);
    const heldRequest = await asking.promise;
    const [firstStop] = await Promise.all([tab.page.waitForResponse("**/stop"), tab.press("Stop")]);
    expect(await firstStop.json()).toEqual({ stopped: false });
    await heldRequest.continue();
    await tab.page.getByText(ANSWERING).waitFor({ state: "detached" });
    expect(application.gate.reached).not.toContain(TOOL);
  });

  test("at /chat, a killed backend interrupts the answer, and the history survives", async () => {
    const tab = await ChatTab.open(context, `${application.url}/chat`);
    await tab.ask(QUESTION);
    await tab.shows([QUESTION, ANSWER]);
    application.gate.holdAt("Meanwhile");
    await tab.ask("And now?");
    const messages = [QUESTION, ANSWER, "And now?", answerBefore("Meanwhile")];
    await tab.shows(messages, ANSWERING);
    await application.kill("server");
    await tab.shows(messages, INCOMPLETE, DISCONNECTED);
    await application.start();
    await tab.page.reload();
    await tab.shows(messages, INCOMPLETE, "The answer was interrupted.");
  });

  test("a question whose request has failed is saved with the next one, unless it was rejected", async () => {
    const tab = await ChatTab.open(context, `${application.url}/chat`);
    await tab.ask(" ");
    await tab.page.getByText("A question has 1 to").waitFor();
    await tab.page.route("**/api/chat/*", (route) => route.abort(), { times: 1 });
    await tab.ask(QUESTION);
    await tab.page.getByText("The connection was lost.").waitFor();
    await tab.ask("Retry that.");
    await waitUntilSaved(tab, "degrees");
    await tab.page.reload();
    await tab.shows([QUESTION, "Retry that.", ANSWER]);
  });

  test("at /chat, a failed model shows as an error", async () => {
    const tab = await ChatTab.open(context, `${application.url}/chat`);
    await tab.ask("fail");
    await tab.shows(["fail", ""], INCOMPLETE, "The answer failed.");
  });

  test("at /agent, the answer outlives a killed backend", async () => {
    const tab = await askUpTo("agent", "Meanwhile");
    await application.kill("server");
    await tab.shows([QUESTION, answerBefore("Meanwhile")], INCOMPLETE, DISCONNECTED);
    await application.start();
    await tab.press("Reconnect");
    await tab.shows([QUESTION, answerBefore("Meanwhile")], ANSWERING);
    application.gate.open();
    await tab.shows([QUESTION, ANSWER]);
    expect(application.gate.reached).toEqual(ONE_RUN);
  });

  test("at /agent, another worker repeats only the turn in which the first was killed", async () => {
    const { gate } = application;
    await application.kill("worker");
    await application.start(SHORT_LEASE_MS);
    const tab = await askUpTo("agent", "Meanwhile");
    await application.kill("worker");
    gate.reached.length = 0;
    gate.holdAt("degrees");
    await application.start();
    await tab.shows([QUESTION, answerBefore("degrees")], ANSWERING);
    await tab.page.reload();
    await tab.shows([QUESTION, answerBefore("degrees")], ANSWERING);
    gate.open();
    await tab.shows([QUESTION, ANSWER]);
    expect(gate.reached.filter((point) => point === "Let" || point === TOOL)).toEqual([]);
  });

  test("the routes reject an invalid chat id or question", async () => {
    const statusOf = async (path: string, body?: string): Promise<number> =>
      (await fetch(`${application.url}/api/${path}`, body === undefined ? {} : { method: "POST", body })).status;
    const asking = (text: unknown): string => JSON.stringify({ question: { id: "1", text } });
    const id = "other%2Fchat";
    expect(await statusOf(`messages/${id}`)).toBe(400);
    for (const route of ["chat", "agent"]) {
      expect(await statusOf(`${route}/${id}`, asking("Hello"))).toBe(400);
      expect(await statusOf(`${route}/${id}/stream`)).toBe(400);
      expect(await statusOf(`${route}/${id}/stop`, "")).toBe(400);
      for (const body of ["{", "null", asking(" "), asking(7)]) expect(await statusOf(`${route}/valid`, body)).toBe(400);
    }
    expect(await statusOf("chat/valid", "x".repeat(100_001))).toBe(413);
  });
});

/** Waits until the history of the tab's chat has this word. */
function waitUntilSaved(tab: ChatTab, word: string): Promise<void> {
  const url = tab.page.url().replace(/\/(chat|agent)\//, "/api/messages/");
  return eventually(`the history has ${word}`, async () => (await (await fetch(url)).text()).includes(word), WAIT_MS_MAX);
}
