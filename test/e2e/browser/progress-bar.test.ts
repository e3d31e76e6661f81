/** The progress bars of docs/guides/job-results.md, with a real node, a workflow and a real browser. */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { PermanentError, PicoClient, type PicoQueue, type QueueMessage } from "../../../src/client/index.ts";
import { readShipped } from "../../deploy/deploy-files.ts";
import { ROOT } from "../../services/auth/secure-cluster.ts";
import { launchChromium } from "../../support/chromium.ts";
import { serveNode } from "../../support/command.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const AsyncFunction = (async () => {}).constructor as FunctionConstructor;
/** Records each value that the page gives its bar, and lets the test break the page's connection. */
const OBSERVER = `
  window.values = [];
  const { get, set } = Object.getOwnPropertyDescriptor(HTMLProgressElement.prototype, "value");
  Object.defineProperty(HTMLProgressElement.prototype, "value", { get, set(value) { values.push(value); set.call(this, value); } });
  window.EventSource = class extends EventSource {
    constructor(url) { super(url); window.latestSource = this; }
  };
`;

/** Returns all the section's code in this language. */
function snippetOf(language: string, heading = "Show a progress bar in a browser"): string {
  const section = readShipped("docs/guides/job-results.md").split(`## ${heading}\n`)[1]?.split("\n## ")[0] ?? "";
  const [, ...blocks] = section.split(`\`\`\`${language}\n`);
  if (blocks.length === 0) throw new Error(`the section has no block of ${language}`);
  return blocks.map((block) => block.split("```")[0]).join("");
}

const signUrl = new AsyncFunction("client", "queue", "ref", `${snippetOf("js")}return url;`);

/** Its last step fails once, after it has reported more than its retry does at first. */
function orderWorkflow() {
  let hasFailed = false;
  return async (job: QueueMessage): Promise<void> => {
    await job.report({ percent: 5, text: "received" });
    await job.step("charge", () => 1);
    await job.report({ percent: 25, text: "charged" });
    await job.waitFor("approval", 3_600_000);
    await job.report({ percent: 60, text: "approved" });
    await job.step("label", () => 2);
    await job.step("ship", async () => {
      await job.report({ percent: 70, text: "packing" });
      await job.report({ percent: 80, text: "packed" });
      if (hasFailed) return;
      hasFailed = true;
      throw new Error("the carrier is down");
    });
    await job.report({ percent: 100, text: "shipped" });
  };
}

describeInBrowser("the documented progress bar", () => {
  test.each(["without", "with"])(
    "only advances through a wake, a new connection and a retry, %s tokens",
    async (auth) => {
      await using folder = await makeTemporaryFolder();
      const tokenPath = join(folder.path, "token");
      writeFileSync(tokenPath, ROOT, { mode: 0o600 });
      const flags = auth === "with" ? ["--auth", "required", "--auth-bootstrap-token-file", tokenPath] : [];
      const node = await serveNode(join(folder.path, "data"), flags);
      await using _node = { [Symbol.asyncDispose]: async () => void (await node.stop()) };
      const client = new PicoClient({ url: node.picoUrl, ...(auth === "with" && { token: ROOT }) });
      const queue = client.queue("orders");
      await queue.create({ backoffMs: 0 });
      const ref = await queue.send("order", { output: true });

      await using site = Bun.serve({
        hostname: "127.0.0.1",
        port: 0,
        routes: {
          "/": () => new Response(snippetOf("html"), { headers: { "content-type": "text/html" } }),
          "/progress-url": async () => new Response(await signUrl(client, queue, ref)),
        },
      });
      await using browser = await launchChromium();
      if (browser === null) throw new Error("Chromium is not installed");
      const page = await browser.newPage();
      page.setDefaultTimeout(60_000);
      await page.addInitScript(OBSERVER);
      await page.goto(site.url.href);

      const stop = new AbortController();
      const working = queue.work(orderWorkflow(), { signal: stop.signal, sleepAfterMs: 0, onError: () => {} });
      await using _worker = {
        [Symbol.asyncDispose]: async () => {
          stop.abort();
          await working;
        },
      };
      await page.waitForSelector('progress[value="25"]');
      await eventually(async () => (await queue.job(ref).describe()).isSnoozed === true);
      await page.evaluate('latestSource.dispatchEvent(new Event("error"))');
      await queue.job(ref).signal("approval");
      await page.waitForSelector('progress[value="100"]');

      expect<unknown>(await page.evaluate("values")).toEqual([5, 25, 60, 70, 80, 80, 80, 100]);
      expect(await page.textContent("pre")).toBe("received\ncharged\napproved\npacking\npacked\npacking\npacked\nshipped\n");
      expect(String(await page.evaluate("latestSource.url")).includes("access_token")).toBe(auth === "with");
    },
    TEST_MS_MAX,
  );

  test(
    "shows plain numbers, a dead job, and why it cannot follow one",
    async () => {
      await using node = await MemoryNode.start();
      const client = new PicoClient({ url: node.pico });
      const queue = client.queue("orders");
      await queue.create();
      const ref = await queue.send("order", { output: true });
      const handler = async (job: QueueMessage): Promise<void> => {
        for (const value of [25, null, "a line", 50]) await job.report(value);
        throw new PermanentError("no address");
      };
      const url = await signUrl(client, queue, ref);
      await queue.work(handler, { untilEmpty: true, onError: () => {} });

      let respond = () => new Response(`${node.pico}/missing?live=sse`);
      await using site = Bun.serve({
        hostname: "127.0.0.1",
        port: 0,
        routes: {
          "/": () => new Response(snippetOf("html"), { headers: { "content-type": "text/html" } }),
          "/progress-url": () => respond(),
        },
      });
      await using browser = await launchChromium();
      if (browser === null) throw new Error("Chromium is not installed");
      const page = await browser.newPage();
      page.setDefaultTimeout(60_000);
      await page.addInitScript(OBSERVER);
      await page.goto(site.url.href);
      await page.waitForSelector('p:has-text("has rejected the URL")');

      respond = () => new Response(url);
      await page.waitForSelector('output:text-is("the job has failed")');
      expect<unknown>(await page.evaluate("values")).toEqual([25, 50]);
      expect([await page.textContent("p"), await page.textContent("pre")]).toEqual(["", ""]);

      respond = () => new Response(null, { status: 401 });
      await page.reload();
      await page.waitForSelector('p:has-text("401")');
    },
    TEST_MS_MAX,
  );
});

const CHILDREN_SECTION = "Show the progress of child jobs";
const ROWS = [0, 1, 2, 3];
const FAN_OUTS: Record<string, (job: QueueMessage, rows: PicoQueue) => Promise<unknown>> = {
  callEach(job, rows) {
    const children = ROWS.map((value) => ({ value }));
    return job.callEach("rows", rows, children);
  },
  "concurrent calls": (job, rows) => Promise.allSettled(ROWS.map((row) => job.call(`row ${row}`, rows, row))),
};

describeInBrowser("the documented progress bar of child jobs", () => {
  test.each(Object.entries(FAN_OUTS))(
    "advances with each child of %s, also through a dead child and a failed request",
    async (_name, fanOut) => {
      await using node = await MemoryNode.start();
      const client = new PicoClient({ url: node.pico });
      const queue = client.queue("imports");
      const rows = client.queue("rows");
      await queue.create();
      await rows.create();
      const ref = await queue.send("file");

      const respond = new AsyncFunction("queue", "ref", snippetOf("js", CHILDREN_SECTION));
      let requestCount = 0;
      await using site = Bun.serve({
        hostname: "127.0.0.1",
        port: 0,
        routes: {
          "/": () => new Response(snippetOf("html", CHILDREN_SECTION), { headers: { "content-type": "text/html" } }),
          "/progress": () => (requestCount++ === 0 ? new Response(null, { status: 502 }) : respond(queue, ref)),
        },
      });
      await using browser = await launchChromium();
      if (browser === null) throw new Error("Chromium is not installed");
      const page = await browser.newPage();
      page.setDefaultTimeout(60_000);
      await page.addInitScript(OBSERVER);
      await page.goto(site.url.href);

      const turns = ROWS.map(() => Promise.withResolvers<void>());
      const importRow = async (job: QueueMessage): Promise<void> => {
        await turns[Number(job.json())]?.promise;
        if (job.json() === 1) throw new PermanentError("bad row");
      };
      const stop = new AbortController();
      const options = { signal: stop.signal, concurrency: ROWS.length, sleepAfterMs: 0, onError: () => {} };
      const working = Promise.all([queue.work((job) => fanOut(job, rows), options), rows.work(importRow, options)]);
      await using _workers = {
        [Symbol.asyncDispose]: async () => {
          for (const turn of turns) turn.resolve();
          stop.abort();
          await working;
        },
      };
      for (const row of ROWS) {
        await page.waitForSelector(`output:text-is("${row} of ${ROWS.length}")`);
        turns[row]?.resolve();
      }
      await page.waitForSelector('output:text-is("succeeded")');
      const values = await page.evaluate<number[]>("values");
      expect(values.filter((value, index) => value !== values[index - 1])).toEqual([0, 0.25, 0.5, 0.75, 1]);
    },
    TEST_MS_MAX,
  );
});

const PAGES = [
  { name: "the bar of reports", html: snippetOf("html"), dead: "the job has failed", done: "done", cancelled: "the job was cancelled" },
  { name: "the bar of child jobs", html: snippetOf("html", CHILDREN_SECTION), dead: "dead", done: "succeeded", cancelled: "cancelled" },
  {
    name: "the upload example",
    html: readShipped("examples/upload/index.html"),
    dead: "the job has failed",
    done: "5 words",
    cancelled: "the job was cancelled",
  },
];

describeInBrowser("a documented page that shows a dead job", () => {
  test.each(PAGES)(
    "follows its reruns to the result, and still shows a cancel: $name",
    async ({ html, dead, done, cancelled }) => {
      await using node = await MemoryNode.start();
      const client = new PicoClient({ url: node.pico });
      const queue = client.queue("orders");
      await queue.create();
      const options = { untilEmpty: true, onError: () => {} };
      const failJobs = () => queue.work(() => Promise.reject(new PermanentError("no address")), options);
      let ref = "";
      const respond = new AsyncFunction("queue", "ref", snippetOf("js", CHILDREN_SECTION));
      const respondWithUrl = async () => new Response(await signUrl(client, queue, ref));
      await using site = Bun.serve({
        hostname: "127.0.0.1",
        port: 0,
        routes: {
          "/": () => new Response(html, { headers: { "content-type": "text/html" } }),
          "/progress": () => respond(queue, ref),
          "/progress-url": respondWithUrl,
          "/jobs/:ref": respondWithUrl,
        },
      });
      await using browser = await launchChromium();
      if (browser === null) throw new Error("Chromium is not installed");
      const page = await browser.newPage();
      page.setDefaultTimeout(60_000);
      await queue.ensure();
      const showDeadJob = async (): Promise<void> => {
        ref = await queue.send("order", { output: true });
        await failJobs();
        await page.goto(`${site.url.href}?${ref}`);
        await page.waitForSelector(`output:text-is("${dead}")`);
      };
      const nextStatus = async (): Promise<string | null> => {
        await page.waitForSelector(`output:text-is("${done}"), output:text-is("${cancelled}")`);
        return page.textContent("output");
      };

      await showDeadJob();
      await queue.job(ref).rerun();
      await failJobs();
      await queue.job(ref).rerun();
      await queue.work(() => ({ words: 5 }), options);
      expect(await nextStatus()).toBe(done);

      await showDeadJob();
      await queue.job(ref).rerun();
      await queue.job(ref).cancel();
      expect(await nextStatus()).toBe(cancelled);
    },
    TEST_MS_MAX,
  );
});
