/**
 * Whether a node, a backup and a restore survive the loads that take the most memory, in a control group with a limit. It needs root,
 * kcat and MinIO, and exits with 1 if the kernel kills a process or a record is missing.
 *
 *   bun bench/memory-limit/run.ts [--mib 512,256] [--setups bucket,files] [--only LOAD,...] [EXECUTABLE]
 *
 * The setup `bucket` is MinIO with Postgres and `--wal meta`, `bucket-wal` has the WAL in MinIO too, and `files` is a data directory.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { startMinio } from "../../scripts/minio.ts";
import { startPostgres } from "../../scripts/postgres.ts";
import { messageOf } from "../../src/lib/errors.ts";
import { MIB } from "../../src/lib/units.ts";
import { describeMachine } from "../lib/machine.ts";
import { renderTable } from "../lib/report.ts";
import { LOADS } from "./loads.ts";
import { SETUP_NAMES, Site } from "./site.ts";

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    mib: { type: "string", default: "512,256" },
    setups: { type: "string", default: "bucket,files" },
    only: { type: "string", default: Object.keys(LOADS).join() },
  },
});
const [executable = join(import.meta.dir, "../../dist/pico")] = positionals;
const setups = values.setups.split(",").map((name) => chosen(SETUP_NAMES, name));
const loads = values.only.split(",").map((name) => chosen(Object.keys(LOADS) as (keyof typeof LOADS)[], name));

for (const line of describeMachine("fetch and kcat")) console.log(line);
const postgres = await startPostgres();
const rows = [["load", "setup", "limit MiB", "peak MiB", "seconds", "result"]];
try {
  for (const mib of values.mib.split(",")) {
    for (const setup of setups) for (const load of loads) rows.push([load, setup, mib, ...(await measure(load, setup, Number(mib) * MIB))]);
  }
} finally {
  await postgres.stop();
}
console.log(renderTable(rows));

async function measure(load: keyof typeof LOADS, setup: (typeof SETUP_NAMES)[number], limitBytes: number): Promise<string[]> {
  const minio = setup === "files" ? null : await startMinio();
  const site = new Site({ executable, setup, limitBytes, minio, postgres });
  const startedMs = performance.now();
  let result = "survived";
  try {
    await LOADS[load](site);
  } catch (error) {
    result = messageOf(error).slice(0, 200);
    process.exitCode = 1;
  }
  await site.close();
  await minio?.stop();
  if (site.wasKilled) process.exitCode = 1;
  const figures = [site.peakBytes / MIB, (performance.now() - startedMs) / 1000].map((figure) => figure.toFixed(0));
  const cells = [...figures, site.wasKilled ? "killed by the kernel" : result];
  console.error([load, setup, limitBytes / MIB, ...cells].join("  "));
  return cells;
}

function chosen<Name extends string>(names: readonly Name[], given: string): Name {
  const name = names.find((each) => each === given);
  if (name === undefined) throw new Error(`unknown name "${given}": expected one of ${names.join(", ")}`);
  return name;
}
