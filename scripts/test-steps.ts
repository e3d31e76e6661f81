/**
 * Every test step, by tier. To add a suite, add a step here. The stages of a tier run one after another. The steps of a stage run
 * concurrently and are listed longest first, so that no long step is left running alone at the end.
 *
 * - `first` (`npm test`): at most 10 minutes.
 * - `second` (`.ci/run`, after the first): about 30 minutes more.
 * - `long` (`npm run test:long`): hours.
 */

interface StepBase {
  /** Shown next to the step's counts. */
  readonly name: string;
  /** The usual upper bound of its duration. A step that takes twice as long is taken to hang, and is stopped. */
  readonly minutesMax: number;
  /** True for a step that mostly computes. It uses the CPU time that the others leave while they wait. */
  readonly isBackground?: boolean;
}

/** Test files of `bun:test`. */
export interface BunTestStep extends StepBase {
  readonly kind: "bun-test";
  /** Directories or files under the project's root. */
  readonly paths: readonly string[];
  /** Directories or files to skip. */
  readonly ignore: readonly string[];
  /** The step fails if fewer tests pass, so that a suite cannot shrink unnoticed. At least 1. */
  readonly passedMin: number;
}

/**
 * A TypeScript program that counts its own tests: before it exits it writes
 * `{"passed": N, "failed": N, "skipped": N}` to the file that `PICO_TEST_REPORT` names, and it exits with
 * 0 only if none failed.
 */
export interface ProgramStep extends StepBase {
  readonly kind: "program";
  readonly file: string;
  readonly arguments: readonly string[];
  /** The step fails if fewer tests pass. */
  readonly passedMin: number;
}

/** A command that passes if it exits with 0. It adds nothing to the counts. */
export interface CheckStep extends StepBase {
  readonly kind: "check";
  readonly command: readonly string[];
}

export type Step = BunTestStep | ProgramStep | CheckStep;

export type Stage = readonly Step[];

export type Tier = "first" | "second" | "long";

/** Suites that have their own steps, and are therefore left out of the unit tests. */
const SEPARATE_DIRECTORIES = [
  "test/e2e/binary",
  "test/e2e/browser",
  "test/client",
  "test/e2e/cluster",
  "test/e2e/compatibility",
  "test/e2e/conformance",
  "test/e2e/interop",
  "test/e2e/kafka",
  "test/e2e/workers",
  "test/e2e/long",
  "test/e2e/openapi",
  "test/e2e/package",
  "test/e2e/pico",
  "test/e2e/proxies",
  "test/e2e/quickstart",
  "test/e2e/release",
  "test/e2e/sqs",
  "test/e2e/store-faults",
];

const typeCheck: Step = { kind: "check", name: "type check", command: ["node_modules/.bin/tsc", "-p", "."], minutesMax: 6 };
const lint: Step = {
  kind: "check",
  name: "lint and format",
  command: ["node_modules/.bin/biome", "check", "--error-on-warnings", "."],
  minutesMax: 3,
};
const workflows: Step = { kind: "check", name: "GitHub workflows", command: ["scripts/check-workflows.sh"], minutesMax: 3 };
const build: Step = { kind: "check", name: "build", command: ["./compile.sh"], minutesMax: 3 };

/** Tests of whole nodes and real databases. They mostly wait, so they run concurrently with the unit tests. */
const NODE_DIRECTORIES = ["test/node", "test/io/sql", "test/metadata/mirror"];

/** The unit tests run as several steps, because one process uses only one core. */
const ENGINE_DIRECTORIES = ["test/engine", "test/services/streams", "test/simulation"];
const PROTOCOL_DIRECTORIES = ["test/api/http", "test/wire"];
const SERVICES_DIRECTORY = "test/services";
const COMMAND_DIRECTORY = "test/cli";
const DOCS_DIRECTORY = "test/docs";
const LISTENER_DIRECTORIES = ["test/api/kafka", "test/api/sqs"];

const units: Step = {
  kind: "bun-test",
  name: "other unit and contract tests",
  paths: ["test"],
  ignore: [
    ...SEPARATE_DIRECTORIES,
    ...NODE_DIRECTORIES,
    ...ENGINE_DIRECTORIES,
    ...PROTOCOL_DIRECTORIES,
    ...LISTENER_DIRECTORIES,
    SERVICES_DIRECTORY,
    COMMAND_DIRECTORY,
    DOCS_DIRECTORY,
  ],
  passedMin: 1000,
  minutesMax: 8,
};

/** It waits for the timeouts of that release. The simulator covers the same recovery in the second tier. */
const RELEASED_FULL_DISK = "test/e2e/cluster/full-disk/released.test.ts";
const PACKED_APPLICATIONS = "test/e2e/package/applications.test.ts";
const TOPIC_PROCESSES = "test/e2e/cluster/topics";
/** Accidents, and the ways back from them. */
const ACCIDENT_PROCESSES = ["backup", "full-disk", "wal-meta"].map((name) => `test/e2e/cluster/${name}`);
/** These wait for failovers and other timeouts. In one step with the other real processes, they would outlast the rest of the stage. */
const FAILOVER_PROCESSES = ["automatic-id", "failover", "postgres", "removal", "restore", "transfers", "twin", "upgrade"].map(
  (name) => `test/e2e/cluster/${name}.test.ts`,
);

/** The second tier runs three of these at a time on two cores. */
const processes: Stage = [
  bunTests("failovers of real processes", FAILOVER_PROCESSES, 28, 20),
  {
    ...bunTests("other real processes", ["test/e2e/cluster"], 110, 20),
    ignore: [TOPIC_PROCESSES, ...FAILOVER_PROCESSES, ...ACCIDENT_PROCESSES],
  },
  { ...bunTests("backups, full disks and Postgres accidents", ACCIDENT_PROCESSES, 30, 20), ignore: [RELEASED_FULL_DISK] },
  bunTests("compatibility with the releases", ["test/e2e/compatibility"], 900, 12),
  program("dashboard in Chromium", "test/e2e/browser/run.ts", [], 72, 20),
  bunTests("official Durable Streams clients", ["test/e2e/interop/clients"], 69, 10),
  bunTests("client in Cloudflare Workers", ["test/e2e/workers"], 28, 6),
  bunTests("Kafka clients and tools", ["test/e2e/kafka/clients"], 45, 8),
  bunTests("LogCompactionTester and Debezium", kafkaPrograms("compaction-tester", "debezium"), 2, 8),
  // Five clients, moto, and the script and six seeds of the differential test.
  program("SQS clients, moto and ElasticMQ", "test/e2e/sqs/run.ts", [], 14, 8),
  program("schemathesis", "test/e2e/openapi/run.ts", [], 20, 6),
  // One per fault, and one for the check after a kill.
  program("store faults, 10 s each", "test/e2e/store-faults/run.ts", ["--seconds", "10"], 8, 8),
  bunTests("reverse proxies", ["test/e2e/proxies"], 13, 5),
  // One each for the faults, the time without an owner and the clients' history, and a final check per node.
  program("chaos: nodes are killed, 30 s", "test/e2e/cluster/chaos.ts", ["--mode", "kill", "--seconds", "30"], 6, 5),
  // One each for the faults, the operator's requests and the logs, and two per topic.
  program("chaos: topics, each fault once", "test/e2e/cluster/topics/chaos.ts", ["--seconds", "1"], 7, 5),
  // One for the senders and workers, and two per queue.
  program("chaos: queues, one failover", "test/e2e/cluster/queues/chaos.ts", ["--seconds", "1"], 5, 5),
  // One each for the faults, the logs and the worker, and one per target.
  program("chaos: the outbox, one failover", "test/e2e/cluster/outbox/chaos.ts", ["--seconds", "1"], 7, 5),
  bunTests("the outbox guide in pg, Drizzle and psycopg", ["test/e2e/interop/outbox"], 7, 5),
  bunTests("topics on real processes", [TOPIC_PROCESSES], 13, 5),
  bunTests("files in DuckDB and pyarrow", ["test/e2e/interop/files"], 26, 8),
  { ...bunTests("tables in PyIceberg", ["test/e2e/interop/tables"], 5, 8), ignore: ["test/e2e/interop/tables/chaos.test.ts"] },
  // One per round, and one for the final check of the directory. Chaos and store faults kill nodes on Postgres and MinIO.
  program("5 kill rounds with the WAL in Postgres", "test/e2e/cluster/kill-rounds.ts", ["--rounds", "5", "--postgres-wal"], 6, 6),
  program("20 kill rounds", "test/e2e/cluster/kill-rounds.ts", ["--rounds", "20"], 21, 4),
  // Two cases do not apply on a node that does not own the stream.
  program("Pico protocol through a proxying node, secure", "test/e2e/pico/run.ts", ["--through", "proxy", "--secure"], 133, 5),
  program(
    "Durable Streams conformance through redirects, secure",
    "test/e2e/conformance/run.ts",
    ["--through", "redirect", "--secure"],
    337,
    5,
  ),
  program("client under Node", "test/client/run-node.ts", [], 81, 4),
  program("client in Chromium", "test/client/run-browser.ts", [], 74, 5),
  // One per seed, and one check of the list of differences.
  program("differences from the reference server, 200 seeds", "test/e2e/interop/differential/run.ts", ["--seeds", "200"], 201, 4),
  program("128 MiB into pico append, over two kills", "test/e2e/cluster/append-pipe.ts", ["--gib", "0.125"], 6, 4),
  // Two checks of each document, and its classes of scenarios.
  program("generated Python clients", "test/e2e/openapi/generated-client/run.ts", [], 13, 4),
  program("explorer in Chromium", "test/e2e/openapi/explorer.ts", [], 7, 3),
  bunTests("executable and its archive", ["test/e2e/binary", "test/e2e/release"], 1, 3),
  program("smoke test", "test/e2e/smoke/run.ts", ["dist/pico"], 14, 3),
];

/** These run in the background of `processes`, so each simulator step uses a single process. */
const computations: Stage = [
  lint,
  workflows,
  typeCheck,
  // The features repeat every 20 seeds (`test/simulation/scenario/seed-options.ts`).
  program("simulation of clusters, 120 seeds", "test/simulation/run.ts", ["--cluster", "--seeds", "120", "--jobs", "1"], 120, 20),
  program("simulation, 140 seeds", "test/simulation/run.ts", ["--seeds", "140", "--jobs", "1"], 140, 15),
  { ...bunTests("npm package", ["test/e2e/package"], 22, 12), ignore: [PACKED_APPLICATIONS] },
  bunTests("examples, test runners and package linters", [PACKED_APPLICATIONS], 17, 12),
].map((step) => ({ ...step, isBackground: true }));

/** Runs alone: it rebuilds `dist/pico`, as the page says, and other steps could not start that file meanwhile. */
const quickstart: Stage = [program("quickstart", "test/e2e/quickstart/run.ts", [], 1, 3)];

export const stages: Readonly<Record<Tier, readonly Stage[]>> = {
  first: [
    [build],
    [
      bunTests("nodes and databases", NODE_DIRECTORIES, 300, 8),
      units,
      { ...bunTests("services", [SERVICES_DIRECTORY], 1400, 8), ignore: ENGINE_DIRECTORIES },
      bunTests("HTTP protocols", PROTOCOL_DIRECTORIES, 300, 8),
      // Bun takes a path as a prefix, so without the slash it would run `test/client` too.
      bunTests("command line", [`${COMMAND_DIRECTORY}/`], 300, 8),
      bunTests("engine, streams and simulator", ENGINE_DIRECTORIES, 900, 8),
      bunTests("client under Bun", ["test/client"], 89, 4),
      bunTests("Kafka and SQS", LISTENER_DIRECTORIES, 300, 8),
      bunTests("documentation", [DOCS_DIRECTORY], 10, 8),
      program("Durable Streams conformance", "test/e2e/conformance/run.ts", [], 337, 4),
      program("Pico protocol", "test/e2e/pico/run.ts", [], 135, 4),
    ],
  ],
  second: [[build], [...processes, ...computations], quickstart],
  long: [
    [build],
    [program("broken variants", "test/simulation/variants.ts", [], 40, 20)],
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
    [bunTests("a disk that 0.4.0 filled", [RELEASED_FULL_DISK], 2, 10)],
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
    // One per fault, and a final check of the cluster with pgbouncer and of the one without.
    [program("faults that must cause no failover", "test/e2e/cluster/false-failovers/run.ts", [], 10, 10)],
    [program("chaos: topics, 10 minutes", "test/e2e/cluster/topics/chaos.ts", ["--seconds", "600"], 7, 25)],
    [program("chaos: groups, 10 minutes", "test/e2e/cluster/groups/chaos.ts", ["--seconds", "300"], 2, 25)],
    [program("a schedule through ten kills", "test/e2e/cluster/queues/schedule-kills.ts", [], 1, 10)],
    [program("chaos: queues, 5 minutes", "test/e2e/cluster/queues/chaos.ts", ["--seconds", "300"], 5, 15)],
    [program("chaos: the outbox, 10 minutes", "test/e2e/cluster/outbox/chaos.ts", ["--seconds", "600"], 7, 25)],
    [program("chaos: Kafka's consumer protocol", "test/e2e/cluster/kafka/chaos.ts", ["--seconds", "300", "--consumer-protocol"], 8, 20)],
    [program("chaos: Kafka clients, 10 minutes", "test/e2e/cluster/kafka/chaos.ts", ["--seconds", "600"], 8, 25)],
    [program("loss of an owner of 20,000 streams", "test/e2e/cluster/owner-loss.ts", ["--streams", "20000"], 2, 15)],
    [program("the same with no other load", "test/e2e/cluster/owner-loss.ts", ["--alone"], 1, 15)],
    [program("loss of an owner with 150 MiB to upload", "test/e2e/cluster/owner-loss.ts", ["--mib", "150"], 2, 10)],
    [program("loss of an owner, with a slow database", "test/e2e/cluster/owner-loss.ts", ["--database-ms", "50"], 2, 20)],
    [program("loss of the bucket, by one node and by all", "test/e2e/cluster/store-loss.ts", [], 6, 6)],
    [program("the same with the WAL in Postgres", "test/e2e/cluster/store-loss.ts", ["--postgres-wal"], 6, 6)],
    [bunTests("Kafka Streams and MirrorMaker", kafkaPrograms("streams", "mirror-maker"), 2, 15)],
    [bunTests("transactions of Connect and franz-go", kafkaPrograms("connect-exactly-once", "franz-go"), 4, 30)],
    [bunTests("a rolling change of Kafka's group protocol", kafkaPrograms("consumer-protocol"), 2, 15)],
    // Four per seed, two checks of the list of differences, and one of the versions.
    [program("differences from Kafka, 100 seeds", "test/e2e/kafka/differential/run.ts", [], 503, 20)],
    ...["copier", "confluent", "streams", "flink"].map((name) => [
      program(`exactly once through faults: ${name}`, "test/e2e/cluster/kafka/transactions/chaos.ts", ["--program", name], 3, 15),
    ]),
    [program("SQS with 200 seeds and failovers", "test/e2e/sqs/run.ts", ["--long"], 211, 15)],
    // Without "./", Bun would not run a file whose name lacks ".test".
    [
      bunTests(
        "our Kafka cases on a real broker",
        ["./test/api/kafka/real-broker.check.ts", "./test/api/kafka/groups/real-broker.check.ts"],
        11,
        10,
      ),
    ],
    [
      {
        kind: "check",
        name: "tables in PyIceberg, DuckDB, Spark and Java, also after chaos",
        command: ["env", "PICO_ALL_TABLE_READERS=1", "PICO_CHAOS_SECONDS=120", process.execPath, "test", "test/e2e/interop/tables"],
        minutesMax: 30,
      },
    ],
    [bunTests("Confluent's serializers and Debezium, into tables", ["test/e2e/interop/schemas"], 2, 20)],
    [bunTests("slow clients, zones and a flood of the WAL", ["test/e2e/long"], 5, 40)],
  ],
};

function program(name: string, file: string, args: readonly string[], passedMin: number, minutesMax: number): ProgramStep {
  return { kind: "program", name, file, arguments: args, passedMin, minutesMax };
}

function kafkaPrograms(...names: string[]): string[] {
  return names.map((name) => `test/e2e/kafka/programs/${name}.test.ts`);
}

function bunTests(name: string, paths: readonly string[], passedMin: number, minutesMax: number): BunTestStep {
  return { kind: "bun-test", name, paths, ignore: [], passedMin, minutesMax };
}
