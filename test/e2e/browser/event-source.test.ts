/** A real `EventSource` against a node that ends each event stream after a second, and examples/event-source. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Browser } from "playwright-core";
import { freePort } from "../../../scripts/free-port.ts";
import { readShipped } from "../../deploy/deploy-files.ts";
import { launchChromium } from "../../support/chromium.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { freePorts, NodeProcess } from "../cluster/node-process.ts";
import { program } from "../cluster/test-node.ts";
import { describeInBrowser } from "./describe-in-browser.ts";

const PUBLISHER = readShipped("examples/event-source/publish.mjs");
const SERVER = readShipped("examples/event-source/server.mjs");
const PAGE = readShipped("examples/event-source/index.html");

/** Serves the documented page at /example, and an empty page at any other path. */
function serveExample(nodeUrl: string): Bun.Server<undefined> {
  const html = PAGE.replace("http://127.0.0.1:4437", nodeUrl);
  return Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch: ({ url }) => new Response(url.includes("/example") ? html : "", { headers: { "content-type": "text/html" } }),
  });
}

describeInBrowser("EventSource", () => {
  let node: MemoryNode;
  let browser: Browser;
  let site: Bun.Server<undefined>;

  beforeAll(async () => {
    node = await MemoryNode.start({ sseSeconds: 1 });
    const launched = await launchChromium();
    if (launched === null) throw new Error("Chromium is not installed");
    browser = launched;
    site = serveExample(node.pico);
  });

  afterAll(async () => {
    await browser.close();
    await site.stop(true);
    await node[Symbol.asyncDispose]();
  });

  async function openPage(path: string) {
    const page = await browser.newPage();
    page.setDefaultTimeout(60_000);
    const statuses: number[] = [];
    page.on("response", (response) => response.url().includes("live=sse") && statuses.push(response.status()));
    await page.goto(new URL(path, site.url).href);
    return { page, statuses };
  }

  test("the documented page waits for its stream and shows each token once, across a reconnect and a reload", async () => {
    const { publish } = await import(`data:text/javascript;base64,${btoa(PUBLISHER)}`);
    const { page, statuses } = await openPage("/example?id=42");
    const shows = (text: string) => eventually(`the page shows ${text}`, async () => (await page.textContent("#answer")) === text);
    await eventually("the page finds no stream", async () => statuses.includes(404));
    async function* tokens() {
      yield* ["Caf", "é ", ""];
      await shows("Café ");
      const connections = statuses.length;
      await eventually("the browser reconnects", async () => statuses.length > connections);
      yield "<b>au</b>\n";
      await shows("Café <b>au</b>\n");
      await page.reload();
      yield "lait";
    }
    await publish(`${node.pico}/answers/42`, tokens());
    await page.waitForSelector("#status:text('done')");
    expect(await page.textContent("#answer")).toBe("Café <b>au</b>\nlait");
  });

  test("the documented page ends if the model fails, and gives up on a stream that never appears", async () => {
    const { publish } = await import(`data:text/javascript;base64,${btoa(PUBLISHER)}`);
    const url = `${node.pico}/answers/42`;
    await fetch(url, { method: "DELETE" });
    const { page, statuses } = await openPage("/example?id=42");
    await eventually("the page finds no stream", async () => statuses.includes(404));
    await page.evaluate("Date.now = ((now) => () => now() + 3_600_000)(Date.now)");
    await page.waitForSelector("#status:has-text('no response')");
    function* tokens() {
      yield "Half";
      throw new Error("the model failed");
    }
    await expect(publish(url, tokens())).rejects.toThrow("the model failed");
    await page.reload();
    await page.waitForSelector("#status:text('failed')");
    expect(await page.textContent("#answer")).toBe("Half");
  });

  test("the documented server serves its page under Node, and starts an answer", async () => {
    await using folder = await makeTemporaryFolder();
    const port = String(await freePort());
    const files = { "publish.mjs": PUBLISHER, "server.mjs": SERVER.replace("700", "1"), "index.html": PAGE };
    for (const [name, code] of Object.entries(files)) {
      writeFileSync(join(folder.path, name), code.replace(/\b3000\b/g, port).replace("http://127.0.0.1:4437", node.pico));
    }
    await using server = Bun.spawn(["node", "server.mjs"], { cwd: folder.path });
    await server.stdout.getReader().read();
    const { page } = await openPage(`http://127.0.0.1:${port}`);
    await page.click("button");
    await page.waitForSelector("#status:text('done')");
    expect(await page.textContent("#answer")).toBe("Reload this page or restart the node, and each word still shows once. ");
  });

  test("the documented page says that its node is down, and the answer goes on after the restart", async () => {
    const { publish } = await import(`data:text/javascript;base64,${btoa(PUBLISHER)}`);
    await using folder = await makeTemporaryFolder();
    const options = { program, ports: await freePorts(), dataDirectory: join(folder.path, "data"), logPath: join(folder.path, "log") };
    const url = `http://127.0.0.1:${options.ports.pico}`;
    let running = await NodeProcess.start(options);
    await using _ = { [Symbol.asyncDispose]: () => running.kill() };
    await using ownSite = serveExample(url);
    const { page } = await openPage(`${ownSite.url}example?id=42`);
    const stopped = Promise.withResolvers<void>();
    async function* tokens() {
      yield "before ";
      await stopped.promise;
      yield "after";
    }
    const publishing = publish(`${url}/answers/42`, tokens());
    await page.waitForSelector("#answer:text('before')");
    await running.stop();
    stopped.resolve();
    await page.waitForSelector("#status:text('connecting')");
    running = await NodeProcess.start(options);
    await publishing;
    await page.waitForSelector("#status:text('done')");
    expect(await page.textContent("#answer")).toBe("before after");
  });

  test("the documented backend stores each token once if the first response to each request is lost", async () => {
    const { publish } = await import(`data:text/javascript;base64,${btoa(PUBLISHER)}`);
    const url = `${node.pico}/answers/retried`;
    let requestCount = 0;
    await using proxy = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      async fetch(request) {
        const response = await fetch(url, { method: request.method, headers: request.headers, body: await request.bytes() });
        requestCount += 1;
        return requestCount % 2 === 1 ? new Response(null, { status: 502 }) : response;
      },
    });
    await publish(proxy.url.href, ["one ", "two"]);
    expect(await (await fetch(`${url}?format=raw`)).text()).toBe("one two");
  });

  test.concurrent.each([
    ["pico", "seq=0", {}],
    ["pico", "seq=0", { "pico-partitions": "2" }],
    ["durableStreams", "offset=-1", {}],
  ] as const)("%s with %s and %j: the browser misses nothing of a chat that is created again", async (listener, position, headers) => {
    const name = `/replaced/${listener}/${Object.keys(headers).length}`;
    async function createChat(...messages: string[]): Promise<void> {
      await fetch(node.pico + name, { method: "PUT", headers: { "content-type": "text/plain", ...headers } });
      for (const body of messages) await fetch(node.pico + name, { method: "POST", body, headers: { "pico-key": "ann" } });
    }
    await createChat("a", "b");
    const { page } = await openPage("/");
    // A browser that reconnected before the new chat exists would get 404, and stop.
    const replaced = Promise.withResolvers<void>();
    let requestCount = 0;
    await page.route(/live=sse/, async (route) => {
      if (++requestCount > 1) await replaced.promise;
      await route.continue();
    });
    await page.evaluate(`
      var text = "";
      var source = new EventSource(${JSON.stringify(`${node[listener]}${name}?${position}&live=sse`)});
      source.addEventListener("data", ({ data }) => (text += ${listener === "pico" ? `JSON.parse(data).map(({ body }) => body).join("")` : "data"}));`);
    await page.waitForFunction("text === 'ab'");
    await fetch(node.pico + name, { method: "DELETE" });
    await createChat("1", "2", "3");
    replaced.resolve();
    await page.waitForFunction("text.endsWith('3') || source.readyState === EventSource.CLOSED");
    expect(await page.evaluate("text")).toBe("ab123");
    await page.close();
  });

  // Each case mostly waits for the browser's delay before it reconnects.
  test.concurrent.each([
    ["pico", "seq=0"],
    ["pico", "seq=now"],
    ["durableStreams", "offset=-1"],
    ["durableStreams", "offset=now"],
  ] as const)("%s with %s: the browser resumes by itself and stops at the end of the stream", async (listener, position) => {
    const name = `/${listener}/${position}`;
    const append = (body: string, headers = {}) => fetch(node.pico + name, { method: "POST", body: Buffer.from(body, "latin1"), headers });
    await fetch(node.pico + name, { method: "PUT", headers: { "content-type": "text/plain" } });
    const { page, statuses } = await openPage("/");
    await page.evaluate(`
      var received = [], controls = 0, errors = 0;
      var source = new EventSource(${JSON.stringify(`${node[listener]}${name}?${position}&live=sse`)});
      source.addEventListener("data", ({ data }) => received.push(${listener === "pico" ? `JSON.parse(data).map(({ body }) => body).join("")` : "data"}));
      source.addEventListener("control", () => controls++);
      source.addEventListener("error", () => errors++);`);
    await page.waitForFunction("controls > 0");
    const [before, after] = listener === "pico" ? ["caf", "\xC3\xA9"] : ["caf\xC3", "\xA9"];
    await append(before);
    await page.waitForFunction("received.length > 0 && errors > 0");
    await append(after, { "pico-closed": "true" });
    await page.waitForFunction("source.readyState === EventSource.CLOSED");
    expect(await page.evaluate("received.join('')")).toBe("café");
    await eventually("the last reconnect gets 204", async () => statuses.at(-1) === 204);
  });
});
