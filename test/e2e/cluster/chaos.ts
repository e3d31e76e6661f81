/**
 * Three real nodes on a real Postgres and a real MinIO under appends, reads and creates, while something goes wrong again and again.
 *
 *   bun test/e2e/cluster/chaos.ts --mode MODE [--seconds N] [--within SECONDS] [--seed N]
 *
 * - `kill`: `kill -9` of a random node every few seconds; it is started again at once.
 * - `pause`: a random node stands still for 20 s; when it goes on it must end by itself, and is started again.
 * - `database-restart`: the database is stopped or killed, for up to 12 s. Nobody may be fenced or end.
 * - `database-set-back`: the database becomes what it was 30 s ago, again and again. Every node must stop and say why; with the newer
 *   one in its place again everything is there.
 *
 * At the end every acknowledged record is there once and in order, whichever node is asked. For each owner that is lost it is measured how
 * long its streams took no append, and held to 10 s: `--within` is for a machine that does much else.
 */
import { renameSync, rmSync } from "node:fs";
import { parseArgs } from "node:util";
import { isMinioThere, startMinio } from "../../../scripts/minio.ts";
import { isPostgresThere, type PostgresServer, startPostgres } from "../../../scripts/postgres.ts";
import { closeWithoutMinio } from "../../support/minio-suite.ts";
import { closeWithoutPostgres } from "../../support/postgres-suite.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { SuiteVerdicts } from "../../support/test-report.ts";
import { ClusterLoad } from "./cluster-load.ts";
import { OwnerLosses } from "./owner-losses.ts";
import { PostgresCluster } from "./postgres-cluster.ts";

const STREAMS = 24;
/** Longer than any time-out of the nodes. */
const PAUSE_MS = 20_000;
const SET_BACK_MS = 30_000;
const KILL_PAUSE_MS_MIN = 2000;
const KILL_PAUSE_MS_MAX = 12_000;
const DATABASE_AWAY_MS_MAX = 12_000;
/** In which a node sees that the database is another one. */
const STOP_MS_MAX = 30_000;
const RESTART_MS_MAX = 60_000;

const MODES = {
  kill: killNodes,
  pause: pauseNodes,
  "database-restart": restartDatabase,
  "database-set-back": setDatabaseBack,
} as const;

interface Scene {
  readonly cluster: PostgresCluster;
  readonly load: ClusterLoad;
  readonly losses: OwnerLosses;
  readonly database: PostgresServer;
  readonly random: SeededRandom;
  /** By `performance.now()`. */
  readonly endMs: number;
}

const { values } = parseArgs({
  options: {
    mode: { type: "string", default: "kill" },
    seconds: { type: "string", default: "30" },
    within: { type: "string", default: "10" },
    seed: { type: "string", default: String(Date.now() % 1_000_000) },
  },
});

process.exit(await main(values.mode, Number(values.seconds), Number(values.seed)));

async function main(mode: string, seconds: number, seed: number): Promise<number> {
  if (!isMode(mode) || !(seconds > 0)) {
    console.error(`--mode is one of ${Object.keys(MODES).join(", ")}; --seconds is a number above 0`);
    return 2;
  }
  console.log(`chaos: --mode ${mode} --seconds ${seconds} --seed ${seed}`);
  if (!isMinioThere()) return closeWithoutMinio();
  if (!isPostgresThere()) return closeWithoutPostgres();
  const verdicts = new SuiteVerdicts();
  const minio = await startMinio();
  // Nothing here cuts the power.
  const database = await startPostgres(null, ["fsync=off"]);
  try {
    const { environment } = minio;
    await using cluster = await PostgresCluster.start({ metadata: database.url(), storage: minio.uri("/chaos"), environment });
    const load = await ClusterLoad.start(cluster, STREAMS);
    const losses = new OwnerLosses(load.producers);
    const endMs = performance.now() + seconds * 1000;
    const scene = { cluster, load, losses, database, random: new SeededRandom(seed), endMs };
    verdicts.judge(mode, await problemsOf(() => MODES[mode](scene)));
    verdicts.judge("time without an owner", await problemsOf(() => losses.judge(Number(values.within) * 1000)));
    await load.stop();
    verdicts.judge("what clients saw meanwhile", load.problems);
    for (const at of cluster.nodes.keys()) {
      verdicts.judge(`everything is there, node ${at + 1} asked first`, await problemsOf(() => load.verify(at + 1)));
    }
    console.log(`${load.recordCount} records and ${load.createdCount} new streams acknowledged, ${load.reads} reads`);
    if (verdicts.failed > 0) console.log(`logs of the nodes are kept in ${cluster.keepLogs()}`);
  } finally {
    await database.stop();
    await minio.stop();
  }
  return verdicts.close();
}

function isMode(mode: string): mode is keyof typeof MODES {
  return Object.hasOwn(MODES, mode);
}

async function problemsOf(work: () => Promise<readonly string[]>): Promise<readonly string[]> {
  try {
    return await work();
  } catch (error) {
    return [error instanceof Error ? error.message : String(error)];
  }
}

async function killNodes({ cluster, losses, random, endMs }: Scene): Promise<readonly string[]> {
  const starts = new Map<number, Promise<unknown>>();
  const ready = new Set(cluster.nodes.keys().map((at) => at + 1));
  const problems: string[] = [];
  while (performance.now() < endMs) {
    await Bun.sleep(KILL_PAUSE_MS_MIN + random.below(KILL_PAUSE_MS_MAX - KILL_PAUSE_MS_MIN));
    const victim = 1 + random.below(cluster.nodes.length);
    // Somebody is there to go on; who is killed may be starting yet.
    if (ready.size === (ready.has(victim) ? 1 : 0)) continue;
    ready.delete(victim);
    const { process, ports } = cluster.node(victim);
    if (process.hasExited) problems.push(`node ${victim} had ended by itself: ${process.lastWords()}`);
    await process.kill();
    losses.add(victim, ports.pico);
    const next = cluster.spawn(victim);
    const start = next.ready(RESTART_MS_MAX).then(
      () => ready.add(victim),
      (error: unknown) => {
        if (cluster.node(victim).process === next) problems.push(String(error));
      },
    );
    starts.set(victim, start);
  }
  await Promise.all(starts.values());
  return problems;
}

async function pauseNodes({ cluster, losses, random, endMs }: Scene): Promise<readonly string[]> {
  const problems: string[] = [];
  while (performance.now() < endMs) {
    await Bun.sleep(random.below(KILL_PAUSE_MS_MAX));
    const victim = 1 + random.below(cluster.nodes.length);
    const { process, ports } = cluster.node(victim);
    process.signal("SIGSTOP");
    losses.add(victim, ports.pico);
    await Bun.sleep(PAUSE_MS);
    process.signal("SIGCONT");
    problems.push(...(await judgeEnd(cluster, victim, /fenced/)));
    await cluster.spawn(victim).ready(RESTART_MS_MAX);
  }
  return problems;
}

async function restartDatabase({ cluster, load, database, random, endMs }: Scene): Promise<readonly string[]> {
  for (const producer of load.producers) producer.worstMs = 0;
  while (performance.now() < endMs) {
    await Bun.sleep(1000 + random.below(5000));
    await database.halt(random.pick(["SIGINT", "SIGKILL"] as const));
    await Bun.sleep(random.below(DATABASE_AWAY_MS_MAX));
    await database.resume();
  }
  const slowestMs = Math.max(...load.producers.map(({ worstMs }) => worstMs));
  console.log(`the database went away and came back: the slowest acknowledgement took ${Math.round(slowestMs)} ms`);
  const problems: string[] = [];
  for (const [at, { process }] of cluster.nodes.entries()) {
    if (process.hasExited || /fenced/.test(process.lastWords()))
      problems.push(`node ${at + 1} did not live through it: ${process.lastWords()}`);
  }
  return problems;
}

async function setDatabaseBack({ cluster, database, endMs }: Scene): Promise<readonly string[]> {
  const problems: string[] = [];
  do problems.push(...(await setBackOnce(cluster, database)));
  while (performance.now() < endMs);
  return problems;
}

async function setBackOnce(cluster: PostgresCluster, database: PostgresServer): Promise<readonly string[]> {
  const { dataPath } = database;
  const [older, newer] = [`${dataPath}-older`, `${dataPath}-newer`];
  await database.halt("SIGINT");
  // With the owner of the files, who alone may read them.
  const { exitCode, stderr } = Bun.spawnSync(["cp", "-a", dataPath, older]);
  if (exitCode !== 0) throw new Error(`the database cannot be copied: ${stderr}`);
  await database.resume();
  await Bun.sleep(SET_BACK_MS);
  await database.halt("SIGINT");
  renameSync(dataPath, newer);
  renameSync(older, dataPath);
  await database.resume();
  const ends = cluster.nodes.keys().map((at) => judgeEnd(cluster, at + 1, /rolled back or replaced/));
  const problems = (await Promise.all(ends)).flat();
  await database.halt("SIGINT");
  rmSync(dataPath, { recursive: true });
  renameSync(newer, dataPath);
  await database.resume();
  await Promise.all(cluster.nodes.keys().map((at) => cluster.spawn(at + 1).ready(RESTART_MS_MAX)));
  return problems;
}

/** The node must end by itself soon, with this reason as its last words; else it is killed. */
async function judgeEnd(cluster: PostgresCluster, nodeId: number, reason: RegExp): Promise<readonly string[]> {
  const { process } = cluster.node(nodeId);
  const exit = await Promise.race([process.exited, Bun.sleep(STOP_MS_MAX)]);
  if (exit === undefined) await process.kill();
  if (exit?.exitCode === 1 && reason.test(process.lastWords())) return [];
  return [`node ${nodeId} ${exit === undefined ? "went on" : `ended with ${exit.exitCode ?? exit.signal}`}: ${process.lastWords()}`];
}
