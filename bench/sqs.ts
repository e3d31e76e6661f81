/**
 * Measures send, receive and delete through the SQS listener, beside ElasticMQ, which keeps its messages only in memory.
 *
 *   bun bench/sqs.ts [--seconds 5] [--warm-seconds 50] [--rounds 3] [--clients 1,64] [--bucket] [--source]
 *
 * Each client sends, receives and deletes in a loop, with one message or ten per request. The servers take turns in every round.
 * `--bucket` measures only PicoMQ, on a bucket with cloud latency. Otherwise it needs Java and Maven.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { freePort } from "../scripts/free-port.ts";
import { type RawQueue, RawSqsClient } from "../test/api/sqs/support/raw-client.ts";
import { ELASTICMQ_VERSION } from "../test/e2e/sqs/install.ts";
import { startElasticMq } from "../test/e2e/sqs/servers.ts";
import { CloudBucket } from "./bucket/cloud-bucket.ts";
import { describeMachine } from "./lib/machine.ts";
import { cpuSecondsOf } from "./lib/process-stats.ts";
import { renderTable } from "./lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./lib/server-process.ts";
import { median } from "./lib/statistics.ts";
import { ourServer } from "./lib/subjects.ts";

const BODY = "x".repeat(256);
/** A JVM needs far longer to reach its speed. */
const PICO_WARM_SHARE = 0.1;

const { values } = parseArgs({
  options: {
    seconds: { type: "string", default: "5" },
    "warm-seconds": { type: "string", default: "50" },
    rounds: { type: "string", default: "3" },
    clients: { type: "string", default: "1,64" },
    bucket: { type: "boolean", default: false },
    source: { type: "boolean", default: false },
  },
});

interface Server {
  readonly name: string;
  readonly pid: number;
  readonly queue: RawQueue;
}

const FIGURES = ["messages/s", "server CPU µs/message", "send ms", "receive ms", "delete ms"];

/** Returns the values of `FIGURES`. Latencies are medians. */
async function measure({ queue, pid }: Server, clientCount: number, batchSize: number, seconds: number): Promise<number[]> {
  const latencies: [number[], number[], number[]] = [[], [], []];
  const timed = async (kind: 0 | 1 | 2, action: string, input: object) => {
    const startedMs = performance.now();
    const output = await queue.call(action, input);
    latencies[kind].push(performance.now() - startedMs);
    if (output.Failed?.length > 0) throw new Error(`${action} failed: ${JSON.stringify(output.Failed)}`);
    return output;
  };
  const inBatch = (kind: 0 | 2, action: string, entries: readonly object[]) =>
    batchSize === 1
      ? timed(kind, action, entries[0] ?? {})
      : timed(kind, `${action}Batch`, { Entries: entries.map((entry, at) => ({ Id: String(at), ...entry })) });
  const [startedMs, cpuSecondsBefore] = [performance.now(), cpuSecondsOf(pid)];
  let doneCount = 0;
  const work = async (): Promise<void> => {
    while (performance.now() - startedMs < seconds * 1000) {
      await inBatch(0, "SendMessage", new Array(batchSize).fill({ MessageBody: BODY }));
      const { Messages = [] } = await timed(1, "ReceiveMessage", { MaxNumberOfMessages: batchSize, WaitTimeSeconds: 1 });
      const receipts = Messages.map(({ ReceiptHandle }: { ReceiptHandle: string }) => ({ ReceiptHandle }));
      if (receipts.length > 0) await inBatch(2, "DeleteMessage", receipts);
      doneCount += receipts.length;
    }
  };
  await Promise.all(Array.from({ length: clientCount }, work));
  const cpuMicroseconds = (cpuSecondsOf(pid) - cpuSecondsBefore) * 1e6;
  return [(doneCount * 1000) / (performance.now() - startedMs), cpuMicroseconds / doneCount, ...latencies.map(median)];
}

async function startServers(cleanup: AsyncDisposableStack): Promise<Server[]> {
  const directory = cleanup.adopt(makeTempDirectory(), removeDirectory);
  const address = `127.0.0.1:${await freePort()}`;
  const flags = ["--sqs-listen", address];
  if (values.bucket) {
    Object.assign(process.env, CloudBucket.environment);
    flags.push("--storage", cleanup.use(await CloudBucket.start()).uri);
  }
  const subject = ourServer({ id: "pico", checkout: join(import.meta.dir, ".."), fromSource: values.source, flags });
  const started = await ServerProcess.start(await subject.prepare(join(directory, "node")), join(directory, "log"));
  const node = cleanup.adopt(started, (server) => server.kill());
  console.log(subject.description);
  const servers = [{ name: "PicoMQ", pid: node.pid, queue: await new RawSqsClient(`http://${address}`).createQueue("bench") }];
  if (values.bucket) return servers;
  const { pid, sqsUrl } = cleanup.use(await startElasticMq([]));
  return [...servers, { name: `ElasticMQ ${ELASTICMQ_VERSION}`, pid, queue: await new RawSqsClient(sqsUrl).createQueue("bench") }];
}

await using cleanup = new AsyncDisposableStack();
console.log(describeMachine("fetch in Bun").join("\n"));
const servers = await startServers(cleanup);
for (const [at, server] of servers.entries()) {
  const warmSeconds = Number(values["warm-seconds"]) * (at === 0 ? PICO_WARM_SHARE : 1);
  for (const batchSize of [1, 10]) await measure(server, 16, batchSize, warmSeconds / 2);
}
const rows = [["clients", "batch", "server", ...FIGURES]];
for (const clientCount of values.clients.split(",").map(Number)) {
  for (const batchSize of [1, 10]) {
    const results = new Map(servers.map((server) => [server, [] as number[][]]));
    for (let round = 0; round < Number(values.rounds); round++) {
      for (const [server, rounds] of results) rounds.push(await measure(server, clientCount, batchSize, Number(values.seconds)));
    }
    for (const [{ name }, rounds] of results) {
      const medians = FIGURES.map((_, at) => median(rounds.map((figures) => figures[at] ?? 0)).toFixed(at < 2 ? 0 : 2));
      rows.push([String(clientCount), String(batchSize), name, ...medians]);
    }
  }
}
console.log(renderTable(rows));
