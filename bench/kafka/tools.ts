/** Runs Kafka's performance tools with their default client settings, and reads their results. */
import { spawnJava } from "../../test/api/kafka/support/java.ts";

/** The flags that `kafka-run-class.sh` sets. */
export const JVM_FLAGS = [
  "-XX:+UseG1GC",
  "-XX:MaxGCPauseMillis=20",
  "-XX:InitiatingHeapOccupancyPercent=35",
  "-XX:+ExplicitGCInvokesConcurrent",
  "-XX:MaxInlineLevel=15",
];
const TOOL_HEAP = "-Xmx512M";
const TOOL_MS_MAX = 600_000;

export interface Throughput {
  readonly recordsPerSec: number;
  /** All records that the tool handled, including its warm-up. */
  readonly records: number;
  /** The tool's own CPU time, from the start of its JVM. */
  readonly clientCpuSeconds: number;
}

export interface Latency {
  readonly meanMs: number;
  /** The tool rounds percentiles down to whole milliseconds. */
  readonly p50Ms: number;
  readonly p99Ms: number;
}

export interface Load {
  readonly topic: string;
  readonly recordBytes: number;
  readonly records: number;
  /** Sent first, and left out of the rate, while the JVM compiles the producer. */
  readonly warmUpRecords: number;
}

export async function produce(port: number, { topic, recordBytes, records, warmUpRecords }: Load): Promise<Throughput> {
  const total = warmUpRecords + records;
  const load = ["--num-records", total, "--warmup-records", warmUpRecords, "--record-size", recordBytes, "--throughput", -1];
  const run = await runTool("ProducerPerformance", port, topic, [...load, "--command-property", "acks=all"]);
  // The tool exits with 0 after failed sends, but does not count them.
  run.numbers(new RegExp(`^${total} records sent, .* 99\\.9th`, "m"));
  const [recordsPerSec = 0] = run.numbers(/steady state records sent, ([\d.]+) records\/sec/);
  return { recordsPerSec, records: total, clientCpuSeconds: run.cpuSeconds };
}

export interface JsonLoad extends Omit<Load, "recordBytes"> {
  /** Each record is a line of this file, chosen at random. */
  readonly eventsFile: string;
  readonly codec: string;
  /** Records per second, or -1 for no limit. */
  readonly rate: number;
}

export async function produceJson(port: number, load: JsonLoad): Promise<Throughput & Latency> {
  const records = load.warmUpRecords + load.records;
  const flags = [
    "--num-records",
    records,
    "--warmup-records",
    load.warmUpRecords,
    "--payload-file",
    load.eventsFile,
    "--throughput",
    load.rate,
  ];
  const run = await runTool("ProducerPerformance", port, load.topic, [...flags, "--command-property", `compression.type=${load.codec}`]);
  run.numbers(new RegExp(`^${records} records sent, .* 99\\.9th`, "m"));
  const [recordsPerSec = 0, meanMs = 0, p50Ms = 0, p99Ms = 0] = run.numbers(
    /steady state records sent, ([\d.]+) records\/sec .* ([\d.]+) ms avg latency, .* (\d+) ms 50th, .* (\d+) ms 99th/,
  );
  return { recordsPerSec, records, clientCpuSeconds: run.cpuSeconds, meanMs, p50Ms, p99Ms };
}

/** Reads from the start of the topic in a new group. The rate leaves out the time to join it. */
export async function consume(port: number, topic: string, records: number): Promise<Throughput> {
  const run = await runTool("ConsumerPerformance", port, topic, [
    "--num-records",
    records,
    "--group",
    crypto.randomUUID(),
    "--timeout",
    60_000,
  ]);
  // The columns `data.consumed.in.nMsg` and `fetch.nMsg.sec`.
  const [consumed, recordsPerSec = 0] = run.numbers(/^\d(?:[^,\n]+, ){4}(\d+), (?:[^,\n]+, ){4}([\d.]+)$/m);
  if (consumed !== records) throw new Error(`the consumer got ${consumed} records of ${topic} instead of ${records}`);
  return { recordsPerSec, records, clientCpuSeconds: run.cpuSeconds };
}

/** Sends one record at a time, and waits until a consumer has it. */
export async function measureLatency(port: number, topic: string, recordBytes: number, records: number): Promise<Latency> {
  const run = await runTool("EndToEndLatency", port, topic, [
    "--num-records",
    records,
    "--producer-acks",
    "all",
    "--record-size",
    recordBytes,
  ]);
  const [meanMs = 0, p50Ms = 0, p99Ms = 0] = run.numbers(/Avg latency: ([\d.]+) ms\s+Percentiles: 50th = (\d+), 99th = (\d+)/);
  return { meanMs, p50Ms, p99Ms };
}

interface ToolRun {
  readonly cpuSeconds: number;
  /** Returns the groups of the pattern. Throws if the output does not match. */
  numbers(pattern: RegExp): number[];
}

async function runTool(tool: string, port: number, topic: string, flags: readonly (string | number)[]): Promise<ToolRun> {
  const args = ["--bootstrap-server", `127.0.0.1:${port}`, "--topic", topic, ...flags.map(String)];
  // The locale decides how the tools print numbers.
  const jvmFlags = [TOOL_HEAP, ...JVM_FLAGS, "-Duser.language=en", "-Duser.country=US"];
  const child = await spawnJava(`org.apache.kafka.tools.${tool}`, args, { jvmFlags, timeoutMs: TOOL_MS_MAX });
  const [stdout, stderr, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  const failure = (problem: string) => new Error(`${tool} ${args.join(" ")} ${problem}:\n${stdout.slice(-2000)}${stderr.slice(-2000)}`);
  if (exitCode !== 0) throw failure(`exited with ${exitCode}`);
  return {
    cpuSeconds: Number(child.resourceUsage()?.cpuTime.total) / 1e6,
    numbers(pattern) {
      const match = pattern.exec(stdout);
      if (match === null) throw failure(`printed nothing that matches ${pattern}`);
      return match.slice(1).map(Number);
    },
  };
}
