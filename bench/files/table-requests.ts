/**
 * Counts the requests that a node makes to the files root for a table of one segment, on a simulated clock.
 *
 *   bun bench/files/table-requests.ts [--commits 64]
 */
import { parseArgs } from "node:util";
import { UPKEEP_LIMITS } from "../../src/services/export/iceberg/upkeep.ts";
import { startTableStage } from "../../test/services/export/table-stage.ts";
import { renderTable } from "../lib/report.ts";

const REQUESTS = { create: "PUT", createStreamed: "PUT", replace: "PUT", read: "GET", size: "HEAD", delete: "DELETE" } as const;
const METHODS = [...new Set(Object.values(REQUESTS))];

const { values } = parseArgs({ options: { commits: { type: "string", default: "64" } } });
const commitCount = Number(values.commits);
using stage = await startTableStage();
let requests: string[] = [];
for (const [name, method] of Object.entries(REQUESTS)) {
  const call = Reflect.get(stage.store, name).bind(stage.store);
  Reflect.set(stage.store, name, (...args: unknown[]) => {
    requests.push(method);
    return call(...args);
  });
}

const rows = [["requests", ...METHODS]];
// Passes the stage's midnight, and reaches the state in which each commit also expires a snapshot.
await stage.clock.advance(600_000);
await commit(UPKEEP_LIMITS.snapshotsMax);
await count("per commit of one file", commitCount, () => commit(commitCount));
await count("in an idle hour", 1, () => stage.clock.advance(3_600_000));
console.log(renderTable(rows));

async function commit(times: number): Promise<void> {
  for (let done = 0; done < times; done++) {
    await stage.append("a");
    await stage.flush();
  }
}

async function count(title: string, divisor: number, work: () => Promise<unknown>): Promise<void> {
  requests = [];
  await work();
  rows.push([title, ...METHODS.map((method) => (requests.filter((each) => each === method).length / divisor).toFixed(1))]);
}
