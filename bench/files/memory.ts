/**
 * Measures the peak memory and the speed of `pico import` and `pico export` for files of several sizes. Run `./compile.sh` first.
 *
 *   bun bench/files/memory.ts [--rows 1000000,6000000]
 *
 * Each row becomes a keyed JSON record of about 100 bytes. The Parquet files that are imported are those that the export wrote.
 */
import { appendFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { MIB } from "../../src/lib/units.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory } from "../lib/server-process.ts";

const EXECUTABLE = join(import.meta.dir, "../../dist/pico");
const ROWS_PER_WRITE = 1000;

const { values } = parseArgs({ options: { rows: { type: "string", default: "1000000,6000000" } } });
const table = [["command", "records", "peak memory", "records/s", "CPU per record"]];
for (const rowCount of values.rows.split(",").map(Number)) table.push(...(await measureAll(rowCount)));
console.log(renderTable(table));

async function measureAll(rowCount: number): Promise<string[][]> {
  await using cluster = await LocalCluster.start({ nodeCount: 1, fromSource: false });
  const directory = makeTempDirectory();
  const pico = async (line: string) => {
    const env = { PICO_ENDPOINT: cluster.first.pico };
    const child = Bun.spawn([EXECUTABLE, ...line.split(" ")], { cwd: directory, env, stdio: ["ignore", "ignore", "pipe"] });
    const [summary, exitCode] = await Promise.all([child.stderr.text(), child.exited]);
    if (exitCode !== 0) throw new Error(`pico ${line} exited with ${exitCode}: ${summary}`);
    return { summary, usage: child.resourceUsage() };
  };
  try {
    writeFiles(directory, rowCount);
    for (const name of ["csv", "jsonl", "parquet"]) await pico(`create /${name} --content-type application/json`);
    const rows: string[][] = [];
    for (const [title, line] of [
      ["import CSV", "import /csv rows.csv --key-column id"],
      ["import JSON Lines", "import /jsonl rows.jsonl --key-column id"],
      ["export Parquet", "export /csv"],
      ["export JSON Lines", "export /jsonl --format jsonl"],
      ["import Parquet", "import /parquet csv"],
    ] as const) {
      const startedMs = performance.now();
      const { summary, usage } = await pico(line);
      const rate = (rowCount * 1000) / (performance.now() - startedMs);
      if (usage === undefined || !summary.startsWith(`records=${rowCount} `)) throw new Error(`pico ${line} printed ${summary}`);
      const cpu = Number(usage.cpuTime.total) / rowCount;
      rows.push([title, String(rowCount), `${Math.round(usage.maxRSS / MIB)} MiB`, String(Math.round(rate)), `${cpu.toFixed(1)} µs`]);
    }
    return rows;
  } finally {
    removeDirectory(directory);
  }
}

function writeFiles(directory: string, rowCount: number): void {
  appendFileSync(join(directory, "rows.csv"), "id,customer,total,note\n");
  for (let first = 0; first < rowCount; first += ROWS_PER_WRITE) {
    const rows = Array.from({ length: Math.min(ROWS_PER_WRITE, rowCount - first) }, (_, at) => ({
      id: `order-${first + at}`,
      customer: `customer-${(first + at) % 5000}`,
      total: ((first + at) / 100).toFixed(2),
      note: Bun.hash(String(first + at)).toString(),
    }));
    appendFileSync(join(directory, "rows.csv"), rows.map((row) => `${Object.values(row).join(",")}\n`).join(""));
    appendFileSync(join(directory, "rows.jsonl"), rows.map((row) => `${JSON.stringify(row)}\n`).join(""));
  }
}
