/**
 * Installs the third-party programs, and then runs the SQS tests in a network namespace that has only loopback. If that is not possible
 * (no root or no `unshare`), they are skipped, or fail when `CI` is set. Needs Node, Python 3, Java, Maven, and PHP with Symfony's transport.
 *
 *   bun test/e2e/sqs/run.ts [--long] [FILE...] [-t NAME]
 *
 * `--long` adds moto's tests, more seeds of the differential test, and the failovers.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { readJunitCounts } from "../../../scripts/test-report.ts";
import { canIsolateNetwork, ISOLATE_NETWORK } from "../../support/network-namespace.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { closeSuite } from "../../support/test-report.ts";
import { installElasticMq, installJavaScript, installMotoTests, installPython } from "./install.ts";

process.exit(await main(process.argv.slice(2)));

async function main(args: readonly string[]): Promise<number> {
  if (!canIsolateNetwork()) {
    console.log("the network cannot be cut off, so the programs that default to AWS are not run");
    return process.env.CI === undefined ? closeSuite(0, 0, 1) : closeSuite(0, 1);
  }
  const isLong = args.includes("--long");
  const given = args.filter((arg) => arg !== "--long");
  const needsMoto = isLong || given.some((arg) => arg.includes("moto"));
  await Promise.all([needsMoto ? installMotoTests() : installPython(), installJavaScript(), installElasticMq()]);
  const suites = ["clients", "limits", "differential", ...(isLong ? ["moto", "failover"] : [])].map(
    (name) => `test/e2e/sqs/${name}.test.ts`,
  );
  const files = given.some((arg) => arg.endsWith(".ts")) ? [] : suites;
  await using folder = await makeTemporaryFolder();
  const reportPath = join(folder.path, "report.xml");
  const command = [process.execPath, "test", "--timeout=500000", "--reporter=junit", `--reporter-outfile=${reportPath}`];
  const exitCode = await Bun.spawn([...ISOLATE_NETWORK, ...command, ...files, ...given], {
    cwd: join(import.meta.dir, "../../.."),
    env: { ...process.env, PICO_TEST_SQS_LONG: String(isLong) },
    stdio: ["ignore", "inherit", "inherit"],
  }).exited;
  const counts = readJunitCounts(readFileSync(reportPath, "utf8"));
  if (counts === null) throw new Error("the tests wrote no report");
  return closeSuite(counts.passed, exitCode !== 0 && counts.failed === 0 ? 1 : counts.failed, counts.skipped);
}
