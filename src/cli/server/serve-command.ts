/** `pico serve`: runs a node until it receives a stop signal. */

import { isPicoError, PicoError } from "../../lib/errors.ts";
import { createLogger } from "../../lib/telemetry/log.ts";
import type { Settings } from "../../node/config/settings.ts";
import type { CommandDetails } from "../framework/command-definition.ts";
import { serve } from "./serve.ts";
import { SERVE_FLAGS } from "./serve-flags.ts";
import { runtimeMemoryWarning } from "./serve-memory.ts";
import { readServeSettings } from "./serve-settings.ts";

export const SERVE_COMMAND: CommandDetails = {
  description: [
    "Prints its listen addresses on stdout and logs to stderr. SIGINT or SIGTERM stops it gracefully; a second signal stops it " +
      "immediately. With TLS, SIGHUP reloads the certificate.",
  ],
  operands: [],
  flags: SERVE_FLAGS,
  isClient: false,
  examples: [
    { line: "pico serve", description: "run a local node that stores its data in ./data" },
    { line: "pico serve --data-dir /var/lib/pico --listen 127.0.0.1:8080", description: "use another directory and port" },
    { line: "pico serve --storage s3://my-bucket/pico", description: "store records in S3" },
  ],
  run({ values, self }) {
    const settings = readServeSettings(values, self.workingDirectory, self);
    const format = settings.logFormat ?? (self.isErrorsTerminal ? "text" : "json");
    const log = createLogger({ level: settings.logLevel, format, destination: self.errors, clock: self.clock });
    const memoryWarning = runtimeMemoryWarning(settings.memoryLimit, self);
    if (memoryWarning !== null) log.warn(memoryWarning);
    return serve(settings, log, self.startNode, self).catch((error: unknown) => {
      throw lockedWal(settings, error) ?? withDoctorHint(error) ?? error;
    });
  },
};

/** Adds a remedy to storage errors, which only say what failed. Returns null for any other error. */
function withDoctorHint(error: unknown): PicoError | null {
  if (!isPicoError(error, "storage_failed")) return null;
  const remedy = "run pico doctor with the same flags to find the cause";
  return new PicoError("storage_failed", `${error.message}; ${remedy}`, error.details, error);
}

/** Rewrites a WAL lock error in terms of flags, which the lock does not know. Returns null for any other error. */
function lockedWal({ wal }: Settings, error: unknown): PicoError | null {
  if (wal.kind !== "local" || !isPicoError(error, "locked") || !String(error.details.path).startsWith(wal.directory)) return null;
  const holder = error.details.holder === null ? "another process" : `process ${error.details.holder}`;
  const remedy = "stop it, or choose another --data-dir; a second node in the same cluster needs its own --wal and --node-id";
  return new PicoError("locked", `${holder} is using the write-ahead log in ${wal.directory}; ${remedy}`, error.details, error);
}
