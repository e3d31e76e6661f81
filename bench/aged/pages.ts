/** Opens the dashboard's pages in Chromium, so that the requests are the ones that the pages really make. */
import type { Browser, Request } from "playwright-core";
import { groupName, QUEUE, SUBSCRIPTION, TOPIC } from "./fill.ts";
import type { AgedNode, Outcome } from "./node.ts";

/** A page has loaded once it has made no new request for this long. Its polls repeat earlier requests. */
const QUIET_MS = 700;
const LOAD_MS_MAX = 120_000;

const PAGES: Readonly<Record<string, string>> = {
  overview: "/",
  streams: "/streams",
  "streams, the folder of chats": "/streams?prefix=/chat/",
  "streams, a search without matches": "/streams?search=missing",
  "a stream": `/streams${TOPIC}`,
  "a stream's consumers": `/streams${TOPIC}?view=consumers`,
  "a stream's details": `/streams${TOPIC}?view=details`,
  queues: "/queues",
  "a queue": `/queues/${QUEUE}`,
  groups: "/groups",
  "a group": `/groups/${groupName(0)}`,
  subscriptions: "/subscriptions",
  "a subscription": `/subscriptions/${SUBSCRIPTION}`,
  tokens: "/tokens",
};

export function pagesOf(node: AgedNode, browser: Browser, isVerbose: boolean): [what: string, work: () => Promise<Outcome>][] {
  return Object.entries(PAGES).map(([name, route]) => [`page: ${name}`, () => loadPage(browser, `${node.admin}/#${route}`, isVerbose)]);
}

/** The time runs from the page's first request for data to the end of its last. Scripts and styles are not counted. */
async function loadPage(browser: Browser, url: string, isVerbose: boolean): Promise<Outcome> {
  await using page = await browser.newPage();
  const seen = new Set<string>();
  const running = new Set<Request>();
  const finished: Request[] = [];
  let activeAtMs = performance.now();
  page.on("request", (request) => {
    if (request.resourceType() !== "fetch" || seen.has(keyOf(request))) return;
    seen.add(keyOf(request));
    running.add(request);
  });
  page.on("requestfinished", (request) => {
    if (!running.delete(request)) return;
    finished.push(request);
    activeAtMs = performance.now();
  });
  // A page cancels requests that it no longer needs, and may then make them again.
  page.on("requestfailed", (request) => {
    if (running.delete(request)) seen.delete(keyOf(request));
  });
  await page.goto(url);
  const giveUpAtMs = performance.now() + LOAD_MS_MAX;
  while (finished.length === 0 || running.size > 0 || performance.now() - activeAtMs < QUIET_MS) {
    if (performance.now() > giveUpAtMs) {
      console.log(`${url} is still loading after ${LOAD_MS_MAX / 1000} s`);
      break;
    }
    await Bun.sleep(50);
  }
  return await summarize([...finished], isVerbose);
}

/** The same for a request and the polls that repeat it. */
function keyOf(request: Request): string {
  return `${request.method()} ${request.url().replace(/[?&]since=\d+/, "")}`;
}

async function summarize(requests: readonly Request[], isVerbose: boolean): Promise<Outcome> {
  let bytes = 0;
  let firstMs = Number.POSITIVE_INFINITY;
  let lastMs = 0;
  for (const request of requests) {
    const { startTime, responseEnd } = request.timing();
    const { responseBodySize } = await request.sizes();
    bytes += responseBodySize;
    firstMs = Math.min(firstMs, startTime);
    lastMs = Math.max(lastMs, startTime + responseEnd);
    if (isVerbose) console.log(`  ${responseEnd.toFixed(0)} ms, ${responseBodySize} B: ${request.url()}`);
  }
  return { ms: lastMs - firstMs, bytes, requests: requests.length };
}
