/**
 * Runs the client's cases under Node. They are bundled first because not every Node version runs TypeScript. The servers run on
 * the same Bun as this script.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";

process.exit(await main());

async function main(): Promise<number> {
  const directory = mkdtempSync(join(tmpdir(), "pico-client-node-"));
  try {
    const entry = join(import.meta.dir, "node-main.ts");
    const built = await Bun.build({ entrypoints: [entry], target: "node", outdir: directory, naming: "[name].mjs" });
    if (!built.success) throw new AggregateError(built.logs, "the suite could not be bundled");
    const child = Bun.spawn(["node", "--enable-source-maps", join(directory, "node-main.mjs")], {
      env: { ...process.env, CLIENT_SUITE_BUN: process.execPath, CLIENT_SUITE_ROOT: dirname(dirname(import.meta.dir)) },
      stdio: ["ignore", "inherit", "inherit"],
    });
    return await child.exited;
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
