/** The rows in which the requests themselves grow, in size or in number. Most have one row for each format. */
import { KIB } from "../../../src/lib/units.ts";
import { encodePicoBinaryAppend } from "../../../src/wire/pico-binary-batch.ts";
import { runFanOut } from "../../lib/fan-out.ts";
import type { Protocol } from "../../lib/stream-client.ts";
import type { Row } from "../row.ts";
import type { Trial } from "../trial.ts";
import { inBatches, inParallel, inTurn, range } from "../work.ts";

const STREAM = "/stream";
const RECORD = "x".repeat(100);
/** Has characters that JSON must escape, a line break for SSE, and one that is not ASCII. */
const LINE = 'A line of text with "quotes", a café and a line break, which is 80 bytes long.\n';

/** A way to append records. */
interface Format {
  readonly protocol: Protocol;
  readonly streamType: string;
  /** The default is the stream's type. */
  readonly requestType?: string;
  readonly isTopic?: boolean;
  encode(records: readonly string[]): string | Uint8Array;
}

const TEXT: Format = { protocol: "pico", streamType: "text/plain", encode: (records) => records.join("") };
const TOPIC_TEXT: Format = { ...TEXT, isTopic: true };
/** The bytes are not valid UTF-8, so a read as text needs base64. */
const BYTES: Format = { ...TEXT, streamType: "application/octet-stream", encode: (records) => Buffer.from(records.join("")).fill(0xfe) };
const BINARY_BATCH: Format = {
  ...TEXT,
  requestType: "application/vnd.picomq.batch",
  encode: (records) => encodePicoBinaryAppend(records.map((body) => ({ key: null, headers: [], body: Buffer.from(body) }))),
};
const JSON_BATCH: Format = {
  ...TEXT,
  requestType: "application/vnd.picomq.batch+json",
  encode: (records) => JSON.stringify({ records: records.map((body) => ({ body })) }),
};
const JSON_ARRAY: Format = { protocol: "durableStreams", streamType: "application/json", encode: (records) => JSON.stringify(records) };

export const CONNECTION_ROWS: readonly Row[] = [
  {
    name: "connections",
    unit: "append",
    size: 6,
    async run(trial, connections) {
      const append = (index: number) => post(trial, BYTES, RECORD, `/connection-${index}`);
      const appendsEach = Math.ceil(3000 / connections);
      const load = () => Promise.all(range(connections).map((index) => inTurn(appendsEach, () => append(index))));
      await inParallel(connections, (index) => trial.client.stream(`/connection-${index}`).create());
      await load();
      await trial.measure(() => load().then(() => connections * appendsEach));
    },
  },
  fanOut("full speed", {}),
  fanOut("100 ms apart", { pauseMs: 100 }),
];

export const FORMAT_ROWS: readonly Row[] = [
  batches("binary", BINARY_BATCH),
  batches("JSON", JSON_BATCH),
  batches("Durable Streams", JSON_ARRAY),

  replay("JSON pages", (trial) => readPages(trial, "pico")),
  replay("JSON without a limit", (trial, bytes) => read(trial, "pico", "seq=0&bytes=0", bytes)),
  replay("SSE", (trial, bytes) => read(trial, "pico", "seq=0&live=sse", bytes)),
  replay("Durable Streams", (trial) => readPages(trial, "durableStreams")),

  largeAppend("bytes", BYTES),
  largeAppend("a binary batch", BINARY_BATCH),
  largeAppend("a JSON batch", JSON_BATCH),
  largeAppend("Durable Streams JSON", JSON_ARRAY),

  largeRead("JSON with text", TEXT, "pico", "seq=0"),
  largeRead("JSON with base64", BYTES, "pico", "seq=0"),
  largeRead("JSON without a limit", TEXT, "pico", "seq=0&bytes=0&count=2"),
  largeRead("binary", BYTES, "pico", "seq=0&format=binary"),
  largeRead("raw", BYTES, "pico", "seq=0&format=raw"),
  largeRead("SSE", TEXT, "pico", "seq=0&live=sse"),
  largeRead("Durable Streams bytes", BYTES, "durableStreams", "offset=-1"),
  largeRead("Durable Streams JSON", JSON_ARRAY, "durableStreams", "offset=-1"),
  largeRead("Durable Streams SSE with text", TEXT, "durableStreams", "offset=-1&live=sse"),
  largeRead("Durable Streams SSE with base64", BYTES, "durableStreams", "offset=-1&live=sse"),
  largeRead("a topic as JSON", TOPIC_TEXT, "pico", "seq=0"),
  largeRead("a topic as binary", TOPIC_TEXT, "pico", "seq=0&format=binary"),
  largeRead("a topic raw", TOPIC_TEXT, "pico", "seq=0&format=raw"),
  largeRead("a topic as SSE", TOPIC_TEXT, "pico", "seq=0&live=sse"),
];

function fanOut(name: string, pace: { readonly pauseMs?: number }): Row {
  return {
    name: `live readers: stream, ${name}`,
    unit: "delivery",
    size: 50,
    async run(trial, readers) {
      await create(trial, TEXT);
      const target = { url: trial.node.url("durableStreams"), protocol: "durableStreams" } as const;
      await trial.measure(async () => (await runFanOut({ target, path: STREAM, readers, seconds: 2, ...pace })).deliveries);
    },
  };
}

function batches(name: string, format: Format): Row {
  return {
    name: `records in a batch: ${name}`,
    unit: "record",
    size: 100,
    async run(trial, records) {
      await create(trial, format);
      const body = format.encode(range(records).map(() => RECORD));
      await trial.measure(async () => records * (await inTurn(Math.ceil(100_000 / records), () => post(trial, format, body))));
    },
  };
}

function replay(name: string, readAll: (trial: Trial, bytes: number) => Promise<unknown>): Row {
  return {
    name: `records in a stream: ${name}`,
    unit: "record",
    size: 10_000,
    async run(trial, records) {
      await create(trial, BINARY_BATCH);
      await inBatches(records, (indexes) => post(trial, BINARY_BATCH, BINARY_BATCH.encode(indexes.map(() => RECORD))));
      await closeAndRestart(trial);
      await trial.measure(() => readAll(trial, records * RECORD.length).then(() => records));
    },
  };
}

function largeAppend(name: string, format: Format): Row {
  return {
    name: `KiB in a record: append ${name}`,
    unit: "KiB",
    size: 300,
    async run(trial, kib) {
      await create(trial, format);
      await post(trial, format, format.encode([LINE]));
      await trial.measure(() => post(trial, format, format.encode([textOf(kib)])).then(() => kib));
    },
  };
}

function largeRead(name: string, format: Format, protocol: Protocol, query: string): Row {
  return {
    name: `KiB in a record: read ${name}`,
    unit: "KiB",
    size: 300,
    async run(trial, kib) {
      await create(trial, format);
      await post(trial, format, format.encode([textOf(kib)]));
      // A second record makes a read without a limit span pages. In a topic, it might be read first.
      if (!format.isTopic) await post(trial, format, format.encode([RECORD]));
      await closeAndRestart(trial);
      await trial.measure(() => read(trial, protocol, query, kib * KIB).then(() => kib));
    },
  };
}

function textOf(kib: number): string {
  return LINE.repeat(Math.ceil((kib * KIB) / Buffer.byteLength(LINE)));
}

async function create({ client }: Trial, { streamType: contentType, isTopic }: Format): Promise<void> {
  if (isTopic) await client.topic(STREAM).create({ contentType, segments: 2 });
  else await client.stream(STREAM).create({ contentType });
}

/** Only a closed stream ends its event streams. */
async function closeAndRestart({ client, node }: Trial): Promise<void> {
  await client.topic(STREAM).close();
  await node.restart();
}

async function post({ node }: Trial, format: Format, body: string | Uint8Array, path = STREAM): Promise<void> {
  const headers = { "content-type": format.requestType ?? format.streamType };
  const response = await fetch(node.url(format.protocol) + path, { method: "POST", headers, body });
  const text = await response.text();
  if (!response.ok) throw new Error(`POST ${path} returned ${response.status}: ${text}`);
}

/** Reads a response to its end. Rejects unless it has at least `bytesMin`. */
async function read({ node }: Trial, protocol: Protocol, query: string, bytesMin: number): Promise<Headers> {
  const response = await fetch(`${node.url(protocol)}${STREAM}?${query}`);
  let bytes = 0;
  for await (const chunk of response.body ?? []) bytes += chunk.length;
  if (response.status !== 200 || bytes < bytesMin) throw new Error(`GET ${response.url} returned ${response.status} and ${bytes} bytes`);
  return response.headers;
}

/** Requests page after page, each from the position that the last one named. */
async function readPages(trial: Trial, protocol: Protocol): Promise<void> {
  const { prefix, parameter, start } =
    protocol === "pico" ? { prefix: "pico", parameter: "seq", start: "0" } : { prefix: "stream", parameter: "offset", start: "-1" };
  for (let position: string | null = start; position !== null; ) {
    const headers = await read(trial, protocol, `${parameter}=${position}`, 1);
    position = headers.has(`${prefix}-up-to-date`) ? null : headers.get(`${prefix}-next-${parameter}`);
  }
}
