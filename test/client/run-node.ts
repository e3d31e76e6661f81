/** Runs the client's cases under Node. They are bundled first because not every Node version runs TypeScript. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CURRENT_PROGRAM } from "../support/pico-program.ts";

process.exit(await main());

async function main(): Promise<number> {
  const directory = mkdtempSync(join(tmpdir(), "pico-client-node-"));
  try {
    const entry = join(import.meta.dir, "node-main.ts");
    const built = await Bun.build({ entrypoints: [entry], target: "node", outdir: directory, naming: "[name].mjs" });
    if (!built.success) throw new AggregateError(built.logs, "the suite could not be bundled");
    const child = Bun.spawn(["node", "--enable-source-maps", join(directory, "node-main.mjs")], {
      env: { ...process.env, CLIENT_SUITE_PROGRAM: JSON.stringify(CURRENT_PROGRAM) },
      stdio: ["ignore", "inherit", "inherit"],
    });
    return await child.exited;
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
