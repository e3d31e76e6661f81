/**
 * Runs a node under load, with its objects and WAL on a real MinIO, through every fault of `fault-proxy.ts`.
 *
 *   bun test/e2e/store-faults/run.ts [--seconds 15] [--seed N] [--only stall,cut] [--keep]
 *
 * During each fault, responses must be correct, appends that cannot be accepted must get 503 with `Retry-After`, and memory
 * must stay bounded. After it, appends must resume on their own, with every acknowledged record once and in order. Finally the
 * node is killed during a fault and restarted, and every stream is read from its first record.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { isMinioThere, MINIO_BUCKET, startMinio } from "../../../scripts/minio.ts";
import { closeWithoutMinio } from "../../support/minio-suite.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { SuiteVerdicts } from "../../support/test-report.ts";
import { HttpConnection } from "../cluster/http-connection.ts";
import { EXECUTABLE, freePorts, type NodeOptions, NodeProcess } from "../cluster/node-process.ts";
import { describeCounts, StreamLoad } from "../cluster/stream-load.ts";
import { verifyStreams } from "../cluster/stream-reading.ts";
import { FAULTS, type Fault, FaultProxy } from "./fault-proxy.ts";
import { killInFault, runStretch, takeViolations } from "./fault-stretch.ts";

/** Small enough for the writers' in-flight appends to fill it. */
const BACKLOG_BYTES = 512 << 10;
/** The size of each cache. Small caches make a memory leak visible sooner. */
const CACHE_BYTES = 16 << 20;
/** The time from the start of the last fault to the kill: long enough for a store call to exhaust its retries. */
const KILL_MS = 4000;

const { values } = parseArgs({
  options: {
    // Longer than an append can wait, so one that was waiting when the fault began gets a response, and its retry is rejected.
    seconds: { type: "string", default: "15" },
    seed: { type: "string", default: String(Date.now() % 1_000_000) },
    only: { type: "string", default: FAULTS.join(",") },
    keep: { type: "boolean", default: false },
  },
});
const faultMs = Number(values.seconds) * 1000;
const faults = FAULTS.filter((fault) => values.only.split(",").includes(fault));

const verdicts = new SuiteVerdicts();

process.exit(isMinioThere() ? await main() : closeWithoutMinio());

async function main(): Promise<number> {
  console.log(`store faults: --seconds ${values.seconds} --seed ${values.seed}`);
  const minio = await startMinio();
  const proxy = await FaultProxy.start(Number(new URL(minio.endpoint).port));
  const directory = mkdtempSync(join(tmpdir(), "pico-faults-"));
  Object.assign(process.env, minio.environment);
  const storage = `s3://${MINIO_BUCKET}?endpoint=${proxy.url}&pathStyle=true&maxUnflushedBytes=${BACKLOG_BYTES}`;
  const caches = ["--wal-cache-size", String(CACHE_BYTES), "--block-cache-size", String(CACHE_BYTES)];
  const options: NodeOptions = {
    program: EXECUTABLE,
    ports: await freePorts(),
    dataDirectory: join(directory, "data"),
    logPath: join(directory, "log"),
    flags: ["--storage", storage, "--wal-upload-threshold", "1000000", ...caches],
  };
  const load = new StreamLoad(options.ports, new SeededRandom(Number(values.seed)));
  let node: NodeProcess | null = null;
  try {
    node = await NodeProcess.start(options);
    for (const fault of faults) await runFault(fault, node, proxy, load);
    await killInFault(node, load, async () => {
      await proxy.set("internal-error");
      await Bun.sleep(KILL_MS);
    });
    await proxy.set(null);
    node = await NodeProcess.start(options);
    await closeRun(node, load);
  } catch (error) {
    verdicts.judge("the run", [error instanceof Error ? error.message : String(error)]);
  } finally {
    await node?.kill();
    await proxy.close();
    await minio.stop();
  }
  if (verdicts.failed > 0 || values.keep) console.log(`data directory and log are kept in ${directory}`);
  else rmSync(directory, { recursive: true, force: true });
  return verdicts.close();
}

async function runFault(fault: Fault, node: NodeProcess, proxy: FaultProxy, load: StreamLoad): Promise<void> {
  const { during, after, recovered, residentBytes, problems } = await runStretch(node, load, async () => {
    await proxy.set(fault);
    await Bun.sleep(faultMs);
    await proxy.set(null);
  });
  const own: string[] = [];
  if (proxy.takeHits() === 0) own.push("no request hit the fault");
  if (mustReject(fault) && during.rejections === 0) own.push("no append got 503 while the store was rejecting writes");
  console.log(
    `${fault}: ${describeCounts(during)}; recovered after ${recovered}; then ${describeCounts(after)}; at most ${residentBytes >> 20} MiB`,
  );
  verdicts.judge(fault, [...problems, ...own]);
}

/** Whether the fault blocks all writes or all uploads, so that the backlog fills up. */
function mustReject(fault: Fault): boolean {
  return fault !== "delete-errors";
}

async function closeRun(node: NodeProcess, load: StreamLoad): Promise<void> {
  await verifyStreams(node.ports, load.streams, true);
  const problems = takeViolations(load);
  const gc = await readGc(node);
  const exitCode = await node.stop();
  if (exitCode !== 0) problems.push(`the graceful stop exited with code ${exitCode}: ${node.logTail()}`);
  const records = load.streams.reduce((sum, { tailMin }) => sum + tailMin, 0);
  console.log(`verified all ${load.streams.length} streams with ${records} records after a kill; gc ${gc}`);
  verdicts.judge("all records after a kill", problems);
}

async function readGc({ ports }: NodeProcess): Promise<string> {
  const connection = new HttpConnection(ports.admin);
  const response = await connection.request({ method: "GET", path: "/admin/cluster" });
  connection.close();
  return JSON.stringify((JSON.parse(response?.body.toString() ?? "{}") as { gc?: unknown }).gc);
}
