/**
 * Measures the redrive of a parent together with its dead children, on one node with its default settings.
 *
 *   bun bench/queues/family-redrive.ts [--children 10000] [--rounds 3] [--memory-limit SIZE] [--source]
 *
 * Each round has a new node. No worker runs during the redrive. Afterwards the children succeed, and the parent must get all their results.
 */

import { parseArgs } from "node:util";
import { PermanentError, PicoClient, type PicoQueue, type QueueMessage } from "../../src/client/index.ts";
import { CALL_CHILDREN_MAX } from "../../src/wire/jobs.ts";
import { eventually } from "../../test/support/eventually.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { memoryBytesOf, startCpuMeter } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";

const CHILD_SLOTS = 100;
const WAIT_MS_MAX = 900_000;
const POLL_MS = 250;

const { values } = parseArgs({
  options: {
    children: { type: "string", default: "10000" },
    rounds: { type: "string", default: "3" },
    "memory-limit": { type: "string" },
    source: { type: "boolean", default: false },
  },
});
const childCount = Number(values.children);
const rows = [["round", "dead children", "redrive", "server's CPU time", "peak memory", "then until the result"]];
for (let round = 1; round <= Number(values.rounds); round++) rows.push([String(round), String(childCount), ...(await measure())]);
console.log(renderTable(rows));

async function measure(): Promise<string[]> {
  const flags = values["memory-limit"] === undefined ? [] : ["--memory-limit", values["memory-limit"]];
  await using cluster = await LocalCluster.start({ nodeCount: 1, fromSource: values.source, flags });
  const node = cluster.first;
  const client = new PicoClient({ url: node.pico });
  const parents = client.queue("imports");
  const children = client.queue("rows");
  await parents.create({ attemptsMax: 1 });
  await children.create();
  const parent = parents.job(await parents.send("import", { output: true }));
  const isDead = async (): Promise<boolean> => (await parent.describe()).state === "dead";
  await workDuring(parents, children, rejectRow, () => eventually(isDead, WAIT_MS_MAX, POLL_MS));

  const cpuSeconds = startCpuMeter(node.server.pid);
  const startedAtMs = performance.now();
  const { redriven } = await parent.redrive();
  const redriveTime = secondsSince(startedAtMs);
  const cpuTime = `${cpuSeconds().toFixed(1)} s`;
  const memory = `${(memoryBytesOf(node.server.pid, "VmHWM") / 2 ** 20).toFixed(0)} MiB`;
  if (redriven !== childCount + 1) throw new Error(`expected ${childCount + 1} redriven jobs, but got ${redriven}`);

  const redrivenAtMs = performance.now();
  const result = await workDuring(parents, children, importRow, () => parent.result());
  if (result !== childCount) throw new Error(`expected the parent to get ${childCount} results, but it got ${result}`);
  return [redriveTime, cpuTime, memory, secondsSince(redrivenAtMs)];
}

function rejectRow(): never {
  throw new PermanentError("the row is invalid");
}

function importRow(): string {
  return "imported";
}

async function workDuring<Result>(
  parents: PicoQueue,
  children: PicoQueue,
  handleChild: () => string,
  wait: () => Promise<Result>,
): Promise<Result> {
  const handleParent = async (message: QueueMessage): Promise<number> => {
    const jobs = Array.from({ length: childCount }, (_, index) => ({ value: index }));
    const calls = [];
    for (let at = 0; at < childCount; at += CALL_CHILDREN_MAX) {
      calls.push(message.callEach(`rows ${at}`, children, jobs.slice(at, at + CALL_CHILDREN_MAX)));
    }
    const ends = (await Promise.all(calls)).flat();
    if (ends.some(({ status }) => status === "rejected")) throw new PermanentError("some rows have failed");
    return ends.length;
  };
  const stopping = new AbortController();
  // The jobs die on purpose.
  const options = { signal: stopping.signal, onError: () => {} };
  const working = [parents.work(handleParent, options), children.work(handleChild, { ...options, concurrency: CHILD_SLOTS })];
  try {
    return await wait();
  } finally {
    stopping.abort();
    await Promise.all(working);
  }
}

function secondsSince(startedAtMs: number): string {
  return `${((performance.now() - startedAtMs) / 1000).toFixed(1)} s`;
}
