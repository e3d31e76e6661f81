/** What the topic costs after its producers have stopped, while its consumer still waits for records. */
import type { LocalCluster } from "../../lib/local-cluster.ts";
import { renderTable } from "../../lib/report.ts";
import { mean, sum } from "../../lib/statistics.ts";
import { describe } from "../requests.ts";
import { TOPIC } from "./protocol.ts";
import { readCounters, type Usage, usageBetween } from "./usage.ts";

const MIB = 2 ** 20;
const COLUMNS = ["quiet minute", "segments", "CPU per node, % of a core", "client requests/s", "store requests/s", "MiB per node"];

/** Prints a row for each minute. The first has the uploads that the flood has left. */
export async function printQuietCost(cluster: LocalCluster, minutes: number): Promise<void> {
  const rows: string[][] = [];
  let before = await readCounters(cluster.nodes);
  for (let minute = 1; minute <= minutes; minute++) {
    await Bun.sleep(60_000);
    const after = await readCounters(cluster.nodes);
    const usage = usageBetween(before, after);
    before = after;
    const valuesOf = (name: keyof Usage): number[] => usage.map((node) => node[name]);
    const { segments } = await describe(cluster.first.pico, `/${TOPIC}`);
    rows.push([
      String(minute),
      String(segments.length),
      (100 * mean(valuesOf("cores"))).toFixed(1),
      sum(valuesOf("clientRequestsPerSec")).toFixed(1),
      sum(valuesOf("storeRequestsPerSec")).toFixed(1),
      (mean(valuesOf("residentBytes")) / MIB).toFixed(0),
    ]);
  }
  console.log(`\n${renderTable([COLUMNS, ...rows])}`);
}
