/**
 * Counts the requests that three nodes on Postgres make of MinIO for their mirror, beside all their other requests. It measures no times.
 *
 *   ./compile.sh && bun bench/bucket/mirror.ts [--seconds 120] [--wal-meta]
 *
 * The loads run one after the other on the same nodes. A delete has its keys in its body, so all deletes count as other requests.
 */
import { parseArgs } from "node:util";
import { MINIO_BUCKET, startMinio } from "../../scripts/minio.ts";
import { startPostgres } from "../../scripts/postgres.ts";
import { PostgresCluster } from "../../test/e2e/cluster/postgres-cluster.ts";
import type { TestNode } from "../../test/e2e/cluster/test-node.ts";
import { BucketTap } from "../../test/support/bucket-tap.ts";
import { renderTable } from "../lib/report.ts";
import { operationOf } from "./operations.ts";

const APPEND_INTERVAL_MS = 50;
const CREATE_INTERVAL_MS = 300;
const RECORD_BYTES = 10_000;
/** The nodes' starts are not counted. */
const SETTLE_MS = 15_000;

/** Keeps one node busy until `endMs`. */
type Load = (node: TestNode, endMs: number) => Promise<unknown>;

const append: Load = (node, endMs) => repeat(APPEND_INTERVAL_MS, endMs, () => send(node, "POST", streamOf(node), randomRecord()));
const create: Load = (node, endMs) => repeat(CREATE_INTERVAL_MS, endMs, () => send(node, "PUT", `/new/${crypto.randomUUID()}`, null));

const LOADS: Readonly<Record<string, Load>> = {
  none: (_node, endMs) => Bun.sleep(endMs - performance.now()),
  appends: append,
  "appends and creates": (node, endMs) => Promise.all([append(node, endMs), create(node, endMs)]),
};

const { values } = parseArgs({ options: { seconds: { type: "string", default: "120" }, "wal-meta": { type: "boolean", default: false } } });
const loadMs = Number(values.seconds) * 1000;

await using servers = new AsyncDisposableStack();
const minio = servers.adopt(await startMinio(), (server) => server.stop());
const database = servers.adopt(await startPostgres(null, ["fsync=off"]), (server) => server.stop());
using tap = await BucketTap.start(minio.endpoint);
await using cluster = await PostgresCluster.start({
  metadata: database.url(),
  storage: tap.uri(MINIO_BUCKET),
  environment: minio.environment,
  // A slow machine must not cause a failover.
  flagsOf: () => ["--failover-timeout-ms", "60000", ...(values["wal-meta"] ? ["--wal", "meta?allowUnsafe=true"] : [])],
});
for (const node of cluster.nodes) await node.create(streamOf(node));
await Bun.sleep(SETTLE_MS);

const rows = [["load", "the mirror's PUTs a minute", "its GETs", "its lists", "other requests"]];
for (const [title, load] of Object.entries(LOADS)) rows.push([title, ...(await countRequests(load))]);
console.log(renderTable(rows));

async function countRequests(load: Load): Promise<string[]> {
  const counts = { creates: 0, reads: 0, lists: 0, others: 0 };
  tap.onRequest = (method, path) => {
    const operation = operationOf(method, new URL(path, tap.endpoint));
    const isOfMirror = decodeURIComponent(path).includes("/mirror/");
    counts[isOfMirror && operation !== "deletes" ? operation : "others"] += 1;
  };
  const endMs = performance.now() + loadMs;
  await Promise.all(cluster.nodes.map((node) => load(node, endMs)));
  return Object.values(counts).map((count) => ((count * 60_000) / loadMs).toFixed(1));
}

async function send({ ports }: TestNode, method: string, stream: string, body: string | null): Promise<void> {
  const response = await fetch(`http://127.0.0.1:${ports.pico}${stream}`, { method, body, headers: { "content-type": "text/plain" } });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${stream} got ${response.status}: ${text}`);
}

function randomRecord(): string {
  return crypto.getRandomValues(new Uint8Array(RECORD_BYTES / 2)).toHex();
}

function streamOf({ ports }: TestNode): string {
  return `/events/${ports.pico}`;
}

/** A call that takes longer than the interval delays the next one. */
async function repeat(intervalMs: number, endMs: number, call: () => Promise<unknown>): Promise<void> {
  while (performance.now() < endMs) await Promise.all([call(), Bun.sleep(intervalMs)]);
}
