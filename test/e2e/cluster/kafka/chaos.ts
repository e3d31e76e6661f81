/**
 * Runs Kafka's VerifiableProducer and VerifiableConsumer, and confluent-kafka, against three nodes on a real Postgres and MinIO.
 * Partitions move throughout, while nodes are killed, paused, restarted and drained, and consumers are replaced.
 *
 *   bun test/e2e/cluster/kafka/chaos.ts [--seconds N] [--seed N] [--consumer-protocol]
 *
 * No send may fail. The log, as HTTP reads it, must hold exactly the acknowledged records, at their offsets and in order. The group must
 * get all of them, and repeat only uncommitted ones. A run lasts `--seconds`, or until each kind of fault has hit the coordinator.
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { freePort } from "../../../../scripts/free-port.ts";
import { eventually } from "../../../support/eventually.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { CHAOS_FLAGS, type ChaosRun, runChaos, unexpectedErrors } from "../chaos-run.ts";
import { describeTimes } from "../describe-times.ts";
import { findCoordinator, moveCoordinator } from "../groups/coordinator.ts";
import type { PostgresCluster } from "../postgres-cluster.ts";
import { problemsOf } from "../problems-of.ts";
import { FAULTS, NodeFaults } from "../topics/node-faults.ts";
import { Operator } from "../topics/operator.ts";
import { TopicRequests } from "../topics/topic-requests.ts";
import { Clients, GROUP, SESSION_MS, TOPIC } from "./clients.ts";
import { History, type LoggedRecord } from "./history.ts";

const PARTITIONS = 6;
const DISRUPTIONS = [...FAULTS, "drain"] as const;
/** Kafka's clients back off for up to a second after each move, so more frequent moves would starve them. */
const MOVE_PAUSE_MS_MAX = 3000;
const CALM_MS_MAX = 2000;
const PROGRESS_MS_MAX = 180_000;

const { values: flags } = parseArgs({ options: { ...CHAOS_FLAGS, "consumer-protocol": { type: "boolean" } } });
const addresses = [await freePort(), await freePort(), await freePort()].map((port) => `127.0.0.1:${port}`);
/** With frequent uploads, a new leader finds the producers' sequences in data objects as well as in the WAL. */
const flagsOf = (nodeId: number) => [
  "--kafka-listen",
  addresses[nodeId - 1] ?? "",
  "--wal-upload-interval-ms",
  "3000",
  "--kafka-session-timeout-ms",
  String(SESSION_MS),
];

process.exit(await runChaos({ title: "Kafka chaos:", flags, flagsOf }, run));

interface Scenario {
  readonly cluster: PostgresCluster;
  readonly clients: Clients;
  readonly history: History;
  readonly faults: NodeFaults;
  readonly random: SeededRandom;
}

async function run({ cluster, verdicts, seconds, seed }: ChaosRun): Promise<void> {
  using topic = new TopicRequests(cluster.portsFrom(1), `/${TOPIC}`);
  await topic.create({ "pico-partitions": String(PARTITIONS) });
  const history = new History(PARTITIONS);
  await using clients = new Clients(addresses, history, flags["consumer-protocol"] ? "consumer" : "classic");
  await clients.start(join(cluster.node(1).folder, "producer.properties"));
  const faults = new NodeFaults(cluster, new SeededRandom(seed + 1));
  const operator = new Operator(cluster, new SeededRandom(seed + 2), { fixed: topic.name }, MOVE_PAUSE_MS_MAX);
  const scenario = { cluster, clients, history, faults, random: new SeededRandom(seed) };
  verdicts.judge("the clients recover from each fault", await problemsOf(() => injectFaults(scenario, seconds)));
  await operator.stop();
  verdicts.judge("partitions moved", operator.moveCount > 0 ? operator.problems : ["no move was accepted", ...operator.problems]);
  await clients.stopProducers();
  verdicts.judge("the group commits the whole log", await problemsOf(() => untilCaughtUp(scenario).then(() => [])));
  await clients.stopConsumers();
  verdicts.judge("no client failed", history.problems);
  verdicts.judge("HTTP shows the group's commits", await problemsOf(() => checkCommits(topic, history)));
  const [logProblems, deliveryProblems]: [string[][], string[][]] = [[], []];
  for (const [index, partition] of history.partitions.entries()) {
    const log = await readPartition(topic, index);
    const locate = (problem: string) => `partition ${index}: ${problem}`;
    logProblems.push(partition.checkLog(log).map(locate));
    deliveryProblems.push(partition.checkDeliveries(log).map(locate));
    topic.switchNode();
  }
  verdicts.judge("the log has each acknowledged record once, in order", logProblems.flat());
  verdicts.judge("the group got every record, and repeated no committed one", deliveryProblems.flat());
  verdicts.judge("the nodes logged no unexpected errors", unexpectedErrors(cluster));
  const acknowledged = history.partitions.flatMap((partition) => partition.acknowledged).length;
  const delivered = history.partitions.flatMap(({ assignments }) => assignments.flatMap(({ records }) => records)).length;
  console.log(`${acknowledged} records acknowledged, ${delivered} delivered, ${operator.moveCount} accepted moves`);
}

async function injectFaults(scenario: Scenario, seconds: number): Promise<readonly string[]> {
  const { cluster, clients, faults, random } = scenario;
  await untilProgress(scenario);
  const endMs = performance.now() + seconds * 1000;
  const recoveriesMs: number[] = [];
  for (let round = 0; round < DISRUPTIONS.length || performance.now() < endMs; round++) {
    await Bun.sleep(random.below(CALM_MS_MAX));
    // Every other fault meets a rebalance.
    if (round % 2 === 1) await clients.replaceConsumer(round % 4 === 1 ? "SIGKILL" : "SIGTERM");
    await faults.restartFenced();
    const disruption = DISRUPTIONS[round] ?? random.pick(DISRUPTIONS);
    const isAimed = round < DISRUPTIONS.length || disruption === "drain" || random.below(2) === 0;
    const nodeId = isAimed ? await findCoordinator(cluster, GROUP) : 1 + random.below(cluster.nodes.length);
    console.log(`${disruption}: node ${nodeId}${isAimed ? ", the coordinator" : ""}`);
    await (disruption === "drain" ? moveCoordinator(cluster, GROUP) : faults.inject(disruption, nodeId));
    const injectedMs = performance.now();
    await untilProgress(scenario);
    recoveriesMs.push(performance.now() - injectedMs);
  }
  console.log(`after a fault, the clients caught up in ${describeTimes(recoveriesMs)}`);
  return [];
}

/** Waits for an acknowledgement for each producer, a commit by each consumer, and a committed new record in each partition. */
async function untilProgress(scenario: Scenario): Promise<void> {
  const { clients, history } = scenario;
  const sinceMs = Date.now();
  const tails = history.partitions.map(({ tail }) => tail);
  await untilRecovered(scenario, "every client progresses", () =>
    clients.names.every((name) => (history.progressMs.get(name) ?? 0) > sinceMs),
  );
  await untilRecovered(scenario, "every partition progresses", () =>
    history.partitions.every(({ committed }, at) => committed > (tails[at] ?? 0)),
  );
}

function untilCaughtUp(scenario: Scenario): Promise<void> {
  return untilRecovered(scenario, "the group catches up", () =>
    scenario.history.partitions.every(({ committed, tail }) => committed >= tail),
  );
}

function untilRecovered({ history, faults }: Scenario, what: string, condition: () => boolean): Promise<void> {
  const holds = async () => {
    if (history.problems.length > 0) throw new Error("the run ended early, because a client failed");
    await faults.restartFenced();
    return condition();
  };
  return eventually(what, holds, PROGRESS_MS_MAX);
}

async function checkCommits(topic: TopicRequests, history: History): Promise<readonly string[]> {
  const { offsets } = JSON.parse((await topic.send({ method: "GET", path: `/_groups/${GROUP}/offsets` }, 200)).body.toString());
  return history.partitions.flatMap(({ committed }, index) => {
    const position = offsets[`${topic.name}?partition=${index}`]?.position;
    return position === committed ? [] : [`partition ${index}: ${committed} was committed, but HTTP shows ${position}`];
  });
}

async function readPartition(topic: TopicRequests, index: number): Promise<LoggedRecord[]> {
  const log: LoggedRecord[] = [];
  for (let from = "0"; ; ) {
    const path = `${topic.name}?partition=${index}&format=json&count=5000&seq=${from}`;
    const { status, headers, body } = await topic.send({ method: "GET", path }, 200, 204);
    const records: { seq: number; key: string; body: string }[] = status === 204 ? [] : JSON.parse(body.toString());
    log.push(...records.map(({ seq, key, body }) => ({ offset: seq, key, value: body })));
    if (headers.get("pico-up-to-date") === "true") return log;
    from = headers.get("pico-next-seq") ?? "";
  }
}
