/**
 * Runs three nodes on a real Postgres and MinIO, and four consumer processes on an elastic topic whose segments are split, merged and
 * moved throughout. In the first run consumers and nodes are stopped gracefully, and in the second they are killed or paused.
 *
 *   bun test/e2e/cluster/groups/chaos.ts [--seconds N] [--seed N]
 *
 * Every record must be delivered, and first deliveries must be in order per key. Nothing may repeat in the first run, and only
 * uncommitted records in the second. Each run lasts `--seconds`, or until each of its faults has hit the coordinator.
 */
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { eventually } from "../../../support/eventually.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { CHAOS_FLAGS, type ChaosRun, runChaos } from "../chaos-run.ts";
import type { PostgresCluster } from "../postgres-cluster.ts";
import { problemsOf } from "../problems-of.ts";
import { Ledger } from "../topics/ledger.ts";
import { type Fault, NodeFaults } from "../topics/node-faults.ts";
import { Operator, SEGMENTS_MAX } from "../topics/operator.ts";
import { produceOverHttp } from "../topics/producers.ts";
import { TopicRequests } from "../topics/topic-requests.ts";
import { CONSUMERS, Consumers } from "./consumers.ts";
import { findCoordinator } from "./coordinator.ts";
import { DeliveryCheck, type Entry } from "./delivery-check.ts";

const PRODUCERS = ["p0", "p1"];
const PROGRESS_MS_MAX = 120_000;
const POLL_MS = 100;

interface Mode {
  readonly group: string;
  readonly signal: "SIGTERM" | "SIGKILL";
  readonly faults: readonly Fault[];
  readonly sessionMs: number;
}

const MODES: readonly Mode[] = [
  // The session outlasts any delay of a slow machine, because a timeout would repeat records.
  { group: "graceful", signal: "SIGTERM", faults: ["graceful restart"], sessionMs: 300_000 },
  { group: "killed", signal: "SIGKILL", faults: ["kill -9 until fenced", "kill -9", "pause until fenced"], sessionMs: 3000 },
];

const { values: flags } = parseArgs({ options: CHAOS_FLAGS });

process.exit(await runChaos({ title: "group chaos:", flags }, runModes));

async function runModes({ cluster, verdicts, seconds, seed }: ChaosRun): Promise<void> {
  for (const mode of MODES) {
    const problems = await problemsOf(() => run(cluster, mode, seconds, new SeededRandom(seed)));
    verdicts.judge(`${mode.group}: the group gets every record, in order per key`, problems);
  }
}

async function run(cluster: PostgresCluster, mode: Mode, seconds: number, random: SeededRandom): Promise<readonly string[]> {
  const { group, signal } = mode;
  const ports = cluster.portsFrom(1);
  using topic = new TopicRequests(ports, `/${group}`);
  await topic.create({ "pico-segments": `1..${SEGMENTS_MAX}` });
  const check = new DeliveryCheck(join(cluster.node(1).folder, `${group}.jsonl`));
  writeFileSync(check.path, "");
  await using consumers = new Consumers({ ports, group, topic: topic.name, path: check.path, sessionMs: mode.sessionMs });
  for (let at = 0; at < CONSUMERS; at++) await consumers.replace(at, signal);
  const faults = new NodeFaults(cluster, random);
  const ledger = new Ledger();

  /** Waits until the group has received what is acknowledged now. */
  async function untilCaughtUp(): Promise<void> {
    const acknowledged = ledger.snapshot();
    const hasCaughtUp = async () => {
      await Bun.sleep(POLL_MS);
      await faults.restartFenced();
      const { offsets } = JSON.parse((await topic.send({ method: "GET", path: `/_groups/${group}/offsets` }, 200)).body.toString());
      appendFileSync(check.path, `${JSON.stringify({ committed: offsets } satisfies Entry)}\n`);
      check.update();
      const [problem] = [...consumers.problems, ...check.problems];
      if (problem !== undefined) throw new Error(problem);
      return acknowledged.size > 0 && check.hasAll(acknowledged);
    };
    await eventually("the group catches up", hasCaughtUp, PROGRESS_MS_MAX);
  }

  const stopping = new AbortController();
  const deps = { ports, name: topic.name, ledger, random, stopping: stopping.signal, onAcknowledged: () => {} };
  const producing = problemsOf(() => Promise.all(PRODUCERS.map((id) => produceOverHttp(id, deps))).then(() => []));
  const operator = new Operator(cluster, random, { elastic: topic.name });
  let rounds = 0;
  try {
    await eventually("a record is acknowledged", async () => ledger.acknowledgedCount > 0, PROGRESS_MS_MAX);
    for (const endMs = performance.now() + seconds * 1000; rounds < mode.faults.length || performance.now() < endMs; rounds++) {
      await untilCaughtUp();
      await consumers.replace(random.below(CONSUMERS), signal);
      await faults.inject(mode.faults[rounds] ?? random.pick(mode.faults), await findCoordinator(cluster, group));
    }
  } finally {
    stopping.abort();
    await Promise.all([operator.stop(), producing]);
  }
  await untilCaughtUp();
  const counts = [...faults.counts].map(([fault, count]) => `${fault}: ${count}`).join(", ");
  console.log(`${group}: ${check.deliveredCount} records, ${check.repeatCount} repeats, ${operator.reshapeCount} requests to reshape`);
  console.log(`${group}: ${rounds} consumers replaced; faults of the coordinator: ${counts}`);
  const repeats = signal === "SIGTERM" && check.repeatCount > 0 ? [`${check.repeatCount} records were repeated`] : [];
  return [...repeats, ...operator.problems, ...(await producing)];
}
