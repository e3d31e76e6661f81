/** The node of the aged benchmark: a process with every listener, and the cost of a piece of work on it. */
import { join } from "node:path";
import { freePort } from "../../scripts/free-port.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { startCpuMeter } from "../lib/process-stats.ts";
import { ServerProcess } from "../lib/server-process.ts";
import { ourServer } from "../lib/subjects.ts";

/** The node is at rest once it has used less than this share of a core for this long. */
const REST_CPU_SHARE = 0.05;
const REST_MS = 1000;
const REST_WAIT_MS_MAX = 120_000;

export interface AgedNode {
  readonly server: ServerProcess;
  readonly description: string;
  readonly pico: string;
  readonly durableStreams: string;
  readonly admin: string;
  readonly sqs: string;
  readonly kafkaPort: number;
}

/** What a piece of work reports about itself. */
export interface Outcome {
  readonly ms: number;
  /** The size of the response bodies. */
  readonly bytes?: number;
  readonly requests?: number;
}

export interface Cost extends Outcome {
  readonly what: string;
  readonly cpuMs: number;
  readonly storeReads: number;
  /** How many more streams are open than before, including those of groups and queues. */
  readonly opened: number;
}

export interface ProgramOptions {
  readonly checkout: string;
  readonly fromSource: boolean;
}

/** The node keeps its data in `directory/data`, and writes its log beside that. */
export async function startNode(program: ProgramOptions, directory: string): Promise<AgedNode> {
  const kafkaPort = await freePort();
  const sqsAddress = `127.0.0.1:${await freePort()}`;
  const subject = ourServer({ id: "pico", ...program, flags: [] });
  const { command, probe, endpoints } = await subject.prepare(join(directory, "data"));
  const listeners = ["--kafka-listen", `127.0.0.1:${kafkaPort}`, "--sqs-listen", sqsAddress];
  return {
    server: await ServerProcess.start({ command: [...command, ...listeners], probe }, join(directory, "log")),
    description: subject.description,
    pico: endpoints.pico ?? "",
    durableStreams: endpoints.durableStreams,
    admin: new URL(probe.url).origin,
    sqs: `http://${sqsAddress}`,
    kafkaPort,
  };
}

export async function measure(node: AgedNode, what: string, work: () => Promise<Outcome>): Promise<Cost> {
  const before = await readCounters(node);
  const cpuSeconds = startCpuMeter(node.server.pid);
  const outcome = await work();
  const cpuMs = cpuSeconds() * 1000;
  const after = await readCounters(node);
  return {
    what,
    ...outcome,
    cpuMs,
    storeReads: after.storeReads - before.storeReads,
    opened: Math.max(0, after.openStreams - before.openStreams),
  };
}

/** Waits until the work that a start causes is over, and returns everything that the process has cost since it began. */
export async function measureStart(node: AgedNode, what: string): Promise<Cost> {
  const cpuSeconds = await waitForRest(node);
  const { storeReads, openStreams } = await readCounters(node);
  return { what, ms: node.server.readyMs, cpuMs: cpuSeconds * 1000, storeReads, opened: openStreams };
}

/** Returns the CPU time of the process so far, in seconds. */
export async function waitForRest({ server }: AgedNode): Promise<number> {
  for (let waitedMs = 0; waitedMs < REST_WAIT_MS_MAX; waitedMs += REST_MS) {
    const before = server.cpuSeconds();
    await Bun.sleep(REST_MS);
    if (server.cpuSeconds() - before < (REST_CPU_SHARE * REST_MS) / 1000) return before;
  }
  console.log(`the node is still busy after ${REST_WAIT_MS_MAX / 1000} s`);
  return server.cpuSeconds();
}

async function readCounters({ admin }: AgedNode): Promise<{ readonly storeReads: number; readonly openStreams: number }> {
  const metrics = await NodeMetrics.read(admin);
  return { storeReads: metrics.store().reads, openStreams: metrics.value("pico_open_streams") };
}
