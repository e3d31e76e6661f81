/**
 * How long a search of a whole topic takes, and what it does to the latency of appends.
 *
 *   bun bench/search.ts [--records 1000000] [--rounds 4] [--source] [--baseline CHECKOUT] [--cpu-only]
 *
 * All nodes start on copies of the same files, so they read the records from the same data objects. The CPU time is that of rounds without
 * appends, in which the nodes take turns, after one that warms them up. `--cpu-only` leaves out the latencies.
 */
import { cp } from "node:fs/promises";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient } from "../src/client/index.ts";
import { settle } from "./kafka/brokers.ts";
import { BASELINE_OPTIONS, baselineOf, baselineServer, describeBuilds, THIS_CHECKOUT } from "./lib/checkouts.ts";
import { describeMachine } from "./lib/machine.ts";
import { startCpuMeter } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { median, percentile, ratio } from "./lib/statistics.ts";
import { ourServer, type Subject } from "./lib/subjects.ts";

const RECORD_BYTES = 300;
const BATCH_RECORDS = 2500;
const PROBE_INTERVAL_MS = 4;
const QUIET_MS = 6000;
/** Each matches one record. */
const FILTERS = { key: "order-777", text: "Customer-777@", header: "trace=777", where: ".customer.id = 777" };

interface Node extends AsyncDisposable {
  readonly id: string;
  readonly server: ServerProcess;
  readonly pid: number;
  readonly directory: string;
  readonly url: string;
  readonly client: PicoClient;
}

const { values } = parseArgs({
  options: {
    records: { type: "string", default: "1000000" },
    rounds: { type: "string", default: "4" },
    source: { type: "boolean", default: false },
    "cpu-only": { type: "boolean", default: false },
    ...BASELINE_OPTIONS,
  },
});
const recordCount = Number(values.records);
const rounds = Number(values.rounds);
const withLatencies = !values["cpu-only"];
const baseline = baselineOf(values);
const ours = ourServer({ id: "pico", checkout: THIS_CHECKOUT, fromSource: values.source, flags: [] });
const subjects = baseline === null ? [ours] : [baselineServer(baseline), ours];

for (const line of describeMachine()) console.log(line);
console.log(describeBuilds(baseline, values));
await main();

async function main(): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const root = cleanup.adopt(makeTempDirectory(), removeDirectory);
  const written = join(root, "written");
  await writeFiles(subjects[0] ?? ours, written);
  const nodes: Node[] = [];
  for (const subject of subjects) {
    await cp(written, join(root, subject.id), { recursive: true });
    const node = cleanup.use(await start(subject, join(root, subject.id)));
    nodes.push(node);
    await node.client.stream("/probe").create();
    await settle(node);
    if (withLatencies) await appendP99During(node, Bun.sleep(QUIET_MS));
  }
  const rows = [["filter", "server", "s", "CPU s", "x first server"]];
  if (withLatencies) rows[0]?.push("append p99 ms", "quiet p99 ms", "x quiet");
  for (const [name, value] of Object.entries(FILTERS)) {
    const query = `${name}=${encodeURIComponent(value)}`;
    const results = await takeTurns(nodes, query);
    for (const { node, seconds, cpuSeconds } of results) {
      const figures = [median(seconds), median(cpuSeconds), ratio(cpuSeconds, results[0]?.cpuSeconds ?? [])];
      if (withLatencies) figures.push(...(await measureLatencies(node, query)));
      rows.push([name, node.id, ...figures.map((figure) => figure.toFixed(2))]);
    }
  }
  console.log(`\n${recordCount} records of ${RECORD_BYTES} B\n\n${renderTable(rows)}`);
}

async function start(subject: Subject, directory: string): Promise<Node> {
  const prepared = await subject.prepare(directory);
  const server = await ServerProcess.start(prepared, `${directory}.log`);
  const url = prepared.endpoints.pico ?? "";
  const client = new PicoClient({ url });
  return { id: subject.id, server, pid: server.pid, directory, url, client, [Symbol.asyncDispose]: () => server.kill() };
}

/** The node stops after writing, which uploads the rest. */
async function writeFiles(subject: Subject, directory: string): Promise<void> {
  await using node = await start(subject, directory);
  const topic = node.client.topic("/orders");
  await topic.create({ partitions: 6 });
  for (let from = 0; from < recordCount; from += BATCH_RECORDS) {
    await topic.append(Array.from({ length: Math.min(BATCH_RECORDS, recordCount - from) }, (_, at) => order(from + at)));
  }
  await node.server.stop();
}

function order(id: number) {
  const customer = { id, email: `customer-${id}@example.com`, city: "Lyon" };
  const fields = { id: crypto.randomUUID(), customer, items: [{ sku: `A${id % 97}`, count: 2 }], total: id % 1000, note: "" };
  const body = JSON.stringify({ ...fields, note: "".padEnd(RECORD_BYTES - JSON.stringify(fields).length, "leave at the door ") });
  return { key: `order-${id}`, headers: [{ name: "trace", value: String(id) }], body };
}

/** Returns the time of each search on each node, and the node's CPU time. */
async function takeTurns(nodes: readonly Node[], query: string) {
  const results = nodes.map((node) => ({ node, seconds: [] as number[], cpuSeconds: [] as number[] }));
  for (const node of nodes) await search(node, query, 1);
  for (let round = 0; round < rounds; round++) {
    for (const { node, seconds, cpuSeconds } of results) {
      const readCpuSeconds = startCpuMeter(node.pid);
      const startMs = performance.now();
      await search(node, query, 1);
      seconds.push((performance.now() - startMs) / 1000);
      cpuSeconds.push(readCpuSeconds());
    }
  }
  return results;
}

async function measureLatencies(node: Node, query: string): Promise<number[]> {
  const quietMs = await appendP99During(node, Bun.sleep(QUIET_MS));
  const busyMs = await appendP99During(node, search(node, query, rounds));
  return [busyMs, quietMs, busyMs / quietMs];
}

async function search({ url }: Node, query: string, roundCount: number): Promise<void> {
  for (let round = 0; round < roundCount; round++) {
    let page = { next: "" as string | null, searched: 0, records: [] };
    let matchCount = 0;
    while (page.next !== null) {
      const response = await fetch(`${url}/_sys/search/orders?${query}&cursor=${page.next}`);
      if (!response.ok) throw new Error(await response.text());
      page = (await response.json()) as typeof page;
      matchCount += page.records.length;
    }
    if (matchCount !== 1 || page.searched !== recordCount) throw new Error(`${query} matched ${matchCount} of ${page.searched} records`);
  }
}

/** An append does not wait for earlier ones, so a stall counts for as long as it lasts. */
async function appendP99During({ client }: Node, work: Promise<void>): Promise<number> {
  const probe = async (): Promise<number> => {
    const startMs = performance.now();
    await client.stream("/probe").append("x");
    return performance.now() - startMs;
  };
  const latencies: Promise<number>[] = [];
  const timer = setInterval(() => latencies.push(probe()), PROBE_INTERVAL_MS);
  await work.finally(() => clearInterval(timer));
  return percentile(await Promise.all(latencies), 0.99);
}
