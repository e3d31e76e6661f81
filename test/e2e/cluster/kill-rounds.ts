/**
 * Tests crash safety: kills the compiled server at random moments under load from many clients, restarts it, and checks
 * everything that it ever acknowledged.
 *
 *   bun test/e2e/cluster/kill-rounds.ts [--rounds N] [--seed N] [--program PATH] [--minio | --postgres | --postgres-wal] [--keep]
 *
 * `--minio` puts the objects and the WAL in a real MinIO. `--postgres` puts the metadata in a real Postgres, and
 * `--postgres-wal` the WAL too. These servers keep running through all rounds.
 *
 * After each restart, every acknowledged record must exist once, at its offset and intact. An unacknowledged record may exist
 * at most once. Producer retries must never duplicate, and acknowledged deletes, trims and closes must persist. Some rounds end
 * with SIGTERM, some kill the server again during recovery, and some start the clients before it is ready.
 *
 * The seed determines the settings, load and kill times, but not the machine's timing. The time from process start until
 * `/ready` returns 200 is printed.
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { isMinioThere, type MinioServer, startMinio } from "../../../scripts/minio.ts";
import { isPostgresThere, type PostgresServer, startPostgres } from "../../../scripts/postgres.ts";
import { closeWithoutMinio } from "../../support/minio-suite.ts";
import { closeWithoutPostgres } from "../../support/postgres-suite.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { SuiteVerdicts } from "../../support/test-report.ts";
import { describeTimes } from "./describe-times.ts";
import { HttpConnection } from "./http-connection.ts";
import { EXECUTABLE, freePorts, type NodeOptions, NodeProcess, type Ports } from "./node-process.ts";
import { describeCounts, type RoundLoad, StreamLoad } from "./stream-load.ts";
import type { StreamModel } from "./stream-model.ts";
import { listNames, verifyStreams } from "./stream-reading.ts";

/** Switching to a fresh directory bounds the number of data objects and the size of the models. */
const ROUNDS_PER_DIRECTORY = 20;
/** The number of older streams that each round verifies again. */
const OLD_STREAMS_SAMPLED = 40;
/** The number of newest streams that each round verifies: those under load, and those created in the last round. */
const RECENT_STREAMS = 600;

interface Round extends RoundLoad {
  readonly flags: readonly string[];
  readonly loadMs: number;
  readonly end: "kill" | "stop";
  /** Each entry kills one startup attempt after this many milliseconds. */
  readonly startKillsMs: readonly number[];
  /** Whether clients start before the node is ready. */
  readonly startsEarly: boolean;
}

function drawRound(random: SeededRandom): Round {
  const flags = random.pick([
    [],
    ["--wal-upload-threshold", "65536"],
    ["--wal-upload-threshold", "1000000", "--wal-upload-interval-ms", "200"],
    ["--wal-upload-interval-ms", "20"],
    ["--wal-upload-threshold", "200000", "--wal-cache-size", "500000", "--block-cache-size", "1000000"],
  ]);
  return {
    flags,
    lengthMax: random.pick([100, 100, 2000, 40_000]),
    hasChurn: random.fraction() < 0.4,
    loadMs: 50 + Math.floor(random.fraction() ** 2 * 1950),
    end: random.fraction() < 0.8 ? "kill" : "stop",
    startKillsMs: random.fraction() < 0.3 ? Array.from({ length: 1 + random.below(3) }, () => 20 + random.below(300)) : [],
    startsEarly: random.fraction() < 0.25,
  };
}

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "20" },
    seed: { type: "string", default: String(Date.now() % 1_000_000) },
    program: { type: "string" },
    minio: { type: "boolean", default: false },
    postgres: { type: "boolean", default: false },
    "postgres-wal": { type: "boolean", default: false },
    keep: { type: "boolean", default: false },
  },
});

const services = (["minio", "postgres", "postgres-wal"] as const).filter((service) => values[service]);
const needsPostgres = values.postgres || values["postgres-wal"];
const verdicts = new SuiteVerdicts();
const readyMs: number[] = [];
let minio: MinioServer | null = null;
let database: PostgresServer | null = null;

process.exit(await main(Number(values.rounds), Number(values.seed)));

async function main(rounds: number, seed: number): Promise<number> {
  const args = `--rounds ${rounds} --seed ${seed}${services.map((service) => ` --${service}`).join("")}`;
  console.log(`kill rounds: ${args}`);
  if (values.minio && !isMinioThere()) return closeWithoutMinio();
  if (needsPostgres && !isPostgresThere()) return closeWithoutPostgres();
  minio = values.minio ? await startMinio() : null;
  database = needsPostgres ? await startPostgres() : null;
  const random = new SeededRandom(seed);
  try {
    for (let done = 0; done < rounds; done += ROUNDS_PER_DIRECTORY) {
      await runDirectory(done, Math.min(rounds, done + ROUNDS_PER_DIRECTORY), new SeededRandom(random.below(2 ** 31)));
    }
  } finally {
    await minio?.stop();
    await database?.stop();
  }
  console.log(`time from process start to ready: ${describeTimes(readyMs)}`);
  if (verdicts.failed > 0) console.log(`to reproduce: bun test/e2e/cluster/kill-rounds.ts ${args}`);
  return verdicts.close();
}

/** Returns the options that locate the state kept outside the data directory. */
async function locationsOf(directory: number): Promise<Pick<NodeOptions, "flags" | "environment">> {
  if (database !== null) {
    const url = database.url(await database.makeDatabase());
    return { flags: ["--meta-url", url, ...(values["postgres-wal"] ? ["--wal", url] : [])] };
  }
  return minio === null ? {} : { flags: ["--storage", minio.uri(`/directory-${directory}`)], environment: minio.environment };
}

/** Runs the rounds of one data directory, then reads everything again from the first record. */
async function runDirectory(from: number, to: number, random: SeededRandom): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), "pico-kill-"));
  const program = values.program === undefined ? EXECUTABLE : [values.program];
  const options = {
    program,
    ports: await freePorts(),
    dataDirectory: join(folder, "data"),
    logPath: join(folder, "log"),
    ...(await locationsOf(from)),
  };
  const load = new StreamLoad(options.ports, random);
  const failedBefore = verdicts.failed;
  for (let number = from + 1; number <= to && verdicts.failed === failedBefore; number++) await runRound(options, number, load, random);
  if (verdicts.failed === failedBefore) await closeDirectory(options, load);
  if (verdicts.failed > failedBefore || values.keep) console.log(`data directory and log are kept in ${folder}`);
  else rmSync(folder, { recursive: true, force: true });
}

/** Starts the node, verifies what was acknowledged earlier, applies load, and kills or stops the node. */
async function runRound(options: NodeOptions, number: number, load: StreamLoad, random: SeededRandom): Promise<void> {
  const round = drawRound(random);
  let node: NodeProcess | null = null;
  const problems: string[] = [];
  try {
    node = await startAfterKills({ ...options, flags: [...(options.flags ?? []), ...round.flags] }, round.startKillsMs);
    const end = Promise.withResolvers<void>();
    const early = round.startsEarly ? load.run(round, end.promise) : null;
    const ready = await node.ready();
    readyMs.push(ready);
    if (early === null) await verifyStreams(options.ports, sampleStreams(load.streams, random), false);
    const loading = early ?? load.run(round, end.promise);
    await Bun.sleep(round.loadMs);
    if (round.end === "stop") problems.push(...(await stopGracefully(node)));
    else await node.kill();
    end.resolve();
    await loading;
    const moments = [
      ...round.startKillsMs.map((ms) => `kill at ${ms} ms`),
      `ready ${ready.toFixed(0)} ms`,
      `${round.end} after ${round.loadMs} ms`,
    ];
    console.log(
      `round ${number}: ${moments.join(", ")}${round.startsEarly ? ", early clients" : ""} ${round.flags.join(" ")}, ≤ ${round.lengthMax} bytes${round.hasChurn ? ", churn" : ""}; ${describeCounts(load.takeCounts())}`,
    );
  } catch (error) {
    problems.push(error instanceof Error ? error.message : String(error));
    await node?.kill();
  }
  closeRound(`round ${number}`, load, problems);
}

async function startAfterKills(options: NodeOptions, killsMs: readonly number[]): Promise<NodeProcess> {
  for (const ms of killsMs) {
    const node = new NodeProcess(options);
    await Promise.race([Bun.sleep(ms), node.exited]);
    if (node.hasExited) throw new Error(`the node exited during startup: ${node.logTail()}`);
    await node.kill();
  }
  return new NodeProcess(options);
}

async function stopGracefully(node: NodeProcess): Promise<readonly string[]> {
  const exitCode = await node.stop();
  return exitCode === 0 ? [] : [`a graceful stop under load exited with code ${exitCode}: ${node.logTail()}`];
}

/** Returns the recent streams and a random sample of the older ones. */
function sampleStreams(streams: readonly StreamModel[], random: SeededRandom): readonly StreamModel[] {
  const recent = streams.slice(-RECENT_STREAMS);
  const old = streams.slice(0, -RECENT_STREAMS);
  const sampled = old.length <= OLD_STREAMS_SAMPLED ? old : Array.from({ length: OLD_STREAMS_SAMPLED }, () => random.pick(old));
  return [...new Set([...recent, ...sampled])];
}

/** After the last kill, verifies every stream from its first record over both protocols, and the stream listing. */
async function closeDirectory(options: NodeOptions, load: StreamLoad): Promise<void> {
  const problems: string[] = [];
  let node: NodeProcess | null = null;
  try {
    node = await NodeProcess.start(options);
    await verifyStreams(options.ports, load.streams, true);
    const listed = await listNames(options.ports);
    const expected = load.streams.filter(({ mayExist }) => mayExist).map(({ name }) => name);
    const missing = expected.filter((name) => !listed.has(name));
    if (missing.length > 0) problems.push(`the listing omits ${missing.slice(0, 5).join(" ")}`);
    if (listed.size > expected.length) problems.push(`the listing has ${listed.size} names, but ${expected.length} streams exist`);
    const commands = await describeLog(options.ports);
    problems.push(...(await stopGracefully(node)));
    const records = load.streams.reduce((sum, { tailMin }) => sum + tailMin, 0);
    console.log(`verified all ${load.streams.length} streams with ${records} records; ${commands}`);
  } catch (error) {
    problems.push(error instanceof Error ? error.message : String(error));
    await node?.kill();
  }
  closeRound("final verification of the directory", load, problems);
}

async function describeLog({ admin }: Ports): Promise<string> {
  const connection = new HttpConnection(admin);
  const response = await connection.request({ method: "GET", path: "/admin/cluster" });
  connection.close();
  const { appliedIndex, snapshot } = JSON.parse(response?.body.toString() ?? "") as {
    appliedIndex: number;
    snapshot: { lastAppliedIndex: number };
  };
  return `command log at ${appliedIndex}, last snapshot at ${snapshot.lastAppliedIndex}`;
}

function closeRound(name: string, load: StreamLoad, problems: readonly string[]): void {
  verdicts.judge(name, [...problems, ...load.streams.flatMap((model) => model.violations.splice(0))]);
}
