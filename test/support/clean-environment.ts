import { tmpdir } from "node:os";
import { join } from "node:path";

/** A config file that does not exist. */
export const NO_CONFIG = { PICO_CONFIG: join(tmpdir(), `pico-test-config-${process.pid}`, "config.toml") };

/**
 * The environment for a `pico` process: without the developer's own `PICO_` and `PG` variables, profiles and stored tokens, and
 * without the test runner's tuning of the runtime.
 */
export function cleanEnvironment(): Record<string, string> {
  const entries = Object.entries(process.env).filter(([name, value]) => value !== undefined && !/^(PICO_|PG|BUN_JSC_)/.test(name));
  return { ...Object.fromEntries(entries), ...NO_CONFIG };
}
