import { tmpdir } from "node:os";
import { join } from "node:path";

/** A config file that does not exist. */
export const NO_CONFIG = { PICO_CONFIG: join(tmpdir(), `pico-test-config-${process.pid}`, "config.toml") };

/**
 * The test runner's settings of the just-in-time compiler and the garbage collector, if it has made any (`scripts/test-process.ts`).
 * They save CPU time in a process that lives for only a few seconds.
 */
export const RUNTIME_SETTINGS = Object.fromEntries(Object.entries(process.env).filter(([name]) => /^BUN_(JSC|GC)_/.test(name)));

/** The environment for a `pico` process: without the developer's own `PICO_` and `PG` variables, profiles and stored tokens. */
export function cleanEnvironment(): Record<string, string> {
  const entries = Object.entries(process.env).filter(([name, value]) => value !== undefined && !/^(PICO_|PG)/.test(name));
  return { ...Object.fromEntries(entries), ...NO_CONFIG };
}
