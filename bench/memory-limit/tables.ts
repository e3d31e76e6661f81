/**
 * Whether a node in a control group survives the first export and each rewrite of a table whose records are as large as a request can be.
 * It needs root and Debian's libfaketime, and exits with 1 if the kernel kills the node or a row is missing.
 *
 *   bun bench/memory-limit/tables.ts [--mib 512] [--record-bytes 33000000] [--records 4] [--only LOAD,...] [--bucket]
 *     [--repeated] [--writer EXECUTABLE] [EXECUTABLE]
 *
 * A node with ample memory writes the table first. `--writer` is its executable, such as that of an earlier release. Its clock is two
 * days behind, so that the day of its files has ended. `--bucket` keeps the table in MinIO. `--repeated` makes records that compress well.
 */
import { randomBytes } from "node:crypto";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { startMinio } from "../../scripts/minio.ts";
import { messageOf } from "../../src/lib/errors.ts";
import { MIB } from "../../src/lib/units.ts";
import type { Snapshot } from "../../src/services/export/iceberg/table-metadata.ts";
import { positiveInteger } from "../../test/e2e/bad-days/flags.ts";
import { renderTable } from "../lib/report.ts";
import { call } from "./clients.ts";
import { Site, type SiteNode } from "./site.ts";

const TWO_DAYS_AGO = ["env", "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1", "FAKETIME=-2d", "DONT_FAKE_MONOTONIC=1"];
const COLUMNS = JSON.stringify([
  { name: "n", type: "long", autoWiden: true },
  { name: "doc", type: "json" },
]);
const LOADS = { export: firstExport, erasure, merge, backfill, widening };

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    mib: { type: "string", default: "512" },
    "record-bytes": { type: "string", default: "33000000" },
    records: { type: "string", default: "4" },
    only: { type: "string", default: Object.keys(LOADS).join() },
    bucket: { type: "boolean", default: false },
    repeated: { type: "boolean", default: false },
    writer: { type: "string" },
  },
});
const [executable = join(import.meta.dir, "../../dist/pico")] = positionals;
const recordBytes = positiveInteger("record-bytes", values["record-bytes"]);
const recordCount = positiveInteger("records", values.records);
const limitBytes = positiveInteger("mib", values.mib) * MIB;

/** One table, and the node that currently serves it. */
class TableSite {
  #node: SiteNode | null = null;

  constructor(private readonly site: Site) {}

  get #url(): string {
    return this.#node?.url ?? "";
  }

  async start(memory: "limited" | "ample"): Promise<void> {
    await this.#node?.crash();
    const { minio } = this.site.options;
    this.#node = await this.site.startNode(memory, minio === null ? [] : ["--files", minio.uri("/files")]);
  }

  pico(...args: readonly string[]): Promise<void> {
    return this.site.run("ample", [...args, "--endpoint", this.#url]);
  }

  create(...flags: readonly string[]): Promise<void> {
    return this.pico("create", "/docs", "--content-type", "application/json", ...flags);
  }

  async append(key: string, body: object): Promise<void> {
    const headers = { "Content-Type": "application/json", "Pico-Key": key };
    const send = async (): Promise<boolean> => {
      const response = await fetch(`${this.#url}/docs`, { method: "POST", headers, body: JSON.stringify(body) });
      if (!response.ok && response.status < 500) throw new Error(`the append failed: ${await response.text()}`);
      return response.ok;
    };
    await this.site.until("a record is appended", send);
  }

  /** Random text hardly compresses. Its euro sign makes JavaScript take two bytes for each character. */
  async appendLarge(index: number, { isRepeated } = { isRepeated: values.repeated }): Promise<void> {
    const filling = isRepeated ? "x".repeat(recordBytes) : randomBytes(Math.floor((recordBytes * 3) / 4)).toString("base64");
    await this.append(`user-${index}`, { n: index, doc: { text: `€${filling}` } });
  }

  /** A small record precedes each large one, so that erasing its key rewrites every file. */
  async fill(...flags: readonly string[]): Promise<void> {
    await this.start("ample");
    await this.create();
    for (let index = 0; index < recordCount; index++) {
      await this.append("small", { n: index });
      await this.appendLarge(index);
    }
    await this.pico("topic", "set", "/docs", "--files", "iceberg", ...flags);
    await this.flush();
  }

  flush(): Promise<void> {
    return this.pico("topic", "flush", "/docs");
  }

  /** Waits until the table has this many rows, and a snapshot of this kind. */
  async expectRows(rowCount: number, operation: string): Promise<void> {
    await this.site.until(`the table has ${rowCount} rows after an ${operation}`, async () => {
      const table = `${this.#url}/_sys/iceberg/v1/namespaces/default/tables/docs`;
      const { snapshots } = (await call<{ metadata: { snapshots: Snapshot[] } }>(table, "GET")).metadata;
      const hasOperation = snapshots.some(({ summary }) => summary.operation === operation);
      return hasOperation && Number(snapshots.at(-1)?.summary["total-records"]) === rowCount;
    });
  }
}

/** Each record is in a partition of its own, so that all are exported at the same time. */
async function firstExport(table: TableSite): Promise<void> {
  await table.start("ample");
  await table.create("--partitions", "64");
  for (let index = 0; index < recordCount; index++) await table.appendLarge(index);
  await table.start("limited");
  await table.pico("topic", "set", "/docs", "--files", "iceberg", "--columns", COLUMNS);
  await table.flush();
  await table.expectRows(recordCount, "append");
}

async function erasure(table: TableSite): Promise<void> {
  await table.fill("--columns", COLUMNS);
  await table.start("limited");
  await table.pico("erase", "/docs", "--key", "small", "--until", "started", "--yes");
  await table.expectRows(recordCount, "overwrite");
}

/** Only small files are merged, so these records compress well. */
async function merge(table: TableSite): Promise<void> {
  await table.start("ample");
  await table.create("--files", "iceberg", "--columns", COLUMNS);
  for (let index = 0; index < recordCount; index++) {
    await table.appendLarge(index, { isRepeated: true });
    await table.flush();
  }
  await table.start("limited");
  await table.expectRows(recordCount, "replace");
}

/** Without typed columns, a large node writes its largest files. The new column doubles them. */
async function backfill(table: TableSite): Promise<void> {
  await table.fill();
  await table.start("limited");
  await table.pico("topic", "set", "/docs", "--columns", COLUMNS, "--backfill");
  await table.expectRows(2 * recordCount, "overwrite");
}

async function widening(table: TableSite): Promise<void> {
  await table.fill("--columns", COLUMNS);
  await table.start("limited");
  await table.append("user-0", { n: 0.5 });
  await table.flush();
  await table.expectRows(2 * recordCount + 1, "overwrite");
}

async function measure(load: (table: TableSite) => Promise<void>): Promise<string[]> {
  const minio = values.bucket ? await startMinio() : null;
  const ampleCommand = [...TWO_DAYS_AGO, resolve(values.writer ?? executable)];
  const site = new Site({ executable, ampleCommand, setup: "files", limitBytes, minio, postgres: null });
  let result = "survived";
  try {
    await load(new TableSite(site));
  } catch (error) {
    result = messageOf(error).slice(0, 300);
  }
  await site.close();
  await minio?.stop();
  if (site.wasKilled) result = "killed by the kernel";
  if (result !== "survived") process.exitCode = 1;
  return [(site.peakBytes / MIB).toFixed(0), result];
}

const rows = [["load", "peak MiB", "result"]];
for (const name of values.only.split(",")) {
  if (!(name in LOADS)) throw new Error(`unknown load "${name}": expected one of ${Object.keys(LOADS).join(", ")}`);
  rows.push([name, ...(await measure(LOADS[name as keyof typeof LOADS]))]);
  console.error(rows.at(-1)?.join("  "));
}
console.log(renderTable(rows));
