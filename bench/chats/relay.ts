/**
 * Compares `client.relay` with the package `resumable-stream` on Redis. Each answer has a token every 25 ms, and one reader that has
 * resumed it through another client, as after a reload.
 *
 *   bun bench/chats/relay.ts [--answers 20,100] [--rounds 5] [--seconds 4] EXECUTABLE
 *
 * Both backends run in this process, whose CPU time includes the load. It needs `redis-server`. The relay stores each token durably before a
 * reader sees it. `resumable-stream` keeps the tokens in the writer's memory and only publishes them, so they end with that process.
 */
import { parseArgs } from "node:util";
import { PicoClient } from "../../src/client/index.ts";
import { describeMachine } from "../lib/machine.ts";
import { startCpuMeter } from "../lib/process-stats.ts";
import { startRedis } from "../lib/redis.ts";
import { importPeer } from "../queues/systems.ts";
import { countMarks, type OpenAnswer, playAnswers, TOKEN } from "./answer-load.ts";
import { compare, type Figures } from "./rounds.ts";
import { Servers } from "./servers.ts";

interface RedisClient {
  disconnect(): void;
}

interface ResumableStreams {
  createNewResumableStream(id: string, makeStream: () => ReadableStream<string>): Promise<ReadableStream<string>>;
  resumeExistingStream(id: string): Promise<ReadableStream<string>>;
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    answers: { type: "string", default: "20,100" },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "4" },
  },
});
const [executable] = positionals;
if (executable === undefined) throw new Error("name an executable, such as dist/pico");

let chatCount = 0;

/** A model whose tokens the benchmark produces. */
function openModel(): { readonly tokens: ReadableStream<unknown>; readonly produce: () => void; readonly end: () => void } {
  let controller: ReadableStreamDefaultController<unknown>;
  const tokens = new ReadableStream<unknown>({
    start(given) {
      controller = given;
    },
  });
  return { tokens, produce: () => controller.enqueue(TOKEN), end: () => controller.close() };
}

async function readAll(body: ReadableStream<Uint8Array> | null, onTokens: (count: number) => void): Promise<void> {
  for await (const chunk of body ?? []) onTokens(countMarks(chunk));
}

function relayAnswers(url: string): OpenAnswer {
  const [writer, reader] = [new PicoClient({ url }), new PicoClient({ url })];
  return async (_index, onTokens) => {
    const name = `/chats/${chatCount++}`;
    const { tokens, produce, end } = openModel();
    await (await writer.relay(name).start(() => tokens)).body?.cancel();
    const reading = readAll((await reader.relay(name).resume()).body, onTokens);
    return { produce, close: () => Promise.all([end(), reading]) };
  };
}

async function redisAnswers(port: number, clients: DisposableStack): Promise<OpenAnswer> {
  const { Redis } = await importPeer<{ Redis: new (port: number, host: string) => RedisClient }>("ioredis");
  const resumable = await importPeer<{ createResumableStreamContext(options: object): ResumableStreams }>("resumable-stream", "/generic");
  const connect = (): RedisClient => clients.adopt(new Redis(port, "127.0.0.1"), (client) => client.disconnect());
  const openBackend = () => resumable.createResumableStreamContext({ waitUntil: null, publisher: connect(), subscriber: connect() });
  const [writer, reader] = [openBackend(), openBackend()];
  const toEvents = () =>
    new TransformStream<unknown, string>({ transform: (token, out) => out.enqueue(`data: ${JSON.stringify(token)}\n\n`) });
  return async (_index, onTokens) => {
    const id = String(chatCount++);
    const { tokens, produce, end } = openModel();
    await (await writer.createNewResumableStream(id, () => tokens.pipeThrough(toEvents()))).cancel();
    const reading = readAll((await reader.resumeExistingStream(id)).pipeThrough(new TextEncoderStream()), onTokens);
    return { produce, close: () => Promise.all([end(), reading]) };
  };
}

async function measure(open: OpenAnswer, serverPid: number, answerCount: number): Promise<Figures> {
  let meters: (() => number)[] = [];
  let usedSeconds: number[] = [];
  const meter = {
    onStart: () => (meters = [serverPid, process.pid].map(startCpuMeter)),
    onEnd: () => (usedSeconds = meters.map((cpuSeconds) => cpuSeconds())),
  };
  const { tokenCount, p50Ms, p99Ms } = await playAnswers(open, { answerCount, seconds: Number(values.seconds) }, meter);
  const [server = Number.NaN, backend = Number.NaN] = usedSeconds.map((seconds) => (seconds * 1e6) / tokenCount);
  return { "p50 ms": p50Ms, "p99 ms": p99Ms, "server µs a token": server, "backend µs a token": backend };
}

console.log(`${describeMachine("both backends in one process").join("\n")}\n`);
await using servers = new Servers();
await using redis = await startRedis([]);
using redisClients = new DisposableStack();
const node = await servers.startPico(executable);
const systems = [
  { label: "resumable-stream", open: await redisAnswers(redis.port, redisClients), pid: redis.pid },
  { label: "relay", open: relayAnswers(String(node.pico)), pid: node.pid },
];
for (const [index, answerCount] of values.answers.split(",").map(Number).entries()) {
  const contenders = systems.map(({ label, open, pid }) => ({ label, measure: () => measure(open, pid, answerCount) }));
  await compare(`${answerCount} answers`, contenders, { count: Number(values.rounds), warmUpCount: index === 0 ? 2 : 0 });
}
