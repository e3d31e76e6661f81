/** Over TLS a browser uses HTTP/2, which lifts its limit of six connections to one origin. */
import { expect, test } from "bun:test";
import { createHash } from "node:crypto";
import { pairOf, TestAuthority } from "../../support/certificates.ts";
import { launchChromium } from "../../support/chromium.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { describeInBrowser } from "./describe-in-browser.ts";

const TAB_COUNT = 8;

describeInBrowser("TLS", () => {
  test("eight tabs each hold an EventSource on one origin, and a ninth request completes", async () => {
    using authority = new TestAuthority();
    const issued = authority.issue();
    const certificate = { cert: { path: issued.certPath, origin: "--tls-cert" }, key: { path: issued.keyPath, origin: "--tls-key" } };
    // No event stream ends during the test, which would free a connection.
    await using node = await MemoryNode.start({ tls: { certificate, ca: null }, sseSeconds: 3600 });
    await fetch(`${node.pico}/chat`, { method: "PUT", headers: { "content-type": "text/plain" }, tls: { ca: authority.root } });

    const publicKey = pairOf(issued).leaf.publicKey.export({ type: "spki", format: "der" });
    const pin = createHash("sha256").update(publicKey).digest("base64");
    await using browser = await launchChromium([`--ignore-certificate-errors-spki-list=${pin}`]);
    if (browser === null) throw new Error("Chromium is not installed");
    // The tabs of one context share their connections. The admin listener serves a page and the streams on one origin.
    const context = await browser.newContext();
    const tabs = await Promise.all(Array.from({ length: TAB_COUNT }, () => context.newPage()));
    for (const tab of tabs) {
      await tab.goto(`${node.admin}/health`);
      await tab.evaluate(`new Promise((resolve, reject) => {
        const source = new EventSource("/pico/chat?live=sse&seq=0");
        source.addEventListener("data", (event) => { globalThis.received = event.data; });
        source.onopen = () => resolve();
        source.onerror = () => reject(new Error("the event stream failed"));
      })`);
    }

    const append = `fetch("/pico/chat", { method: "POST", body: "hello" }).then((response) => response.status)`;
    expect(await tabs[0]?.evaluate<number>(append)).toBe(200);
    for (const tab of tabs) {
      await eventually("the tab has the record", async () => String(await tab.evaluate("globalThis.received")).includes("hello"));
      expect(await tab.evaluate<string>(`performance.getEntriesByType("navigation")[0].nextHopProtocol`)).toBe("h2");
    }
  });
});
