/** Reads streams from a real node and checks them against their models. */
import { HttpConnection } from "./http-connection.ts";
import type { Ports } from "./node-process.ts";
import type { StreamHead, StreamModel } from "./stream-model.ts";
import { describe } from "./stream-requests.ts";

const PAGE_BYTES = 1 << 20;
const READERS = 12;

interface PicoRecord {
  readonly seq: number;
  readonly body: string;
}

/** Returns the stream's state over the Pico protocol, or null if it does not exist. */
export async function readHead(connection: HttpConnection, name: string): Promise<StreamHead | null> {
  const response = await connection.request({ method: "HEAD", path: name });
  if (response?.status === 404) return null;
  if (response?.status !== 200) throw new Error(`HEAD ${name}: ${describe(response)}`);
  const { headers } = response;
  return {
    startOffset: Number(headers.get("pico-start-seq")),
    tail: Number(headers.get("pico-next-seq")),
    isClosed: headers.get("pico-closed") === "true",
  };
}

export interface Page {
  readonly records: readonly PicoRecord[];
  readonly nextOffset: number;
  readonly isUpToDate: boolean;
}

/** Reads one page. Returns null after 404, 410, 503 or no response. Any other error is also reported as a violation. */
export async function readPage(
  connection: HttpConnection,
  model: StreamModel,
  from: number,
  bytes: number,
  live = "",
): Promise<Page | null> {
  const response = await connection.request({ method: "GET", path: `${model.name}?seq=${from}&bytes=${bytes}${live}` });
  if (response === null || response.status === 503 || response.status === 404 || response.status === 410) return null;
  const nextOffset = Number(response.headers.get("pico-next-seq"));
  const isUpToDate = response.headers.get("pico-up-to-date") === "true";
  if (response.status === 204) return { records: [], nextOffset, isUpToDate };
  if (response.status !== 200) {
    model.report(`reading from ${from}: ${describe(response)}`);
    return null;
  }
  return { records: JSON.parse(response.body.toString("utf8")) as PicoRecord[], nextOffset, isUpToDate };
}

/** Checks an idle stream: its HEAD response, then its new records (or all of them) in order. */
async function verifyStream(connection: HttpConnection, model: StreamModel, all: boolean): Promise<void> {
  const head = await readHead(connection, model.name);
  model.observeHead(head);
  if (head === null) return;
  let from = model.beginScan(all);
  while (from < head.tail) {
    const page = await readPage(connection, model, from, PAGE_BYTES);
    if (page === null || page.records.length === 0) {
      model.report(`reading from ${from} of ${head.tail} returned nothing`);
      return;
    }
    for (const { seq, body } of page.records) model.scan(seq, body);
    from = page.nextOffset;
  }
  model.endScan();
}

/** Checks that the first page has the same bytes over both protocols. */
async function compareProtocols(pico: HttpConnection, durableStreams: HttpConnection, model: StreamModel): Promise<void> {
  const from = model.startMin;
  if (!model.mayExist || model.mayBeMissing || from === model.tailMin) return;
  const page = await readPage(pico, model, from, PAGE_BYTES);
  const path = `${model.name}?offset=${String(from).padStart(20, "0")}`;
  const response = await durableStreams.request({ method: "GET", path });
  if (page === null || response?.status !== 200) {
    model.report(`reading from ${from} over Durable Streams: ${describe(response)}`);
    return;
  }
  const next = Number(response.headers.get("stream-next-offset"));
  const bodies = page.records.filter(({ seq }) => seq < next).map(({ body }) => body);
  const expected = model.isJson ? `[${bodies.join(",")}]` : bodies.join("");
  if (page.nextOffset >= next && response.body.toString("utf8") !== expected)
    model.report(`Durable Streams returned different bytes from ${from} to ${next}`);
}

/** Checks idle streams. With `all`, reads them from their first record and over both protocols. */
export async function verifyStreams(ports: Ports, streams: readonly StreamModel[], all: boolean): Promise<void> {
  const queue = [...streams];
  const workers = Array.from({ length: READERS }, async () => {
    const pico = new HttpConnection(ports.pico);
    const durableStreams = new HttpConnection(ports.durableStreams);
    for (let model = queue.pop(); model !== undefined; model = queue.pop()) {
      await verifyStream(pico, model, all);
      if (all) await compareProtocols(pico, durableStreams, model);
    }
    pico.close();
    durableStreams.close();
  });
  await Promise.all(workers);
}

/** Every name that the node lists. */
export async function listNames(ports: Ports): Promise<ReadonlySet<string>> {
  const connection = new HttpConnection(ports.pico);
  const names = new Set<string>();
  for (let cursor = ""; ; ) {
    const response = await connection.request({ method: "GET", path: `/?limit=1000${cursor}` });
    if (response?.status !== 200) throw new Error(`listing: ${describe(response)}`);
    const page = JSON.parse(response.body.toString("utf8")) as { items: { name: string }[]; next?: string };
    for (const { name } of page.items) names.add(name);
    if (page.next === undefined) break;
    cursor = `&cursor=${encodeURIComponent(page.next)}`;
  }
  connection.close();
  return names;
}
