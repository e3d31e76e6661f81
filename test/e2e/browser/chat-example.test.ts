/** examples/chat, in a real browser. */
import { expect, test } from "bun:test";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Route } from "playwright-core";
import { readShipped } from "../../deploy/deploy-files.ts";
import { AUTH, issue, READ_WRITE } from "../../services/auth/secure-cluster.ts";
import { launchChromium } from "../../support/chromium.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { describeInBrowser } from "./describe-in-browser.ts";

describeInBrowser("the documented chat page", () => {
  test("shows who wrote each message, once and in order, while one user sends faster than allowed, and keeps text that was not sent", async () => {
    await using stack = new AsyncDisposableStack();
    const node = stack.use(await MemoryNode.start({ auth: AUTH }));
    const cwd = stack.adopt(mkdtempSync(join(tmpdir(), "pico-chat-")), (path) => rmSync(path, { recursive: true }));
    writeFileSync(join(cwd, "server.js"), readShipped("examples/chat/server.js"));
    writeFileSync(join(cwd, "index.html"), readShipped("examples/chat/index.html"));
    const env = { PORT: "0", PICO_URL: node.pico, CHAT: await issue(node, { ...READ_WRITE, streams: [{ prefix: "/chat/" }] }) };
    const site = stack.use(Bun.spawn([process.execPath, "server.js"], { cwd, env, stdout: "pipe" }));
    const url = new TextDecoder().decode((await site.stdout.getReader().read()).value).trim();
    const browser = stack.use(await launchChromium());
    if (browser === null) throw new Error("Chromium is not installed");
    const enter = async (user: string) => {
      const page = await browser.newPage();
      page.setDefaultTimeout(60_000);
      await page.goto(`${url}?user=${user}`);
      await page.waitForFunction("form.onsubmit !== null");
      return page;
    };
    const [first, second] = [await enter("a"), await enter("b")];
    await first.evaluate("for (let n = 0; n < 12; n++) { text.value = String(n); form.requestSubmit(); }");
    await second.getByText("a: 11").waitFor();
    await second.getByLabel("Message").fill("<b>a: hello</b>");
    await second.getByRole("button").click();
    const expected = [...Array.from({ length: 12 }, (_, n) => `a: ${n}`), "b: <b>a: hello</b>"];
    for (const page of [first, second]) {
      await page.getByText("hello").waitFor();
      expect(await page.getByRole("listitem").allTextContents()).toEqual(expected);
    }

    const failures = [
      (route: Route) => route.abort(),
      (route: Route) => route.fulfill({ status: 403, headers: { "access-control-allow-origin": "*" }, json: { message: "denied" } }),
    ];
    for (const fail of failures) {
      await second.route(`${node.pico}/chat/lobby`, fail, { times: 1 });
      const dismissed = second.waitForEvent("dialog").then((dialog) => dialog.dismiss());
      await second.getByLabel("Message").fill("kept");
      await Promise.all([second.getByRole("button").click(), dismissed]);
      expect(await second.getByLabel("Message").inputValue()).toBe("kept");
    }
    await second.getByRole("button").click();
    await first.getByText("b: kept").waitFor();
  });
});
