/** What the requests of the HTTP and Kafka listeners cost the node. */
import assert from "node:assert/strict";
import { formatToken, generateToken } from "../../../src/domain/auth/token-format.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { PICO_BINARY_BATCH_TYPE, PICO_JSON_BATCH_TYPE } from "../../../src/wire/header-names.ts";
import { TestProvider } from "../../../test/support/oidc-provider.ts";
import { sendAll } from "../../lib/bulk.ts";
import { fetchJson } from "../../lib/local-cluster.ts";
import { startCpuMeter } from "../../lib/process-stats.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../../lib/server-process.ts";
import { minimalServer } from "../../lib/subjects.ts";
import { type ShopEvent, tallyOf } from "../events.ts";
import type { Cost, Row, Work } from "../row.ts";
import { encodeEvents, type Trial } from "../trial.ts";
import { BINARY_APPENDS, BINARY_READS, EVENT_COUNT, fetchOk, KCAT_CONSUME, KCAT_PRODUCE, measurePages } from "./floors.ts";

const OF_EVENTS = { unit: "event", size: EVENT_COUNT, measure: "server µs" } as const;
const REQUEST_COUNT = 50_000;
const LOOKUP_COUNT = 1000;
const ROOT_TOKEN = formatToken(generateToken("root", systemRandom));
const UNCOMPRESSED = { headers: { "accept-encoding": "identity" } };
const SUBJECT = "user-7";

const MINIMAL_APPENDS: Work = {
  name: "a minimal server that syncs",
  size: REQUEST_COUNT,
  async run(trial) {
    await using cleanup = new AsyncDisposableStack();
    const directory = cleanup.adopt(makeTempDirectory(), removeDirectory);
    const command = await minimalServer("synced").prepare(directory);
    const server = cleanup.adopt(await ServerProcess.start(command, `${directory}/log`), (started) => started.kill());
    await appendEach(trial, command.endpoints.durableStreams, trial.events.slice(0, trial.size / 5));
    const cpuSeconds = startCpuMeter(server.pid);
    await appendEach(trial, command.endpoints.durableStreams, trial.events);
    return { units: trial.size, clientSeconds: 0, serverSeconds: cpuSeconds(), requests: trial.size };
  },
};

const SIGNED_APPENDS: Work = {
  name: "a signed token",
  size: REQUEST_COUNT,
  needsNewNode: true,
  run: (trial) =>
    measureWithToken(trial, () => postAsRoot(`${trial.node.url()}/_sys/sign`, { ...scopeOf(trial), subject: SUBJECT, ttlSeconds: 3600 })),
};

export const LOOKUP_BY_REF: Work = {
  name: "a job by its reference",
  size: REQUEST_COUNT,
  async run(trial) {
    const refs = await trial.fillQueue(({ id }) => ({ id }));
    return measureLookups(trial, async (at) => {
      const job = await fetchJson<{ ref: string }>(`${trial.node.url()}/_sys/queues/${trial.name}/messages/${refs[at]}`);
      assert.equal(job.ref, refs[at]);
    });
  },
};

const JSON_BATCHES_WITHOUT_KEYS: Work = {
  name: "JSON batches without keys",
  size: EVENT_COUNT,
  run: (trial) =>
    measureBatches(trial, trial.streamUrl, { "content-type": PICO_JSON_BATCH_TYPE }, (events) =>
      JSON.stringify({ records: events.map((event) => ({ body: JSON.stringify(event) })) }),
    ),
};

const OF_LINES = { ...OF_EVENTS, floor: JSON_BATCHES_WITHOUT_KEYS, needs: "keyField" } as const;

export const HTTP_ROWS: readonly Row[] = [
  {
    name: "HTTP: single appends",
    ...OF_EVENTS,
    size: REQUEST_COUNT,
    floor: MINIMAL_APPENDS,
    async run(trial) {
      await trial.createStream();
      const cost = await trial.measure(() => appendEach(trial, trial.node.url(), trial.events));
      await trial.checkStored();
      return cost;
    },
  },
  {
    name: "HTTP: JSON batches",
    ...OF_EVENTS,
    floor: BINARY_APPENDS,
    run: (trial) =>
      measureBatches(trial, trial.streamUrl, { "content-type": "application/vnd.picomq.batch+json" }, (events) =>
        JSON.stringify({ records: events.map((event) => ({ key: event.customer, body: JSON.stringify(event) })) }),
      ),
  },
  {
    name: "HTTP: JSON batches with event times",
    ...OF_EVENTS,
    floor: BINARY_APPENDS,
    needs: "Pico-Event-Time",
    run: (trial) =>
      measureBatches(trial, trial.streamUrl, { "content-type": "application/vnd.picomq.batch+json" }, (events) =>
        JSON.stringify({ records: events.map((event) => ({ key: event.customer, event_time: event.at, body: JSON.stringify(event) })) }),
      ),
  },
  { name: "HTTP: JSON lines", ...OF_LINES, run: (trial) => measureLines(trial, "") },
  { name: "HTTP: JSON lines with a key field", ...OF_LINES, run: (trial) => measureLines(trial, "?keyField=customer") },
  { name: "HTTP: JSON lines with a time field", ...OF_LINES, run: (trial) => measureLines(trial, "?eventTimeField=at") },
  {
    name: "HTTP: split JSON arrays, with an optional key and Unix times",
    ...OF_LINES,
    run: (trial) =>
      measureBatches(
        trial,
        `${trial.streamUrl}?split=true&keyField=coupon?&eventTimeField=at`,
        { "content-type": "application/json" },
        (events) => JSON.stringify(events.map((event) => ({ ...event, at: Date.parse(event.at) / 1000 }))),
      ),
  },
  {
    name: "HTTP: batches with zstd",
    ...OF_EVENTS,
    floor: BINARY_APPENDS,
    needs: "[compressed](http.md#compression) with gzip or zstd",
    run: (trial) =>
      measureBatches(trial, trial.streamUrl, { "content-type": PICO_BINARY_BATCH_TYPE, "content-encoding": "zstd" }, (events) =>
        Bun.zstdCompressSync(encodeEvents(events)),
      ),
  },
  { name: "HTTP: JSON pages", ...OF_EVENTS, floor: BINARY_READS, run: (trial) => measurePages(trial, "format=json") },
  { name: "HTTP: JSON pages with gzip", ...OF_EVENTS, floor: BINARY_READS, run: (trial) => measurePages(trial, "format=json", "gzip") },
  {
    name: "HTTP: server-sent events",
    ...OF_EVENTS,
    floor: BINARY_READS,
    async run(trial) {
      await trial.fillStream();
      await trial.client.stream(`/${trial.name}`).close();
      let text = "";
      const cost = await trial.measure(async () => {
        text = await (await fetchOk(`${trial.streamUrl}?live=sse`)).text();
      });
      const pages = text.split("\n").filter((line) => line.startsWith("data:["));
      const records: { body: string }[] = pages.flatMap((line) => JSON.parse(line.slice("data:".length)));
      trial.check(tallyOf(records.map(({ body }) => JSON.parse(body))));
      return cost;
    },
  },
  {
    name: "HTTP: a provider's token",
    ...OF_EVENTS,
    size: REQUEST_COUNT,
    needsNewNode: true,
    floor: SIGNED_APPENDS,
    run: (trial) => measureWithToken(trial, (provider) => provider.accessToken(SUBJECT)),
  },
  {
    name: "HTTP: a job by its id",
    unit: "lookup",
    size: REQUEST_COUNT,
    measure: "server µs",
    floor: LOOKUP_BY_REF,
    needs: "/ref?id=",
    async run(trial) {
      const refs = await trial.fillQueue(({ id }) => ({ id }));
      return measureLookups(trial, async (at) => {
        const { ref } = await fetchJson<{ ref: string }>(`${trial.node.url()}/_sys/queues/${trial.name}/ref?id=${trial.events[at]?.id}`);
        assert.equal(ref, refs[at]);
      });
    },
  },
  {
    name: "Durable Streams: appends of JSON arrays",
    ...OF_EVENTS,
    floor: BINARY_APPENDS,
    run: (trial) =>
      measureBatches(trial, `${trial.node.url("ds")}/${trial.name}`, { "content-type": "application/json" }, (events) =>
        JSON.stringify(events),
      ),
  },
  {
    name: "Durable Streams: reads",
    ...OF_EVENTS,
    floor: BINARY_READS,
    async run(trial) {
      await trial.fillStream();
      const pages: string[] = [];
      const cost = await trial.measure(async () => {
        for (let offset: string | null = "-1"; offset !== null; ) {
          const response = await fetchOk(`${trial.node.url("ds")}/${trial.name}?offset=${offset}`, UNCOMPRESSED);
          pages.push(await response.text());
          offset = response.headers.has("stream-up-to-date") ? null : response.headers.get("stream-next-offset");
        }
      });
      trial.check(tallyOf(pages.flatMap((page) => JSON.parse(page))));
      return cost;
    },
  },
  { ...KCAT_PRODUCE, name: "Kafka: produce", ...OF_EVENTS, floor: BINARY_APPENDS },
  { ...KCAT_CONSUME, name: "Kafka: fetch", ...OF_EVENTS, floor: BINARY_READS },
];

/** Sends one request for each event, over 128 connections. */
async function appendEach(trial: Trial, url: string, events: readonly ShopEvent[], token?: string): Promise<undefined> {
  const authorization = token === undefined ? "" : `Authorization: Bearer ${token}\r\n`;
  const head = `POST /${trial.name} HTTP/1.1\r\nHost: localhost\r\n${authorization}Content-Type: application/json\r\n`;
  await sendAll(Number(new URL(url).port), events.length, (at) => {
    const body = Buffer.from(JSON.stringify(events[at])).toString("latin1");
    return `${head}Content-Length: ${body.length}\r\n\r\n${body}`;
  });
}

async function measureBatches(
  trial: Trial,
  url: string,
  headers: Record<string, string>,
  encode: (events: readonly ShopEvent[]) => string | Uint8Array,
): Promise<Cost> {
  await trial.createStream();
  const bodies = trial.batches.map(encode);
  const cost = await trial.measure(async () => {
    for (const body of bodies) await (await fetchOk(url, { method: "POST", headers, body })).bytes();
  });
  await trial.checkStored();
  return cost;
}

function measureLines(trial: Trial, query: string): Promise<Cost> {
  return measureBatches(trial, trial.streamUrl + query, { "content-type": "application/x-ndjson" }, (events) =>
    events.map((event) => `${JSON.stringify(event)}\n`).join(""),
  );
}

/** The lookups are spread over all jobs, and their number does not depend on the size. */
export function measureLookups(trial: Trial, lookUp: (index: number) => Promise<void>): Promise<Cost> {
  const stride = 7919;
  return trial.measure(async () => {
    for (let lookup = 0; lookup < LOOKUP_COUNT; lookup++) await lookUp((lookup * stride) % trial.size);
    return { units: LOOKUP_COUNT };
  });
}

async function measureWithToken(trial: Trial, tokenOf: (provider: TestProvider) => Promise<string>): Promise<Cost> {
  const { node, events } = trial;
  await using provider = await TestProvider.start();
  await trial.createStream();
  await node.stop();
  await node.resume(provider.flags, ROOT_TOKEN);
  await postAsRoot(`${node.url("admin")}/admin/tokens`, { id: "oidc", scope: { ...scopeOf(trial), audiences: ["pico"] } });
  const token = await tokenOf(provider);
  const warmUp = events.slice(0, trial.size / 5);
  await appendEach(trial, node.url(), warmUp, token);
  const cost = await trial.measure(() => appendEach(trial, node.url(), events, token));
  const { tail } = await new trial.project.Client({ url: node.url(), token: ROOT_TOKEN }).stream(`/${trial.name}`).head();
  assert.equal(tail, warmUp.length + events.length);
  return cost;
}

function scopeOf(trial: Trial): object {
  return { streams: [{ exact: `/${trial.name}` }], ops: ["append"] };
}

/** Returns the token in the response. */
async function postAsRoot(url: string, body: object): Promise<string> {
  const headers = { authorization: `Bearer ${ROOT_TOKEN}`, "content-type": "application/json" };
  return (await fetchJson<{ token: string }>(url, { method: "POST", headers, body: JSON.stringify(body) })).token;
}
