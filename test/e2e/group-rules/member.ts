/** Runs the TypeScript members that the lines of its input describe. `member.py` is its twin. */
import { EventEmitter, once } from "node:events";
import { createInterface } from "node:readline";
import { PicoClient, type PicoGroupBatch, type PicoRecord, StreamError } from "../../../src/client/index.ts";
import type { Command, MemberEvent, Start, Step } from "./protocol.ts";

const steps = new EventEmitter().setMaxListeners(0);
const stoppers = new Map<number, AbortController>();

function emit(id: number, event: MemberEvent): void {
  console.log(JSON.stringify({ id, ...event }));
}

function codeOf(error: unknown): string {
  if (error instanceof StreamError) return error.code;
  return error instanceof Error ? error.message : String(error);
}

/** Returns false if the loop should break. */
async function handle(id: number, batch: PicoGroupBatch, records: readonly PicoRecord[]): Promise<boolean> {
  emit(id, { kind: "delivery", unit: batch.unit, values: records.map((record) => Number(record.text())) });
  for (;;) {
    const [command] = (await once(steps, String(id))) as [Step];
    if (command.step === "throw") throw new Error("thrown");
    if (command.step === "check") emit(id, { kind: "reply", result: batch.signal.aborted ? "lost" : "ok" });
    else if (command.step === "commit") {
      const upTo = records[command.upTo ?? records.length];
      emit(id, { kind: "reply", result: await batch.commit(upTo && { upTo }).then(() => "ok", codeOf) });
    } else return command.step === "finish";
  }
}

async function handleEach(id: number, batch: PicoGroupBatch): Promise<boolean> {
  for await (const record of batch) if (!(await handle(id, batch, [record]))) return false;
  return true;
}

async function runMember(id: number, start: Start, signal: AbortSignal): Promise<void> {
  const { url, group, names, recordsMax, sessionTimeoutMs } = start;
  let error: string | null = null;
  let skipped = 0;
  let removals = 0;
  const batches = new PicoClient({ url, retry: { onPause: () => {} } }).group(group).consume(names, {
    from: start.startsAtTail ? "tail" : "start",
    live: start.untilUpToDate ? "off" : "long-poll",
    autoCommit: !start.commitsByItself,
    ...(recordsMax !== undefined && { recordsMax }),
    ...(sessionTimeoutMs !== undefined && { sessionTimeoutMs }),
    onError: () => {
      removals += 1;
    },
    signal,
  });
  try {
    for await (const batch of batches) {
      skipped += batch.skipped;
      if (batch.records.length === 0) continue;
      if (!(await (start.inBatches ? handle(id, batch, batch.records) : handleEach(id, batch)))) break;
    }
  } catch (failure) {
    if (failure !== signal.reason) error = codeOf(failure);
  }
  emit(id, { kind: "ending", error, skipped, removals });
}

for await (const line of createInterface(process.stdin)) {
  const command: Command = JSON.parse(line);
  if ("start" in command) {
    const stopper = new AbortController();
    stoppers.set(command.id, stopper);
    void runMember(command.id, command.start, stopper.signal);
  } else if ("stop" in command) stoppers.get(command.id)?.abort();
  else steps.emit(String(command.id), command);
}
process.exit(0);
