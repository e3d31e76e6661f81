/**
 * Measures `pico copy` of a topic from a backup into a running node, and what it does to appends to another stream.
 *
 *   bun bench/copy.ts [--gib 1] [--source]
 *
 * The backup is the data directory of a stopped node. Needs three times the size on the disk of `PICO_BENCH_DIR`.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient } from "../src/client/index.ts";
import { KIB, MIB } from "../src/lib/units.ts";
import { describeMachine } from "./lib/machine.ts";
import { cpuSecondsOf, memoryBytesOf } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { percentile, sum } from "./lib/statistics.ts";
import { ourServer } from "./lib/subjects.ts";

const TOPIC = "/orders";
const PARTITIONS = [0, 1, 2, 3];
const BATCH_RECORDS = 1024;
const PROBE_PAUSE_MS = 20;
const SAMPLE_MS = 500;
const IDLE_MS = 10_000;
const QUARTERS = 4;
/** The uploads fall behind a long fill, and the node then rejects appends until its backlog has space. */
const RETRY = { attemptsMax: 1000, totalMs: 300_000 };

interface Sample {
  readonly commandBytes: number;
  readonly nodeBytes: number;
}

const { values } = parseArgs({ options: { gib: { type: "string", default: "1" }, source: { type: "boolean", default: false } } });
const batchesPerPartition = Math.ceil((Number(values.gib) * 1024) / PARTITIONS.length);
if (!(batchesPerPartition > 0)) throw new Error(`invalid --gib "${values.gib}": expected a positive number`);
const subject = ourServer({ id: "pico", checkout: join(import.meta.dir, ".."), fromSource: values.source, flags: [] });
const root = makeTempDirectory();
const backup = join(root, "backup");
try {
  console.log([...describeMachine("one command and one node"), subject.description].join("\n"));
  await withNode(backup, fill);
  await withNode(join(root, "target"), measure);
} finally {
  removeDirectory(root);
}

interface Node {
  readonly url: string;
  readonly pid: number;
  /** The command line of `pico`, without arguments. */
  readonly pico: readonly string[];
}

async function withNode(directory: string, work: (node: Node) => Promise<void>): Promise<void> {
  const prepared = await subject.prepare(directory);
  const server = await ServerProcess.start(prepared, join(root, "log"));
  try {
    const { command, endpoints } = prepared;
    await work({ url: endpoints.pico ?? "", pid: server.pid, pico: command.slice(0, command.indexOf("serve")) });
  } finally {
    await server.stop();
  }
}

/** Appends records of 1 KiB of random text. */
async function fill({ url }: Node): Promise<void> {
  const topic = new PicoClient({ url, retry: RETRY }).topic(TOPIC);
  await topic.create({ partitions: PARTITIONS.length });
  const fillPartition = async (partition: number): Promise<void> => {
    for (let seq = 0; seq < batchesPerPartition; seq++) {
      const text = Buffer.from(crypto.getRandomValues(new Uint8Array((3 / 4) * BATCH_RECORDS * KIB)).toBase64());
      const records = Array.from({ length: BATCH_RECORDS }, (_, at) => ({
        key: `key ${at}`,
        body: text.subarray(at * KIB, (at + 1) * KIB),
      }));
      await topic.partition(partition).append(records, { producer: { id: "fill", epoch: 0, seq } });
    }
  };
  await Promise.all(PARTITIONS.map(fillPartition));
}

async function measure({ url, pid, pico }: Node): Promise<void> {
  const client = new PicoClient({ url });
  await client.stream("/other").create();
  const idle = await probe(`${url}/other`, Bun.sleep(IDLE_MS));
  const startedMs = performance.now();
  const child = Bun.spawn([...pico, "copy", TOPIC, "--from", backup, "--endpoint", url], { stdio: ["ignore", "inherit", "inherit"] });
  const samples: Sample[] = [];
  let commandCpuSeconds = 0;
  const sampler = setInterval(() => {
    const commandBytes = child.exitCode === null ? memoryBytesOf(child.pid, "VmRSS") : 0;
    if (!(commandBytes > 0)) return;
    samples.push({ commandBytes, nodeBytes: memoryBytesOf(pid, "VmRSS") });
    commandCpuSeconds = cpuSecondsOf(child.pid);
  }, SAMPLE_MS);
  const busy = await probe(`${url}/other`, child.exited).finally(() => clearInterval(sampler));
  const seconds = (performance.now() - startedMs) / 1000;
  if (child.exitCode !== 0) throw new Error(`the copy failed with exit code ${child.exitCode}`);
  const tails = await Promise.all(PARTITIONS.map(async (id) => (await client.topic(TOPIC).partition(id).head()).tail));
  if (sum(tails) !== PARTITIONS.length * batchesPerPartition * BATCH_RECORDS) throw new Error(`the copy's tails are ${tails}`);

  const cpu = `the command used ${commandCpuSeconds.toFixed(0)} s of CPU, and the node ${cpuSecondsOf(pid).toFixed(0)} s`;
  console.log(`\n${values.gib} GiB in ${seconds.toFixed(0)} s; ${cpu}\n`);
  const memory = [
    ["peak MiB in each quarter", "1", "2", "3", "4"],
    ["command", ...peaksOf(samples.map(({ commandBytes }) => commandBytes))],
    ["node", ...peaksOf(samples.map(({ nodeBytes }) => nodeBytes))],
  ];
  const appends = [
    ["other appends", "median ms", "99 % ms", "longest ms", "rejected"],
    ["before", ...idle],
    ["during", ...busy],
  ];
  console.log(`${renderTable(memory)}\n\n${renderTable(appends)}`);
}

/** Appends one small record at a time until `end` settles. Returns the cells of a row. */
async function probe(url: string, end: Promise<unknown>): Promise<string[]> {
  let isOver = false;
  void end.finally(() => {
    isOver = true;
  });
  const durationsMs: number[] = [];
  let rejectedCount = 0;
  while (!isOver) {
    const startedMs = performance.now();
    const response = await fetch(url, { method: "POST", body: "probe" });
    await response.bytes();
    if (response.ok) durationsMs.push(performance.now() - startedMs);
    else rejectedCount += 1;
    await Bun.sleep(PROBE_PAUSE_MS);
  }
  return [...[0.5, 0.99, 1].map((fraction) => percentile(durationsMs, fraction).toFixed(0)), String(rejectedCount)];
}

function peaksOf(bytes: readonly number[]): string[] {
  return Array.from({ length: QUARTERS }, (_, quarter) => {
    const part = bytes.slice((quarter * bytes.length) / QUARTERS, ((quarter + 1) * bytes.length) / QUARTERS);
    return (Math.max(0, ...part) / MIB).toFixed(0);
  });
}
