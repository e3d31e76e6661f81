/** What a browser loads: the script of a page that reads a stream, and the dashboard's lists. */
import { launchLightChromium } from "../../../test/support/chromium.ts";
import { forEachParallel } from "../../lib/stream-client.ts";
import type { Cost, Row } from "../row.ts";
import type { Trial } from "../trial.ts";
import { createStreams } from "./stream-commands.ts";

const NAME_COUNT = 1000;

export const PAGE_ROWS: readonly Row[] = [
  {
    name: "browser: the script of a page that reads",
    unit: "page",
    size: null,
    measure: "bytes",
    needs: "openStream",
    floor: { name: "@durable-streams/client", size: null, run: (trial) => measureScript(trial, "page_with_durable_streams.mjs", "ds") },
    run: (trial) => measureScript(trial, "page_with_pico.mjs", "pico"),
  },
  {
    name: "dashboard: the list of queues",
    unit: "page",
    size: NAME_COUNT,
    needsNewNode: true,
    measure: "requests",
    floor: {
      name: "the list of streams",
      size: NAME_COUNT,
      needsNewNode: true,
      async run(trial) {
        await createStreams(trial);
        return measureList(trial, `#/streams?prefix=/${trial.name}/`);
      },
    },
    async run(trial) {
      await forEachParallel(trial.size, async (at) => {
        const queue = trial.client.queue(`${trial.name}-${at}`);
        await queue.create();
        await queue.send(trial.events[at]);
      });
      return measureList(trial, "#/queues");
    },
  },
];

/** Bundles and minifies the page's script, and runs the bundle to see that it reads the stream. */
async function measureScript(trial: Trial, entry: string, listener: "pico" | "ds"): Promise<Cost> {
  const { project, node, name } = trial;
  await project.buildClient();
  await project.run([process.execPath, "build", entry, "--target=browser", "--minify", `--outfile=${name}.mjs`]);
  await trial.fillStream();
  const location = JSON.stringify({ hash: `#${node.url(listener)}/${name}` });
  await project.run([process.execPath, "--eval", `globalThis.location = ${location}; await import("./${name}.mjs");`]);
  await trial.checkOutput();
  return { units: 1, clientSeconds: 0, serverSeconds: 0, requests: 0, scriptBytes: Bun.file(project.path(`${name}.mjs`)).size };
}

/** Counts the calls of the API from the opening of the dashboard until every row of the list is complete. */
async function measureList(trial: Trial, route: string): Promise<Cost> {
  await using browser = await launchLightChromium();
  if (browser === null) throw new Error("Chromium is not installed; install it, or set PICO_TEST_CHROMIUM");
  const page = await browser.newPage();
  let requests = 0;
  page.on("request", (request) => {
    if (request.resourceType() === "fetch") requests += 1;
  });
  return await trial.measure(async () => {
    await page.goto(`${trial.node.url("admin")}/${route}`);
    await page.locator("main tbody tr").first().waitFor();
    await page.locator("[data-cell=pending]").first().waitFor({ state: "detached" });
    return { units: 1, requests };
  });
}
