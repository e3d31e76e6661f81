/**
 * Counts the HTTP requests that one fixed workload makes of MinIO, fake-gcs-server and Azurite. It measures no times.
 *
 *   bun bench/bucket/requests.ts [--appends 500]
 *
 * A node starts on an empty bucket, which also has its WAL. One writer appends single records, and waits for each. The node then
 * stops, which uploads the records and trims the WAL. It starts again, and serves them all.
 */
import { parseArgs } from "node:util";
import { type BucketServer, startEmulator } from "../../scripts/emulators.ts";
import { startMinio } from "../../scripts/minio.ts";
import { PicoClient } from "../../src/client/index.ts";
import { BucketTap } from "../../test/support/bucket-tap.ts";
import { serveNode } from "../../test/support/command.ts";
import { makeTemporaryFolder } from "../../test/support/temporary-folder.ts";
import { renderTable } from "../lib/report.ts";
import { OPERATIONS, type Operation, operationOf } from "./operations.ts";

const STORES: Readonly<Record<string, () => Promise<BucketServer>>> = {
  "S3 (MinIO)": () => startMinio(),
  "Google (fake-gcs-server)": () => startEmulator("gcs"),
  "Azure (Azurite)": () => startEmulator("azure"),
};
/** The mirror and the uploads follow timers, which would make the counts depend on the machine's speed. */
const FLAGS = ["--mirror", "off", "--wal-upload-interval-ms", "3600000", "--no-kafka"];

const { values } = parseArgs({ options: { appends: { type: "string", default: "500" } } });
const rows: string[][] = [];
for (const [title, start] of Object.entries(STORES)) {
  const server = await start();
  try {
    const counts = await countRequests(server, Number(values.appends));
    rows.push([title, ...OPERATIONS.map((operation) => String(counts[operation]))]);
  } finally {
    await server.stop();
  }
}
console.log(renderTable([["store", ...OPERATIONS], ...rows]));

async function countRequests(server: BucketServer, appendCount: number): Promise<Record<Operation, number>> {
  const counts = { creates: 0, reads: 0, lists: 0, deletes: 0 };
  using tap = await BucketTap.start(server.endpoint);
  tap.onRequest = (method, path) => {
    counts[operationOf(method, new URL(path, tap.endpoint))] += 1;
  };
  Object.assign(process.env, server.environment);
  const storage = server.uri().replace(new URL(server.endpoint).origin, tap.endpoint);
  await using folder = await makeTemporaryFolder();
  const withNode = async (work: (client: PicoClient) => Promise<void>): Promise<void> => {
    const node = await serveNode(folder.path, ["--storage", storage, ...FLAGS]);
    await work(new PicoClient({ url: node.picoUrl })).finally(node.stop);
  };

  await withNode(async (client) => {
    const stream = client.stream("/events");
    await stream.create();
    for (let count = 0; count < appendCount; count++) await stream.append(`event ${count}`);
  });
  await withNode(async (client) => {
    const records = await Array.fromAsync(client.stream("/events").records({ live: "off" }));
    if (records.length !== appendCount) throw new Error(`read ${records.length} of ${appendCount} records`);
  });
  return counts;
}
