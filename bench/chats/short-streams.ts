/**
 * Measures the server's CPU time for things that each need a short stream of their own. Each server has 32 callers, and all run at the same time.
 *
 *   bun bench/chats/short-streams.ts [--work stream|result] [--postgres] [--rounds 7] [--count 3000] EXECUTABLE...
 *
 * - `stream`: creates a stream with a TTL, appends three tokens, closes it and reads it.
 * - `result`: sends a job, and waits for its result.
 *
 * With `--postgres`, the metadata and the WAL are in Postgres, whose own CPU time is not counted. Ratios are to the first row.
 */
import { parseArgs } from "node:util";
import { startPostgres } from "../../scripts/postgres.ts";
import { PicoClient } from "../../src/client/index.ts";
import { describeMachine } from "../lib/machine.ts";
import { startCpuMeter } from "../lib/process-stats.ts";
import { forEachParallel } from "../lib/stream-client.ts";
import { countMarks, TOKEN } from "./answer-load.ts";
import { compare, type Figures } from "./rounds.ts";
import { type RunningServer, Servers } from "./servers.ts";

const TOKEN_COUNT = 3;
/** The compiler is still warming up after 10,000 streams. */
const WARM_UP_STREAMS = 15_000;

const { values, positionals: executables } = parseArgs({
  allowPositionals: true,
  options: {
    work: { type: "string", default: "stream" },
    postgres: { type: "boolean", default: false },
    rounds: { type: "string", default: "7" },
    count: { type: "string", default: "3000" },
  },
});
const WORKS: Readonly<Record<string, (server: RunningServer, count: number) => Promise<void>>> = {
  stream: liveStreams,
  result: awaitResults,
};
const work = WORKS[values.work];
if (work === undefined) throw new Error(`--work is ${values.work}; use ${Object.keys(WORKS).join(", ")}`);
if (executables.length === 0) throw new Error("name at least one executable, such as dist/pico");

let streamCount = 0;

async function send(url: string, init: RequestInit): Promise<Uint8Array> {
  const response = await fetch(url, init);
  const body = await response.bytes();
  if (!response.ok) throw new Error(`${init.method} ${url} returned ${response.status}: ${Buffer.from(body)}`);
  return body;
}

function liveStreams({ durableStreams }: RunningServer, count: number): Promise<void> {
  const headers = { "content-type": "application/json" };
  const body = JSON.stringify(TOKEN);
  return forEachParallel(count, async () => {
    const url = `${durableStreams}/chats/${streamCount++}`;
    await send(url, { method: "PUT", headers: { ...headers, "stream-ttl": "86400" } });
    for (let token = 0; token < TOKEN_COUNT; token++) await send(url, { method: "POST", headers, body });
    await send(url, { method: "POST", headers: { "stream-closed": "true" } });
    if (countMarks(await send(`${url}?offset=-1`, { method: "GET" })) !== TOKEN_COUNT) throw new Error(`${url} lacks a token`);
  });
}

async function awaitResults({ pico }: RunningServer, count: number): Promise<void> {
  const queue = new PicoClient({ url: String(pico) }).queue<number>("jobs");
  await queue.ensure();
  const stopping = new AbortController();
  const working = queue.work((message) => message.json(), { concurrency: 100, signal: stopping.signal });
  await forEachParallel(count, async (index) => {
    const result = await queue.job(await queue.send(index, { output: true })).result();
    if (result !== index) throw new Error(`job ${index} has the result ${JSON.stringify(result)}`);
  });
  stopping.abort();
  await working;
}

console.log(`${describeMachine("32 callers").join("\n")}\n`);
await using databases = new AsyncDisposableStack();
await using servers = new Servers();
for (const executable of executables) {
  const database = values.postgres ? databases.adopt(await startPostgres(), (server) => server.stop()) : null;
  await servers.startPico(executable, database === null ? [] : ["--meta-url", database.url(), "--wal", "meta"]);
}

const count = Number(values.count);
const contenders = servers.running.map((server) => {
  // A turn's figure includes the background work that the server has done since its previous turn.
  const cpuSeconds = startCpuMeter(server.pid);
  let usedSeconds = 0;
  const measure = async (): Promise<Figures> => {
    const beforeSeconds = usedSeconds;
    await work(server, count);
    usedSeconds = cpuSeconds();
    return { "CPU µs each": ((usedSeconds - beforeSeconds) * 1e6) / count };
  };
  return { label: server.label, measure };
});
const rounds = { count: Number(values.rounds), warmUpCount: Math.ceil(WARM_UP_STREAMS / count), isSimultaneous: true };
await compare(values.work, contenders, rounds);
