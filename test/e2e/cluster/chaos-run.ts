/** What the chaos programs share: their flags, and three nodes on a real Postgres, and on MinIO or the emulator of a cloud's store. */
import { readFileSync } from "node:fs";
import { type BucketServer, type Cloud, emulatorMissing, isEmulatorThere, startEmulator } from "../../../scripts/emulators.ts";
import { isMinioThere, startMinio } from "../../../scripts/minio.ts";
import { isPostgresThere, type PostgresServer, startPostgres } from "../../../scripts/postgres.ts";
import { closeWithoutMinio } from "../../support/minio-suite.ts";
import { closeWithout, closeWithoutPostgres } from "../../support/postgres-suite.ts";
import { SuiteVerdicts } from "../../support/test-report.ts";
import { PostgresCluster } from "./postgres-cluster.ts";

/** For `parseArgs`. */
export const CHAOS_FLAGS = {
  seconds: { type: "string", default: "30" },
  seed: { type: "string", default: String(Date.now() % 1_000_000) },
} as const;

export interface ChaosOptions {
  /** Printed with the flags that repeat the run. */
  readonly title: string;
  readonly flags: { readonly seconds: string; readonly seed: string };
  /** Returns additional flags for a node. */
  readonly flagsOf?: (nodeId: number) => readonly string[];
  /** Puts the bucket in this cloud's emulator instead of MinIO. */
  readonly emulator?: Cloud | undefined;
}

export interface ChaosRun {
  readonly cluster: PostgresCluster;
  readonly database: PostgresServer;
  readonly store: BucketServer;
  readonly verdicts: SuiteVerdicts;
  readonly seconds: number;
  readonly seed: number;
}

/** Returns the exit code. */
export async function runChaos(
  { title, flags, flagsOf = () => [], emulator }: ChaosOptions,
  run: (chaos: ChaosRun) => Promise<void>,
): Promise<number> {
  const [seconds, seed] = [Number(flags.seconds), Number(flags.seed)];
  if (!(seconds > 0) || !Number.isInteger(seed)) {
    console.error("--seconds must be greater than 0, and --seed must be an integer");
    return 2;
  }
  console.log(`${title} --seconds ${seconds} --seed ${seed}`);
  if (emulator === undefined && !isMinioThere()) return closeWithoutMinio();
  if (emulator !== undefined && !isEmulatorThere(emulator)) return closeWithout(emulatorMissing(emulator));
  if (!isPostgresThere()) return closeWithoutPostgres();
  const verdicts = new SuiteVerdicts();
  await using servers = new AsyncDisposableStack();
  const store = servers.adopt(await (emulator === undefined ? startMinio() : startEmulator(emulator)), (server) => server.stop());
  // These tests do not simulate power loss.
  const database = servers.adopt(await startPostgres(null, ["fsync=off"]), (server) => server.stop());
  const { environment } = store;
  const cluster = servers.use(
    await PostgresCluster.start({ metadata: database.url(), storage: store.uri("/chaos"), environment, flagsOf }),
  );
  await run({ cluster, database, store, verdicts, seconds, seed });
  if (verdicts.failed > 0) console.log(`logs of the nodes are kept in ${cluster.keepLogs()}`);
  return verdicts.close();
}

/** A lost node leaves the outcome of some appends unknown, and the nodes log those. */
export function unexpectedErrors(cluster: PostgresCluster): readonly string[] {
  const lines = cluster.nodes.flatMap(({ logPath }) => readFileSync(logPath, "utf8").split("\n"));
  return lines.filter((line) => line.includes('"level":"error"') && !/fenced|"code":"(unknown_outcome|durability)"/.test(line));
}

export function checkChoice<Choice extends string>(flag: string, given: string, choices: readonly Choice[]): Choice {
  const choice = choices.find((each) => each === given);
  if (choice === undefined) throw new Error(`${flag} is ${given}, but must be one of ${choices.join(", ")}`);
  return choice;
}
