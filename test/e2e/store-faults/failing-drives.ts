/**
 * Runs a node under the load of the kill rounds, with its objects and WAL on a MinIO whose four drives fail in turn. Such a
 * store needs three drives to write and two to read, and returns "no such key" for objects that the remaining two lack.
 *
 *   bun test/e2e/store-faults/failing-drives.ts [--seconds 4] [--seed N] [--keep]
 *
 * With one drive down appends succeed; with more they get 503. After each fault, and after a kill and restart with drives down,
 * the node must recover on its own with every acknowledged record once and in order. No key may ever be created twice.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { isMinioThere, startMinio } from "../../../scripts/minio.ts";
import { eventually } from "../../support/eventually.ts";
import { closeWithoutMinio } from "../../support/minio-suite.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { SuiteVerdicts } from "../../support/test-report.ts";
import { EXECUTABLE, freePorts, type NodeOptions, NodeProcess } from "../cluster/node-process.ts";
import { describeCounts, StreamLoad } from "../cluster/stream-load.ts";
import { verifyStreams } from "../cluster/stream-reading.ts";
import { Drives } from "./drives.ts";
import { killInFault, runStretch, takeViolations } from "./fault-stretch.ts";
import { Rival } from "./rival.ts";

const DRIVES = 4;
/** Small enough for the writers' in-flight appends to fill it. */
const BACKLOG_BYTES = 1 << 20;

/** Each fault after the first takes down drives that hold data which the restored drives missed. */
const FAULTS = [
  { down: [0], isWritable: true },
  { down: [2, 3], isWritable: false },
  { down: [0, 1, 2], isWritable: false },
] as const;
/** The drives that are down while the node is killed and restarted. */
const START_DOWN = [2, 3] as const;

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "4" },
    seed: { type: "string", default: String(Date.now() % 1_000_000) },
    keep: { type: "boolean", default: false },
  },
});
const faultMs = Number(values.seconds) * 1000;

const verdicts = new SuiteVerdicts();

process.exit(isMinioThere() ? await main() : closeWithoutMinio());

async function main(): Promise<number> {
  console.log(`failing drives: --seconds ${values.seconds} --seed ${values.seed}`);
  const minio = await startMinio(null, DRIVES);
  const drives = new Drives(minio);
  const rival = await Rival.start(minio);
  const directory = mkdtempSync(join(tmpdir(), "pico-drives-"));
  Object.assign(process.env, minio.environment);
  const options: NodeOptions = {
    program: EXECUTABLE,
    ports: await freePorts(),
    dataDirectory: join(directory, "data"),
    logPath: join(directory, "log"),
    flags: ["--storage", minio.uri("", `&maxUnflushedBytes=${BACKLOG_BYTES}`), "--wal-upload-threshold", "1000000"],
  };
  const load = new StreamLoad(options.ports, new SeededRandom(Number(values.seed)));
  let node: NodeProcess | null = null;
  try {
    node = await NodeProcess.start(options);
    for (const { down, isWritable } of FAULTS) await runFault(node, load, drives, down, isWritable);
    await killInFault(node, load, async () => {
      drives.take(...START_DOWN);
      await Bun.sleep(faultMs);
    });
    node = new NodeProcess(options);
    await Bun.sleep(faultMs);
    drives.restoreAll();
    const readyMs = await node.ready();
    console.log(`a kill and restart with ${START_DOWN.length} of ${DRIVES} drives down: ready after ${(readyMs / 1000).toFixed(1)} s`);
    await verifyStreams(node.ports, load.streams, true);
    verdicts.judge("a kill and restart with drives down", takeViolations(load));
    const exitCode = await node.stop();
    verdicts.judge("a graceful stop", exitCode === 0 ? [] : [`the exit code was ${exitCode}: ${node.logTail()}`]);
    node = await NodeProcess.start(options);
    await verifyStreams(node.ports, load.streams, true);
    verdicts.judge("all records after another restart", takeViolations(load));
    verdicts.judge("no key was created twice", await rival.stop());
  } catch (error) {
    verdicts.judge("the run", [error instanceof Error ? error.message : String(error)]);
  } finally {
    drives.restoreAll();
    await node?.kill();
    await rival.stop();
    await minio.stop();
  }
  const records = load.streams.reduce((sum, { tailMin }) => sum + tailMin, 0);
  console.log(`${load.streams.length} streams with ${records} records; ${rival.rejections} creates of existing keys rejected`);
  if (verdicts.failed > 0 || values.keep) console.log(`data directory and log are kept in ${directory}`);
  else rmSync(directory, { recursive: true, force: true });
  return verdicts.close();
}

async function runFault(node: NodeProcess, load: StreamLoad, drives: Drives, down: readonly number[], isWritable: boolean): Promise<void> {
  const name = `${down.length} of ${DRIVES} drives down`;
  const { during, after, recovered, residentBytes, problems } = await runStretch(node, load, async () => {
    drives.take(...down);
    await Bun.sleep(faultMs);
    // An append that is blocked on the store is rejected only after several seconds.
    if (!isWritable) await eventually("an append is rejected", async () => load.counts.rejections > 0);
    drives.restoreAll();
  });
  console.log(
    `${name} (${down.join(", ")}): ${describeCounts(during)}; recovered after ${recovered}; then ${describeCounts(after)}; at most ${residentBytes >> 20} MiB`,
  );
  const own: string[] = [];
  if (isWritable && during.records === 0) own.push("no append was accepted although the store was writable");
  verdicts.judge(name, [...problems, ...own]);
}
