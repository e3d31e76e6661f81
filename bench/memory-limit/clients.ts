/** The clients of the loads. They retry what a busy node rejects, and throw on any other failure. */
import { randomBytes } from "node:crypto";
import { connect } from "node:net";
import { mapConcurrently } from "../../src/lib/async/map-concurrently.ts";
import { MIB } from "../../src/lib/units.ts";
import { buildBatch } from "../../test/api/kafka/support/batches.ts";
import { RawKafkaClient } from "../../test/api/kafka/support/raw-client.ts";
import type { SiteNode } from "./site.ts";

const RETRY_MS = 200;
const KAFKA_REQUESTS_IN_FLIGHT = 4;
const KAFKA_ATTEMPTS_MAX = 5;

/** The bytes that a node has acknowledged, by stream. */
export class Written extends Map<string, number> {
  add(stream: string, bytes: number): void {
    this.set(stream, (this.get(stream) ?? 0) + bytes);
  }
}

export interface Appends {
  readonly streams: readonly string[];
  readonly body: Uint8Array;
  readonly clients: number;
  /** The clients stop once this much is acknowledged, or after `durationMs`. */
  readonly totalBytes?: number;
  readonly durationMs?: number;
}

export function streamNames(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, at) => `/${prefix}-${at}`);
}

export async function append(node: SiteNode, appends: Appends, written: Written = new Written()): Promise<Written> {
  const { streams, body, clients, totalBytes = Number.POSITIVE_INFINITY, durationMs = Number.POSITIVE_INFINITY } = appends;
  const endMs = performance.now() + durationMs;
  let startedCount = 0;
  const client = async (): Promise<void> => {
    while (startedCount * body.length < totalBytes && performance.now() < endMs) {
      const stream = streams[startedCount++ % streams.length] ?? "";
      const response = await request(`${node.url}${stream}`, { method: "POST", headers: { "Pico-Create": "true" }, body }, endMs);
      if (response !== null) written.add(stream, body.length);
    }
  };
  await Promise.all(Array.from({ length: clients }, client));
  return written;
}

/** Reads every stream in the largest pages, and throws if one has less than was acknowledged. */
export async function readBack(node: SiteNode, written: Written, clients: number): Promise<void> {
  await mapConcurrently([...written], clients, async ([stream, writtenBytes]) => {
    let readBytes = 0;
    for (let sequence: string | null = "0"; sequence !== null; ) {
      const page = await request(`${node.url}${stream}?seq=${sequence}&bytes=${4 * MIB}&format=raw`);
      readBytes += page?.bytes.length ?? 0;
      sequence = page?.headers.get("Pico-Up-To-Date") === "true" ? null : (page?.headers.get("Pico-Next-Seq") ?? null);
    }
    if (readBytes < writtenBytes) throw new Error(`${stream} has ${readBytes} bytes instead of ${writtenBytes}`);
  });
}

/** Sends JSON, and returns the parsed response, or null if that is empty. */
export async function call<Result>(url: string, method: string, body?: object, type = "application/json"): Promise<Result> {
  const page = await request(url, { method, headers: { "Content-Type": type }, body: JSON.stringify(body) });
  return JSON.parse(Buffer.from(page?.bytes ?? []).toString() || "null");
}

/** Requests the path on many connections, which stop reading once the response has begun, and closes them after `durationMs`. */
export async function stallDownloads(node: SiteNode, path: string, clients: number, durationMs: number): Promise<void> {
  const { hostname, port } = new URL(node.url);
  const sockets = Array.from({ length: clients }, () => connect(Number(port), hostname));
  for (const socket of sockets) {
    socket.on("error", () => {}).once("data", () => socket.pause());
    socket.write(`GET ${path} HTTP/1.1\r\nHost: ${hostname}\r\n\r\n`);
  }
  await Bun.sleep(durationMs);
  for (const socket of sockets) socket.destroy();
}

interface Page {
  readonly headers: Headers;
  readonly bytes: Uint8Array;
}

/** Returns null if the node has still not accepted the request at `endMs`. */
async function request(url: string, init: RequestInit = {}, endMs = Number.POSITIVE_INFINITY): Promise<Page | null> {
  while (performance.now() < endMs) {
    const signal = Number.isFinite(endMs) ? AbortSignal.timeout(Math.ceil(endMs - performance.now())) : null;
    try {
      const response = await fetch(url, { ...init, signal });
      const bytes = await response.bytes();
      if (response.ok) return { headers: response.headers, bytes };
      if (response.status < 500) throw new Error(`${url} returned ${response.status}: ${Buffer.from(bytes)}`);
    } catch (error) {
      if (signal?.aborted !== true) throw error;
    }
    await Bun.sleep(RETRY_MS);
  }
  return null;
}

export interface KafkaProducers {
  readonly topic: string;
  readonly producerCount: number;
  readonly partitionCount: number;
}

/** For each sequence, each producer sends one record of 100 bytes to each partition. Returns the end of the longest partition. */
export async function produceEverywhere(node: SiteNode, producers: KafkaProducers, sequences: readonly number[]): Promise<number> {
  const { topic, producerCount, partitionCount } = producers;
  using client = await RawKafkaClient.connect(Number(node.kafkaAddress.split(":")[1]));
  const producerIds = Array.from({ length: producerCount }, (_, at) => BigInt(at + 1));
  let endOffset = 0;
  for (const baseSequence of sequences) {
    await mapConcurrently(producerIds, KAFKA_REQUESTS_IN_FLIGHT, async (producerId) => {
      const record = { key: null, headers: [], body: randomBytes(100) };
      const records = buildBatch([record], { producer: { producerId, producerEpoch: 0, baseSequence } });
      const partitionData = Array.from({ length: partitionCount }, (_, index) => ({ index, records }));
      const body = { acks: -1, timeoutMs: 30_000, topicData: [{ name: topic, partitionData }] };
      for (let attempt = 1; ; attempt++) {
        const results = (await client.request("Produce", 12, body)).responses.flatMap(({ partitionResponses }) => partitionResponses);
        endOffset = Math.max(endOffset, ...results.map(({ baseOffset }) => Number(baseOffset) + 1));
        const failed = results.find(({ errorCode }) => errorCode !== 0);
        if (failed === undefined) return;
        if (attempt === KAFKA_ATTEMPTS_MAX) throw new Error(`producer ${producerId} failed: ${failed.errorMessage}`);
        await Bun.sleep(RETRY_MS);
      }
    });
  }
  return endOffset;
}

/** Runs kcat with librdkafka's defaults, and returns the number of lines that it prints. */
export async function kcat(node: SiteNode, args: readonly string[]): Promise<number> {
  const child = Bun.spawn(["kcat", "-q", "-b", node.kafkaAddress, ...args], { stdin: "ignore", stdout: "pipe", stderr: "pipe" });
  const [output, errors] = await Promise.all([child.stdout.text(), child.stderr.text()]);
  if ((await child.exited) !== 0) throw new Error(`kcat failed: ${errors}`);
  return output.split("\n").length - 1;
}
