/**
 * Sends the same seeded requests to `dist/pico` and to a real Kafka broker. Fails on any difference that `known-differences.ts` does
 * not list, and on any listed one that no longer occurs. Needs Java and Maven.
 *
 *   bun test/e2e/kafka/differential/run.ts [--from SEED] [--seeds N] [--only records|topics|groups|consumers|transactions] [--verbose] [--kafka-port PORT]
 *
 * `--verbose` prints the requests of a failed sequence. `--kafka-port` uses a running broker that has `BROKER_PROPERTIES`.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { API_NAMES, APIS } from "../../../../src/api/kafka/wire/apis.ts";
import { mapConcurrently } from "../../../../src/lib/async/map-concurrently.ts";
import { GroupClient } from "../../../api/kafka/groups/group-client.ts";
import { startKafkaBroker } from "../../../api/kafka/support/broker.ts";
import { RawKafkaClient } from "../../../api/kafka/support/raw-client.ts";
import { eventually } from "../../../support/eventually.ts";
import { SuiteVerdicts } from "../../../support/test-report.ts";
import { startKafkaServer } from "../server.ts";
import { playConsumerGroup } from "./consumer-groups.ts";
import { playGroup } from "./groups.ts";
import { type Difference, KNOWN_DIFFERENCES } from "./known-differences.ts";
import { playRecords } from "./records.ts";
import { type Pair, Session, SessionEnded, show } from "./session.ts";
import { playTopics } from "./topics.ts";
import { playTransactions } from "./transactions.ts";

const DOCUMENT = "docs/reference/kafka-differences.md";
/** The default seeds are known to meet every listed difference and every version. */
const DEFAULT_FROM = 1;
const DEFAULT_SEEDS = 100;
const SEQUENCES_AT_ONCE = 16;
const TEXT_LENGTH_MAX = 600;
const SCENARIOS = {
  records: playRecords,
  topics: playTopics,
  groups: playGroup,
  consumers: playConsumerGroup,
  transactions: playTransactions,
};
/** Like us, the broker keeps records forever by default, and assigns partitions immediately. The records' timestamps are years old. */
const BROKER_PROPERTIES = {
  "log.retention.ms": -1,
  "transaction.state.log.num.partitions": 1,
  "group.consumer.assignment.interval.ms": 0,
  "group.consumer.assignor.offload.enable": "false",
};

const { values } = parseArgs({
  options: {
    from: { type: "string" },
    seeds: { type: "string" },
    only: { type: "string" },
    verbose: { type: "boolean" },
    "kafka-port": { type: "string" },
  },
});

process.exit(await main());

async function main(): Promise<number> {
  const [from, count] = [Number(values.from ?? DEFAULT_FROM), Number(values.seeds ?? DEFAULT_SEEDS)];
  const scenarios = Object.entries(SCENARIOS).filter(([name]) => name === (values.only ?? name));
  if (!Number.isInteger(from) || !Number.isInteger(count) || count < 1 || scenarios.length === 0) {
    throw new Error(
      "invalid --from, --seeds or --only: expected whole numbers, at least one seed, and records, topics, groups, consumers or transactions",
    );
  }
  await using server = await startKafkaServer();
  await using broker = values["kafka-port"] === undefined ? await startKafkaBroker({ properties: BROKER_PROPERTIES }) : null;
  const ports = { ours: server.port, kafka: broker?.port ?? Number(values["kafka-port"]) };
  await awaitCoordinators(ports.kafka);

  const verdicts = new SuiteVerdicts();
  const sequences = Array.from({ length: count }, (_, i) => scenarios.map(([name, play]) => ({ seed: from + i, name, play }))).flat();
  const sessions = await mapConcurrently(sequences, SEQUENCES_AT_ONCE, async ({ seed, name, play }) => {
    const { session, problems } = await playSequence(ports, seed, name, play);
    if (problems.length > 0 && values.verbose) console.log(session.history.join("\n"));
    verdicts.judge(`--only ${name} --from ${seed} --seeds 1`, problems);
    return session;
  });

  const compared = sessions.flatMap((session) => session.compared);
  const known = sessions.flatMap((session) => session.known);
  console.log(`${compared.length} requests to each server, in ${new Set(compared).size} API versions; listed differences:`);
  for (const { name } of KNOWN_DIFFERENCES) console.log(`  ${name}: ${known.filter((each) => each === name).length}`);
  if (from === DEFAULT_FROM && count >= DEFAULT_SEEDS && values.only === undefined) {
    verdicts.judge(
      "every listed difference occurs",
      KNOWN_DIFFERENCES.map(({ name }) => name).filter((name) => !known.includes(name)),
    );
    verdicts.judge(
      "every offered version is compared",
      offeredVersions().filter((version) => !compared.includes(version)),
    );
  }
  verdicts.judge(`${DOCUMENT} has the listed differences and no others`, documentProblems());
  return verdicts.close();
}

async function playSequence(ports: Pair<number>, seed: number, name: string, play: (session: Session) => Promise<void>) {
  // A running broker may still have the topics and groups of an earlier run.
  using session = new Session(ports, seed, `${name}-${seed}-${process.pid}`);
  const failures = await play(session).then(
    () => [],
    (error: unknown) => (error instanceof SessionEnded ? [] : [String(error)]),
  );
  return { session, problems: [...session.unknown.map(describe), ...failures] };
}

function describe({ api, version, path, entries, note, ours, kafka, request }: Difference): string {
  const [left, right, body] = [show(ours), show(kafka), request].map((text) => text.slice(0, TEXT_LENGTH_MAX));
  return `${api} ${path}: ours ${left}, Kafka ${right} | v${version} at [${entries}] ${note} ${body}`;
}

/** Kafka creates its topic for offsets, and its first block of producer ids, on first use. */
async function awaitCoordinators(port: number): Promise<void> {
  using client = await RawKafkaClient.connect(port);
  const probe = new GroupClient(client, "probe", "probe");
  const isLoaded = async () => (await probe.find()).error === "NONE" && (await probe.delete()) === "GROUP_ID_NOT_FOUND";
  await eventually("Kafka's group coordinator has loaded", isLoaded, 120_000);
  const hasIds = async () => (await client.request("InitProducerId", 4, { transactionalId: null })).errorCode === 0;
  await eventually("Kafka has producer ids", hasIds, 120_000);
  const hasTransactions = async () => {
    await client.request("FindCoordinator", 3, { key: "probe", keyType: 1 });
    return (await client.request("InitProducerId", 4, { transactionalId: "probe", transactionTimeoutMs: 1000 })).errorCode === 0;
  };
  await eventually("Kafka's transaction coordinator has loaded", hasTransactions, 120_000);
}

/** Neither server has SASL turned on. */
function offeredVersions(): string[] {
  return API_NAMES.filter((api) => !api.startsWith("Sasl")).flatMap((api) => {
    const { minVersion, maxVersion } = APIS[api];
    return Array.from({ length: maxVersion - minVersion + 1 }, (_, i) => `${api} v${minVersion + i}`);
  });
}

function documentProblems(): string[] {
  const page = readFileSync(join(import.meta.dir, "../../../..", DOCUMENT), "utf8");
  const documented = new Set([...page.matchAll(/^\| `([a-z-]+)` \|/gm)].map(([, name]) => name));
  return [...documented.symmetricDifference(new Set(KNOWN_DIFFERENCES.map(({ name }) => name)))].map((name) => `${name} is in only one`);
}
