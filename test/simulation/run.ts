/**
 * Runs the simulator. `bun test/simulation/run.ts --seeds 200 --from 1` runs a range of seeds and `--seed 17` runs one.
 * `--verbose` prints every step, and `--cluster` simulates several nodes. Each feature has a fixed share of the seeds
 * (`scenario/seed-options.ts`). With `--topics`, `--groups`, `--queues`, `--kafka`, `--transactions`,
 * `--sleepers`, `--children`, `--outputs`, `--outbox`, `--copies`, `--compaction`, `--payloads` or `--files`,
 * every seed has that feature. With `--memory`, the nodes of every seed are short of memory. Only `--erasures` runs erasures,
 * only `--job-erasures` erases what queues have made of their jobs, and only `--conversations` runs jobs that take messages.
 * Seeds are spread over one process per core. The last line reports how many passed and failed.
 */
import { Database } from "bun:sqlite";
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import { closeSuite } from "../support/test-report.ts";
import { composeNodeFactory } from "./cluster/compose-node.ts";
import { CONVERSATION_KINDS, ERASURE_KINDS, JOB_ERASURE_KINDS, requiredKinds, seedsForAllKinds } from "./scenario/kinds.ts";
import { describeOptions, type SimulationOptions } from "./scenario/options.ts";
import { drawSeedOptions } from "./scenario/seed-options.ts";
import { type RunResult, runSimulation } from "./simulation.ts";
import { drawVariantOptions, findVariant } from "./variants/variants.ts";

/** The real-time limit for one seed. A seed that takes longer is stuck in a loop without events. */
const SEED_REAL_MS_MAX = 180_000;

/** With fewer seeds than this, the runtime's top JIT tier costs a worker more time than it saves. */
const LAST_COMPILER_SEEDS_MIN = 500;

/** Tunes the runtime for one core and plenty of memory. These settings do not affect what a seed does. */
const WORKER_ENVIRONMENT = {
  BUN_JSC_useConcurrentGC: "0",
  BUN_JSC_numberOfGCMarkers: "1",
  BUN_JSC_largeHeapSize: String(128 * 1024 * 1024),
  BUN_GC_TIMER_DISABLE: "1",
  BUN_JSC_percentCPUPerMBForEdenTimer: "0.00001",
  BUN_JSC_percentCPUPerMBForFullTimer: "0.00001",
  MIMALLOC_ALLOW_THP: "1",
  MIMALLOC_ALLOW_LARGE_OS_PAGES: "1",
  MIMALLOC_PURGE_DELAY: "-1",
};

/** Enough for all of a node's SQL statements. With the default of 20 they are recompiled constantly. */
const STATEMENT_CACHE_SIZE = 100;

/** Long runs print their progress at this interval. */
const SEEDS_PER_NOTE = 500;

/** How many of a failed run's last steps to print. */
const RECENT_SHOWN = 60;

interface Arguments {
  readonly seeds: number;
  readonly from: number;
  readonly seed: string | null;
  readonly operations: number | null;
  readonly variant: string | null;
  /** Simulate several nodes. */
  readonly isCluster: boolean;
  /** Give every seed topics. */
  readonly hasTopics: boolean;
  /** Give every seed topics, consumer groups and subscriptions. */
  readonly hasGroups: boolean;
  /** Give every seed a queue. */
  readonly hasQueues: boolean;
  /** Give every seed jobs that sleep for weeks. */
  readonly hasSleepers: boolean;
  readonly hasChildren: boolean;
  readonly hasConversations: boolean;
  /** Give every seed jobs with outputs. */
  readonly hasOutputs: boolean;
  /** Give every seed payloads. */
  readonly hasPayloads: boolean;
  /** Let every seed export files. */
  readonly hasFiles: boolean;
  /** Give every seed Kafka producers. */
  readonly hasKafka: boolean;
  /** Give every seed transactional producers. */
  readonly hasTransactions: boolean;
  /** Give every seed an outbox. */
  readonly hasOutbox: boolean;
  /** Give copies of streams to every seed that has neither groups nor a steady load. */
  readonly hasCopies: boolean;
  /** Give every seed compacted streams. */
  readonly hasCompaction: boolean;
  readonly hasErasures: boolean;
  readonly hasJobErasures: boolean;
  readonly isShortOfMemory: boolean;
  readonly jobs: number;
  readonly isVerbose: boolean;
  /** Set in a worker process, which runs every `jobs`th seed and prints one line of JSON per seed for its parent. */
  readonly worker: number | null;
}

/** The result of one seed, as a worker reports it. */
interface SeedReport {
  readonly seed: string;
  readonly failure: string | null;
  readonly hash: string;
  readonly steps: number;
  readonly endMs: number;
  readonly counts: Readonly<Record<string, number>>;
  readonly recent: readonly string[];
}

if (import.meta.main) process.exitCode = await main(readArguments(process.argv.slice(2)));

function readArguments(argv: readonly string[]): Arguments {
  const { values } = parseArgs({
    args: [...argv],
    options: {
      seeds: { type: "string", default: "20" },
      from: { type: "string", default: "1" },
      seed: { type: "string" },
      operations: { type: "string" },
      variant: { type: "string" },
      cluster: { type: "boolean", default: false },
      topics: { type: "boolean", default: false },
      groups: { type: "boolean", default: false },
      queues: { type: "boolean", default: false },
      sleepers: { type: "boolean", default: false },
      children: { type: "boolean", default: false },
      conversations: { type: "boolean", default: false },
      outputs: { type: "boolean", default: false },
      payloads: { type: "boolean", default: false },
      files: { type: "boolean", default: false },
      compaction: { type: "boolean", default: false },
      kafka: { type: "boolean", default: false },
      transactions: { type: "boolean", default: false },
      outbox: { type: "boolean", default: false },
      copies: { type: "boolean", default: false },
      erasures: { type: "boolean", default: false },
      "job-erasures": { type: "boolean", default: false },
      memory: { type: "boolean", default: false },
      jobs: { type: "string", default: String(availableParallelism()) },
      verbose: { type: "boolean", default: false },
      worker: { type: "string" },
    },
  });
  return {
    seeds: parseCount(values.seeds, "--seeds"),
    from: parseCount(values.from, "--from"),
    seed: values.seed ?? null,
    operations: values.operations === undefined ? null : parseCount(values.operations, "--operations"),
    variant: values.variant ?? null,
    isCluster: values.cluster || (values.variant !== undefined && findVariant(values.variant).cluster !== undefined),
    hasTopics: values.topics,
    hasGroups: values.groups,
    hasQueues: values.queues,
    hasSleepers: values.sleepers,
    hasChildren: values.children,
    hasConversations: values.conversations,
    hasOutputs: values.outputs,
    hasPayloads: values.payloads,
    hasFiles: values.files,
    hasKafka: values.kafka,
    hasTransactions: values.transactions,
    hasOutbox: values.outbox,
    hasCopies: values.copies,
    hasCompaction: values.compaction,
    hasErasures: values.erasures,
    hasJobErasures: values["job-erasures"],
    isShortOfMemory: values.memory,
    jobs: Math.max(1, parseCount(values.jobs, "--jobs")),
    isVerbose: values.verbose,
    worker: values.worker === undefined ? null : parseCount(values.worker, "--worker"),
  };
}

function parseCount(text: string, flag: string): number {
  if (!/^\d+$/.test(text)) throw new Error(`invalid ${flag} ${JSON.stringify(text)}: expected a non-negative integer`);
  return Number(text);
}

async function main(args: Arguments): Promise<number> {
  if (args.worker !== null) return work(args, args.worker);
  if (args.seed !== null) return runOne(args, args.seed);
  return runMany(args);
}

function optionsOf(seed: string, args: Arguments): SimulationOptions {
  const fixed = args.operations === null ? {} : { operations: args.operations };
  if (args.variant !== null) return drawVariantOptions(findVariant(args.variant), seed, fixed);
  return drawSeedOptions(seed, args, fixed);
}

async function runSeed(seed: string, args: Arguments): Promise<SeedReport> {
  const variant = args.variant === null ? null : findVariant(args.variant);
  const onLine = args.isVerbose ? (line: string) => process.stdout.write(`${line}\n`) : null;
  const uninstall = variant?.install();
  const result = await runSimulation(optionsOf(seed, args), variant?.factory ?? composeNodeFactory(), onLine);
  uninstall?.();
  return report(seed, result);
}

function report(seed: string, { failure, hash, steps, endMs, counts, recent }: RunResult): SeedReport {
  const text = failure === null ? null : (failure.stack ?? failure.message);
  return {
    seed,
    failure: text,
    hash,
    steps,
    endMs,
    counts: Object.fromEntries(counts),
    recent: failure === null ? [] : recent.slice(-RECENT_SHOWN),
  };
}

async function runOne(args: Arguments, seed: string): Promise<number> {
  console.log(`seed ${seed}\noptions ${describeOptions(optionsOf(seed, args))}`);
  const result = await runSeed(seed, args);
  printCounts(result.counts);
  if (result.failure !== null) printFailure(result, args);
  console.log(`seed ${seed}: ${result.steps} steps, ${(result.endMs / 1000).toFixed(1)} s simulated, trace ${result.hash}`);
  return closing([result]);
}

async function work(args: Arguments, worker: number): Promise<number> {
  Database.MAX_QUERY_CACHE_SIZE = STATEMENT_CACHE_SIZE;
  for (let at = worker; at < args.seeds; at += args.jobs) {
    process.stdout.write(`${JSON.stringify(await runSeed(String(args.from + at), args))}\n`);
  }
  return 0;
}

async function runMany(args: Arguments): Promise<number> {
  const last = args.from + args.seeds - 1;
  console.log(`seeds ${args.from} to ${last}${args.variant === null ? "" : `, variant ${args.variant}`}, in ${args.jobs} processes`);
  const reports: SeedReport[] = [];
  const take = (result: SeedReport): void => {
    reports.push(result);
    if (result.failure !== null) printFailure(result, args);
    if (reports.length % SEEDS_PER_NOTE === 0)
      console.log(`${reports.length} seeds, ${reports.filter(({ failure }) => failure !== null).length} failed`);
  };
  await Promise.all(Array.from({ length: args.jobs }, (_, worker) => runWorker(args, worker, take)));
  const totals: Record<string, number> = {};
  for (const { counts } of reports) for (const [kind, count] of Object.entries(counts)) totals[kind] = (totals[kind] ?? 0) + count;
  printCounts(totals);
  const required = kindsRequiredBy(args);
  const missing = args.seeds >= seedsForAllKinds(args.isCluster) ? required.filter((kind) => totals[kind] === undefined) : [];
  for (const kind of missing) console.log(`never happened: ${kind}`);
  const code = closing(reports);
  return missing.length > 0 ? 1 : code;
}

/**
 * Runs a worker's seeds in a child process. A seed that crashes or hangs the process fails, and a new process continues with
 * the next seed.
 */
async function runWorker(args: Arguments, worker: number, take: (result: SeedReport) => void): Promise<void> {
  for (let at = worker; at < args.seeds; ) {
    const rest = { ...args, from: args.from + at, seeds: args.seeds - at };
    const reported = await runProcess(rest, take);
    at += reported * args.jobs;
    if (at >= args.seeds) return;
    take({
      seed: String(args.from + at),
      failure: "the worker process crashed or hung",
      hash: "",
      steps: 0,
      endMs: 0,
      counts: {},
      recent: [],
    });
    at += args.jobs;
  }
}

/** Runs every `jobs`th seed in one child process. Returns how many seeds reported a result. */
async function runProcess(args: Arguments, take: (result: SeedReport) => void): Promise<number> {
  const { seeds, from, jobs } = args;
  const flags = ["--seeds", String(seeds), "--from", String(from), "--jobs", String(jobs), "--worker", "0", ...flagsOfSeed(args)];
  const child = Bun.spawn([process.execPath, import.meta.path, ...flags], {
    env: { ...process.env, ...WORKER_ENVIRONMENT, BUN_JSC_useFTLJIT: seeds / jobs >= LAST_COMPILER_SEEDS_MIN ? "1" : "0" },
    stdout: "pipe",
    stderr: "inherit",
  });
  const decoder = new TextDecoder();
  let reported = 0;
  let rest = "";
  let watchdog = setTimeout(() => child.kill("SIGKILL"), SEED_REAL_MS_MAX);
  for await (const chunk of child.stdout) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) {
      clearTimeout(watchdog);
      watchdog = setTimeout(() => child.kill("SIGKILL"), SEED_REAL_MS_MAX);
      reported += 1;
      take(JSON.parse(line) as SeedReport);
    }
  }
  clearTimeout(watchdog);
  await child.exited;
  return reported;
}

/** Returns the flags that decide what a seed does. */
function flagsOfSeed(args: Arguments): string[] {
  const switches = {
    "--cluster": args.isCluster,
    "--topics": args.hasTopics,
    "--groups": args.hasGroups,
    "--queues": args.hasQueues,
    "--sleepers": args.hasSleepers,
    "--children": args.hasChildren,
    "--conversations": args.hasConversations,
    "--outputs": args.hasOutputs,
    "--payloads": args.hasPayloads,
    "--files": args.hasFiles,
    "--compaction": args.hasCompaction,
    "--kafka": args.hasKafka,
    "--transactions": args.hasTransactions,
    "--outbox": args.hasOutbox,
    "--copies": args.hasCopies,
    "--erasures": args.hasErasures,
    "--job-erasures": args.hasJobErasures,
    "--memory": args.isShortOfMemory,
  };
  const flags = Object.entries(switches).flatMap(([flag, isOn]) => (isOn ? [flag] : []));
  if (args.operations !== null) flags.push("--operations", String(args.operations));
  if (args.variant !== null) flags.push("--variant", args.variant);
  return flags;
}

function kindsRequiredBy(args: Arguments): readonly string[] {
  if (args.hasErasures) return ERASURE_KINDS;
  if (args.hasJobErasures) return JOB_ERASURE_KINDS;
  return args.hasConversations ? CONVERSATION_KINDS : requiredKinds(args.isCluster);
}

function printFailure(result: SeedReport, args: Arguments): void {
  const replay = ["--seed", result.seed, ...flagsOfSeed(args), "--verbose"].join(" ");
  console.log(`\nFAILED seed ${result.seed}\noptions ${describeOptions(optionsOf(result.seed, args))}`);
  for (const line of result.recent) console.log(`  ${line}`);
  console.log(`${result.failure}\nreplay: bun test/simulation/run.ts ${replay}\n`);
}

function printCounts(counts: Readonly<Record<string, number>>): void {
  for (const kind of Object.keys(counts).sort()) console.log(`  ${kind}: ${counts[kind]}`);
}

function closing(reports: readonly SeedReport[]): number {
  const failed = reports.filter((result) => result.failure !== null).length;
  return closeSuite(reports.length - failed, failed);
}
