import { tmpdir } from "node:os";
import { join } from "node:path";

/** The environment for a `pico` process: without the developer's own `PICO_` variables, profiles and stored tokens. */
export function cleanEnvironment(): Record<string, string> {
  const entries = Object.entries(process.env).filter(([name, value]) => value !== undefined && !name.startsWith("PICO_"));
  return { ...Object.fromEntries(entries), PICO_CONFIG: join(tmpdir(), `pico-test-config-${process.pid}`, "config.toml") };
}
