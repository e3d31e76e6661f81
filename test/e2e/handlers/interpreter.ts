/**
 * A worker that runs generated handlers, under Node or Bun, and prints what they see (`events.ts`).
 *
 *   interpreter CLIENT_MODULE URL QUEUE
 */
import { writeSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { type Block, type Call, HOUR_MS, type Instruction, type Leaf, SLOW_REPORT, type Step } from "./program.ts";

const REPORT_INTERVAL_MS = 100;

const [clientModule, url, queueName] = process.argv.slice(2);
const { JobError, PicoClient, SnoozeError } = await import(clientModule);

const failedSteps = new Set<string>();
const messagesByError = new WeakMap();

function print(message, type: string, members = {}): void {
  const line = `${JSON.stringify({ type, job: message?.ref, delivery: message?.receipt, atMs: Date.now(), ...members })}\n`;
  for (;;) {
    try {
      writeSync(1, line);
      return;
    } catch (error) {
      if (error.code !== "EAGAIN") process.exit(1);
    }
  }
}

async function runBlock(message, block: Block): Promise<void> {
  for (const instruction of block) await runInstruction(message, instruction);
}

async function runInstruction(message, instruction: Instruction): Promise<void> {
  switch (instruction.op) {
    case "all":
      await Promise.all(instruction.branches.map((branch) => runBlock(message, branch)));
      return;
    case "race": {
      const winner = await Promise.race(instruction.branches.map((branch, index) => runBlock(message, branch).then(() => index)));
      print(message, "winner", { name: instruction.name, value: winner });
      return runBlock(message, instruction.sequels[winner]);
    }
    case "start": {
      const started = runBlock(message, instruction.started);
      await runBlock(message, instruction.meanwhile);
      return started;
    }
    case "try":
      try {
        await runBlock(message, instruction.body);
      } catch (error) {
        if (!instruction.swallows) throw error;
      } finally {
        await runBlock(message, instruction.cleanup);
      }
      return;
    default:
      return runLeaf(message, instruction);
  }
}

async function runLeaf(message, leaf: Leaf): Promise<void> {
  const { name } = leaf;
  print(message, "call", { name });
  try {
    print(message, "result", { name, value: (await callLeaf(message, leaf)) ?? null });
  } catch (error) {
    messagesByError.set(error, message);
    print(message, "error", { name, isSleep: error instanceof SnoozeError, text: error.message });
    throw error;
  }
}

function callLeaf(message, leaf: Leaf): Promise<unknown> {
  switch (leaf.op) {
    case "step":
      return leaf.endedBy ? abandonIfHanging(message, leaf) : message.step(leaf.name, () => runFunction(message, leaf));
    case "sleep":
      return message.sleep(leaf.name, leaf.ms);
    case "wait":
      return message.waitFor(leaf.name, leaf.ms);
    case "call":
    case "callEach":
      return callChildren(message, leaf);
    case "report":
      return message.report(leaf.isSlow ? SLOW_REPORT : leaf.name);
    case "pause":
      return pause(leaf.ms);
  }
}

async function callChildren(message, { op, name, children }: Call): Promise<string> {
  const family = new TextDecoder().decode(message.headers.find((header) => header.name === "family").value);
  const jobs = children.map((child) => ({
    value: { family, name: child.name },
    id: child.kind === "duplicate" ? `${family} ${child.name}` : undefined,
  }));
  if (op === "call") return message.call(name, childQueue, jobs[0].value, { id: jobs[0].id }).catch(describeJobError);
  const ends = await message.callEach(name, childQueue, jobs);
  return ends.map((end) => (end.status === "fulfilled" ? end.value : describeJobError(end.reason))).join(", ");
}

function describeJobError(error): string {
  if (!(error instanceof JobError)) throw error;
  return `${error.reason}: ${error.outcome ?? error.message}`;
}

function abandonIfHanging(message, step: Step): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const hang = () => {
      if (step.endedBy === "timeout") return pause(HOUR_MS, null, { signal: AbortSignal.timeout(1) });
      const hanging = new AbortController();
      setTimeout(() => {
        hanging.abort();
        reject(new Error(`${step.name} was cancelled`));
      }, 1);
      return pause(HOUR_MS, null, { signal: hanging.signal });
    };
    message.step(step.name, () => runFunction(message, step).catch(hang)).then(resolve, reject);
  });
}

async function runFunction(message, { name, ms, reports, failsOnce, inner = [] }: Step): Promise<string> {
  print(message, "run", { name });
  await runBlock(message, inner);
  const reporting = reports ? setInterval(() => message.report(name), REPORT_INTERVAL_MS) : undefined;
  if (ms > 0) await pause(ms);
  clearInterval(reporting);
  const key = `${message.ref} ${name}`;
  if (!failsOnce || failedSteps.has(key)) return `${name} of ${message.receipt}`;
  failedSteps.add(key);
  throw new Error(`${name} fails once`);
}

async function handle(message): Promise<string> {
  print(message, "begin");
  try {
    await runBlock(message, message.json());
    return message.receipt;
  } finally {
    print(message, "end");
  }
}

// A listener for `unhandledRejection` would change what is tested. This one only keeps the other jobs running.
process.on("uncaughtException", (error) => print(messagesByError.get(error), "exit", { text: String(error) }));
// The pipe closes if the test dies.
process.stdin.on("end", () => process.exit(0)).resume();

let tokenCount = 0;
const client = new PicoClient({ url, token: () => `${process.pid}-${++tokenCount}` });
const childQueue = client.queue(`${queueName}-children`);
const onError = (error, message) => print(message, "warning", { text: String(error) });
print(null, "ready");
await client
  .queue(queueName)
  .work(handle, { concurrency: 1000, onError })
  .catch((error) => console.error(error));
process.exit(1);
