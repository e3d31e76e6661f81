/**
 * Runs the client's cases under the oldest Bun that it supports. The nodes run on the project's Bun.
 *
 *   bun test/client/run-oldest-bun.ts
 */
import { join } from "node:path";
import { installBun, OLDEST_BUN_VERSION } from "../support/other-bun.ts";
import { CURRENT_PROGRAM } from "../support/pico-program.ts";

const child = Bun.spawn([await installBun(OLDEST_BUN_VERSION), join(import.meta.dir, "node-main.ts")], {
  env: { ...process.env, CLIENT_SUITE_PROGRAM: JSON.stringify(CURRENT_PROGRAM) },
  stdio: ["ignore", "inherit", "inherit"],
});
process.exit(await child.exited);
