/** Checks the streams of finished jobs, to which nodes of both releases have appended. */
import type { PicoClient } from "../../../../../src/client/index.ts";
import { eventually } from "../../../../support/eventually.ts";
import { type JobKind, type Order, WAIT_MS_MAX } from "./application.ts";
import { expectedResultOf, type Job } from "./orders.ts";

const POLL_MS = 500;

/** The entries of a summary between the first step and the last. */
const MIDDLE_ENTRIES: Readonly<Record<JobKind, readonly string[]>> = {
  quick: [],
  delayed: [],
  dead: [],
  napping: ["sleep pause", "elapsed pause", "call children"],
  sleeping: ["sleep pause", "elapsed pause"],
  waiting: ["wait approval", "signal approval"],
  parent: ["call children"],
};

interface FinishedJob {
  readonly body: Order;
  readonly outcome: string;
  readonly result?: unknown;
  readonly endedAtMs: number;
  readonly steps?: readonly { readonly type: string; readonly name: string }[];
}

export function finishedStreamOf(queue: string): string {
  return `/${queue}/finished`;
}

/** `upgradedAtMs` is when the last old node exited. */
export async function problemsOfFinishedJobs(client: PicoClient, jobs: readonly Job[], upgradedAtMs: number): Promise<string[]> {
  const records: FinishedJob[] = [];
  for (const [queue, own] of Map.groupBy(jobs, (job) => job.queue)) {
    records.push(...(await readAtLeast(client, finishedStreamOf(queue), own.flatMap(outcomesOf).length)));
  }
  const problems = records.filter((record) => !isRight(record)).map((record) => `wrong record: ${JSON.stringify(record)}`);
  for (const job of jobs) {
    const outcomes = records.filter(({ body }) => body.id === job.id).map(({ outcome }) => outcome);
    if (!Bun.deepEquals(outcomes, outcomesOf(job))) problems.push(`${job.id} has the endings [${outcomes}]`);
  }
  const early = records.filter(({ endedAtMs }) => endedAtMs < upgradedAtMs);
  console.log(`${early.length} of ${records.length} endings came while an old node was live`);
  if (early.length === 0) problems.push("no summary was written beside an old node, so that path was not tested");
  return problems;
}

function outcomesOf({ kind }: Order): string[] {
  return kind === "dead" ? ["dead", "succeeded"] : ["succeeded"];
}

function isRight({ body, outcome, result, steps }: FinishedJob): boolean {
  if (outcome === "succeeded" && !Bun.deepEquals(result, expectedResultOf(body))) return false;
  if (steps === undefined) return false;
  const expected = outcome === "dead" ? ["step first"] : ["step first", ...MIDDLE_ENTRIES[body.kind], "step last"];
  const entries = steps.map(({ type, name }) => `${type} ${name}`);
  return Bun.deepEquals(entries, expected);
}

async function readAtLeast(client: PicoClient, stream: string, count: number): Promise<FinishedJob[]> {
  let records: FinishedJob[] = [];
  const hasAll = async (): Promise<boolean> => {
    records = await Array.fromAsync(client.stream(stream).records({ live: "off" }), (record) => JSON.parse(record.text()));
    return records.length >= count;
  };
  await eventually(() => `${stream} has ${count} records instead of ${records.length}`, hasAll, WAIT_MS_MAX, POLL_MS);
  return records;
}
