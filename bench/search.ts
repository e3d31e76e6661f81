/**
 * How long a search of a whole topic takes, and what it does to the latency of appends.
 *
 *   bun bench/search.ts [--records 1000000] [--rounds 4] [--source] [--checkout DIRECTORY] [--cpu-only]
 *
 * The node is restarted after the records are written, so it reads them from its data objects. The CPU time is that of rounds without
 * appends, after one that warms the node up. `--checkout` measures another checkout, and `--cpu-only` leaves out the latencies.
 */
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient } from "../src/client/index.ts";
import { describeMachine } from "./lib/machine.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { percentile } from "./lib/statistics.ts";
import { ourServer } from "./lib/subjects.ts";

const RECORD_BYTES = 300;
const BATCH_RECORDS = 2500;
const PROBE_INTERVAL_MS = 4;
const QUIET_MS = 6000;
/** Each matches one record. */
const FILTERS = { key: "order-777", text: "Customer-777@", header: "trace=777", where: ".customer.id = 777" };

const { values } = parseArgs({
  options: {
    records: { type: "string", default: "1000000" },
    rounds: { type: "string", default: "4" },
    source: { type: "boolean", default: false },
    checkout: { type: "string", default: join(import.meta.dir, "..") },
    "cpu-only": { type: "boolean", default: false },
  },
});
const [recordCount, rounds] = [Number(values.records), Number(values.rounds)];
for (const line of describeMachine()) console.log(line);
const directory = makeTempDirectory();
const subject = ourServer({ id: "pico", checkout: resolve(values.checkout), fromSource: values.source, flags: [] });
const prepared = await subject.prepare(join(directory, "data"));
const client = new PicoClient({ url: prepared.endpoints.pico ?? "" });
let server = await ServerProcess.start(prepared, join(directory, "log"));
try {
  await client.topic("/orders").create({ partitions: 6 });
  for (let from = 0; from < recordCount; from += BATCH_RECORDS) {
    await client.topic("/orders").append(Array.from({ length: Math.min(BATCH_RECORDS, recordCount - from) }, (_, at) => order(from + at)));
  }
  await server.stop();
  server = await ServerProcess.start(prepared, join(directory, "log"));
  await client.stream("/probe").create();
  const withLatencies = !values["cpu-only"];
  if (withLatencies) await appendP99During(Bun.sleep(QUIET_MS));
  const rows = [["filter", "s", "CPU s", ...(withLatencies ? ["append p99 ms", "quiet p99 ms", "x quiet"] : [])]];
  for (const [name, value] of Object.entries(FILTERS)) {
    const query = `${name}=${encodeURIComponent(value)}`;
    const figures = [...(await measureSeconds(query)), ...(withLatencies ? await measureLatencies(query) : [])];
    rows.push([name, ...figures.map((figure) => figure.toFixed(2))]);
  }
  console.log(`\n${recordCount} records of ${RECORD_BYTES} B\n\n${renderTable(rows)}`);
} finally {
  await server.kill();
  removeDirectory(directory);
}

function order(id: number) {
  const customer = { id, email: `customer-${id}@example.com`, city: "Lyon" };
  const fields = { id: crypto.randomUUID(), customer, items: [{ sku: `A${id % 97}`, count: 2 }], total: id % 1000, note: "" };
  const body = JSON.stringify({ ...fields, note: "".padEnd(RECORD_BYTES - JSON.stringify(fields).length, "leave at the door ") });
  return { key: `order-${id}`, headers: [{ name: "trace", value: String(id) }], body };
}

/** Returns the time of one search, and the node's CPU time. */
async function measureSeconds(query: string): Promise<number[]> {
  await search(query, 1);
  const startMs = performance.now();
  const startCpu = server.cpuSeconds();
  await search(query, rounds);
  return [(performance.now() - startMs) / 1000 / rounds, (server.cpuSeconds() - startCpu) / rounds];
}

async function measureLatencies(query: string): Promise<number[]> {
  const quietMs = await appendP99During(Bun.sleep(QUIET_MS));
  const busyMs = await appendP99During(search(query, rounds));
  return [busyMs, quietMs, busyMs / quietMs];
}

async function search(query: string, roundCount: number): Promise<void> {
  for (let round = 0; round < roundCount; round++) {
    let page = { next: "" as string | null, searched: 0, records: [] };
    let matchCount = 0;
    while (page.next !== null) {
      const response = await fetch(`${prepared.endpoints.pico}/_sys/search/orders?${query}&cursor=${page.next}`);
      if (!response.ok) throw new Error(await response.text());
      page = (await response.json()) as typeof page;
      matchCount += page.records.length;
    }
    if (matchCount !== 1 || page.searched !== recordCount) throw new Error(`${query} matched ${matchCount} of ${page.searched} records`);
  }
}

/** An append does not wait for earlier ones, so a stall counts for as long as it lasts. */
async function appendP99During(work: Promise<void>): Promise<number> {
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
