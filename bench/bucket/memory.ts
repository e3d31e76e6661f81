/**
 * The peak memory of a node that gets more appends than its bucket can take.
 *
 *   bun bench/bucket/memory.ts [--rates 1,4] [--seconds 100] [--source] [EXECUTABLE...]
 *
 * A rate is the bucket's MiB/s per request. The executables run side by side, because they mostly wait for their buckets.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { MIB } from "../../src/lib/units.ts";
import { describeMachine } from "../lib/machine.ts";
import { renderTable } from "../lib/report.ts";
import { BucketNode } from "./bucket-node.ts";

const CLIENTS = 128;
const BODY = randomBytes(MIB);
const PAUSE_MS = 50;
const RETRY_MS = 1000;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rates: { type: "string", default: "1,4" },
    seconds: { type: "string", default: "100" },
    source: { type: "boolean", default: false },
  },
});

for (const line of describeMachine(`${CLIENTS} HTTP clients that append 1 MiB at a time`)) console.log(line);
const executables = positionals.length === 0 ? [undefined] : positionals;
const rows = [["program", "bucket MiB/s", "accepted MiB", "rejected MiB", "server CPU s", "peak MiB"]];
for (const rate of values.rates.split(",")) rows.push(...(await Promise.all(executables.map((each) => flood(each, Number(rate))))));
console.log(renderTable(rows));

async function flood(executable: string | undefined, rate: number): Promise<string[]> {
  const checkout = join(import.meta.dir, "../..");
  await using node = await BucketNode.start({ id: "pico", checkout, fromSource: values.source, executable, flags: [] }, rate);
  const url = `${node.picoUrl}/flood`;
  await fetch(url, { method: "PUT" });
  const endMs = performance.now() + Number(values.seconds) * 1000;
  let acceptedCount = 0;
  let rejectedCount = 0;
  const append = async (): Promise<void> => {
    while (performance.now() < endMs) {
      const response = await fetch(url, { method: "POST", body: BODY });
      const text = await response.text();
      if (response.ok) acceptedCount += 1;
      else if (response.status >= 500) rejectedCount += 1;
      else throw new Error(`an append returned ${response.status}: ${text}`);
      await Bun.sleep(response.ok ? PAUSE_MS : RETRY_MS);
    }
  };
  await Promise.all(Array.from({ length: CLIENTS }, append));
  const figures = [rate, acceptedCount, rejectedCount, node.server.cpuSeconds().toFixed(1), Math.round(node.peakBytes / MIB)];
  return [executable ?? "pico", ...figures.map(String)];
}
