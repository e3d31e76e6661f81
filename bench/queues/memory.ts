/**
 * Measures the memory that waiting messages take.
 *
 *   bun bench/queues/memory.ts [--backlog 10000000] [--delayed 1000000] [--source]
 *
 * Each case fills a stream on a fresh node, and restarts the node to empty its caches. It then reads the node's anonymous memory before
 * and after a queue is created on that stream and has delivered 1,000 messages. With delayed messages those are the last, so the queue
 * has taken in all others.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { PicoClient } from "../../src/client/index.ts";
import { MESSAGE_HEADERS } from "../../src/wire/queue-settings.ts";
import { memoryBytesOf } from "../lib/process-stats.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../lib/server-process.ts";
import { ourServer } from "../lib/subjects.ts";

const BATCH = 1000;
const DAY_MS = 86_400_000;
/** Long enough for an idle node to collect its garbage. */
const SETTLE_MS = 15_000;

const { values } = parseArgs({
  options: {
    backlog: { type: "string", default: "10000000" },
    delayed: { type: "string", default: "1000000" },
    source: { type: "boolean", default: false },
  },
});
const rows = await Promise.all([measure(0, false), measure(Number(values.backlog), false), measure(Number(values.delayed) - BATCH, true)]);
console.log(renderTable([["ready", "delayed", "MiB before", "MiB after", "added"], ...rows]));

async function measure(count: number, isDelayed: boolean): Promise<string[]> {
  const directory = makeTempDirectory();
  const options = { id: "pico", checkout: join(import.meta.dir, "../.."), fromSource: values.source, flags: [] } as const;
  const command = await ourServer(options).prepare(join(directory, "node"));
  let server = await ServerProcess.start(command, join(directory, "log"));
  const settledMib = () => Bun.sleep(SETTLE_MS).then(() => memoryBytesOf(server.pid, "RssAnon") / 2 ** 20);
  try {
    const client = new PicoClient({ url: command.endpoints.pico ?? "" });
    const stream = client.stream("/jobs");
    await stream.create();
    const ready = Array.from({ length: BATCH }, (_, id) => JSON.stringify({ id }));
    const delayed = (body: string) => {
      const value = String(Date.now() + Math.round(DAY_MS * (1 + Math.random())));
      return { body, headers: [{ name: MESSAGE_HEADERS.deliverAt, value }] };
    };
    for (let sent = 0; sent < count; sent += BATCH) await stream.append(isDelayed ? ready.map(delayed) : ready);
    await stream.append(ready);
    await server.stop();
    server = await ServerProcess.start(command, join(directory, "log"));
    const beforeMib = await settledMib();
    const queue = client.queue("jobs");
    await queue.create({ source: "/jobs" });
    for (let left = BATCH; left > 0; ) {
      const messages = await queue.receive({ max: left, waitMs: 10_000 });
      await queue.settle({ ack: messages.map(({ receipt }) => receipt) });
      left -= messages.length;
    }
    const afterMib = await settledMib();
    const status = await queue.describe();
    return [status.ready, status.delayed, beforeMib, afterMib, afterMib - beforeMib].map((value) => value.toFixed(0));
  } finally {
    await server.kill();
    removeDirectory(directory);
  }
}
