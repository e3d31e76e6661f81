/**
 * Runs the public Durable Streams conformance suite against a real server process, or against `CONFORMANCE_URL`.
 * The suite needs vitest on Node, so it runs as a child process and its JSON report is counted here. Every test must
 * run and pass.
 *
 * One test gives a webhook a private address, which a faulty server might call. So everything runs in a network namespace that has
 * only loopback. Where there can be none, that test is skipped.
 *
 *   bun test/e2e/conformance/run.ts [--minio | --postgres]
 *   bun test/e2e/conformance/run.ts --through redirect|proxy     against a node that owns none of the streams
 *
 * `--minio` puts the server's storage and WAL in a MinIO bucket; `--postgres` puts its metadata and WAL in Postgres.
 * `--secure`, which combines with all of these, turns on TLS and auth.
 */

import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { isMinioThere, type MinioServer, startMinio } from "../../../scripts/minio.ts";
import { isPostgresThere, type PostgresServer, startPostgres } from "../../../scripts/postgres.ts";
import { closeWithoutMinio } from "../../support/minio-suite.ts";
import { canIsolateNetwork, ISOLATE_NETWORK, isNetworkIsolated } from "../../support/network-namespace.ts";
import { closeWithoutPostgres } from "../../support/postgres-suite.ts";
import { securityToTest } from "../../support/security.ts";
import { routingToTest, startSplitCluster } from "../../support/split-cluster.ts";
import { closeSuite } from "../../support/test-report.ts";
import { type ServerProcess, startServer } from "../pico/server-process.ts";

const PRIVATE_ADDRESS_TEST = "rejects unsafe webhook URLs";
const isIsolated = isNetworkIsolated();
const TESTS_EXPECTED = isIsolated ? 338 : 337;
const root = join(import.meta.dir, "../../..");

interface VitestReport {
  readonly numPassedTests: number;
  readonly numFailedTests: number;
  readonly numPendingTests: number;
  readonly testResults: readonly {
    readonly assertionResults: readonly {
      readonly status: string;
      readonly fullName: string;
      readonly failureMessages: readonly string[];
    }[];
  }[];
}

/** The suite often waits for a long poll to time out, so a short timeout speeds it up. */
const FLAGS = ["--long-poll-timeout-sec", "2"];

const security = securityToTest(process.argv);

process.exit(await main().finally(() => security?.[Symbol.dispose]()));

async function main(): Promise<number> {
  if (!isIsolated && process.env.CONFORMANCE_URL === undefined && canIsolateNetwork()) {
    return Bun.spawn([...ISOLATE_NETWORK, ...process.argv], { stdio: ["ignore", "inherit", "inherit"] }).exited;
  }
  const routing = routingToTest(process.argv);
  if (routing !== null) return runThrough(routing);
  const directory = mkdtempSync(join(tmpdir(), "pico-conformance-"));
  const givenUrl = process.env.CONFORMANCE_URL;
  let server: ServerProcess | null = null;
  let minio: MinioServer | null = null;
  let database: PostgresServer | null = null;
  try {
    if (process.argv.includes("--minio")) {
      if (!isMinioThere()) return closeWithoutMinio();
      minio = await startMinio();
    }
    if (process.argv.includes("--postgres")) {
      if (!isPostgresThere()) return closeWithoutPostgres();
      database = await startPostgres();
    }
    const storage = minio === null ? [] : ["--storage", minio.uri()];
    const tables = database === null ? [] : ["--meta-url", database.url(), "--wal", database.url()];
    server =
      givenUrl === undefined ? await startServer([...FLAGS, ...storage, ...tables, ...(security?.flags ?? [])], minio?.environment) : null;
    const url = givenUrl ?? server?.durableStreamsUrl;
    if (url === undefined) throw new Error("there is no Durable Streams listener to test");
    const report = await runSuite(url, join(directory, "report.json"));
    return close(report);
  } finally {
    await server?.stop();
    await minio?.stop();
    await database?.stop();
    rmSync(directory, { recursive: true, force: true });
  }
}

async function runThrough(routing: "redirect" | "proxy"): Promise<number> {
  const directory = mkdtempSync(join(tmpdir(), "pico-conformance-"));
  const cluster = await startSplitCluster(routing, FLAGS, {}, security);
  try {
    const report = await runSuite(cluster.durableStreamsUrl, join(directory, "report.json"), routing === "redirect");
    const strayCount = await cluster.strayCount();
    if (strayCount > 0) console.log(`failed: the node that should own no streams owns ${strayCount} streams`);
    return close(report, strayCount === 0 ? 0 : 1);
  } finally {
    await cluster.stop();
    rmSync(directory, { recursive: true, force: true });
  }
}

/** Uses a separate configuration, so that vitest does not pick up this project's test files. */
async function runSuite(url: string, reportPath: string, isRedirecting = false): Promise<VitestReport> {
  const suite = import.meta.dir;
  const configPath = `${reportPath}.vitest.mjs`;
  // Each file wraps `fetch`. In this order, the token is sent on every hop.
  const setupFiles = [...(security === null ? [] : ["send-token.ts"]), ...(isRedirecting ? ["follow-redirects.ts"] : [])];
  const credentials = security === null ? {} : { NODE_EXTRA_CA_CERTS: security.caPath, CONFORMANCE_AUTHORIZATION: security.authorization };
  writeFileSync(
    configPath,
    `export default ${JSON.stringify({
      root: suite,
      cacheDir: `${reportPath}.cache`,
      test: {
        include: ["suite.ts"],
        ...(isIsolated ? {} : { testNamePattern: `^(?!.*${PRIVATE_ADDRESS_TEST})` }),
        exclude: [],
        testTimeout: 30_000,
        coverage: { enabled: false },
        setupFiles: setupFiles.map((file) => join(suite, file)),
        sequence: { setupFiles: "list" },
      },
    })};\n`,
  );
  const child = Bun.spawn(
    [
      "node",
      join(root, "node_modules/vitest/vitest.mjs"),
      "run",
      "--config",
      configPath,
      "--root",
      suite,
      // The tests of sliding TTLs leave half a second for a request. On a slow machine, the stream rightly expires first.
      "--retry.count=3",
      "--retry.condition=expected 404 to be 20",
      "--reporter=default",
      "--reporter=json",
      `--outputFile.json=${reportPath}`,
    ],
    { cwd: suite, env: { ...process.env, ...credentials, CONFORMANCE_TEST_URL: url, CI: "1" }, stdio: ["ignore", "inherit", "inherit"] },
  );
  await child.exited;
  if (!existsSync(reportPath)) throw new Error("the suite wrote no report");
  return JSON.parse(readFileSync(reportPath, "utf8")) as VitestReport;
}

function close(report: VitestReport, otherFailures = 0): number {
  const cases = report.testResults.flatMap((file) => file.assertionResults);
  for (const failed of cases.filter(({ status }) => status === "failed")) {
    console.log(`failed: ${failed.fullName}\n  ${failed.failureMessages.join("\n").split("\n").slice(0, 4).join("\n  ")}`);
  }
  const { numPassedTests: passed } = report;
  // A different number of tests means that this is not the suite that the docs say we pass.
  const failed = otherFailures + report.numFailedTests + (passed + report.numFailedTests === TESTS_EXPECTED ? 0 : 1);
  if (passed !== TESTS_EXPECTED) console.log(`${passed} of ${TESTS_EXPECTED} tests passed, ${report.numPendingTests} skipped`);
  return closeSuite(passed, failed);
}
