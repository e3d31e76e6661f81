/**
 * Starts an executable as a node, lets it idle for a moment and stops it. Bun writes the functions that ran to a file, by which
 * `compile.sh` orders the bytecode.
 *
 *   bun scripts/record-startup.ts EXECUTABLE ORDER_FILE
 */
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

const RUN_MS_MAX = 30_000;
/** Long enough for the second round of most background loops. */
const IDLE_MS = 1100;
const LISTENERS = ["--listen", "--ds-listen", "--admin-listen", "--kafka-listen"].flatMap((flag) => [flag, "127.0.0.1:0"]);

async function readAdminUrl(output: ReadableStream<Uint8Array>): Promise<string | null> {
  let text = "";
  for await (const chunk of output.values({ preventCancel: true })) {
    text += Buffer.from(chunk).toString();
    const url = /^admin on (\S+)\n/m.exec(text)?.[1];
    if (url !== undefined) return url;
  }
  return null;
}

const [executable = "", orderFile = ""] = process.argv.slice(2);
const directory = mkdtempSync(join(tmpdir(), "pico-startup-"));
try {
  const node = Bun.spawn([resolve(executable), "serve", "--data-dir", directory, ...LISTENERS], {
    // No other variables, because settings in the environment could name a real database or bucket.
    env: { BUN_BYTECODE_ORDER_OUT: resolve(orderFile) },
    stderr: "ignore",
    timeout: RUN_MS_MAX,
    killSignal: "SIGKILL",
  });
  const adminUrl = await readAdminUrl(node.stdout);
  // A failed probe only leaves its code unordered.
  if (adminUrl !== null)
    await fetch(`${adminUrl}/ready`).then(
      () => Bun.sleep(IDLE_MS),
      () => {},
    );
  node.kill();
  process.exitCode = (await node.exited) === 0 && existsSync(orderFile) ? 0 : 1;
} finally {
  rmSync(directory, { recursive: true, force: true });
}
