/**
 * Measures queues on a stand-in for a cloud bucket: thousands that all get a job, and one whose node is flooded with appends.
 *
 *   bun bench/queues/scale.ts [many] [flood] [--size N] [--checkout DIR] [--source]
 */
import { randomBytes } from "node:crypto";
import { Agent, request } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { parseArgs } from "node:util";
import { PicoClient } from "../../src/client/index.ts";
import { mapConcurrently } from "../../src/lib/async/map-concurrently.ts";
import { MIB } from "../../src/lib/units.ts";
import { BucketNode } from "../bucket/bucket-node.ts";
import { memoryBytesOf } from "../lib/process-stats.ts";

const PHASE_MS = 20_000;
const FLOOD_JOBS = 2000;
const FLOOD_MS = 100_000;

interface Case {
  readonly sizes: readonly number[];
  readonly run: (node: BucketNode, size: number) => Promise<void>;
}

const CASES: Readonly<Record<string, Case>> = {
  many: { sizes: [500, 5000], run: manyQueues },
  // The size is the bucket's MiB/s per request.
  flood: { sizes: [1, 4], run: flood },
};

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    size: { type: "string" },
    checkout: { type: "string", default: join(import.meta.dir, "../..") },
    source: { type: "boolean", default: false },
  },
});
for (const [name, { sizes, run }] of Object.entries(CASES)) {
  if (positionals.length > 0 && !positionals.includes(name)) continue;
  for (const size of values.size === undefined ? sizes : [Number(values.size)]) {
    const options = { id: "pico", checkout: values.checkout, fromSource: values.source, flags: [] } as const;
    await using node = await BucketNode.start(options, run === flood ? size : undefined);
    console.log(`${name}, size ${size}`);
    await run(node, size);
  }
}

/** Prints the cost of `work`, followed by its result. */
async function measure({ bucket, server }: BucketNode, work: () => Promise<string>): Promise<void> {
  const [before, cpuBefore, startedMs] = [await bucket.counts(), server.cpuSeconds(), performance.now()];
  const result = await work();
  const after = await bucket.counts();
  const costs = [
    `${(server.cpuSeconds() - cpuBefore).toFixed(2)} s of CPU in ${((performance.now() - startedMs) / 1000).toFixed(0)} s`,
    `${(memoryBytesOf(server.pid, "RssAnon") / MIB).toFixed(0)} MiB (peak ${(memoryBytesOf(server.pid, "VmHWM") / MIB).toFixed(0)})`,
    `${after.puts - before.puts} PUTs`,
    `${after.gets - before.gets} GETs of ${((after.readBytes - before.readBytes) / MIB).toFixed(0)} MiB`,
  ];
  console.log(`  ${costs.join(", ")}: ${result}`);
}

/** Each queue has a worker with a long poll. It is idle at first, and then gets one job. */
async function manyQueues(node: BucketNode, count: number): Promise<void> {
  const client = new PicoClient({ url: node.picoUrl });
  const names = Array.from({ length: count }, (_, index) => `q${index}`);
  await measure(node, () => mapConcurrently(names, 128, (name) => client.queue(name).create()).then(() => "created"));
  // Unlike `fetch`, this has no limit of concurrent requests.
  const agent = new Agent({ keepAlive: true, maxFreeSockets: count });
  const receive = (name: string) =>
    new Promise<unknown>((resolve) => {
      request(`${node.picoUrl}/_sys/queues/${name}/receive`, { method: "POST", agent }, (response) => resolve(json(response)))
        .on("error", resolve)
        .end(JSON.stringify({ waitMs: PHASE_MS }));
    }) as Promise<{ messages?: { receipt: string }[]; message?: string }>;
  const spread = (concurrency: number, work: (name: string) => Promise<unknown>) => {
    const startedMs = performance.now();
    return mapConcurrently([...names.entries()], concurrency, async ([index, name]) => {
      await Bun.sleep(Math.max(0, startedMs + (PHASE_MS * index) / count - performance.now()));
      await work(name);
    });
  };
  const finished = spread(count, async (name) => {
    let ack: string[] = [];
    while (ack.length === 0) {
      const { messages, message } = await receive(name);
      if (messages === undefined) await Bun.sleep(1000).then(() => console.error(message));
      else ack = messages.map(({ receipt }) => receipt);
    }
    await client.queue(name).settle({ ack });
  });
  await Bun.sleep(PHASE_MS);
  await measure(node, () => Bun.sleep(PHASE_MS).then(() => "idle"));
  await measure(node, async () => {
    await Promise.all([spread(128, (name) => client.stream(`/${name}`).append("job")), finished]);
    await Bun.sleep(PHASE_MS / 2);
    return "one job each, and its trim";
  });
  agent.destroy();
}

/** Many clients append faster than the bucket takes uploads, while a worker receives one job after another. */
async function flood(node: BucketNode): Promise<void> {
  const client = new PicoClient({ url: node.picoUrl });
  await client.queue("jobs").create();
  await client.stream("/jobs").append(Array.from({ length: FLOOD_JOBS }, () => ({ body: randomBytes(1000) })));
  await client.stream("/flood").create();
  const endMs = performance.now() + FLOOD_MS;
  const repeat = async (path: string, body: string | Uint8Array<ArrayBuffer>, clients: number): Promise<string> => {
    let [accepted, rejected, lastMs, pauseMs] = [0, 0, performance.now(), 0];
    const run = async () => {
      while (performance.now() < endMs) {
        const response = await fetch(node.picoUrl + path, { method: "POST", body });
        await response.bytes();
        pauseMs = Math.max(pauseMs, performance.now() - lastMs);
        if (response.ok) [accepted, lastMs] = [accepted + 1, performance.now()];
        else rejected += 1;
        await Bun.sleep(response.ok ? 50 : 1000);
      }
    };
    await Promise.all(Array.from({ length: clients }, run));
    return `${path}: ${accepted} accepted, ${rejected} rejected, longest pause ${(pauseMs / 1000).toFixed(0)} s`;
  };
  await measure(node, async () =>
    (await Promise.all([repeat("/flood", randomBytes(MIB), 128), repeat("/_sys/queues/jobs/receive", '{"max":1}', 1)])).join("; "),
  );
}
