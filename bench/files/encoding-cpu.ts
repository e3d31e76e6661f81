/**
 * Compares the CPU time that two executables take to export the same records, and the sizes of their files.
 *
 *   bun bench/files/encoding-cpu.ts BEFORE AFTER [--records 300000] [--rounds 3] [--only TEXT]
 *
 * The records are appended first, so only the export is measured. Both nodes run at once and take turns, so that a busy machine slows
 * them alike. Each figure is the median of the rounds, and covers all of a node's threads.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient } from "../../src/client/index.ts";
import { readColumns } from "../../src/services/export/formats/column-list.ts";
import { describeMachine } from "../lib/machine.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../lib/server-process.ts";
import { percentile } from "../lib/statistics.ts";
import { ourServer } from "../lib/subjects.ts";

/** More than a row group, so that repetition does not help the compression. */
const DISTINCT_RECORDS = 50_000;
const BATCH_RECORDS = 1000;
const UPLOAD_WAIT_MS = 1500;
const POLL_MS = 250;
const COLUMNS = readColumns(
  "id:string,customer:string,total:double,at:timestamp,paidAt:timestamp,user.id:long,user.country:string,quantity:long,gift:boolean,tags:json",
);
const CASES = [
  { name: "table with ten columns", files: "iceberg", columns: COLUMNS, hasBackfill: true },
  { name: "table without columns", files: "iceberg", columns: [], hasBackfill: false },
  { name: "plain Parquet files", files: "parquet", columns: [], hasBackfill: false },
] as const;

interface BenchNode {
  readonly client: PicoClient;
  readonly admin: string;
  readonly server: ServerProcess;
}

/** Each is per record. */
interface Sample {
  readonly exportUs: number;
  readonly backfillUs: number;
  readonly fileBytes: number;
}

const { values, positionals } = parseArgs({
  options: {
    records: { type: "string", default: "300000" },
    rounds: { type: "string", default: "3" },
    only: { type: "string", default: "" },
  },
  allowPositionals: true,
});
if (positionals.length !== 2) throw new Error("give two executables");
for (const line of describeMachine()) console.log(line);
const recordCount = Math.ceil(Number(values.records) / BATCH_RECORDS) * BATCH_RECORDS;
const orders = Array.from({ length: DISTINCT_RECORDS }, randomOrder);
const directory = makeTempDirectory();
const nodes: BenchNode[] = [];
try {
  for (const executable of positionals) nodes.push(await start(executable, join(directory, `node-${nodes.length}`)));
  const rows = [["export", "per record", "before", "after", "ratio"]];
  for (const exported of CASES.filter(({ name }) => name.includes(values.only))) {
    const samples = nodes.map((): Sample[] => []);
    for (let round = 0; round < Number(values.rounds); round++) {
      for (const [at, node] of nodes.entries()) samples[at]?.push(await measure(node, exported));
    }
    const addRow = (label: string, figure: keyof Sample): void => {
      const figures = samples.map((ofNode) => ofNode.map((sample) => sample[figure]));
      const [before = 0, after = 0] = figures.map((ofNode) => percentile(ofNode, 0.5));
      rows.push([exported.name, label, ...[before, after, after / before].map((value) => value.toFixed(2))]);
    };
    addRow("CPU µs", "exportUs");
    if (exported.hasBackfill) addRow("CPU µs of a backfill", "backfillUs");
    addRow("bytes in files", "fileBytes");
  }
  console.log(`\n${renderTable(rows)}`);
} finally {
  for (const { server } of nodes) await server.kill();
  removeDirectory(directory);
}

async function start(executable: string, dataDirectory: string): Promise<BenchNode> {
  const flags = ["--wal-upload-interval-ms", "500"];
  const prepared = await ourServer({ id: "pico", checkout: join(import.meta.dir, "../.."), fromSource: true, flags }).prepare(
    dataDirectory,
  );
  const command = [executable, ...prepared.command.slice(prepared.command.indexOf("serve"))];
  const server = await ServerProcess.start({ ...prepared, command }, `${dataDirectory}.log`);
  return { client: new PicoClient({ url: prepared.endpoints.pico ?? "" }), admin: new URL(prepared.probe.url).origin, server };
}

async function measure({ client, admin, server }: BenchNode, { files, columns, hasBackfill }: (typeof CASES)[number]): Promise<Sample> {
  const stream = client.stream(`/orders-${crypto.randomUUID()}`);
  await stream.create({ contentType: "application/json" });
  for (let count = 0; count < recordCount; count += BATCH_RECORDS) {
    const from = count % DISTINCT_RECORDS;
    await stream.append(orders.slice(from, from + BATCH_RECORDS));
  }
  await Bun.sleep(UPLOAD_WAIT_MS);
  const run = async (backfill: boolean): Promise<number> => {
    const cpuSeconds = startCpuMeter(server.pid);
    let { filesStatus } = await stream.updateSettings({ files, filesIntervalMs: 1000, columns, backfill });
    while (filesStatus?.lagRecords !== 0 || filesStatus.backfill) {
      if (filesStatus?.error) throw new Error(filesStatus.error);
      await Bun.sleep(POLL_MS);
      ({ filesStatus } = await stream.settings());
    }
    return (cpuSeconds() * 1e6) / recordCount;
  };
  const writtenBytes = async (): Promise<number> => (await NodeMetrics.read(admin)).value("pico_exported_file_bytes_total");
  const bytesBefore = await writtenBytes();
  const exportUs = await run(false);
  const fileBytes = ((await writtenBytes()) - bytesBefore) / recordCount;
  const backfillUs = hasBackfill ? await run(true) : Number.NaN;
  await stream.delete();
  return { exportUs, backfillUs, fileBytes };
}

function randomOrder() {
  const number = Math.floor(Math.random() * 1e9);
  const paidAt = Date.UTC(2030, 0, 1) + number;
  const customer = `c${number % 10_000}`;
  const user = { id: number, country: ["de", "fr", "us"][number % 3] };
  const details = { user, quantity: number % 10, gift: number % 2 === 0, tags: [`t${number % 50}`] };
  const order = { id: crypto.randomUUID(), customer, total: Math.random() * 100, at: new Date(paidAt), paidAt, ...details };
  return { key: customer, body: JSON.stringify(order) };
}
