/** The workloads of `bench/growth.ts`. Each takes its size as a parameter. */
import { MIB } from "../../src/lib/units.ts";
import { encodePicoBinaryAppend } from "../../src/wire/pico-binary-batch.ts";
import { runFanOut } from "./fan-out.ts";
import { createStream, forEachParallel } from "./stream-client.ts";
import { runWrk } from "./wrk.ts";

export interface GrowthTarget {
  readonly pico: string;
  readonly durableStreams: string;
  /** Where the load generator keeps its files. */
  readonly directory: string;
}

export interface GrowthWorkload {
  readonly id: string;
  /** Returns the units of work done. */
  run(target: GrowthTarget, size: number): Promise<number>;
}

/** Workloads that share their data. The node restarts between `prepare` and each of them, so reads come from data objects. */
export interface GrowthGroup {
  /** What grows. */
  readonly dimension: string;
  readonly smallSize: number;
  readonly unit: string;
  /** An unmeasured run at this size comes first, so that compiling does not count as work. Null: none, to keep the caches cold. */
  readonly warmUpSize: number | null;
  prepare(target: GrowthTarget, size: number): Promise<void>;
  readonly workloads: readonly GrowthWorkload[];
}

const BINARY = "application/octet-stream";
const BINARY_BATCH = "application/vnd.picomq.batch";
const JSON_BATCH = "application/vnd.picomq.batch+json";
const RECORD = "x".repeat(100);
const BATCHES = 100;
const FILL_BATCH_RECORDS = 10_000;
/** Has characters that JSON must escape, a line break for SSE, and one that is not ASCII. */
const LINE = 'A line of text with "quotes", a café and a line break, which is 80 bytes long.\n';

async function send(url: string, method: string, headers: Record<string, string>, body?: string | Uint8Array): Promise<void> {
  const response = await fetch(url, { method, headers, body });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} ${url} returned ${response.status}: ${text.slice(0, 200)}`);
}

const post = (url: string, type: string, body: string | Uint8Array) => send(url, "POST", { "content-type": type }, body);

/** Reads a response to its end. Rejects unless it has at least `bytesMin`. */
async function drain(url: string, bytesMin: number): Promise<Headers> {
  const response = await fetch(url);
  let bytes = 0;
  for await (const chunk of response.body ?? []) bytes += chunk.length;
  if (response.status !== 200 || bytes < bytesMin) throw new Error(`GET ${url} returned ${response.status} and ${bytes} bytes`);
  return response.headers;
}

const textOf = (mib: number) => LINE.repeat(Math.ceil((mib * MIB) / Buffer.byteLength(LINE)));
const bytesOf = (mib: number) => new Uint8Array(Math.ceil(mib * MIB)).fill(0xfe);
const jsonOf = (mib: number) => JSON.stringify({ text: textOf(mib) });

function binaryBatchOf(count: number): Uint8Array {
  const record = { key: null, headers: [], body: Buffer.from(RECORD) };
  return encodePicoBinaryAppend(Array.from({ length: count }, () => record));
}

async function createStreams({ pico }: GrowthTarget): Promise<void> {
  const types = { text: "text/plain", bytes: BINARY, json: "application/json" };
  for (const [name, type] of Object.entries(types)) await send(`${pico}/${name}`, "PUT", { "content-type": type });
  await send(`${pico}/topic`, "PUT", { "content-type": "text/plain", "pico-segments": "2" });
}

/** Closed streams end their event streams. */
async function closeStream(url: string): Promise<void> {
  await send(url, "POST", { "pico-closed": "true" });
}

function appendOne(id: string, write: (target: GrowthTarget, mib: number) => Promise<void>): GrowthWorkload {
  return { id: `append ${id}`, run: (target, mib) => write(target, mib).then(() => mib) };
}

const LARGE_APPENDS: GrowthGroup = {
  dimension: "record MiB",
  smallSize: 3,
  unit: "MiB",
  warmUpSize: 0.1,
  prepare: createStreams,
  workloads: [
    appendOne("bytes", ({ pico }, mib) => post(`${pico}/bytes`, BINARY, bytesOf(mib))),
    appendOne("binary batch", ({ pico }, mib) =>
      post(`${pico}/bytes`, BINARY_BATCH, encodePicoBinaryAppend([{ key: null, headers: [], body: bytesOf(mib) }])),
    ),
    appendOne("JSON batch", ({ pico }, mib) => post(`${pico}/text`, JSON_BATCH, JSON.stringify({ records: [{ body: textOf(mib) }] }))),
    appendOne("DS JSON", ({ durableStreams }, mib) => post(`${durableStreams}/json`, "application/json", jsonOf(mib))),
  ],
};

function readOne(id: string, listener: "pico" | "durableStreams", path: string): GrowthWorkload {
  return { id: `read ${id}`, run: (target, mib) => drain(`${target[listener]}${path}`, mib * MIB).then(() => mib) };
}

const LARGE_READS: GrowthGroup = {
  dimension: "record MiB",
  smallSize: 3,
  unit: "MiB",
  warmUpSize: null,
  async prepare(target, mib) {
    const { pico, durableStreams } = target;
    await createStreams(target);
    await post(`${pico}/text`, "text/plain", textOf(mib));
    await post(`${pico}/bytes`, BINARY, bytesOf(mib));
    await post(`${durableStreams}/json`, "application/json", jsonOf(mib));
    await post(`${pico}/topic`, "text/plain", textOf(mib));
    // A second record makes an unlimited read span pages.
    await post(`${pico}/text`, "text/plain", RECORD);
    for (const name of ["text", "bytes", "json", "topic"]) await closeStream(`${pico}/${name}`);
  },
  workloads: [
    readOne("JSON, text", "pico", "/text?seq=0"),
    readOne("JSON, base64", "pico", "/bytes?seq=0"),
    readOne("JSON, unlimited", "pico", "/text?seq=0&bytes=0&count=2"),
    readOne("binary", "pico", "/bytes?seq=0&format=binary"),
    readOne("raw", "pico", "/bytes?seq=0&format=raw"),
    readOne("SSE", "pico", "/text?seq=0&live=sse"),
    readOne("DS bytes", "durableStreams", "/bytes?offset=-1"),
    readOne("DS JSON", "durableStreams", "/json?offset=-1"),
    readOne("DS SSE, text", "durableStreams", "/text?offset=-1&live=sse"),
    readOne("DS SSE, base64", "durableStreams", "/bytes?offset=-1&live=sse"),
    readOne("topic JSON", "pico", "/topic?seq=0"),
    readOne("topic binary", "pico", "/topic?seq=0&format=binary"),
    readOne("topic raw", "pico", "/topic?seq=0&format=raw"),
    readOne("topic SSE", "pico", "/topic?seq=0&live=sse"),
  ],
};

const pathsOf = (count: number) => Array.from({ length: count }, (_, at) => `/connection-${at}`);

const CONNECTIONS: GrowthGroup = {
  dimension: "connections",
  smallSize: 64,
  unit: "append",
  warmUpSize: 64,
  prepare: ({ pico }, count) => forEachParallel(count, (at) => createStream({ url: pico, protocol: "pico" }, `/connection-${at}`, BINARY)),
  workloads: [
    {
      id: "appends of 100 B",
      async run({ durableStreams: url, directory }, connections) {
        const load = { url, directory, paths: pathsOf(connections), bodyBytes: RECORD.length, connections, seconds: 2 };
        return (await runWrk({ ...load, method: "POST" })).requests;
      },
    },
  ],
};

const READERS: GrowthGroup = {
  dimension: "SSE readers",
  smallSize: 500,
  unit: "delivery",
  warmUpSize: 500,
  prepare: createStreams,
  workloads: [
    {
      id: "fan-out, full speed",
      run: async ({ durableStreams: url }, readers) =>
        (await runFanOut({ target: { url, protocol: "durableStreams" }, path: "/text", readers, seconds: 2 })).deliveries,
    },
    {
      id: "fan-out, 100 ms apart",
      run: async ({ durableStreams: url }, readers) =>
        (await runFanOut({ target: { url, protocol: "durableStreams" }, path: "/text", readers, seconds: 2, pauseMs: 100 })).deliveries,
    },
  ],
};

function batches(
  id: string,
  listener: "pico" | "durableStreams",
  path: string,
  type: string,
  bodyFor: (count: number) => string | Uint8Array,
) {
  const run: GrowthWorkload["run"] = async (target, count) => {
    const body = bodyFor(count);
    for (let sent = 0; sent < BATCHES; sent++) await post(`${target[listener]}${path}`, type, body);
    return BATCHES * count;
  };
  return { id, run };
}

const BATCH_SIZES: GrowthGroup = {
  dimension: "records per batch",
  smallSize: 1000,
  unit: "record",
  warmUpSize: 200,
  prepare: createStreams,
  workloads: [
    batches("binary batches", "pico", "/bytes", BINARY_BATCH, binaryBatchOf),
    batches("JSON batches", "pico", "/text", JSON_BATCH, (count) => JSON.stringify({ records: Array(count).fill({ body: RECORD }) })),
    batches("DS JSON arrays", "durableStreams", "/json", "application/json", (count) => JSON.stringify(Array(count).fill(RECORD))),
  ],
};

function readAll(id: string, read: (target: GrowthTarget, bytes: number) => Promise<unknown>): GrowthWorkload {
  return { id: `replay ${id}`, run: (target, count) => read(target, count * RECORD.length).then(() => count) };
}

/** Requests page after page, each from the position that the last one named. */
async function readPages(urlAt: (position: string) => string, start: string, prefix: "pico" | "stream"): Promise<void> {
  for (let position: string | null = start; position !== null; ) {
    const headers = await drain(urlAt(position), 1);
    position = headers.has(`${prefix}-up-to-date`) ? null : headers.get(prefix === "pico" ? "pico-next-seq" : "stream-next-offset");
  }
}

const STREAM_LENGTHS: GrowthGroup = {
  dimension: "records in the stream",
  smallSize: 100_000,
  unit: "record",
  warmUpSize: null,
  async prepare(target, count) {
    await createStreams(target);
    const batch = binaryBatchOf(FILL_BATCH_RECORDS);
    for (let sent = 0; sent < count; sent += FILL_BATCH_RECORDS) await post(`${target.pico}/text`, BINARY_BATCH, batch);
    await closeStream(`${target.pico}/text`);
  },
  workloads: [
    readAll("JSON pages", ({ pico }) => readPages((seq) => `${pico}/text?seq=${seq}`, "0", "pico")),
    readAll("JSON, unlimited", ({ pico }, bytes) => drain(`${pico}/text?seq=0&bytes=0`, bytes)),
    readAll("SSE", ({ pico }, bytes) => drain(`${pico}/text?seq=0&live=sse`, bytes)),
    readAll("DS catch-up", ({ durableStreams }) => readPages((offset) => `${durableStreams}/text?offset=${offset}`, "-1", "stream")),
  ],
};

export const GROWTH_GROUPS: readonly GrowthGroup[] = [LARGE_APPENDS, LARGE_READS, CONNECTIONS, READERS, BATCH_SIZES, STREAM_LENGTHS];
