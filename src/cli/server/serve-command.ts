/** `pico serve`: runs a node until it is told to stop. */

import type { Settings } from "../../config/settings.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { createLogger } from "../../lib/telemetry/log.ts";
import { PROTOCOL_FLAG } from "../connection/client-flags.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { serve } from "./serve.ts";
import { SERVE_FLAGS } from "./serve-flags.ts";
import { readServeSettings } from "./serve-settings.ts";

export const SERVE_COMMAND: CommandDefinition = {
  name: "serve",
  summary: "run a node",
  description: ["Says on stdout where it listens. SIGINT or SIGTERM stops it gracefully, a second one at once. Its log goes to stderr."],
  operands: [],
  flags: [...SERVE_FLAGS, PROTOCOL_FLAG],
  isClient: false,
  examples: [
    { line: "pico serve", does: "a node of this machine, with its state in ./data" },
    { line: "pico serve --data-dir /var/lib/pico --listen 127.0.0.1:8080", does: "another place, another port" },
  ],
  run({ values, self }) {
    const settings = readServeSettings(values, self.workingDirectory);
    const format = settings.logFormat ?? (self.isErrorsTerminal ? "text" : "json");
    const log = createLogger({ level: settings.logLevel, format, destination: self.errors, clock: self.clock });
    return serve(settings, log, self.startNode, self).catch((error: unknown) => {
      throw lockedWal(settings, error) ?? unusablePlace(error) ?? error;
    });
  },
};

/** The file system's own words say what it refused, and not what to do. */
function unusablePlace(error: unknown): PicoError | null {
  if (!isPicoError(error, "storage_failed")) return null;
  const remedy = "pico doctor with the same flags looks at each place, and says what to do";
  return new PicoError("storage_failed", `${error.message}; ${remedy}`, error.facts, error);
}

/** The lock of a folder knows no flags; null for any other error. */
function lockedWal({ wal }: Settings, error: unknown): PicoError | null {
  if (wal.kind !== "local" || !isPicoError(error, "locked") || !String(error.facts.path).startsWith(wal.directory)) return null;
  const who = error.facts.holder === null ? "another process" : `process ${error.facts.holder}`;
  const remedy = "stop it, or name another place with --data-dir; a second node of its cluster needs its own --wal and --node-id";
  return new PicoError("locked", `${who} has its write-ahead log in ${wal.directory}; ${remedy}`, error.facts, error);
}
