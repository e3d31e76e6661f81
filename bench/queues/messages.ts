/**
 * Measures messages to a workflow, which a job takes with `next`:
 * - `delay`: the time from a send to the handler's next line, beside that of a signal, with the WAL writes and requests in that time.
 * - `conversation`: what an early and a last turn of a long conversation cost, each after a sleep, on a node with a memory limit. This part
 *   needs root.
 *
 *   bun bench/queues/messages.ts [--only delay,conversation] [--samples 30] [--backlog 30000] [--turns 3000] [--mib 256] [EXECUTABLE]
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient, type PicoQueue, type QueueMessage, type WorkOptions } from "../../src/client/index.ts";
import { MIB } from "../../src/lib/units.ts";
import { eventually } from "../../test/support/eventually.ts";
import { LocalCluster } from "../lib/local-cluster.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { renderTable } from "../lib/report.ts";
import { median, ratio } from "../lib/statistics.ts";
import { Site } from "../memory-limit/site.ts";

const HOUR_MS = 3_600_000;
const KEY = "customer";
const TEXT = "Where is my order? ".repeat(5);
/** Long enough for a handler to reach its wait, and for its worker to begin a long poll. */
const PAUSE_MS = 50;
const BACKLOG_JOB_MS = 2;
const SENDS_AT_ONCE = 10_000;
const EARLY_TURN = 10;
/** The figures of a turn are the medians of this many consecutive ones. */
const TURN_SAMPLES = 5;
const TURNS_PER_REPORT = 250;

type Way = "signal" | "message";

interface Cost {
  readonly ms: number;
  readonly writes: number;
  readonly requests: number;
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    only: { type: "string", default: "delay,conversation" },
    samples: { type: "string", default: "30" },
    backlog: { type: "string", default: "30000" },
    turns: { type: "string", default: "3000" },
    mib: { type: "string", default: "256" },
  },
});
const [executable = join(import.meta.dir, "../../dist/pico")] = positionals;

/** One job that waits for a signal or a message in each turn, and its worker. */
class Conversation {
  readonly #stopping = new AbortController();
  #working: Promise<void> = Promise.resolve();
  #ref = "";
  #turn = 0;
  /** The handler resolves `arrival` in its first line after the wait, and then stands still until `release`. */
  #arrival = Promise.withResolvers<number>();
  #release = Promise.withResolvers<void>();

  constructor(
    private readonly queue: PicoQueue,
    private readonly adminUrl: string,
    private readonly way: Way,
  ) {}

  async start(options: WorkOptions): Promise<void> {
    await this.queue.create({ ordered: true });
    this.#ref = await this.queue.send(TEXT, { key: KEY });
    this.#working = this.queue.work((job) => this.#handle(job), { ...options, signal: this.#stopping.signal });
  }

  async untilAsleep(): Promise<void> {
    const isAsleep = async (): Promise<boolean> => (await this.queue.job(this.#ref).describe()).state === "delayed";
    await eventually("the job sleeps", isAsleep, 60_000, PAUSE_MS);
  }

  /** Returns the time until the handler's next line. */
  async takeTurn(whileHandlerStands?: () => Promise<void>): Promise<number> {
    this.#arrival = Promise.withResolvers();
    this.#release = Promise.withResolvers();
    this.#turn += 1;
    const startedMs = performance.now();
    if (this.way === "message") await this.queue.send(TEXT, { key: KEY });
    else await this.queue.job(this.#ref).signal(`message ${this.#turn}`, TEXT);
    const arrivedMs = await this.#arrival.promise;
    await whileHandlerStands?.();
    this.#release.resolve();
    return arrivedMs - startedMs;
  }

  async measureTurn(): Promise<Cost> {
    await Bun.sleep(PAUSE_MS);
    const before = await NodeMetrics.read(this.adminUrl);
    let after = before;
    const ms = await this.takeTurn(async () => {
      after = await NodeMetrics.read(this.adminUrl);
    });
    const writes = after.value("pico_wal_segments_total") - before.value("pico_wal_segments_total");
    return { ms, writes, requests: after.total("pico_http_requests_total") - before.total("pico_http_requests_total") };
  }

  async #handle(job: QueueMessage): Promise<void> {
    if (job.ref !== this.#ref) return Bun.sleep(BACKLOG_JOB_MS);
    for (let turn = 1; ; turn++) {
      await job.step(`reply ${turn}`, () => TEXT);
      await (this.way === "message" ? job.next(`message ${turn}`, HOUR_MS) : job.waitFor(`message ${turn}`, HOUR_MS));
      // The earlier turns are replayed.
      if (turn < this.#turn) continue;
      this.#arrival.resolve(performance.now());
      await this.#release.promise;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stopping.abort();
    await this.#working;
  }
}

if (values.only.includes("delay")) await compareDelays();
if (values.only.includes("conversation")) await runLongConversation(Number(values.turns));

async function compareDelays(): Promise<void> {
  await using cluster = await LocalCluster.start({ nodeCount: 1, fromSource: false, executable });
  const client = new PicoClient({ url: cluster.first.pico });
  const rows = [["job", "backlog", "signal ms", "message ms", "ratio", "WAL writes", "requests"]];
  for (const backlog of [0, Number(values.backlog)]) {
    for (const state of ["sleeping", "listening"] as const) {
      const measure = (way: Way): Promise<Cost[]> => measureDelays(client.queue(way), cluster.first.admin, { way, state, backlog });
      const signals = await measure("signal");
      const messages = await measure("message");
      const times = [signals, messages].map((costs) => costs.map(({ ms }) => ms));
      // The jobs of a backlog have writes and requests of their own.
      const counts = (figure: keyof Cost): string => (backlog > 0 ? "" : `${medianOf(signals, figure)}, ${medianOf(messages, figure)}`);
      const timeRatio = ratio(times[1] ?? [], times[0] ?? []).toFixed(2);
      rows.push([state, String(backlog), ...times.map((each) => median(each).toFixed(1)), timeRatio, counts("writes"), counts("requests")]);
    }
  }
  console.log(renderTable(rows));
}

interface DelayCase {
  readonly way: Way;
  readonly state: "sleeping" | "listening";
  readonly backlog: number;
}

async function measureDelays(queue: PicoQueue, adminUrl: string, { way, state, backlog }: DelayCase): Promise<Cost[]> {
  const costs: Cost[] = [];
  {
    await using conversation = new Conversation(queue, adminUrl, way);
    await conversation.start({ concurrency: 2, ...(state === "sleeping" && { sleepAfterMs: 0 }) });
    for (let from = 0; from < backlog; from += SENDS_AT_ONCE) {
      const length = Math.min(SENDS_AT_ONCE, backlog - from);
      await Promise.all(Array.from({ length }, (_, at) => queue.send(TEXT, { key: `other ${from + at}` })));
    }
    // This turn is not counted, because the job may have fallen asleep meanwhile.
    await conversation.takeTurn();
    while (costs.length < Number(values.samples)) {
      if (state === "sleeping") await conversation.untilAsleep();
      costs.push(await conversation.measureTurn());
    }
    if ((await queue.describe()).ready < backlog / 2) throw new Error("the worker has finished most of the backlog; lower --samples");
  }
  await queue.delete();
  return costs;
}

async function runLongConversation(turns: number): Promise<void> {
  const site = new Site({ executable, setup: "files", limitBytes: Number(values.mib) * MIB, minio: null, postgres: null });
  try {
    const { url, adminUrl } = await site.startNode("limited");
    await using conversation = new Conversation(new PicoClient({ url }).queue("chats"), adminUrl, "message");
    await conversation.start({});
    const rows = [["turn", "ms", "WAL writes", "requests"]];
    const startedMs = performance.now();
    let turn = 0;
    for (const measuredTurn of [EARLY_TURN, turns]) {
      for (; turn < measuredTurn - TURN_SAMPLES; turn++) {
        await conversation.takeTurn();
        if (turn % TURNS_PER_REPORT === 0) console.error(`turn ${turn} after ${((performance.now() - startedMs) / 1000).toFixed(0)} s`);
      }
      const costs: Cost[] = [];
      for (; turn < measuredTurn; turn++) {
        await conversation.untilAsleep();
        costs.push(await conversation.measureTurn());
      }
      rows.push([String(turn), medianOf(costs, "ms").toFixed(1), String(medianOf(costs, "writes")), String(medianOf(costs, "requests"))]);
    }
    console.log(renderTable(rows));
    const seconds = (performance.now() - startedMs) / 1000;
    console.log(`${turns} turns in ${seconds.toFixed(1)} s; the node's peak was ${(site.peakBytes / MIB).toFixed(0)} of ${values.mib} MiB`);
  } finally {
    await site.close();
  }
}

function medianOf(costs: readonly Cost[], figure: keyof Cost): number {
  return median(costs.map((cost) => cost[figure]));
}
