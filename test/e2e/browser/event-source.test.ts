/** A real `EventSource` against a node that ends each event stream after a second, and the examples of docs/start/ai-responses.md. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Browser } from "playwright-core";
import { launchChromium } from "../../support/chromium.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { eventually } from "../cluster/eventually.ts";
import { describeInBrowser } from "./describe-in-browser.ts";

const DOCUMENT = readFileSync(join(import.meta.dir, "../../../docs/start/ai-responses.md"), "utf8");

function example(language: string) {
  return DOCUMENT.split(`\`\`\`${language}\n`)[1]?.split("```")[0] ?? "";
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
    const html = example("html").replace("http://127.0.0.1:4437", node.pico);
    site = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      fetch: ({ url }) => new Response(url.endsWith("/example") ? html : "", { headers: { "content-type": "text/html" } }),
    });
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
    const { publish } = await import(`data:text/javascript;base64,${btoa(example("js"))}`);
    const { page, statuses } = await openPage("/example");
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
    const { publish } = await import(`data:text/javascript;base64,${btoa(example("js"))}`);
    const url = `${node.pico}/answers/42`;
    await fetch(url, { method: "DELETE" });
    const { page, statuses } = await openPage("/example");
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
