/** `pico backup --to` and `pico restore --from` for a cluster on Postgres. */
import { utf8Encoder } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatBytes, formatCount } from "../../lib/format-count.ts";
import { createLogger } from "../../lib/telemetry/log.ts";
import { backUpCluster } from "../../node/ops/backup/cluster-backup.ts";
import { restoreCluster } from "../../node/ops/restore/cluster-restore.ts";
import type { CommandCall } from "../framework/command-definition.ts";
import { ProgressLine } from "../framework/progress-line.ts";
import { toOutputLines } from "../framework/terminal-text.ts";
import { readStorageLocations, readStoreRoot } from "./serve-settings.ts";

export async function runClusterCopy({ values, self }: CommandCall, flag: "--to" | "--from"): Promise<number> {
  const { clock, random, workingDirectory } = self;
  const locations = readStorageLocations(values, workingDirectory);
  const backup = readStoreRoot(values, flag, workingDirectory);
  if (locations.metadata.kind !== "postgres" || backup === undefined) {
    const remedy = "The backup of a node on files needs no restore: run pico serve --data-dir on it";
    throw new PicoError("settings", `${flag} needs the cluster's Postgres database in --meta-url. ${remedy}`, { flag: "--meta-url" });
  }
  const log = createLogger({ level: "warn", format: self.isErrorsTerminal ? "text" : "json", destination: self.errors, clock });
  const progress = new ProgressLine(self);
  const onProgress = (done: number, total: number) => progress.show(() => `copying objects: ${done} of ${total}`);
  const files = readStoreRoot(values, "--files", workingDirectory);
  const options = { locations, database: locations.metadata.config, files, backup, clock, random, log, onProgress };
  const isRestore = flag === "--from";
  const report = await (isRestore ? restoreCluster(options, values.isOn("--force")) : backUpCluster(options)).finally(() =>
    progress.clear(),
  );
  const { atMs, streams, walSegments, objects, objectBytes, copiedBytes, warnings } = report;
  const sizes = `${formatBytes(objectBytes)}, ${formatBytes(copiedBytes)} copied`;
  const lines = [
    `${isRestore ? "restored" : "backed up"} the cluster as of ${new Date(atMs).toISOString()}`,
    `${formatCount(streams, "stream")}, ${formatCount(walSegments, "WAL segment")}, ${formatCount(objects, "object")} (${sizes})`,
    ...(isRestore ? ["start nodes and clients in any order; signed tokens and SQS keys must be issued again"] : []),
  ];
  for (const warning of warnings) log.warn(warning);
  const text = isRestore && values.isOn("--json") ? JSON.stringify(report, null, 2) : lines.join("\n");
  await self.output.write(toOutputLines(utf8Encoder.encode(`${text}\n`), self.isOutputTerminal));
  return 0;
}
