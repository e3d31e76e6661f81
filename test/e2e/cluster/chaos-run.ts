/** What the chaos programs share: their flags, and three nodes on a real Postgres and MinIO. */
import { readFileSync } from "node:fs";
import { isMinioThere, type MinioServer, startMinio } from "../../../scripts/minio.ts";
import { isPostgresThere, type PostgresServer, startPostgres } from "../../../scripts/postgres.ts";
import { closeWithoutMinio } from "../../support/minio-suite.ts";
import { closeWithoutPostgres } from "../../support/postgres-suite.ts";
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
}

export interface ChaosRun {
  readonly cluster: PostgresCluster;
  readonly database: PostgresServer;
  readonly minio: MinioServer;
  readonly verdicts: SuiteVerdicts;
  readonly seconds: number;
  readonly seed: number;
}

/** Returns the exit code. */
export async function runChaos(
  { title, flags, flagsOf = () => [] }: ChaosOptions,
  run: (chaos: ChaosRun) => Promise<void>,
): Promise<number> {
  const [seconds, seed] = [Number(flags.seconds), Number(flags.seed)];
  if (!(seconds > 0) || !Number.isInteger(seed)) {
    console.error("--seconds must be greater than 0, and --seed must be an integer");
    return 2;
  }
  console.log(`${title} --seconds ${seconds} --seed ${seed}`);
  if (!isMinioThere()) return closeWithoutMinio();
  if (!isPostgresThere()) return closeWithoutPostgres();
  const verdicts = new SuiteVerdicts();
  await using servers = new AsyncDisposableStack();
  const minio = servers.adopt(await startMinio(), (server) => server.stop());
  // These tests do not simulate power loss.
  const database = servers.adopt(await startPostgres(null, ["fsync=off"]), (server) => server.stop());
  const { environment } = minio;
  const cluster = servers.use(
    await PostgresCluster.start({ metadata: database.url(), storage: minio.uri("/chaos"), environment, flagsOf }),
  );
  await run({ cluster, database, minio, verdicts, seconds, seed });
  if (verdicts.failed > 0) console.log(`logs of the nodes are kept in ${cluster.keepLogs()}`);
  return verdicts.close();
}

/** A lost node leaves the outcome of some appends unknown, and the nodes log those. */
export function unexpectedErrors(cluster: PostgresCluster): readonly string[] {
  const lines = cluster.nodes.flatMap(({ logPath }) => readFileSync(logPath, "utf8").split("\n"));
  return lines.filter((line) => line.includes('"level":"error"') && !/fenced|"code":"(unknown_outcome|durability)"/.test(line));
}
