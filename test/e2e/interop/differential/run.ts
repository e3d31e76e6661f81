/**
 * Sends the same random request sequences to `pico serve` and to the Durable Streams reference server, and fails on any difference
 * that `known-differences.ts` does not list, and on any listed one that no longer occurs.
 *
 *   bun test/e2e/interop/differential/run.ts [--from SEED] [--seeds N]
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { DurableStreamTestServer } from "@durable-streams/server";
import { startPico } from "../../../../src/testing/index.ts";
import { SuiteVerdicts } from "../../../support/test-report.ts";
import { KNOWN_DIFFERENCES } from "./known-differences.ts";
import type { Observation } from "./observation.ts";
import { type Difference, type Outcome, type Pair, Session } from "./session.ts";
import { generateSteps, type Step } from "./steps.ts";

const DOCUMENT = "docs/reference/durable-streams-differences.md";
/** The default seeds are known to meet every listed difference. */
const DEFAULT_FROM = 1;
const DEFAULT_SEEDS = 1000;
/** Sequences spend most of their time waiting for a write to be durable or for a long poll to time out. */
const SEQUENCES_AT_ONCE = 50;
const REPRODUCTIONS_MAX = 10;

interface Replay {
  readonly outcomes: readonly Outcome[];
  /** Names of the listed differences that occurred. */
  readonly known: readonly string[];
  /** The difference that ended the sequence, if it is not listed. */
  readonly unknown: Difference | null;
}

let sessionCount = 0;

process.exit(await main());

async function main(): Promise<number> {
  const { values } = parseArgs({ options: { from: { type: "string" }, seeds: { type: "string" } } });
  const [from, count] = [Number(values.from ?? DEFAULT_FROM), Number(values.seeds ?? DEFAULT_SEEDS)];
  if (!Number.isInteger(from) || !Number.isInteger(count) || count < 1) {
    throw new Error(`invalid --from ${values.from} or --seeds ${values.seeds}: expected whole numbers, and at least one seed`);
  }
  // It logs "Cannot writeHead" when a stream is deleted just after its SSE reader has left. That affects no response.
  const reference = new DurableStreamTestServer({ host: "127.0.0.1", port: 0, longPollTimeout: 100 });
  const server = await startPico({ flags: ["--long-poll-timeout-sec", "1", "--log-level", "error"] });
  try {
    const origins = { ours: server.durableStreamsUrl, reference: await reference.start() };
    const verdicts = new SuiteVerdicts();
    const occurred = await runSeeds(origins, from, count, verdicts);
    if (from === DEFAULT_FROM && count >= DEFAULT_SEEDS) {
      const stale = KNOWN_DIFFERENCES.filter(({ name }) => !occurred.has(name));
      verdicts.judge(
        "every listed difference occurs",
        stale.map(({ name }) => `${name} no longer occurs: remove it from known-differences.ts and ${DOCUMENT}`),
      );
    }
    verdicts.judge("every listed difference is documented", documentProblems());
    return verdicts.close();
  } finally {
    await server.stop();
  }
}

/** Returns how often each listed difference occurred. */
async function runSeeds(origins: Pair<string>, from: number, count: number, verdicts: SuiteVerdicts): Promise<ReadonlyMap<string, number>> {
  const seeds = Array.from({ length: count }, (_, index) => from + index).values();
  const occurred = new Map<string, number>();
  const reproduced = new Set<string>();
  let requestCount = 0;
  const work = async () => {
    for (const seed of seeds) {
      const steps = generateSteps(seed);
      const { outcomes, known, unknown } = await replay(origins, steps);
      requestCount += outcomes.length;
      for (const name of known) occurred.set(name, (occurred.get(name) ?? 0) + 1);
      const problems = unknown === null ? [] : [summarize(unknown)];
      if (unknown !== null && reproduced.size < REPRODUCTIONS_MAX && !reproduced.has(summarize(unknown))) {
        reproduced.add(summarize(unknown));
        const shortest = await shrink(origins, steps.slice(0, outcomes.length), outcomes, summarize(unknown));
        problems[0] = [summarize(unknown), ...describe(shortest)].join("\n    ");
      }
      verdicts.judge(`seed ${seed} (bun test/e2e/interop/differential/run.ts --from ${seed} --seeds 1)`, problems);
    }
  };
  await Promise.all(Array.from({ length: SEQUENCES_AT_ONCE }, work));
  console.log(`${requestCount} requests to each server; listed differences:`);
  for (const { name } of KNOWN_DIFFERENCES) console.log(`  ${name}: ${occurred.get(name) ?? 0}`);
  return occurred;
}

async function replay(origins: Pair<string>, steps: readonly Step[]): Promise<Replay> {
  sessionCount += 1;
  const session = new Session(origins, `/s${sessionCount}`);
  const outcomes: Outcome[] = [];
  const known: string[] = [];
  for (const step of steps) {
    const outcome = await session.play(step);
    outcomes.push(outcome);
    let hasDiverged = changedState(step, outcome.ours) !== changedState(step, outcome.reference);
    for (const difference of outcome.differences) {
      const entry = KNOWN_DIFFERENCES.find(({ matches }) => matches(difference));
      if (entry === undefined) return { outcomes, known, unknown: difference };
      known.push(entry.name);
      hasDiverged ||= entry.diverges === true;
    }
    if (hasDiverged) break;
  }
  return { outcomes, known, unknown: null };
}

function changedState({ method }: Step, { status }: Observation): boolean {
  if (method === "PUT") return status === "201";
  return (method === "POST" || method === "DELETE") && (status === "200" || status === "204");
}

/** Drops every step without which the same difference still occurs. */
async function shrink(
  origins: Pair<string>,
  steps: readonly Step[],
  outcomes: readonly Outcome[],
  summary: string,
): Promise<readonly Outcome[]> {
  let shortest = { steps, outcomes };
  for (let index = steps.length - 2; index >= 0; index -= 1) {
    const fewer = shortest.steps.toSpliced(index, 1);
    const result = await replay(origins, fewer);
    if (result.unknown !== null && summarize(result.unknown) === summary) shortest = { steps: fewer, outcomes: result.outcomes };
  }
  return shortest.outcomes;
}

function summarize({ step, field, ours, reference }: Difference): string {
  const request = step.quirk === null ? step.method : `${step.method} (${step.quirk})`;
  return field === "status"
    ? `${request}: we answer ${ours.status}, the reference ${reference.status}`
    : `${request}: ${field} differs in a ${ours.status}`;
}

function describe(outcomes: readonly Outcome[]): readonly string[] {
  const requests = outcomes.map(({ request: { method, url, headers, body }, ours }) => {
    const { pathname, search } = new URL(url);
    return `${method} ${pathname}${search} ${JSON.stringify(headers)} ${JSON.stringify(body)} -> ${ours.status}`;
  });
  const last = outcomes.at(-1);
  return [...requests, `ours:      ${JSON.stringify(last?.ours)}`, `reference: ${JSON.stringify(last?.reference)}`];
}

function documentProblems(): readonly string[] {
  const page = readFileSync(join(import.meta.dir, "../../../..", DOCUMENT), "utf8");
  // A row has the name, what each server does, and the reason.
  const documented = [...page.matchAll(/^\| `([a-z0-9-]+)`(?: \| [^|]+){3} \|$/gm)].map(([, name = ""]) => name);
  const listed = KNOWN_DIFFERENCES.map(({ name }) => name);
  return [
    ...listed.filter((name) => !documented.includes(name)).map((name) => `${name} has no complete row in ${DOCUMENT}`),
    ...documented.filter((name) => !listed.includes(name)).map((name) => `${name} is in ${DOCUMENT} but not in known-differences.ts`),
  ];
}
