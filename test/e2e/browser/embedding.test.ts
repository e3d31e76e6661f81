/** Images and download links in a page of another origin. Neither sends an `Origin` header or a token of its own. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import type { Browser, Page } from "playwright-core";
import { PicoClient } from "../../../src/client/index.ts";
import { AUTH, ROOT } from "../../services/auth/secure-cluster.ts";
import { launchChromium } from "../../support/chromium.ts";
import { serveNode } from "../../support/command.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { describeOnMinio } from "../../support/minio.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

const IMAGE = '<svg xmlns="http://www.w3.org/2000/svg" width="7" height="7"/>';
const TYPE = "image/svg+xml";
const FILE_NAME = "Café; 100% (1).svg";
/** An origin that no node allows by default. The test serves its page, so the name is never resolved. */
const FOREIGN = "http://shop.test";

describeInBrowser("a page of another origin", () => {
  let browser: Browser;
  let site: Bun.Server<undefined>;

  beforeAll(async () => {
    const launched = await launchChromium(["--host-resolver-rules=MAP shop.test 127.0.0.1"]);
    if (launched === null) throw new Error("Chromium is not installed");
    browser = launched;
    site = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      fetch: () => new Response("<a>save</a>", { headers: { "content-type": "text/html" } }),
    });
  }, TEST_MS_MAX);

  afterAll(async () => {
    await browser.close();
    await site.stop(true);
  });

  async function open(origin: string): Promise<Page> {
    const page = await browser.newPage();
    page.setDefaultTimeout(60_000);
    await page.goto(`${origin}:${site.port}`);
    return page;
  }

  /** Returns 0 if the image does not load. */
  function widthOf(page: Page, url: string): Promise<number> {
    return page.evaluate(`new Promise((resolve) => {
      const image = Object.assign(new Image(), { src: ${JSON.stringify(url)} });
      image.onload = image.onerror = () => resolve(image.naturalWidth);
    })`);
  }

  async function expectUsable(page: Page, url: string): Promise<void> {
    expect(await widthOf(page, url)).toBe(7);
    await page.evaluate(`Object.assign(document.querySelector("a"), { href: ${JSON.stringify(url)}, download: "" })`);
    const [download] = await Promise.all([page.waitForEvent("download"), page.click("a")]);
    expect([download.suggestedFilename(), await Bun.file(await download.path()).text()]).toEqual([FILE_NAME, IMAGE]);
  }

  /** Stores the image as a record and as a payload, and returns the payload's URL. */
  async function store(client: PicoClient): Promise<string> {
    const stream = client.stream("/images");
    await stream.create({ contentType: TYPE, body: IMAGE });
    await stream.appendPayload(new File([IMAGE], FILE_NAME, { type: TYPE }));
    const payload = (await stream.read()).records[1]?.payload;
    if (!payload) throw new Error("the record has no payload");
    return (await client.signedPayloadUrl(payload)).url;
  }

  function testOnStore(flags: () => readonly string[]): void {
    test(
      "with auth, a signed URL works in any page",
      async () => {
        await using folder = await makeTemporaryFolder();
        const tokenFile = join(folder.path, "token");
        await Bun.write(tokenFile, ROOT);
        const node = await serveNode(join(folder.path, "data"), [
          ...flags(),
          "--auth",
          "required",
          "--auth-bootstrap-token-file",
          tokenFile,
        ]);
        await using _ = { [Symbol.asyncDispose]: async () => void (await node.kill()) };
        const url = await store(new PicoClient({ url: node.picoUrl, token: ROOT }));
        const page = await open(FOREIGN);
        await expectUsable(page, url);
        expect(await widthOf(page, url.replace(/&access_token=.*/, ""))).toBe(0);
      },
      TEST_MS_MAX,
    );

    test(
      "without auth, a URL works only in an allowed page",
      async () => {
        await using folder = await makeTemporaryFolder();
        const node = await serveNode(join(folder.path, "data"), flags());
        await using _ = { [Symbol.asyncDispose]: async () => void (await node.kill()) };
        const url = await store(new PicoClient({ url: node.picoUrl }));
        await expectUsable(await open("http://localhost"), url);
        const foreign = await open(FOREIGN);
        expect([await widthOf(foreign, url), await widthOf(foreign, `${url}&access_token=a.b.c`)]).toEqual([0, 0]);
      },
      TEST_MS_MAX,
    );
  }

  describe("on a directory", () => testOnStore(() => []));

  describeOnMinio("on a bucket", (minio) => {
    let count = 0;
    testOnStore(() => ["--storage", minio().uri(`/embedding-${count++}`)]);
  });

  test(
    "a signed read of a record is an image too",
    async () => {
      await using node = await MemoryNode.start({ auth: AUTH });
      const client = new PicoClient({ url: node.pico, token: ROOT });
      await client.stream("/logo").create({ contentType: TYPE, body: IMAGE });
      const { token } = await client.sign({ streams: ["/logo"] });
      const page = await open(FOREIGN);
      expect(await widthOf(page, `${node.pico}/logo?format=raw&access_token=${token}`)).toBe(7);
      expect(await widthOf(page, `${node.durableStreams}/logo?access_token=${token}`)).toBe(7);
    },
    TEST_MS_MAX,
  );
});
