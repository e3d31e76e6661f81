/**
 * Kills a queue's coordinator with SIGKILL, and measures how soon work resumes.
 *
 *   bun bench/queues/failover.ts [--rounds 5] [--source]
 *
 * Each round starts three nodes on a real Postgres and MinIO. A sender and a worker connect to a node that survives, and the killed node
 * stays down. The time counts from the kill until the worker starts a job that was sent after it.
 */
import { parseArgs } from "node:util";
import { buildMinio, startMinio } from "../../scripts/minio.ts";
import { startPostgres } from "../../scripts/postgres.ts";
import { PicoClient } from "../../src/client/index.ts";
import { EXECUTABLE, SOURCES } from "../../test/e2e/cluster/node-process.ts";
import { PostgresCluster } from "../../test/e2e/cluster/postgres-cluster.ts";
import { median } from "../lib/statistics.ts";

const SEND_PAUSE_MS = 25;
/** A random part of it is added, so that the kill is not in step with the nodes' heartbeats. */
const WARM_UP_MS = 1500;

const { values } = parseArgs({ options: { rounds: { type: "string", default: "5" }, source: { type: "boolean", default: false } } });
await buildMinio();
const timesMs: number[] = [];
while (timesMs.length < Number(values.rounds)) timesMs.push(await runRound());
const [min, middle, max] = [Math.min(...timesMs), median(timesMs), Math.max(...timesMs)].map((ms) => (ms / 1000).toFixed(1));
console.log(`${timesMs.length} kills: work resumed after ${min} to ${max} s, median ${middle} s`);

async function runRound(): Promise<number> {
  await using stack = new AsyncDisposableStack();
  const minio = stack.adopt(await startMinio(), (server) => server.stop());
  const database = stack.adopt(await startPostgres(), (server) => server.stop());
  const stores = { metadata: database.url(), storage: minio.uri("/queues"), environment: minio.environment };
  const cluster = stack.use(await PostgresCluster.start({ ...stores, program: values.source ? SOURCES : EXECUTABLE }));
  const queueAt = (nodeId: number) => new PicoClient({ url: `http://127.0.0.1:${cluster.node(nodeId).ports.pico}` }).queue<number>("jobs");
  const { nodeId: coordinatorId } = await queueAt(1).create();
  const queue = queueAt((coordinatorId % cluster.nodes.length) + 1);

  const resumed = new AbortController();
  let killedMs = Number.POSITIVE_INFINITY;
  let resumedMs = Number.NaN;
  const onJob = (sentMs: number) => {
    if (sentMs < killedMs || resumed.signal.aborted) return;
    resumedMs = performance.now();
    resumed.abort();
  };
  const send = async () => {
    while (!resumed.signal.aborted) await queue.send(performance.now()).then(() => Bun.sleep(SEND_PAUSE_MS));
  };
  const kill = async () => {
    await Bun.sleep(WARM_UP_MS * (1 + Math.random()));
    await cluster.node(coordinatorId).process.kill();
    killedMs = performance.now();
  };
  const options = { concurrency: 100, signal: resumed.signal, onError: () => {} };
  await Promise.all([queue.work((message) => onJob(message.json()), options), send(), kill()]);
  return resumedMs - killedMs;
}
