/**
 * A worker that runs generated handlers, under Node or Bun, and prints what they see (`events.ts`).
 *
 *   interpreter CLIENT_MODULE URL QUEUE
 */
import { writeSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { type Block, type Call, type Catch, HOUR_MS, type Instruction, type Leaf, SLOW_REPORT, type Step } from "./program.ts";

const REPORT_INTERVAL_MS = 100;

const [clientModule, url, queueName] = process.argv.slice(2);
const { JobError, PermanentError, PicoClient, SnoozeError, StepError } = await import(clientModule);

/** By job and step. */
const runCounts = new Map<string, number>();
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

/** `signal` is for the block's own steps. */
async function runBlock(message, block: Block, signal?: AbortSignal): Promise<void> {
  for (const instruction of block) await runInstruction(message, instruction, signal);
}

async function runInstruction(message, instruction: Instruction, signal?: AbortSignal): Promise<void> {
  switch (instruction.op) {
    case "all":
      await Promise.all(instruction.branches.map((branch) => runBlock(message, branch)));
      return;
    case "race": {
      const over = instruction.abortsLoser ? new AbortController() : undefined;
      const winner = await Promise.race(
        instruction.branches.map((branch, index) => runBlock(message, branch, over?.signal).then(() => index)),
      );
      over?.abort();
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
    case "catch":
      return runCatch(message, instruction);
    default:
      return runLeaf(message, instruction, signal);
  }
}

async function runCatch(message, { name, body, handler, rethrows }: Catch): Promise<void> {
  try {
    await runBlock(message, body);
    print(message, "passed", { name });
  } catch (error) {
    print(message, "caught", { name, value: describeFailure(error), step: error.step, text: error.message });
    await runBlock(message, handler);
    if (rethrows) throw error;
  }
}

/** Returns null for anything but a `StepError`. */
function describeFailure(error): string | null {
  return error instanceof StepError ? `${error.attempts} attempts, ${error.message}` : null;
}

async function runLeaf(message, leaf: Leaf, signal?: AbortSignal): Promise<void> {
  const { name } = leaf;
  if (leaf.op === "step" && leaf.isForgotten) {
    void callLeaf(message, leaf);
    return;
  }
  print(message, "call", { name });
  try {
    print(message, "result", { name, value: (await callLeaf(message, leaf, signal)) ?? null });
  } catch (error) {
    messagesByError.set(error, message);
    if (describeFailure(error) !== null) print(message, "failure", { name, value: describeFailure(error) });
    else print(message, "error", { name, isSleep: error instanceof SnoozeError, sleepMs: error.delayMs, text: error.message });
    throw error;
  }
}

function callLeaf(message, leaf: Leaf, signal?: AbortSignal): Promise<unknown> {
  switch (leaf.op) {
    case "step":
      if (leaf.endedBy) return abandonIfHanging(message, leaf);
      return message.step(leaf.name, () => runFunction(message, leaf), { ...leaf.options, signal });
    case "sleep":
      return message.sleep(leaf.name, leaf.ms);
    case "wait":
      return message.waitFor(leaf.name, leaf.ms);
    case "next":
      return takeMessage(message, leaf);
    case "call":
    case "callEach":
      return callChildren(message, leaf);
    case "report":
      return message.report(leaf.isSlow ? SLOW_REPORT : leaf.name);
    case "pause":
      return pause(leaf.ms);
  }
}

async function takeMessage(message, { name, ms }): Promise<string | undefined> {
  const program = await message.next(name, ms);
  return program?.[0].name;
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
  const hanging = new AbortController();
  const hang = () => {
    if (step.endedBy === "timeout") return pause(HOUR_MS, null, { signal: AbortSignal.timeout(1) });
    setTimeout(() => hanging.abort(), 1);
    return pause(HOUR_MS, null, { signal: hanging.signal });
  };
  return message.step(step.name, () => runFunction(message, step).catch(hang), { signal: hanging.signal });
}

async function runFunction(message, { name, ms, reports, failureCount = 0, isPermanent, inner = [] }: Step): Promise<string> {
  print(message, "run", { name, attempt: message.attempt });
  await runBlock(message, inner);
  const reporting = reports ? setInterval(() => message.report(name), REPORT_INTERVAL_MS) : undefined;
  if (ms > 0) await pause(ms);
  clearInterval(reporting);
  const key = `${message.ref} ${name}`;
  const runCount = (runCounts.get(key) ?? 0) + 1;
  runCounts.set(key, runCount);
  if (runCount <= failureCount) {
    const ErrorClass = isPermanent ? PermanentError : Error;
    throw new ErrorClass(`${name} fails in run ${runCount} of ${message.receipt}`);
  }
  print(message, "effect", { name });
  return `${name} of ${message.receipt}`;
}

async function handle(message): Promise<string> {
  print(message, "begin");
  let hasEnded = false;
  const end = () => {
    if (!hasEnded) print(message, "end");
    hasEnded = true;
  };
  // A handler that is left gets no error, and runs no `finally`.
  message.defer(end);
  message.signal.addEventListener("abort", () => {
    const { reason } = message.signal;
    if (!hasEnded) print(message, "error", { isSleep: reason instanceof SnoozeError, sleepMs: reason.delayMs, text: reason.message });
  });
  try {
    await runBlock(message, message.json() ?? []);
    return message.receipt;
  } finally {
    end();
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
