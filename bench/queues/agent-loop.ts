/**
 * Measures how the bytes of a workflow grow with its rounds. Each round has a report, a step and a child, and the job sleeps for each child.
 *
 *   bun bench/queues/agent-loop.ts [--rounds 75,150,300] [--report-bytes 1000] [--baseline CHECKOUT] [--source]
 *
 * - Stored: the job's output and its steps, as JSON.
 * - Sent: the bodies of all requests of the job's worker.
 * - Read back: the bodies of the responses to that worker. Each wake reads all earlier steps, so the last wake is also shown by itself.
 * - Followed: how many reports a reader gets, which should be one for each round.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import type { PicoClient, PicoQueue, QueueMessage } from "../../src/client/index.ts";
import { BASELINE_OPTIONS, baselineOf, baselineServer, describeBuilds, importClient, THIS_CHECKOUT } from "../lib/checkouts.ts";
import { renderTable } from "../lib/report.ts";
import { makeTempDirectory, removeDirectory, ServerProcess } from "../lib/server-process.ts";
import { ourServer, type Subject } from "../lib/subjects.ts";

const HOUR_MS = 3_600_000;
const POLL_MS = 10;

const { values } = parseArgs({
  options: {
    rounds: { type: "string", default: "75,150,300" },
    "report-bytes": { type: "string", default: "1000" },
    source: { type: "boolean", default: false },
    ...BASELINE_OPTIONS,
  },
});

/** Counts the bytes of the bodies that pass through its `fetch`. */
class Traffic {
  sentBytes = 0;
  readBytes = 0;

  readonly fetch = async (target: string | URL | Request, init?: RequestInit): Promise<Response> => {
    this.sentBytes += (await new Response(init?.body).arrayBuffer()).byteLength;
    const response = await fetch(target, init);
    const { byteLength } = await response.clone().arrayBuffer();
    this.readBytes += byteLength;
    return response;
  };
}

const baseline = baselineOf(values);
const rows = [["", "rounds", "wakes", "stored", "sent", "read back", "in the last wake", "followed"]];
console.log(describeBuilds(baseline, values));
await measureBuild("pico", ourServer({ id: "pico", checkout: THIS_CHECKOUT, fromSource: values.source, flags: [] }), THIS_CHECKOUT);
if (baseline !== null) await measureBuild("baseline", baselineServer(baseline), baseline.checkout);
console.log(renderTable(rows));

async function measureBuild(label: string, subject: Subject, checkout: string): Promise<void> {
  const Client = await importClient(checkout);
  const directory = makeTempDirectory();
  const command = await subject.prepare(join(directory, "node"));
  const server = await ServerProcess.start(command, join(directory, "log"));
  try {
    for (const rounds of values.rounds.split(",")) {
      const row = [label, rounds, ...(await measureLoop(Client, command.endpoints.pico ?? "", Number(rounds)))];
      console.error(row.join("  "));
      rows.push(row);
    }
  } finally {
    await server.kill();
    removeDirectory(directory);
  }
}

async function measureLoop(Client: typeof PicoClient, url: string, roundCount: number): Promise<string[]> {
  const traffic = new Traffic();
  const client = new Client({ url });
  const workerClient = new Client({ url, seams: { fetch: traffic.fetch } });
  const agents = client.queue(`agents-${roundCount}`);
  const tools = client.queue(`tools-${roundCount}`);
  await Promise.all([agents.create(), tools.create()]);
  const ref = await agents.send("question", { output: true });
  const job = agents.job(ref);
  /** For each delivery, the bytes that had been read before the response that brought it. */
  const readBytesBefore: number[] = [];
  let readBytesAtSleep = 0;
  const runAgent = async (agent: QueueMessage): Promise<void> => {
    readBytesBefore.push(readBytesAtSleep);
    await runLoop(agent, workerClient.queue(`tools-${roundCount}`), roundCount);
  };
  const untilAsleep = async (deliveryCount: number): Promise<void> => {
    while (readBytesBefore.length < deliveryCount || (await job.describe()).state !== "delayed") await Bun.sleep(POLL_MS);
  };

  const stopping = new AbortController();
  const working = workerClient.queue(`agents-${roundCount}`).work(runAgent, { sleepAfterMs: 0, signal: stopping.signal });
  // A child ends only once its parent sleeps, so that each round has a wake on any machine.
  const runTool = async (tool: QueueMessage): Promise<string> => {
    await untilAsleep((tool.json() as { round: number }).round + 1);
    readBytesAtSleep = traffic.readBytes;
    return "found";
  };
  const toolsWorking = tools.work(runTool, { signal: stopping.signal });
  await untilAsleep(roundCount + 1);
  const { sentBytes, readBytes } = traffic;
  const wakeCount = readBytesBefore.length - 1;
  const lastWakeBytes = readBytes - (readBytesBefore.at(-1) ?? 0);
  const stepBytes = JSON.stringify(await job.steps({ calls: true })).length;
  const outputBytes = await readOutputBytes(`${url}/_sys/queues/agents-${roundCount}/messages/${ref}/output`);

  await job.signal("end");
  let followedCount = 0;
  await job.result({ onProgress: () => followedCount++ });
  stopping.abort();
  await Promise.all([working, toolsWorking]);
  const sizes = [stepBytes + outputBytes, sentBytes, readBytes, lastWakeBytes].map((bytes) => `${(bytes / 1024).toFixed(0)} KiB`);
  return [String(wakeCount), ...sizes, String(followedCount)];
}

async function runLoop(agent: QueueMessage, tools: PicoQueue, roundCount: number): Promise<void> {
  for (let round = 0; round < roundCount; round++) {
    await agent.report(`round ${round}`.padEnd(Number(values["report-bytes"])));
    const plan = await agent.step(`plan ${round}`, () => ({ tool: "search", round }));
    await agent.call(`tool ${round}`, tools, plan);
  }
  // A job that has ended has no steps left to measure.
  await agent.waitFor("end", HOUR_MS);
}

async function readOutputBytes(outputUrl: string): Promise<number> {
  let bytes = 0;
  for (let from = 0; ; ) {
    const { events, next } = (await (await fetch(`${outputUrl}?from=${from}`)).json()) as { events: unknown[]; next: number };
    if (events.length === 0) return bytes;
    bytes += JSON.stringify(events).length;
    from = next;
  }
}
