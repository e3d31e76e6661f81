/**
 * Runs the Pico suite against a real server process, or against the external server at `PICO_URL` (with `PICO_DS_URL`, the
 * same node's Durable Streams listener). Give an external server's settings in `PICO_LONG_POLL_SEC`,
 * `PICO_SSE_SEC` and `PICO_REQUEST_BYTES`.
 *
 *   bun test/e2e/pico/run.ts [--minio | --postgres]
 *   bun test/e2e/pico/run.ts --through redirect|proxy     against a node that owns none of the streams
 *
 * `--minio` puts the server's storage and WAL in a MinIO bucket; `--postgres` puts its metadata and WAL in Postgres.
 * `--secure`, which combines with all of these, turns on TLS and auth.
 */

import { isMinioThere, startMinio } from "../../../scripts/minio.ts";
import { isPostgresThere, startPostgres } from "../../../scripts/postgres.ts";
import { closeWithoutMinio } from "../../support/minio-suite.ts";
import { closeWithoutPostgres } from "../../support/postgres-suite.ts";
import { securityToTest } from "../../support/security.ts";
import { routingToTest, startSplitCluster } from "../../support/split-cluster.ts";
import { closeSuite } from "../../support/test-report.ts";
import { appendCases } from "./cases/append-cases.ts";
import { commonCases } from "./cases/common-cases.ts";
import { createCases } from "./cases/create-cases.ts";
import { edgeCases } from "./cases/edge-cases.ts";
import { exampleCases } from "./cases/example-cases.ts";
import { liveCases } from "./cases/live-cases.ts";
import { producerCases } from "./cases/producer-cases.ts";
import { protocolsCases } from "./cases/protocols-cases.ts";
import { readCases } from "./cases/read-cases.ts";
import { streamCases } from "./cases/stream-cases.ts";
import { startServer } from "./server-process.ts";
import { runSuite, type SuiteResult, type Target } from "./suite.ts";

const CASES = [
  ...commonCases,
  ...edgeCases,
  ...createCases,
  ...appendCases,
  ...producerCases,
  ...readCases,
  ...liveCases,
  ...streamCases,
  ...protocolsCases,
  ...exampleCases,
];

/** Short waits and a small body limit, so that the cases reach them quickly. */
const LONG_POLL_SECONDS = 2;
const SSE_SECONDS = 3;
const REQUEST_BYTES = 1024 * 1024;
const PAGE_BYTES = 64 * 1024;

const FLAGS = [
  ...["--long-poll-timeout-sec", String(LONG_POLL_SECONDS)],
  ...["--sse-max-duration-sec", String(SSE_SECONDS)],
  ...["--max-request-size", String(REQUEST_BYTES)],
];

const security = securityToTest(process.argv);

process.exit(await main().finally(() => security?.[Symbol.dispose]()));

async function main(): Promise<number> {
  if (process.env.PICO_URL !== undefined) return close(await runSuite(externalTarget(process.env.PICO_URL), CASES));
  const routing = routingToTest(process.argv);
  if (routing !== null) return close(await runThrough(routing));
  if (process.argv.includes("--minio")) return runOnMinio();
  if (process.argv.includes("--postgres")) return runOnPostgres();
  return close(await runOwnServer([]));
}

async function runOnMinio(): Promise<number> {
  if (!isMinioThere()) return closeWithoutMinio();
  const minio = await startMinio();
  try {
    return close(await runOwnServer(["--storage", minio.uri()], minio.environment));
  } finally {
    await minio.stop();
  }
}

async function runOnPostgres(): Promise<number> {
  if (!isPostgresThere()) return closeWithoutPostgres();
  const database = await startPostgres();
  try {
    return close(await runOwnServer(["--meta-url", database.url(), "--wal", database.url()]));
  } finally {
    await database.stop();
  }
}

function close({ passed, failed, skipped }: SuiteResult): number {
  return closeSuite(passed, failed, skipped);
}

/** `storageFlags` say where the node keeps its state. */
async function runOwnServer(storageFlags: readonly string[], environment: Readonly<Record<string, string>> = {}): Promise<SuiteResult> {
  const server = await startServer([...FLAGS, ...storageFlags, ...(security?.flags ?? [])], environment);
  return withExitCode(await runSuite(ownTarget(server), CASES), await server.stop());
}

async function runThrough(routing: "redirect" | "proxy"): Promise<SuiteResult> {
  const cluster = await startSplitCluster(routing, FLAGS, {}, security);
  const result = await runSuite({ ...ownTarget(cluster), isNonOwner: true, isRedirecting: routing === "redirect" }, CASES);
  const strayCount = await cluster.strayCount();
  const ended = withExitCode(result, await cluster.stop());
  if (strayCount === 0) return ended;
  console.log(`failed: the node that should own no streams owns ${strayCount} streams`);
  return { ...ended, failed: ended.failed + 1 };
}

function ownTarget({ picoUrl, durableStreamsUrl }: { readonly picoUrl: string; readonly durableStreamsUrl: string }): Target {
  return {
    picoUrl,
    durableStreamsUrl,
    credentials: security,
    longPollSeconds: LONG_POLL_SECONDS,
    sseSeconds: SSE_SECONDS,
    requestBytesMax: REQUEST_BYTES,
    pageBytes: PAGE_BYTES,
  };
}

function withExitCode(result: SuiteResult, exitCode: number): SuiteResult {
  if (exitCode === 0) return result;
  console.log(`failed: the server's graceful stop ended with exit code ${exitCode}`);
  return { ...result, failed: result.failed + 1 };
}

function externalTarget(picoUrl: string): Target {
  return {
    picoUrl,
    durableStreamsUrl: process.env.PICO_DS_URL ?? null,
    longPollSeconds: Number(process.env.PICO_LONG_POLL_SEC ?? 25),
    sseSeconds: Number(process.env.PICO_SSE_SEC ?? 55),
    requestBytesMax: Number(process.env.PICO_REQUEST_BYTES ?? 32 * 1024 * 1024),
    pageBytes: PAGE_BYTES,
  };
}
