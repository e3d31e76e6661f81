/**
 * Measures what a large message costs the node that stores and serves it: as a payload, and as inline records of 1 MiB.
 *
 *   bun bench/payloads.ts [--mib 2048] [--source]
 *
 * Each row has a new node, which first handles a small message of the same kind. Needs MinIO (`scripts/minio.ts`).
 */
import { openAsBlob } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { startMinio } from "../scripts/minio.ts";
import { PicoClient } from "../src/client/index.ts";
import { MIB } from "../src/lib/units.ts";
import { LocalCluster } from "./lib/local-cluster.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, type ServerProcess } from "./lib/server-process.ts";

const SAMPLE_MS = 20;

interface Transfer {
  write(client: PicoClient, name: string, source: Blob): Promise<void>;
  /** Returns the number of bytes read. */
  read(client: PicoClient, name: string): Promise<number>;
}

const AS_PAYLOAD: Transfer = {
  async write(client, name, source) {
    await client.stream(name).appendPayload(source);
  },
  async read(client, name) {
    let bytes = 0;
    for (const { payload } of (await client.stream(name).read()).records) {
      if (payload !== null) for await (const chunk of client.payload(payload).stream()) bytes += chunk.length;
    }
    return bytes;
  },
};

const INLINE: Transfer = {
  async write(client, name, source) {
    for (let at = 0; at < source.size; at += MIB) await client.stream(name).append(await source.slice(at, at + MIB).bytes());
  },
  async read(client, name) {
    let bytes = 0;
    for (let from = 0; ; ) {
      const { records } = await client.stream(name).read({ from });
      if (records.length === 0) return bytes;
      for (const { body } of records) bytes += body?.length ?? 0;
      from += records.length;
    }
  },
};

const { values } = parseArgs({ options: { mib: { type: "string", default: "2048" }, source: { type: "boolean", default: false } } });
const directory = makeTempDirectory();
const minio = await startMinio();
try {
  Object.assign(process.env, minio.environment);
  const source = await writeRandomFile(join(directory, "message"), Number(values.mib));
  const rows = [
    ["MinIO, payload", ...(await measure(AS_PAYLOAD, source, ["--storage", minio.uri("/direct")]))],
    [
      "MinIO, payload through the node",
      ...(await measure(AS_PAYLOAD, source, ["--storage", minio.uri("/through"), "--payload-endpoint", "node"])),
    ],
    ["MinIO, inline", ...(await measure(INLINE, source, ["--storage", minio.uri("/inline")]))],
    ["directory, payload", ...(await measure(AS_PAYLOAD, source, []))],
  ];
  const columns = ["write", "read"].flatMap((step) => [`${step}: time`, "node CPU", "memory growth"]);
  console.log(renderTable([[`${values.mib} MiB`, ...columns], ...rows]));
} finally {
  await minio.stop();
  removeDirectory(directory);
}

async function writeRandomFile(path: string, mib: number): Promise<Blob> {
  const writer = Bun.file(path).writer();
  for (let at = 0; at < mib; at++) {
    writer.write(crypto.getRandomValues(new Uint8Array(MIB)));
    await writer.flush();
  }
  await writer.end();
  return openAsBlob(path);
}

async function measure({ write, read }: Transfer, source: Blob, flags: readonly string[]): Promise<string[]> {
  await using cluster = await LocalCluster.start({ nodeCount: 1, fromSource: values.source, flags });
  const { pico: url, server } = cluster.first;
  const client = new PicoClient({ url });
  for (const name of ["/small", "/large"]) await client.stream(name).create();
  await write(client, "/small", source.slice(0, 1000));
  await read(client, "/small");
  const idleBytes = server.residentBytes();
  const writing = await costOf(server, idleBytes, () => write(client, "/large", source));
  const reading = await costOf(server, idleBytes, async () => {
    const bytes = await read(client, "/large");
    if (bytes !== source.size) throw new Error(`read ${bytes} bytes instead of ${source.size}`);
  });
  return [...writing, ...reading];
}

/** Returns the time, the node's CPU time, and its peak memory above `idleBytes`. */
async function costOf(server: ServerProcess, idleBytes: number, work: () => Promise<void>): Promise<string[]> {
  const [startedMs, cpuSeconds] = [performance.now(), server.cpuSeconds()];
  let peakBytes = server.residentBytes();
  const sampler = setInterval(() => {
    peakBytes = Math.max(peakBytes, server.residentBytes());
  }, SAMPLE_MS);
  await work().finally(() => clearInterval(sampler));
  return [
    `${((performance.now() - startedMs) / 1000).toFixed(1)} s`,
    `${(server.cpuSeconds() - cpuSeconds).toFixed(2)} s`,
    `${((peakBytes - idleBytes) / MIB).toFixed(0)} MiB`,
  ];
}
