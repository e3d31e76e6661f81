/** The example with tokens in docs/start/ai-responses.md, in a real browser. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { readShipped } from "../../deploy/deploy-files.ts";
import { AUTH, issue, ok, READ_WRITE } from "../../services/auth/secure-cluster.ts";
import { launchChromium } from "../../support/chromium.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { describeInBrowser } from "./describe-in-browser.ts";

const TUTORIAL = readFileSync(join(import.meta.dir, "../../../docs/start/ai-responses.md"), "utf8");
const SIGNED_FOLLOW = /^### With tokens$.*?^```js\n(.*?)^```$/ms.exec(TUTORIAL)?.[1] ?? "";

describeInBrowser("the documented page with tokens", () => {
  test("shows each record once while its signed tokens expire and requests for them fail", async () => {
    await using node = await MemoryNode.start({ auth: AUTH });
    const backend = await issue(node, { ...READ_WRITE, streams: [{ prefix: "/answers/" }] });
    const { signForPage } = await import(
      `data:text/javascript;base64,${btoa(readShipped("examples/event-source/sign.mjs").replace("600", "2"))}`
    );
    const html = readShipped("examples/event-source/index.html")
      .replace("http://127.0.0.1:4437", node.pico)
      .replace(/ {2}function follow.*\n.*\n/, () => SIGNED_FOLLOW);
    let signedCount = 0;
    await using site = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      async fetch({ url }) {
        if (!url.endsWith("/answer-token")) return new Response(html, { headers: { "content-type": "text/html" } });
        signedCount += 1;
        return new Response(await signForPage(node.pico, backend, "/answers/42"));
      },
    });
    await using browser = await launchChromium();
    if (browser === null) throw new Error("Chromium is not installed");
    await ok(backend, `${node.pico}/answers/42`, { method: "PUT", body: "one " });
    const page = await browser.newPage();
    page.setDefaultTimeout(60_000);
    await page.route("**/answer-token", (route) => route.abort(), { times: 1 });
    await page.goto(`${site.url.href}?id=42`);
    await page.waitForSelector("#status:text('streaming')");
    const before = signedCount;
    await eventually("the page asks for a new token", async () => signedCount > before);
    await ok(backend, `${node.pico}/answers/42`, { method: "POST", body: "two", headers: { "pico-closed": "true" } });
    await page.waitForSelector("#status:text('done')");
    expect(await page.textContent("#answer")).toBe("one two");
  });
});
