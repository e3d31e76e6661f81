/** The loads that take the most memory. Each throws if a record that was acknowledged cannot be read. */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { budgetsFor } from "../../src/domain/memory/memory-budgets.ts";
import { KIB, MIB } from "../../src/lib/units.ts";
import { clickEvents } from "../bucket/events.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { append, call, kcat, produceEverywhere, readBack, stallDownloads, streamNames, type Written } from "./clients.ts";
import { fairQueues } from "./fair-queues.ts";
import type { Site, SiteNode } from "./site.ts";

const CLIENTS = 8;
const FLOOD_CLIENTS = 128;
const STALL_MS = 10_000;
const BULK = { streams: streamNames("bulk", CLIENTS), body: randomBytes(MIB), clients: CLIENTS };
const PRODUCERS = { topic: "events", producerCount: 324, partitionCount: 1000 };
const JOB_COUNT = 1_200_000;
const JOBS_PER_REQUEST = 1000;
const COLUMNS = "event_type:string,timestamp:timestamp,user_id:long,page:string,device.os:string";

export const LOADS = {
  stall,
  "large-records": largeRecords,
  kafka,
  producers,
  jobs,
  "fair-queues": fairQueues,
  payloads,
  merge,
  table,
  restart,
  failover,
  backup,
};

/** Clients write 200 MiB and read it back. Then the store stalls, while many more of them write. */
async function stall(site: Site): Promise<void> {
  const node = await site.startNode("limited");
  const written = await append(node, { ...BULK, totalBytes: 200 * MIB });
  await readBack(node, written, CLIENTS);
  await site.withStalledStore(async () => void (await append(node, { ...BULK, clients: FLOOD_CLIENTS, durationMs: STALL_MS }, written)));
  await readBack(node, written, CLIENTS);
}

/** Clients write and read the largest records that the node takes. */
async function largeRecords(site: Site): Promise<void> {
  const node = await site.startNode("limited");
  const budgets = budgetsFor(site.options.limitBytes);
  const body = randomBytes(site.options.setup === "bucket" ? budgets.postgresRequestBytes : budgets.requestBytes);
  await readBack(node, await append(node, { ...BULK, body, totalBytes: 256 * MIB }), CLIENTS);
}

/** A producer fills 100 partitions with 300 MiB, and four consumers then catch up from the start. */
async function kafka(site: Site): Promise<void> {
  const node = await site.startNode("limited");
  const lines = Array.from({ length: 100 * KIB }, () => randomBytes(768).toString("base64"));
  await site.run("ample", ["create", "/events", "--partitions", "100", "--endpoint", node.url]);
  await produce(site, node, "events", lines, 3);
  const counts = await Promise.all([1, 2, 3, 4].map(() => kcat(node, ["-C", "-t", "events", "-e", "-f", "\n"])));
  if (counts.some((count) => count !== lines.length * 3)) throw new Error(`the consumers got ${counts.join(", ")} records`);
}

/** 324 idempotent Kafka producers each send five batches to each of 1,000 partitions. After a crash, they repeat the last, and send another. */
async function producers(site: Site): Promise<void> {
  const node = await site.startNode("limited");
  await site.run("ample", ["create", "/events", "--partitions", String(PRODUCERS.partitionCount), "--endpoint", node.url]);
  await produceEverywhere(node, PRODUCERS, [0, 1, 2, 3, 4]);
  await node.crash();
  const endOffset = await produceEverywhere(await site.startNode("limited"), PRODUCERS, [4, 5]);
  if (endOffset !== 6 * PRODUCERS.producerCount) throw new Error(`a partition has ${endOffset} records instead of six from each producer`);
}

/** 1.2 million jobs with ids are sent, and 20 workers then take them, a thousand at a time. */
async function jobs(site: Site): Promise<void> {
  const node = await site.startNode("limited");
  const queue = `${node.url}/_sys/queues/jobs`;
  await call(queue, "PUT", {});
  for (let first = 0; first < JOB_COUNT; first += JOBS_PER_REQUEST) {
    const toJob = (_: unknown, at: number) => ({ body: "x".repeat(100), headers: [{ name: "pico-message-id", value: `${first + at}` }] });
    const records = Array.from({ length: JOBS_PER_REQUEST }, toJob);
    await call(`${node.url}/jobs`, "POST", { records }, "application/vnd.picomq.batch+json");
  }
  let doneCount = 0;
  const work = async (): Promise<void> => {
    while (doneCount < JOB_COUNT) {
      const receive = { max: JOBS_PER_REQUEST, waitMs: 1000, leaseMs: 600_000 };
      const { messages } = await call<{ messages: { receipt: string }[] }>(`${queue}/receive`, "POST", receive);
      if (messages.length > 0) await call(`${queue}/settle`, "POST", { ack: messages.map(({ receipt }) => receipt) });
      doneCount += messages.length;
    }
  };
  await Promise.all(Array.from({ length: 20 }, work));
}

/** While clients write, 128 others download a payload through the node, and stop reading. */
async function payloads(site: Site): Promise<void> {
  const node = await site.startNode("limited", ["--payload-endpoint", "node"]);
  const path = join(site.directory, "video");
  await Bun.write(path, randomBytes(20 * MIB));
  await site.run("ample", ["create", "/videos", "--endpoint", node.url]);
  await site.run("ample", ["append", "/videos", "--file", path, "--endpoint", node.url]);
  const [record] = (await (await fetch(`${node.url}/videos`)).json()) as { payload: { url: string } }[];
  const { pathname } = new URL(record?.payload.url ?? "", node.url);
  for (let round = 0; round < 3; round++) {
    await Promise.all([append(node, { ...BULK, totalBytes: 50 * MIB }), stallDownloads(node, pathname, FLOOD_CLIENTS, 4000)]);
  }
}

/** A larger node leaves 330 MiB in uploads of 1,000 streams. The node merges them, while clients write and read. */
async function merge(site: Site): Promise<void> {
  const appends = { streams: streamNames("wide", 1000), body: randomBytes(48 * KIB), clients: 32 };
  const larger = await site.startNode("ample");
  const written = await append(larger, { ...appends, totalBytes: 330 * MIB });
  await larger.crash();
  const node = await site.startNode("limited");
  await append(node, { ...appends, totalBytes: 150 * MIB }, written);
  await readBack(node, written, CLIENTS);
  await site.until("a merge has ended", async () => (await NodeMetrics.read(node.adminUrl)).value("pico_compactions_total") > 0);
}

/** A producer writes 150 MiB of JSON into a table with typed columns. */
async function table(site: Site): Promise<void> {
  const node = await site.startNode("limited");
  const endpoint = ["--endpoint", node.url];
  await site.run("ample", ["create", "/clicks", "--partitions", "4", "--files", "iceberg", "--columns", COLUMNS, ...endpoint]);
  await produce(site, node, "clicks", clickEvents(100_000), 5);
  await site.run("ample", ["topic", "flush", "/clicks", ...endpoint]);
}

/** The node starts on the full WAL that a larger node has left. */
async function restart(site: Site): Promise<void> {
  const written = await leaveFullWal(site);
  await readBack(await site.startNode("limited"), written, CLIENTS);
}

/** It takes that WAL over as another node. A local WAL cannot be taken over, so on files this is a restart. */
async function failover(site: Site): Promise<void> {
  const written = await leaveFullWal(site);
  await readBack(
    await site.startNode("limited", site.options.minio === null ? [] : ["--node-id", "2", "--routing", "proxy"]),
    written,
    CLIENTS,
  );
}

/** Two backups of a larger node, which has 400 MiB in objects and an upload's worth in its WAL, and a restore. */
async function backup(site: Site): Promise<void> {
  const larger = await site.startNode("ample");
  const written = await append(larger, { ...BULK, streams: ["/bulk"], totalBytes: 400 * MIB });
  await larger.crash();
  await append(await site.startNode("ample"), { ...BULK, totalBytes: 46 * MIB }, written);
  const archive = site.options.minio?.uri("/archive") ?? join(site.directory, "archive");
  const command = ["backup", "--to", archive, "--keep", "7", ...(await site.locations())];
  await site.run("limited", command);
  await site.run("limited", [...command, "--verify"]);
  await site.run("limited", ["restore", "--from", archive, ...(await site.locations("restored"))]);
  await readBack(await site.startNode("ample", [], "restored"), written, CLIENTS);
}

async function produce(site: Site, node: SiteNode, topic: string, lines: readonly string[], times: number): Promise<void> {
  const path = join(site.directory, "lines");
  await Bun.write(path, `${lines.join("\n")}\n`);
  for (let time = 0; time < times; time++) await kcat(node, ["-P", "-t", topic, "-l", path]);
}

/** The node's backlog limit is raised so that no upload starts, and it is killed with as much as the default limit allows. */
async function leaveFullWal(site: Site): Promise<Written> {
  const { minio, setup } = site.options;
  const wals = { bucket: "meta?", "bucket-wal": minio?.uri("/original", "&"), files: `-3@file://${join(site.directory, "original/wal")}?` };
  const noUploads = ["--wal-upload-threshold", String(512 * MIB), "--wal-upload-interval-ms", "0"];
  const larger = await site.startNode("ample", ["--wal", `${wals[setup]}maxUnflushedBytes=${1024 * MIB}`, ...noUploads]);
  const written = await append(larger, { ...BULK, totalBytes: 256 * MIB });
  await larger.crash();
  return written;
}
