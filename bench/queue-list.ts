/**
 * Measures the dashboard's list of queues in Chromium, on a node with many queues and little memory: in its default order, sorted, and
 * searched for a job's id. Each page is opened right after a restart, when no queue is in memory, and then once more.
 *
 *   bun bench/queue-list.ts [--queues 5000] [--memory-limit 256MiB] [--source] [--only TEXT]
 *
 * Every queue has a waiting job. Every tenth also has up to 20 dead letters, and every fifth keeps a finished job. The time runs from the
 * change of the address, in a tab that has the dashboard open, until the page is complete.
 * The requests are those of that time, including the status bar's, of which there is one every two seconds.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import type { Page } from "playwright-core";
import { mapConcurrently } from "../src/lib/async/map-concurrently.ts";
import { MIB } from "../src/lib/units.ts";
import { launchChromium } from "../test/support/chromium.ts";
import { describeMachine } from "./lib/machine.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { ourServer } from "./lib/subjects.ts";

const TEAM_QUEUES = 100;
const DEAD_LETTERS_MAX = 20;
const CONCURRENT_FILLS = 32;
const PAGE_MS_MAX = 300_000;
const POLL_MS = 20;

interface Visit {
  readonly what: string;
  readonly hash: string;
  /** A pattern for the text that shows that the page has finished loading. */
  readonly shows: string;
  /** The dead letters that the first row must have. */
  readonly firstDead?: number;
}

const VISITS: readonly Visit[] = [
  {
    what: "all queues by name",
    hash: "#/queues",
    shows: "Queues: 100 on this page",
  },
  {
    what: "all queues by dead letters",
    hash: "#/queues?sort=-dead",
    shows: "Sorted across all",
    firstDead: DEAD_LETTERS_MAX,
  },
  {
    what: "by the oldest job, until the sort ends or pauses",
    hash: "#/queues?sort=-oldest",
    shows: "The figures are from",
  },
  {
    what: "an id in 100 named queues",
    hash: "#/queues?search=team-1%2F&id=order-199",
    shows: "Jobs with the id order-199",
  },
  {
    what: "an unknown id, until the search ends or pauses",
    hash: "#/queues?id=unknown",
    shows: "No job found with the id|Not found so far",
  },
];

const { values } = parseArgs({
  options: {
    queues: { type: "string", default: "5000" },
    "memory-limit": { type: "string", default: "256MiB" },
    source: { type: "boolean", default: false },
    only: { type: "string", default: "" },
  },
});
const program = { id: "pico", checkout: join(import.meta.dir, ".."), fromSource: values.source } as const;
const subject = ourServer({ ...program, flags: ["--memory-limit", values["memory-limit"]] });
for (const line of describeMachine()) console.log(line);
console.log(subject.description);

const directory = makeTempDirectory();
try {
  await fill();
  await measure();
} finally {
  removeDirectory(directory);
}

/** This node has no memory limit, which would only make the queues take turns. */
async function fill(): Promise<void> {
  const prepared = await ourServer({ ...program, flags: [] }).prepare(join(directory, "data"));
  const server = await ServerProcess.start(prepared, join(directory, "log"));
  try {
    const numbers = Array.from({ length: Number(values.queues) }, (_, number) => number);
    await mapConcurrently(numbers, CONCURRENT_FILLS, (number) => fillQueue(`${prepared.endpoints.pico}`, number));
  } finally {
    await server.stop();
  }
}

async function measure(): Promise<void> {
  const prepared = await subject.prepare(join(directory, "data"));
  const admin = new URL(prepared.probe.url).origin;
  const browser = await launchChromium();
  if (browser === null) throw new Error("Chromium is not installed");
  let server: ServerProcess | null = null;
  try {
    const rows = [["page", "when", "requests", "of those, for queues", "ms", "node's CPU ms", "queues in memory", "resident MiB"]];
    for (const visit of VISITS.filter(({ what }) => what.includes(values.only))) {
      await server?.stop();
      server = await ServerProcess.start(prepared, join(directory, "log"));
      for (const when of ["after a restart", "again"]) {
        const page = await browser.newPage();
        page.setDefaultTimeout(PAGE_MS_MAX);
        await page.goto(`${admin}/#/subscriptions`);
        await page.getByText("No subscriptions yet").waitFor();
        const urls: string[] = [];
        page.on("request", (request) => void urls.push(request.url()));
        const cpuSeconds = server.cpuSeconds();
        const startedMs = performance.now();
        await page.evaluate(`location.hash = ${JSON.stringify(visit.hash)}`);
        await untilShown(page, visit.shows);
        const listCount = urls.filter((url) => url.includes("/_sys/queues")).length;
        const figures = [urls.length, listCount, performance.now() - startedMs, (server.cpuSeconds() - cpuSeconds) * 1000];
        await checkRows(page, visit);
        const { queues } = await send("GET", `${admin}/admin/memory`);
        rows.push([visit.what, when, ...[...figures, queues.count, server.residentBytes() / MIB].map((value) => value.toFixed(0))]);
        await page.close();
      }
    }
    console.log(`\n${values.queues} queues\n\n${renderTable(rows)}`);
  } finally {
    await browser.close();
    await server?.kill();
  }
}

/** It polls in the page, because a locator's retries come up to half a second apart. */
async function untilShown(page: Page, pattern: string): Promise<void> {
  await page.evaluate(`new Promise((resolve, reject) => {
    setInterval(() => new RegExp(${JSON.stringify(pattern)}).test(document.body.textContent) && resolve(), ${POLL_MS});
    setTimeout(() => reject(new Error("the page is still not complete: " + document.body.innerText.slice(-300))), ${PAGE_MS_MAX});
  })`);
}

async function checkRows(page: Page, { firstDead }: Visit): Promise<void> {
  const [problem] = await page.locator("[data-cell=pending]").allTextContents();
  if (problem !== undefined) throw new Error(`a row has no counts: ${problem}`);
  if (firstDead === undefined) return;
  const most = await page.locator("[data-cell=dead]").first().textContent();
  if (most !== String(firstDead)) throw new Error(`the first queue has ${most} dead letters`);
}

async function fillQueue(pico: string, number: number): Promise<void> {
  const name = `team-${Math.floor(number / TEAM_QUEUES)}/queue-${number}`;
  const url = `${pico}/_sys/queues/${encodeURIComponent(name)}`;
  const keepsFinished = number % 5 === 1;
  await send("PUT", url, keepsFinished ? { finishedJobs: `/${name}/finished` } : {});
  const deadCount = number % 10 === 0 ? 1 + ((number / 10) % DEAD_LETTERS_MAX) : 0;
  const endedCount = keepsFinished ? 1 : deadCount;
  if (endedCount > 0) {
    for (let at = 0; at < endedCount; at++) await send("POST", `${url}/messages`, { id: `ended-${at}`, body: "job" });
    const { messages } = await send("POST", `${url}/receive`, { max: endedCount });
    const receipts: string[] = messages.map(({ receipt }: { receipt: string }) => receipt);
    await send("POST", `${url}/settle`, keepsFinished ? { ack: receipts } : { reject: receipts.map((receipt) => ({ receipt })) });
  }
  await send("POST", `${url}/messages`, { id: `order-${number}`, body: "job" });
}

async function send(method: string, url: string, body?: object) {
  const response = await fetch(url, { method, headers: { "content-type": "application/json" }, body: body && JSON.stringify(body) });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${url} returned ${response.status}: ${text}`);
  return JSON.parse(text);
}
