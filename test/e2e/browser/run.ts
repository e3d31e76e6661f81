/**
 * Runs the browser tests offline, in a network namespace that has only loopback. If that is not possible (no root or no
 * `unshare`), they run without it; every page's requests are checked either way. If Chromium is missing, the tests are skipped
 * with a message. When `CI` is set, both are failures.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { readJunitCounts } from "../../../scripts/test-report.ts";
import { allowSkip } from "../../support/allow-skip.ts";
import { CHROMIUM_PATH, closeWithoutChromium } from "../../support/chromium.ts";
import { canIsolateNetwork, ISOLATE_NETWORK } from "../../support/network-namespace.ts";
import { closeSuite } from "../../support/test-report.ts";

const root = join(import.meta.dir, "../../..");

process.exit(await main());

async function main(): Promise<number> {
  if (!existsSync(CHROMIUM_PATH)) return closeWithoutChromium();
  const isIsolated = canIsolateNetwork();
  console.log(isIsolated ? "the network is cut off" : allowSkip("the network could not be cut off, which needs root and unshare"));
  const directory = mkdtempSync(join(tmpdir(), "pico-browser-"));
  const reportPath = join(directory, "report.xml");
  try {
    const command = [
      process.execPath,
      "test",
      "--timeout=300000",
      "--reporter=junit",
      `--reporter-outfile=${reportPath}`,
      "test/e2e/browser",
    ];
    const child = Bun.spawn([...(isIsolated ? ISOLATE_NETWORK : []), ...command, ...process.argv.slice(2)], {
      cwd: root,
      stdio: ["ignore", "inherit", "inherit"],
    });
    const exitCode = await child.exited;
    const counts = readJunitCounts(readFileSync(reportPath, "utf8"));
    if (counts === null) throw new Error("the tests wrote no report");
    const { passed, failed, skipped } = counts;
    return closeSuite(passed, exitCode !== 0 && failed === 0 ? 1 : failed, skipped);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
