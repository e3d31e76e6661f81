/**
 * Measures how soon a token reaches its reader while many answers are being written. Each answer has a stream of its own, a token every
 * 25 ms and one reader.
 *
 *   bun bench/chats/answers.ts [--answers 200,500] [--reader sse|long-poll|kafka] [--rounds 5] [--seconds 4] [--without-peer] EXECUTABLE...
 *
 * The Rust server takes part if `npm run bench -- peers` has installed it, except with Kafka's readers. Ratios are to the first row.
 */
import { parseArgs } from "node:util";
import { describeMachine } from "../lib/machine.ts";
import { startCpuMeter } from "../lib/process-stats.ts";
import { rustPeer } from "../lib/subjects.ts";
import { playAnswers } from "./answer-load.ts";
import { compare, type Figures } from "./rounds.ts";
import { type RunningServer, Servers } from "./servers.ts";
import { READERS, type ReaderKind, socketAnswers } from "./socket-answers.ts";

/** Lets a server finish the background work of its turn. */
const PAUSE_MS = 500;

const { values, positionals: executables } = parseArgs({
  allowPositionals: true,
  options: {
    answers: { type: "string", default: "200,500" },
    reader: { type: "string", default: "sse" },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "4" },
    "without-peer": { type: "boolean", default: false },
  },
});
const readerKind = READERS.find((kind) => kind === values.reader);
if (readerKind === undefined) throw new Error(`--reader is ${values.reader}; use ${READERS.join(", ")}`);
if (executables.length === 0) throw new Error("name at least one executable, such as dist/pico");

async function measure({ durableStreams, kafkaPort, pid }: RunningServer, kind: ReaderKind, answerCount: number): Promise<Figures> {
  let cpuSeconds = (): number => 0;
  let usedSeconds = 0;
  const meter = { onStart: () => (cpuSeconds = startCpuMeter(pid)), onEnd: () => (usedSeconds = cpuSeconds()) };
  const open = socketAnswers({ url: durableStreams, kafkaPort }, kind);
  const { tokenCount, p50Ms, p99Ms } = await playAnswers(open, { answerCount, seconds: Number(values.seconds) }, meter);
  await Bun.sleep(PAUSE_MS);
  return { "p50 ms": p50Ms, "p99 ms": p99Ms, "CPU µs a token": (usedSeconds * 1e6) / tokenCount };
}

console.log(`${describeMachine("raw sockets").join("\n")}\n`);
await using servers = new Servers();
const peer = values["without-peer"] || readerKind === "kafka" ? null : rustPeer();
if (peer !== null) await servers.start(peer, "Rust server");
for (const executable of executables) await servers.startPico(executable);

for (const [index, answerCount] of values.answers.split(",").map(Number).entries()) {
  const contenders = servers.running.map((server) => ({ label: server.label, measure: () => measure(server, readerKind, answerCount) }));
  await compare(`${answerCount} answers, ${readerKind}`, contenders, { count: Number(values.rounds), warmUpCount: index === 0 ? 2 : 0 });
}
