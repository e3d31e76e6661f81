/**
 * Measures callers that each append 100 B to a stream of their own, and wait for the acknowledgement before the next append.
 *
 *   bun bench/chats/appends.ts [--systems rust,pico,unshared] [--callers 64,1] [--rounds 3] [--warm-ups 1] [--seconds 2] EXECUTABLE
 *
 * - `rust`: the Rust server that `npm run bench -- peers` installs, with `@durable-streams/client`.
 * - `pico`: PicoMQ with one `PicoClient`.
 * - `unshared`: the same with `shareAppends: false`.
 *
 * Both servers sync their WAL before they acknowledge. A side whose busiest thread is near 100 % is the limit. Ratios are to the first row.
 */
import { parseArgs } from "node:util";
import { DurableStream } from "@durable-streams/client";
import { PicoClient, type PicoClientOptions } from "../../src/client/index.ts";
import { describeMachine } from "../lib/machine.ts";
import { startThreadMeter } from "../lib/process-stats.ts";
import { percentile, sum } from "../lib/statistics.ts";
import { rustPeer } from "../lib/subjects.ts";
import { compare, type Figures } from "./rounds.ts";
import { type RunningServer, Servers } from "./servers.ts";

const BODY = new Uint8Array(100).fill(120);
const CONTENT_TYPE = "application/octet-stream";

interface System {
  readonly pid: number;
  create(name: string): Promise<{ append(body: Uint8Array): Promise<unknown> }>;
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    systems: { type: "string", default: "rust,pico,unshared" },
    callers: { type: "string", default: "64,1" },
    rounds: { type: "string", default: "3" },
    "warm-ups": { type: "string", default: "1" },
    seconds: { type: "string", default: "2" },
  },
});
const [executable = ""] = positionals;
if (executable === "") throw new Error("name an executable, such as dist/pico");

await using servers = new Servers();
let streamCount = 0;

async function startRust(): Promise<System> {
  const peer = rustPeer();
  if (peer === null) throw new Error("the Rust server is missing; run npm run bench -- peers, or leave it out of --systems");
  const { durableStreams, pid } = await servers.start(peer, "rust");
  return { pid, create: (name) => DurableStream.create({ url: durableStreams + name, contentType: CONTENT_TYPE }) };
}

let node: RunningServer | undefined;

/** Both clients use one node, so that it is equally warm for them. */
async function startPico(options: Partial<PicoClientOptions>): Promise<System> {
  node ??= await servers.startPico(executable);
  const client = new PicoClient({ ...options, url: String(node.pico) });
  return {
    pid: node.pid,
    async create(name) {
      const stream = client.stream(name);
      await stream.create({ contentType: CONTENT_TYPE });
      return stream;
    },
  };
}

const SYSTEMS: Readonly<Record<string, () => Promise<System>>> = {
  rust: startRust,
  pico: () => startPico({}),
  unshared: () => startPico({ shareAppends: false }),
};

async function measure({ pid, create }: System, callerCount: number): Promise<Figures> {
  const streams = await Promise.all(Array.from({ length: callerCount }, () => create(`/appends-${streamCount++}`)));
  const latenciesMs: number[] = [];
  const meters = [process.pid, pid].map(startThreadMeter);
  const startedMs = performance.now();
  const endMs = startedMs + 1000 * Number(values.seconds);
  const callers = streams.map(async (stream) => {
    for (let sentMs = performance.now(); sentMs < endMs; sentMs = performance.now()) {
      await stream.append(BODY);
      latenciesMs.push(performance.now() - sentMs);
    }
  });
  await Promise.all(callers);
  const seconds = (performance.now() - startedMs) / 1000;
  const [client = [], server = []] = meters.map((threadSeconds) => threadSeconds());
  return {
    "appends/s": latenciesMs.length / seconds,
    "p50 µs": 1000 * percentile(latenciesMs, 0.5),
    "client µs each": (sum(client) * 1e6) / latenciesMs.length,
    "client's busiest thread %": (100 * Math.max(...client)) / seconds,
    "server µs each": (sum(server) * 1e6) / latenciesMs.length,
    "server's busiest thread %": (100 * Math.max(...server)) / seconds,
  };
}

console.log(`${describeMachine("all clients in one process").join("\n")}\n`);
const systems = await Array.fromAsync(values.systems.split(","), async (label) => {
  const start = SYSTEMS[label];
  if (start === undefined) throw new Error(`--systems has ${label}; use ${Object.keys(SYSTEMS).join(", ")}`);
  return { label, system: await start() };
});
for (const [index, callerCount] of values.callers.split(",").map(Number).entries()) {
  const contenders = systems.map(({ label, system }) => ({ label, measure: () => measure(system, callerCount) }));
  const warmUpCount = index === 0 ? Number(values["warm-ups"]) : 0;
  await compare(`callers: ${callerCount}`, contenders, { count: Number(values.rounds), warmUpCount });
}
