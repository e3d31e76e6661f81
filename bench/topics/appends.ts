/**
 * Measures callers that each append 100 B with a random key to one topic, and wait for the acknowledgement before the next append.
 *
 *   bun bench/topics/appends.ts [--baseline CHECKOUT] [--callers 64] [--partitions 6] [--rounds 3] [--seconds 2] [--source]
 *
 * Each server gets the client of its own checkout. Ratios are to the first row, which is the baseline if there is one.
 */
import { parseArgs } from "node:util";
import type { PicoTopic } from "../../src/client/index.ts";
import { type Contender, compare, type Figures } from "../chats/rounds.ts";
import { Servers } from "../chats/servers.ts";
import { BASELINE_OPTIONS, baselineOf, baselineServer, describeBuilds, importClient, THIS_CHECKOUT } from "../lib/checkouts.ts";
import { startCpuMeter } from "../lib/process-stats.ts";
import { ourServer, type Subject } from "../lib/subjects.ts";

const BODY = new Uint8Array(100).fill(120);
const KEY_COUNT = 10_000;
/** The compilers' threads would otherwise count for half of the server's time. */
const WARM_UP_SECONDS = 10;

const { values } = parseArgs({
  options: {
    ...BASELINE_OPTIONS,
    callers: { type: "string", default: "64" },
    partitions: { type: "string", default: "6" },
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "2" },
    source: { type: "boolean", default: false },
  },
});
const baseline = baselineOf(values);
await using servers = new Servers();

async function start(subject: Subject, checkout: string): Promise<Contender> {
  const { pico, pid } = await servers.start(subject, subject.id);
  const Client = await importClient(checkout);
  const topic = new Client({ url: String(pico) }).topic("/appends");
  await topic.create({ partitions: Number(values.partitions) });
  await measure(topic, pid, WARM_UP_SECONDS);
  return { label: subject.id, measure: () => measure(topic, pid, Number(values.seconds)) };
}

async function measure(topic: PicoTopic, serverPid: number, seconds: number): Promise<Figures> {
  const clientSeconds = startCpuMeter(process.pid);
  const serverSeconds = startCpuMeter(serverPid);
  const startedMs = performance.now();
  const endMs = startedMs + 1000 * seconds;
  let count = 0;
  const callers = Array.from({ length: Number(values.callers) }, async () => {
    while (performance.now() < endMs) {
      await topic.append({ key: `key-${Math.floor(Math.random() * KEY_COUNT)}`, body: BODY });
      count += 1;
    }
  });
  await Promise.all(callers);
  return {
    "appends/s": (1000 * count) / (performance.now() - startedMs),
    "client µs each": (clientSeconds() * 1e6) / count,
    "server µs each": (serverSeconds() * 1e6) / count,
  };
}

console.log(`${describeBuilds(baseline, values)}\n`);
const contenders = baseline === null ? [] : [await start(baselineServer(baseline), baseline.checkout)];
contenders.push(await start(ourServer({ id: "pico", checkout: THIS_CHECKOUT, fromSource: values.source, flags: [] }), THIS_CHECKOUT));
await compare(`callers: ${values.callers}`, contenders, { count: Number(values.rounds), warmUpCount: 0 });
