/**
 * Measures an aged node beside a new one: the start, a subscription's wakes after it, each list on each protocol, and each page of the
 * dashboard.
 *
 *   bun bench/aged/run.ts [--scale 1] [--keep DIR] [--only REGEX] [--checkout DIR] [--json FILE] [--verbose] [--source]
 *
 * At scale 1, the aged node has 100,000 quiet streams under one subscription, 20,000 abandoned groups and 50,000 dead letters. The new
 * node has ten of each. `--keep` stores both data directories in DIR and reuses them; each run works on a copy. `--only` selects lists and
 * pages by their names in the table, `--checkout` measures another clone, and `--verbose` prints each request of a page.
 *
 * Everything is measured once, in the order of the table, because the first request is the one that loads leftovers.
 */
import { cpSync, existsSync, mkdirSync, renameSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { CHROMIUM_PATH, launchChromium } from "../../test/support/chromium.ts";
import { describeMachine } from "../lib/machine.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory } from "../lib/server-process.ts";
import { claim, finish } from "../lib/wakes.ts";
import { fill, type Leftovers, leavePendingWake, MESSAGE, subscriptionUrl } from "./fill.ts";
import { listsOf } from "./lists.ts";
import { type AgedNode, type Cost, measure, measureStart, type Outcome, startNode, waitForRest } from "./node.ts";
import { pagesOf } from "./pages.ts";

const AGED: Leftovers = { streams: 100_000, groups: 20_000, deadLetters: 50_000 };
const NEW: Leftovers = { streams: 10, groups: 10, deadLetters: 10 };

type Row = Outcome & Partial<Cost> & { readonly what: string };

const { values } = parseArgs({
  options: {
    scale: { type: "string", default: "1" },
    keep: { type: "string" },
    only: { type: "string", default: "" },
    checkout: { type: "string", default: join(import.meta.dir, "../..") },
    json: { type: "string" },
    verbose: { type: "boolean", default: false },
    source: { type: "boolean", default: false },
  },
});
const scale = Number(values.scale);
if (!Number.isFinite(scale) || scale <= 0) {
  throw new Error(`invalid --scale ${JSON.stringify(values.scale)}: expected a positive number such as 0.1`);
}
const only = new RegExp(values.only, "i");
const program = { checkout: resolve(values.checkout), fromSource: values.source };
const scaled: Leftovers = {
  streams: Math.ceil(AGED.streams * scale),
  groups: Math.ceil(AGED.groups * scale),
  deadLetters: Math.ceil(AGED.deadLetters * scale),
};

const machine = describeMachine("fetch in Bun, and Chromium");
console.log(machine.join("\n"));
const browser = await launchChromium();
if (browser === null) console.log(`no Chromium at ${CHROMIUM_PATH}, so the dashboard is left out; install it, or set PICO_TEST_CHROMIUM`);
const directory = makeTempDirectory();
try {
  const fresh = await measureNode(await prepare(NEW));
  const aged = await measureNode(await prepare(scaled));
  report(fresh, aged);
  if (values.json !== undefined) writeFileSync(values.json, `${JSON.stringify({ machine, leftovers: scaled, fresh, aged }, null, 2)}\n`);
} finally {
  await browser?.close();
  removeDirectory(directory);
}

/** Returns the directory of a stopped node with these leftovers. An interrupted run leaves none that could be reused. */
async function prepare(leftovers: Leftovers): Promise<string> {
  const { streams, groups, deadLetters } = leftovers;
  const template = join(values.keep ?? directory, `${streams}-streams-${groups}-groups-${deadLetters}-dead`);
  if (existsSync(template)) return template;
  const partial = `${template}.partial`;
  removeDirectory(partial);
  mkdirSync(partial, { recursive: true });
  const startedMs = performance.now();
  const node = await startNode(program, partial);
  try {
    await fill(node, leftovers);
  } finally {
    await node.server.stop();
  }
  renameSync(partial, template);
  console.log(`filled ${template} in ${((performance.now() - startedMs) / 1000).toFixed(0)} s`);
  return template;
}

async function measureNode(template: string): Promise<Row[]> {
  const copy = join(directory, "node");
  removeDirectory(copy);
  cpSync(template, copy, { recursive: true });
  let node = await startNode(program, copy);
  try {
    const rows = await measureStartAndWakes(node, "a graceful stop");
    console.log(`${node.description}; ${(node.server.residentBytes() / 2 ** 20).toFixed(0)} MiB after the start of ${template}`);
    for (const [what, work] of [...listsOf(node), ...(browser === null ? [] : pagesOf(node, browser, values.verbose))]) {
      if (!only.test(what)) continue;
      if (values.verbose) console.log(what);
      rows.push(await measure(node, what, work));
    }
    await leavePendingWake(node, "/chat/0");
    await waitForRest(node);
    await node.server.kill();
    node = await startNode(program, copy);
    return [...rows, ...(await measureStartAndWakes(node, "kill -9"))];
  } finally {
    await node.server.kill();
  }
}

/** The wakes are timed as soon as the node is ready, so they compete with whatever its start has left to do. */
async function measureStartAndWakes(node: AgedNode, end: string): Promise<Row[]> {
  const pendingMs = await timeWake(node);
  const request = { method: "PUT", headers: { "content-type": "text/plain" }, body: MESSAGE };
  const created = await fetch(`${node.durableStreams}/chat/${crypto.randomUUID()}`, request);
  if (!created.ok) throw new Error(`creating a chat returned ${created.status}: ${await created.text()}`);
  const newMs = await timeWake(node);
  return [
    await measureStart(node, `start after ${end}`),
    { what: "then, the wake that was pending", ms: pendingMs },
    { what: "then, the wake for a new chat", ms: newMs },
  ];
}

async function timeWake(node: AgedNode): Promise<number> {
  const startedMs = performance.now();
  const wake = await claim(subscriptionUrl(node));
  const ms = performance.now() - startedMs;
  await finish(subscriptionUrl(node), wake);
  return ms;
}

function report(fresh: readonly Row[], aged: readonly Row[]): void {
  const fields = ["ms", "cpuMs", "requests", "bytes", "storeReads", "opened"] as const;
  const format = (value: number | undefined) => (value === undefined ? "-" : Math.round(value).toLocaleString("en"));
  const rows = aged.map((row, at) => [
    row.what,
    ...fields.map((field) => (row[field] === undefined ? "" : `${format(fresh[at]?.[field])} / ${format(row[field])}`)),
  ]);
  console.log(`\nnew / aged, with ${scaled.streams} streams, ${scaled.groups} groups and ${scaled.deadLetters} dead letters\n`);
  console.log(renderTable([["what", "ms", "server CPU ms", "requests", "bytes", "store reads", "streams opened"], ...rows]));
}
