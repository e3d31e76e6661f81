/**
 * Compares the CPU time that two executables take for the same searches.
 *
 *   bun bench/search-cpu.ts BEFORE AFTER [--records 200000] [--rounds 5] [--only TEXT]
 *
 * Both nodes run at once and take turns, so that a busy machine slows them alike. Each figure is the median of the rounds.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient } from "../src/client/index.ts";
import { describeMachine } from "./lib/machine.ts";
import { startCpuMeter } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { percentile } from "./lib/statistics.ts";
import { ourServer } from "./lib/subjects.ts";

const BATCH_BYTES = 500_000;
const START_MS = Date.UTC(2030, 0, 1);
/** Each stream has about the same number of bytes. */
const STREAMS = {
  orders: { note: "leave at the door ".repeat(4), share: 1 },
  greek: { note: "Αφήστε το στην πόρτα της οδού Ερμού, στους γείτονες. ".repeat(2), share: 0.75 },
  long: { note: "leave at the door ".repeat(220), share: 0.075 },
};
/** Each matches at most a few records, so that the response costs nothing. */
const SEARCHES: readonly (readonly [keyof typeof STREAMS, string, string])[] = [
  ["orders", "key", "order-777"],
  ["orders", "header", "trace=777"],
  ["orders", "text", "Customer-777@"],
  ["orders", "text", "risk"],
  ["orders", "text", "Zürich"],
  ["greek", "text", "Θεσσαλονίκης"],
  ["orders", "where", ".customer.id = 777"],
  ["orders", "where", ".total > 1000.5"],
  ["orders", "where", ".at < 2030-01-01T00:00:05Z"],
  ["orders", "where", ".customer.email = customer-777@example.com"],
  ["orders", "where", ".items.sku = B7"],
  ["orders", "where", ".note ~ urgent"],
  ["greek", "where", ".note ~ Θεσσαλονίκης"],
  ["long", "where", ".customer.id = 777"],
];

const { values, positionals } = parseArgs({
  options: {
    records: { type: "string", default: "200000" },
    rounds: { type: "string", default: "5" },
    only: { type: "string", default: "" },
  },
  allowPositionals: true,
});
if (positionals.length !== 2) throw new Error("give two executables");
for (const line of describeMachine()) console.log(line);
const directory = makeTempDirectory();
const nodes: { readonly url: string; readonly server: ServerProcess }[] = [];
try {
  for (const [at, executable] of positionals.entries()) {
    const subject = ourServer({ id: "pico", checkout: join(import.meta.dir, ".."), fromSource: true, flags: [] });
    const prepared = await subject.prepare(join(directory, `data-${at}`));
    const command = [executable, ...prepared.command.slice(prepared.command.indexOf("serve"))];
    const start = () => ServerProcess.start({ ...prepared, command }, join(directory, `log-${at}`));
    const url = prepared.endpoints.pico ?? "";
    // The restart leaves no upload to run during a search.
    const writer = await start();
    await fill(url).finally(() => writer.stop());
    nodes.push({ url, server: await start() });
  }
  const rows = [["stream", "filter", "before, CPU s", "after, CPU s", "ratio"]];
  for (const [stream, name, value] of SEARCHES.filter((words) => words.join(" ").includes(values.only))) {
    const samples = nodes.map((): number[] => []);
    for (let round = 0; round <= Number(values.rounds); round++) {
      for (const [at, { url, server }] of nodes.entries()) {
        const cpuSeconds = startCpuMeter(server.pid);
        await search(`${url}/_sys/search/${stream}?${name}=${encodeURIComponent(value)}`);
        if (round > 0) samples[at]?.push(cpuSeconds());
      }
    }
    const [before = 0, after = 0] = samples.map((seconds) => percentile(seconds, 0.5));
    rows.push([stream, `${name}: ${value}`, ...[before, after, after / before].map((figure) => figure.toFixed(3))]);
  }
  console.log(`\n${renderTable(rows)}`);
} finally {
  for (const { server } of nodes) await server.kill();
  removeDirectory(directory);
}

async function fill(url: string): Promise<void> {
  for (const [name, { note, share }] of Object.entries(STREAMS)) {
    const stream = new PicoClient({ url }).stream(name);
    await stream.create();
    const recordCount = Math.round(Number(values.records) * share);
    const batchRecords = Math.floor(BATCH_BYTES / order(0, note).body.length);
    for (let from = 0; from < recordCount; from += batchRecords) {
      await stream.append(Array.from({ length: Math.min(batchRecords, recordCount - from) }, (_, at) => order(from + at, note)));
    }
  }
}

function order(id: number, note: string) {
  const customer = { id, email: `customer-${id}@example.com`, city: "Lyon" };
  const at = new Date(START_MS + id * 1001).toISOString();
  const fields = { id: crypto.randomUUID(), at, customer, items: [{ sku: `A${id % 97}`, count: 2 }], total: (id % 100_000) / 100, note };
  return { key: `order-${id}`, headers: [{ name: "trace", value: String(id) }], body: JSON.stringify(fields) };
}

async function search(url: string): Promise<void> {
  for (let cursor: string | null = ""; cursor !== null; ) {
    const response: Response = await fetch(`${url}&cursor=${cursor}`);
    if (!response.ok) throw new Error(await response.text());
    cursor = ((await response.json()) as { next: string | null }).next;
  }
}
