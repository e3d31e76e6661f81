/**
 * Every test step, by tier. The stages of a tier run one after another. The steps of a stage run concurrently and are listed longest
 * first, so that no long step is left running alone at the end.
 *
 * A step names folders, and takes their test files of its own tier (`test-files.ts`). A new file therefore needs no change here.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { KNOWN_DAYS } from "../test/e2e/bad-days/known-days.ts";
import { CLOUDS, emulatorName } from "./emulators.ts";
import { findTestFiles, ROOT, type Tier } from "./test-files.ts";
import { asPath, check, onChangeOf, program, type Stage, type Step, testsOfTier, tuned } from "./test-step.ts";
import { PATHS } from "./test-step-paths.ts";

const firstTierTests = testsOfTier("first");
const secondTierTests = testsOfTier("second");
const longTierTests = testsOfTier("long");

function filesWithLongVariants(): string[] {
  return findTestFiles("test")
    .filter((file) => readFileSync(join(ROOT, file), "utf8").includes("/support/long-run.ts"))
    .map(asPath);
}

/** Every tier starts with it. */
export const build: Step = check("build", ["./compile.sh"], 5);

/** The unit tests run as several steps, because one process uses only one core. */
const quick: Stage = [
  { ...firstTierTests("queues", ["test/services/queues"], 200, 8), runsSources: true },
  { ...firstTierTests("other services", ["test/services", "!test/services/queues"], 700, 8), runsSources: true },
  firstTierTests("client and command line", ["test/client", "test/cli"], 1000, 8),
  program("Durable Streams conformance", "test/e2e/conformance/run.ts", [], 337, 4),
  firstTierTests("Kafka and SQS", ["test/api", "!test/api/http"], 300, 8),
  firstTierTests("HTTP protocols", ["test/api/http", "test/wire"], 300, 8),
  firstTierTests("node", ["test/node"], 300, 8),
  firstTierTests("engine", ["test/engine"], 500, 8),
  firstTierTests(
    "metadata, stores and the rest",
    ["test", "!test/api", "!test/cli", "!test/client", "!test/engine", "!test/node", "!test/services", "!test/wire"],
    700,
    8,
  ),
  program("Pico protocol", "test/e2e/pico/run.ts", [], 135, 4),
  program("smoke test", "test/e2e/smoke/run.ts", ["dist/pico"], 14, 3),
];

const BALANCED_CHAOS = "test/e2e/cluster/load-balancer/chaos.ts";
const UNBALANCED_CHAOS = "test/e2e/cluster/no-balancer/chaos.ts";
const SHORT_REPLACEMENT = ["--secure", "--fault", "replace", "--seconds", "1", "--round-ms", "500"];
/** Behind nginx, an append without a producer can fail as a node closes its port. */
const NGINX_LOADS = ["officialProducer", "singleReads", "group", "jobs", "python"].flatMap((name) => ["--load", name]);

const LOST_DELIVERIES = "test/e2e/lost-deliveries/run.ts";
/** The freeze is shorter than `WAL_STALL_MS`. A longer one fails the writes in progress, so it would test the grace of a load instead. */
const LONG_FREEZE = ["--kills", "0", "--freeze-seconds", "7", "--lease-seconds", "5"];
const BAD_DAYS = "test/e2e/bad-days/run.ts";
const SHORT_BAD_DAYS = [KNOWN_DAYS.manyBacklogs, KNOWN_DAYS.largeJobs, KNOWN_DAYS.returningProducers];

function seedFlags(seeds: readonly number[]): string[] {
  return seeds.flatMap((seed) => ["--seed", String(seed)]);
}

/** Accidents, and the ways back from them. */
const ACCIDENT_FOLDERS = ["test/e2e/cluster/backup", "test/e2e/cluster/full-disk", "test/e2e/cluster/wal-meta"];
const SEPARATE_CLUSTER_FOLDERS = ["test/e2e/cluster/failover", "test/e2e/cluster/topics", ...ACCIDENT_FOLDERS];

/**
 * The second tier runs four of these at a time on two cores. The programs that inject faults are not `tuned`, nor are the protocol
 * suites, so that nodes are also tested with the runtime's own settings.
 */
const processes: Stage = [
  onChangeOf(PATHS.dashboard, tuned(program("dashboard in Chromium", "test/e2e/browser/run.ts", [], 75, 60))),
  onChangeOf(PATHS.python, tuned(program("the Python client on the newest Python", "test/e2e/python/run.ts", ["newest"], 600, 30))),
  secondTierTests("failovers of real processes", ["test/e2e/cluster/failover"], 25, 20),
  secondTierTests("other real processes", ["test/e2e/cluster", ...SEPARATE_CLUSTER_FOLDERS.map((folder) => `!${folder}`)], 100, 20),
  secondTierTests("slower tests of the client and the command line", ["test/client", "test/cli"], 2400, 15),
  secondTierTests(
    "slower tests of the docs and the rest",
    ["test", "!test/api", "!test/cli", "!test/client", "!test/e2e", "!test/engine", "!test/io", "!test/node", "!test/services"],
    500,
    15,
  ),
  secondTierTests("backups, full disks and Postgres accidents", ACCIDENT_FOLDERS, 30, 25),
  secondTierTests("slower tests of the node and its stores", ["test/node", "test/io"], 500, 40),
  secondTierTests("slower tests of the services and the engine", ["test/services", "test/engine"], 2500, 25),
  program("bad days with 256 MiB", BAD_DAYS, seedFlags(SHORT_BAD_DAYS), 3, 15),
  secondTierTests("slower tests of the protocols", ["test/api"], 300, 15),
  secondTierTests("compatibility with the releases", ["test/e2e/compatibility"], 900, 12),
  tuned(program("rules of workers in both languages", "test/e2e/worker-rules/run.ts", [], 480, 10)),
  program("rules of groups in both languages", "test/e2e/group-rules/run.ts", [], 75, 6),
  tuned(
    program(
      "generated handlers in Python",
      "test/e2e/handlers/run.ts",
      ["--runtime", "threads", "--runtime", "asyncio", "--seeds", "23"],
      46,
      10,
    ),
  ),
  onChangeOf(PATHS.durableStreams, secondTierTests("the official Durable Streams client", ["test/e2e/interop/clients"], 24, 10)),
  onChangeOf(PATHS.aiChat, secondTierTests("the AI chat example in Chromium", ["test/e2e/ai-chat"], 16, 10)),
  onChangeOf(PATHS.nestjs, secondTierTests("the NestJS example on Postgres, in Chromium", ["test/e2e/nestjs"], 10, 10)),
  onChangeOf(PATHS.aiSdk, secondTierTests("a chat with the newest AI SDK", ["test/e2e/ai-sdk"], 40, 10)),
  onChangeOf(PATHS.cloudflare, secondTierTests("client in Cloudflare Workers", ["test/e2e/workers"], 28, 6)),
  program("generated handlers under Node and Bun", "test/e2e/handlers/run.ts", ["--seeds", "92", "--batch", "46"], 184, 10),
  onChangeOf(PATHS.kafka, secondTierTests("Kafka clients and tools", ["test/e2e/kafka/clients"], 45, 8)),
  // Five clients, and the script and six seeds of the differential test.
  onChangeOf(PATHS.sqs, tuned(program("SQS clients and ElasticMQ", "test/e2e/sqs/run.ts", [], 13, 8))),
  onChangeOf(PATHS.emulators, tuned(program("the emulators of Google's and Azure's stores", "test/e2e/cloud-stores/run.ts", [], 130, 8))),
  onChangeOf(PATHS.openApi, tuned(program("schemathesis", "test/e2e/openapi/run.ts", [], 20, 6))),
  // One per fault, and one for the check after a kill.
  program("three store faults, 5 s each", "test/e2e/store-faults/run.ts", ["--seconds", "5", "--only", "refused,stall,cut"], 4, 8),
  onChangeOf(PATHS.proxies, secondTierTests("reverse proxies", ["test/e2e/proxies"], 13, 5)),
  // One each for the loads' progress, their calls, their records and the nodes' logs.
  program("chaos: a rolling restart behind HAProxy", BALANCED_CHAOS, ["--fault", "restart", "--seconds", "1"], 4, 8),
  program("chaos: every node is replaced, without a load balancer", UNBALANCED_CHAOS, SHORT_REPLACEMENT, 4, 8),
  program("a deploy on a platform with one port", "test/e2e/cluster/load-balancer/platform.ts", [], 4, 5),
  // One each for the faults, the time without an owner and the clients' history, and a final check per node.
  program("chaos: nodes are killed, 15 s", "test/e2e/cluster/chaos.ts", ["--mode", "kill", "--seconds", "15"], 6, 5),
  // One for the senders and workers, and two per queue.
  program("chaos: queues, one failover", "test/e2e/cluster/queues/chaos.ts", ["--seconds", "1"], 15, 5),
  // One each for the faults, the logs and the worker, and one per target.
  program("chaos: the outbox, one failover", "test/e2e/cluster/outbox/chaos.ts", ["--seconds", "1"], 7, 5),
  onChangeOf(PATHS.outboxDrivers, secondTierTests("the outbox guide in pg, Drizzle and psycopg", ["test/e2e/interop/outbox"], 7, 5)),
  secondTierTests("topics on real processes", ["test/e2e/cluster/topics"], 13, 5),
  onChangeOf(PATHS.files, secondTierTests("files in DuckDB and pyarrow", ["test/e2e/interop/files"], 26, 8)),
  onChangeOf(PATHS.tables, secondTierTests("tables in PyIceberg", ["test/e2e/interop/tables"], 60, 8)),
  // One per round, and one for the final check of the directory. Chaos and store faults kill nodes on Postgres and MinIO.
  program("3 kill rounds with the WAL in Postgres", "test/e2e/cluster/kill-rounds.ts", ["--rounds", "3", "--postgres-wal"], 4, 6),
  secondTierTests("power cuts on ext4 and XFS", ["test/e2e/systems/power-cut"], 6, 5),
  // One for each language with one queue and with many.
  program(
    "jobs with one attempt through 3 kills",
    LOST_DELIVERIES,
    ["--kills", "3", "--freeze-seconds", "1", "--lease-seconds", "600"],
    4,
    8,
  ),
  program("8 kill rounds", "test/e2e/cluster/kill-rounds.ts", ["--rounds", "8"], 9, 4),
  // Two cases do not apply on a node that does not own the stream.
  program("Pico protocol through a proxying node, secure", "test/e2e/pico/run.ts", ["--through", "proxy", "--secure"], 133, 5),
  tuned(program("client under Node", "test/client/run-node.ts", [], 81, 8)),
  onChangeOf(PATHS.clientInBrowser, tuned(program("client in Chromium", "test/client/run-browser.ts", [], 74, 12))),
  // One per seed, and one check of the list of differences.
  onChangeOf(
    PATHS.durableStreams,
    program("differences from the reference server, 50 seeds", "test/e2e/interop/differential/run.ts", ["--seeds", "50"], 51, 4),
  ),
  onChangeOf(PATHS.openApi, tuned(program("explorer in Chromium", "test/e2e/openapi/explorer.ts", [], 8, 8))),
  onChangeOf(PATHS.wheels, secondTierTests("the archive and the wheel", ["test/e2e/release"], 1, 6)),
  secondTierTests("the executable", ["test/e2e/binary"], 1, 6),
  secondTierTests("plans and checks of bad days", ["test/e2e/bad-days"], 10, 3),
];

/** These run in the background of `processes`, so each simulator step uses a single process. */
const computations: Stage = [
  onChangeOf(PATHS.npmPackages, secondTierTests("npm packages, examples and test runners", ["test/e2e/package"], 22, 30)),
  check("lint and format", ["node_modules/.bin/biome", "check", "--error-on-warnings", "."], 5),
  program("lint and types of the Python client", "test/e2e/python/lint.ts", [], 3, 5),
  onChangeOf(PATHS.workflows, check("GitHub workflows", ["scripts/check-workflows.sh"], 3)),
  tuned(check("type check", [process.execPath, "node_modules/typescript-native/bin/tsc", "-p", "."], 8)),
  onChangeOf(PATHS.site, tuned(check("documentation site", [process.execPath, "site/build.ts"], 10))),
  // One for each place with each ending, and one per seed.
  tuned(program("model of queues, 40 seeds", "test/services/queues/model/run.ts", ["--seeds", "40", "--half-table"], 400, 15)),
  // The features repeat every 21 seeds (`test/simulation/scenario/seed-options.ts`).
  program("simulation of clusters, 21 seeds", "test/simulation/run.ts", ["--cluster", "--seeds", "21", "--jobs", "1"], 21, 20),
  program("simulation, 21 seeds", "test/simulation/run.ts", ["--seeds", "21", "--jobs", "1"], 21, 15),
].map((step) => ({ ...step, isBackground: true }));

/** Runs alone, because the install that the page describes rebuilds the client in the clone's `dist`. */
const quickstart: Stage = [program("quickstart", "test/e2e/quickstart/run.ts", [], 1, 3)];

/** The second tier runs the newest version of each of these projects. A release runs the others with `--step="other versions"`. */
const otherVersions: Stage = [
  program("other versions: the Python client on the oldest Python", "test/e2e/python/run.ts", ["oldest"], 600, 30),
  program("other versions: client under the oldest Bun", "test/client/run-oldest-bun.ts", [], 200, 8),
  check(
    "other versions: a chat with older AI SDKs",
    ["env", "PICO_TEST_AI_VERSIONS=5.0.299,6.0.347", process.execPath, "test", "test/e2e/ai-sdk"],
    10,
  ),
];

export const stages: Readonly<Record<Tier, readonly Stage[]>> = {
  first: [quick],
  second: [[...processes, ...computations], quickstart],
  long: [
    [program("broken variants", "test/simulation/variants.ts", [], 40, 20)],
    [program("model of queues, 20,000 seeds", "test/services/queues/model/run.ts", ["--seeds", "20000", "--every-set-up"], 21_000, 120)],
    [program("generated handlers, 5,000 seeds", "test/e2e/handlers/run.ts", ["--seeds", "5000"], 10_000, 60)],
    [
      program(
        "generated handlers in Python, 2,500 seeds",
        "test/e2e/handlers/run.ts",
        ["--runtime", "threads", "--runtime", "asyncio", "--seeds", "2500", "--batch", "80"],
        5000,
        60,
      ),
    ],
    [program("simulation, 20,000 seeds", "test/simulation/run.ts", ["--seeds", "20000", "--from", "1000000"], 20_000, 360)],
    [
      program(
        "simulation of clusters, 50,000 seeds",
        "test/simulation/run.ts",
        ["--cluster", "--seeds", "50000", "--from", "1000000"],
        50_000,
        900,
      ),
    ],
    [program("simulation of erasures, 1,000 seeds", "test/simulation/run.ts", ["--erasures", "--seeds", "1000"], 1000, 60)],
    [
      program(
        "simulation of erasures in clusters, 1,000 seeds",
        "test/simulation/run.ts",
        ["--erasures", "--cluster", "--seeds", "1000"],
        1000,
        120,
      ),
    ],
    [program("simulation of erased jobs, 500 seeds", "test/simulation/run.ts", ["--job-erasures", "--seeds", "500"], 500, 60)],
    [
      program(
        "simulation of erased jobs in clusters, 300 seeds",
        "test/simulation/run.ts",
        ["--job-erasures", "--cluster", "--seeds", "300"],
        300,
        120,
      ),
    ],
    [program("simulation of conversations, 1,000 seeds", "test/simulation/run.ts", ["--conversations", "--seeds", "1000"], 1000, 60)],
    [
      program(
        "simulation of conversations in clusters, 1,000 seeds",
        "test/simulation/run.ts",
        ["--conversations", "--cluster", "--seeds", "1000"],
        1000,
        120,
      ),
    ],
    ["redirect", "proxy"].flatMap((routing) => [
      program(`Pico protocol, secure, routing by ${routing}`, "test/e2e/pico/run.ts", ["--through", routing, "--secure"], 133, 5),
      program(
        `Durable Streams conformance, secure, routing by ${routing}`,
        "test/e2e/conformance/run.ts",
        ["--through", routing, "--secure"],
        337,
        5,
      ),
    ]),
    Object.entries({ MinIO: "--minio", Postgres: "--postgres" }).flatMap(([backend, flag]) => [
      program(`Pico protocol on ${backend}`, "test/e2e/pico/run.ts", [flag], 135, 4),
      program(`Durable Streams conformance on ${backend}`, "test/e2e/conformance/run.ts", [flag], 337, 5),
    ]),
    // One per seed, and two checks of the list of differences.
    [program("differences from the reference server, 1,000 seeds", "test/e2e/interop/differential/run.ts", [], 1002, 8)],
    [
      check(
        "the variants that the second tier leaves out",
        ["env", "PICO_TEST_LONG=1", process.execPath, "test", "--timeout=180000", ...filesWithLongVariants()],
        120,
      ),
    ],
    [
      check(
        "the variants that the second tier leaves out, in Python",
        ["env", "PICO_TEST_LONG=1", process.execPath, "test/e2e/python/run.ts", "newest", "-m", "long"],
        15,
      ),
    ],
    otherVersions,
    // Two checks of each document, and its classes of scenarios.
    [program("generated Python clients", "test/e2e/openapi/generated-client/run.ts", [], 13, 6)],
    [longTierTests("each damage with each remedy", ["test/node/ops/restore"], 190, 20)],
    [longTierTests("backups from a directory to a cluster and back", ["test/e2e/cluster/backup"], 1, 15)],
    [longTierTests("outputs beside a node of the floor release", ["test/services/queues/results/storage"], 1, 10)],
    [longTierTests("the ids of jobs that 0.10.0 has stored", ["test/services/queues/jobs"], 1, 10)],
    [longTierTests("a disk that 0.4.0 filled", ["test/e2e/cluster/full-disk"], 2, 10)],
    [program("known bad days", BAD_DAYS, [...seedFlags(Object.values(KNOWN_DAYS)), "--memory", "256,512"], 28, 60)],
    [program("bad days, 40 minutes", BAD_DAYS, ["--minutes", "40", "--memory", "256,512"], 2, 60)],
    [program("300 kill rounds", "test/e2e/cluster/kill-rounds.ts", ["--rounds", "300"], 315, 60)],
    [program("300 kill rounds on MinIO", "test/e2e/cluster/kill-rounds.ts", ["--rounds", "300", "--minio"], 315, 60)],
    [program("100 kill rounds on Postgres", "test/e2e/cluster/kill-rounds.ts", ["--rounds", "100", "--postgres"], 105, 60)],
    [
      program(
        "100 kill rounds with the WAL in Postgres",
        "test/e2e/cluster/kill-rounds.ts",
        ["--rounds", "100", "--postgres-wal"],
        105,
        90,
      ),
    ],
    [program("10 GiB into pico append, over two kills", "test/e2e/cluster/append-pipe.ts", ["--gib", "10"], 6, 120)],
    [program("store faults, 60 s each", "test/e2e/store-faults/run.ts", ["--seconds", "60"], 8, 30)],
    // One per fault, and one each for the start, the stop, the check after a restart and the competing node.
    [program("failing drives of a MinIO", "test/e2e/store-faults/failing-drives.ts", [], 7, 5)],
    [program("store size, 2 GiB", "test/e2e/store-faults/store-size.ts", [], 3, 60)],
    [
      program(
        "chaos: nodes are killed, 10 minutes",
        "test/e2e/cluster/chaos.ts",
        ["--mode", "kill", "--seconds", "600", "--within", "10"],
        6,
        20,
      ),
    ],
    [
      program(
        "chaos: nodes are paused, 10 minutes",
        "test/e2e/cluster/chaos.ts",
        ["--mode", "pause", "--seconds", "600", "--within", "10"],
        6,
        20,
      ),
    ],
    [
      program(
        "chaos: the database restarts, 10 minutes",
        "test/e2e/cluster/chaos.ts",
        ["--mode", "database-restart", "--seconds", "600"],
        6,
        20,
      ),
    ],
    [
      program(
        "chaos: the database is rolled back, 10 minutes",
        "test/e2e/cluster/chaos.ts",
        ["--mode", "database-set-back", "--seconds", "600"],
        6,
        20,
      ),
    ],
    ...["kill", "pause", "database-restart"].map((mode) => [
      program(
        `chaos with the WAL in Postgres: ${mode}`,
        "test/e2e/cluster/chaos.ts",
        ["--mode", mode, "--wal", "meta", "--seconds", "300"],
        6,
        15,
      ),
    ]),
    ...CLOUDS.flatMap((cloud) =>
      ["kill", "pause"].map((mode) => [
        program(
          `chaos on ${emulatorName(cloud)}: ${mode}`,
          "test/e2e/cluster/chaos.ts",
          ["--mode", mode, "--emulator", cloud, "--seconds", "120"],
          6,
          10,
        ),
      ]),
    ),
    [program("full buckets and tables on the emulators", "test/e2e/cloud-stores/run.ts", ["--long"], 120, 15)],
    // One per fault, and a final check of the cluster with pgbouncer and of the one without.
    [program("faults that must cause no failover", "test/e2e/cluster/false-failovers/run.ts", [], 10, 10)],
    [program("chaos behind HAProxy, 10 minutes", BALANCED_CHAOS, ["--seconds", "600", "--within", "20"], 5, 25)],
    [
      program(
        "chaos behind HAProxy, with the WAL in the bucket",
        BALANCED_CHAOS,
        ["--seconds", "300", "--within", "20", "--bucket-wal"],
        5,
        15,
      ),
    ],
    [
      program(
        "rolling restarts behind nginx",
        BALANCED_CHAOS,
        ["--nginx", "--fault", "restart", "--seconds", "120", ...NGINX_LOADS],
        4,
        10,
      ),
    ],
    [program("an upgrade from the floor release behind HAProxy", "test/e2e/cluster/load-balancer/upgrade/run.ts", [], 9, 25)],
    [program("chaos: no load balancer, 5 minutes", UNBALANCED_CHAOS, ["--seconds", "300"], 4, 20)],
    [program("chaos: no load balancer, with TLS and tokens", UNBALANCED_CHAOS, ["--seconds", "300", "--secure"], 4, 20)],
    [program("chaos: topics, 10 minutes", "test/e2e/cluster/topics/chaos.ts", ["--seconds", "600"], 7, 25)],
    [program("chaos: groups, 10 minutes", "test/e2e/cluster/groups/chaos.ts", ["--seconds", "300"], 2, 25)],
    [program("jobs with one attempt through 20 kills and a freeze", LOST_DELIVERIES, ["--lease-seconds", "600"], 4, 15)],
    [program("jobs with one attempt through a freeze that outlasts their leases", LOST_DELIVERIES, LONG_FREEZE, 4, 10)],
    [program("a schedule through ten kills", "test/e2e/cluster/queues/schedule-kills.ts", [], 1, 10)],
    [program("chaos: queues, 5 minutes", "test/e2e/cluster/queues/chaos.ts", ["--seconds", "300"], 15, 15)],
    [program("chaos: 5,000 jobs in Python", "test/e2e/cluster/queues/python-chaos.ts", [], 6, 20)],
    [program("chaos: the outbox, 10 minutes", "test/e2e/cluster/outbox/chaos.ts", ["--seconds", "600"], 7, 25)],
    [program("chaos: erasures, 10 minutes", "test/e2e/cluster/erasure/chaos.ts", ["--seconds", "600"], 6, 30)],
    [program("chaos: Kafka's consumer protocol", "test/e2e/cluster/kafka/chaos.ts", ["--seconds", "300", "--consumer-protocol"], 8, 20)],
    [program("chaos: Kafka clients, 10 minutes", "test/e2e/cluster/kafka/chaos.ts", ["--seconds", "600"], 8, 25)],
    [program("loss of an owner of 20,000 streams", "test/e2e/cluster/owner-loss.ts", ["--streams", "20000"], 2, 15)],
    [program("the same with no other load", "test/e2e/cluster/owner-loss.ts", ["--alone"], 1, 15)],
    [program("loss of an owner with 150 MiB to upload", "test/e2e/cluster/owner-loss.ts", ["--mib", "150"], 2, 10)],
    [program("loss of an owner, with a slow database", "test/e2e/cluster/owner-loss.ts", ["--database-ms", "50"], 2, 20)],
    [program("loss of the bucket, by one node and by all", "test/e2e/cluster/store-loss.ts", [], 6, 6)],
    [program("the same with the WAL in Postgres", "test/e2e/cluster/store-loss.ts", ["--postgres-wal"], 6, 6)],
    [longTierTests("Kafka Streams, MirrorMaker, Connect, Debezium, LogCompactionTester and franz-go", ["test/e2e/kafka/programs"], 10, 60)],
    // Four per seed, two checks of the list of differences, and one of the versions.
    [program("differences from Kafka, 100 seeds", "test/e2e/kafka/differential/run.ts", [], 503, 20)],
    ...["copier", "confluent", "streams", "flink"].map((name) => [
      program(`exactly once through faults: ${name}`, "test/e2e/cluster/kafka/transactions/chaos.ts", ["--program", name], 3, 15),
    ]),
    [program("SQS with 200 seeds and failovers", "test/e2e/sqs/run.ts", ["--long"], 211, 15)],
    [longTierTests("the rows of the guide for BullMQ's users", ["test/docs/bullmq"], 43, 10)],
    [longTierTests("Wagtail through a deploy", ["test/e2e/python/wagtail"], 1, 20)],
    [longTierTests("the rows of the guide for Celery's users", ["test/docs/celery"], 32, 20)],
    [longTierTests("Python workers with Datadog's tracer and Sentry", ["test/e2e/python/monitoring"], 3, 15)],
    [longTierTests("our Kafka cases on a real broker", ["test/api/kafka"], 11, 10)],
    [
      check(
        "tables in PyIceberg, DuckDB, Spark and Java, also after chaos",
        ["env", "PICO_ALL_TABLE_READERS=1", "PICO_CHAOS_SECONDS=120", process.execPath, "test", "test/e2e/interop/tables"],
        30,
      ),
    ],
    [longTierTests("Confluent's serializers and Debezium, into tables", ["test/e2e/interop/schemas"], 2, 20)],
    [longTierTests("slow clients, zones and a flood of the WAL", ["test/e2e/long"], 5, 40)],
    // The limits allow for a first run, which installs the system.
    [longTierTests("systemd and the backup timer", ["test/e2e/systems/systemd"], 7, 20)],
    [longTierTests("Docker and both Compose files", ["test/e2e/systems/docker"], 4, 45)],
    [longTierTests("the Kubernetes manifests", ["test/e2e/systems/kubernetes"], 4, 15)],
    [longTierTests("SeaweedFS", ["test/e2e/systems/seaweedfs"], 3, 15)],
    [longTierTests("the oldest supported Postgres", ["test/e2e/systems/postgres"], 4, 20)],
  ],
};
