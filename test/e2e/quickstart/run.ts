/**
 * Runs the quickstart in its own namespaces, so that its ports are free and it can kill only its own servers.
 * If namespaces are unavailable, it is skipped with a printed reason, or fails if `CI` is set.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { closeSuite } from "../../support/test-report.ts";

/** Network, process and mount namespaces. Users other than root also need a user namespace. */
const NAMESPACES = process.getuid?.() === 0 ? ["-n", "-p", "-m"] : ["-U", "-r", "-n", "-p", "-m"];

process.exit(await main());

async function main(): Promise<number> {
  const isPossible = Bun.spawnSync(["unshare", ...NAMESPACES, "-f", "--mount-proc", "true"], { stderr: "ignore" }).success;
  if (!isPossible) {
    const isRequired = process.env.CI !== undefined;
    console.log(`unshare cannot create namespaces: ${isRequired ? "required here" : "skipped"}`);
    return closeSuite(0, isRequired ? 1 : 0, isRequired ? 0 : 1);
  }
  const home = mkdtempSync(join(tmpdir(), "pico-quickstart-"));
  try {
    const script = 'ip link set lo up && exec "$@"';
    const program = [process.execPath, join(import.meta.dir, "quickstart.ts"), home];
    const command = ["unshare", ...NAMESPACES, "-f", "--kill-child", "--mount-proc", "bash", "-c", script, "bash", ...program];
    const child = Bun.spawn(command, { stdio: ["ignore", "inherit", "inherit"] });
    const isPassed = (await child.exited) === 0;
    return closeSuite(isPassed ? 1 : 0, isPassed ? 0 : 1);
  } finally {
    rmSync(home, { recursive: true, force: true });
  }
}
