/**
 * How fast a backlog drains on a node that is short of memory, compared with one that has ample memory.
 *
 *   bun bench/memory-limit/short-drain.ts [--queues 20] [--jobs 30000] [--rounds 3] [--ample-memory 4096]
 *
 * Idle topics keep the small node at the level `short`, because it cannot unload their metadata. Each drain prints how much of its time
 * the node spent at each level. `backlog.ts` has the other flags. It needs root.
 */
import { parseArgs } from "node:util";
import { MIB } from "../../src/lib/units.ts";
import type { Client } from "../../test/e2e/bad-days/client.ts";
import { positiveInteger } from "../../test/e2e/bad-days/flags.ts";
import { Queues } from "../../test/e2e/bad-days/loads/queues.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { median } from "../lib/statistics.ts";
import { BACKLOG_FLAGS, Backlog } from "./backlog.ts";

/** In the order of the metric's values. */
const LEVELS = ["ok", "short", "full"];
const SAMPLE_MS = 250;
/** A node first drops its caches, which may bring it back to `ok`. */
const STEADY_MS = 5000;
const PARTITIONS_PER_TOPIC = 1000;

const { values } = parseArgs({
  options: {
    ...BACKLOG_FLAGS,
    queues: { type: "string", default: "20" },
    jobs: { type: "string", default: "30000" },
    rounds: { type: "string", default: "3" },
    "ample-memory": { type: "string", default: "4096" },
  },
});
const roundCount = positiveInteger("rounds", values.rounds);
const ampleBytes = positiveInteger("ample-memory", values["ample-memory"]) * MIB;

await Backlog.run(values, async (backlog) => {
  const ratios: number[] = [];
  for (let round = 1; round <= roundCount; round++) {
    const usualRate = await measureRate(backlog, await backlog.startNode(`ample-${round}`, { memoryBytes: ampleBytes }), "ok");
    const shortRate = await measureRate(backlog, await backlog.startNode(`short-${round}`), "short");
    ratios.push(shortRate / usualRate);
  }
  const rounds = ratios.map((ratio) => ratio.toFixed(2)).join(", ");
  console.log(`the backlog drains at ${median(ratios).toFixed(2)} of its usual rate (rounds: ${rounds})`);
});

async function measureRate(backlog: Backlog, client: Client, level: "ok" | "short"): Promise<number> {
  const queues = new Queues(client, "jobs", backlog.plan);
  await backlog.supervisor.phase("create", client.node, () => queues.setUp());
  // This comes before the jobs, so that the node stays short once they are gone.
  if (level === "short") await backlog.supervisor.phase("add topics", client.node, () => makeShort(client));
  await backlog.supervisor.phase("send", client.node, () => queues.send());

  const drained = new AbortController();
  const [rate, samples] = await Promise.all([
    backlog.drain(client, queues).finally(() => drained.abort()),
    sampleLevels(client, drained.signal),
  ]);
  const percentAt = (name: string): number => (100 * samples.filter((sample) => sample === name).length) / samples.length;
  console.log(`  ${LEVELS.map((name) => `${percentAt(name).toFixed(0)} % at ${name}`).join(", ")}`);
  if (level === "short" && percentAt("ok") > 10) throw new Error("the node did not stay short of memory, so its rate says nothing");
  await backlog.check(client, queues);
  await client.node.crash();
  return rate;
}

async function makeShort(client: Client): Promise<void> {
  const headers = { "Pico-Partitions": String(PARTITIONS_PER_TOPIC) };
  let topicCount = 0;
  let lastOkMs = performance.now();
  while (performance.now() - lastOkMs < STEADY_MS) {
    if ((await levelOf(client)) === "ok") {
      await client.request("PUT", `/idle-${topicCount++}`, { headers });
      client.supervisor.noteProgress();
      lastOkMs = performance.now();
    }
    await Bun.sleep(SAMPLE_MS);
  }
  console.log(`  short of memory with ${topicCount * PARTITIONS_PER_TOPIC} idle partitions`);
}

async function sampleLevels(client: Client, signal: AbortSignal): Promise<string[]> {
  const samples: string[] = [];
  while (!signal.aborted) {
    samples.push(await levelOf(client));
    await Bun.sleep(SAMPLE_MS);
  }
  return samples;
}

async function levelOf({ node }: Client): Promise<string> {
  const value = (await NodeMetrics.read(node.adminUrl)).value("pico_memory_level");
  const level = LEVELS[value];
  if (level === undefined) throw new Error(`pico_memory_level is ${value}: expected 0, 1 or 2`);
  return level;
}
