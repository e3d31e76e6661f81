/** The programs of examples/upload, with a real node and a real browser. */
import { expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePort } from "../../../scripts/free-port.ts";
import { readShipped } from "../../deploy/deploy-files.ts";
import { ROOT } from "../../services/auth/secure-cluster.ts";
import { launchChromium } from "../../support/chromium.ts";
import { serveNode } from "../../support/command.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { describeInBrowser, TEST_MS_MAX } from "./describe-in-browser.ts";

describeInBrowser("the documented upload", () => {
  test(
    "keeps its progress through a reload and a kill of the node, and shows the result",
    async () => {
      await using folder = await makeTemporaryFolder();
      const pathOf = (name: string) => join(folder.path, name);
      writeFileSync(pathOf("token"), ROOT, { mode: 0o600 });
      writeFileSync(pathOf("index.html"), readShipped("examples/upload/index.html"));
      const flags = ["--auth", "required", "--auth-bootstrap-token-file", pathOf("token")];
      const address = `127.0.0.1:${await freePort()}`;
      let node = await serveNode(pathOf("data"), flags, address);
      await using _ = { [Symbol.asyncDispose]: async () => void (await node.stop()) };
      const client = join(import.meta.dir, "../../../src/client/index.ts");
      writeFileSync(
        pathOf("uploads.js"),
        readShipped("examples/upload/uploads.js").replace("http://127.0.0.1:4437", node.picoUrl).replace("picomq/client", client),
      );
      const run = (name: string, code: string) => {
        writeFileSync(pathOf(name), code);
        return Bun.spawn([process.execPath, name], { cwd: folder.path, env: { PICO_TOKEN: ROOT }, stdout: "pipe", stderr: "ignore" });
      };
      await using server = run(
        "server.js",
        `${readShipped("examples/upload/server.js").replace("3000", "0").replace("Bun.serve", "const site = $&")}console.log(site.url.href);`,
      );
      // The worker stops halfway, until the test lets it go on.
      await using _worker = run(
        "worker.js",
        readShipped("examples/upload/worker.js").replace("await Bun.sleep", 'while (index === 2 && !(await Bun.file("go").exists())) $&'),
      );
      await using browser = await launchChromium();
      if (browser === null) throw new Error("Chromium is not installed");
      const page = await browser.newPage();
      page.setDefaultTimeout(60_000);
      await page.goto(new TextDecoder().decode((await server.stdout.getReader().read()).value).trim());
      await page.setInputFiles("input", { name: "poem.txt", mimeType: "text/plain", buffer: Buffer.from("one\ntwo three\nfour\nfive") });
      await page.waitForSelector('progress[value="50"]');
      await page.reload();
      await page.waitForSelector('progress[value="50"]');
      expect(await page.textContent("output")).toBe("attempt 1");

      await node.kill();
      writeFileSync(pathOf("go"), "");
      node = await serveNode(pathOf("data"), flags, address);
      await page.getByText("5 words").waitFor();
      expect(await page.getAttribute("progress", "value")).toBe("100");
    },
    TEST_MS_MAX,
  );
});
