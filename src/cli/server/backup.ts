/** `pico backup`: copies a running node or cluster. Prints a report on stdout, and progress on stderr if it is a terminal. */
import { resolve } from "node:path";
import { utf8Encoder } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatBytes, formatCount } from "../../lib/format-count.ts";
import { createLogger } from "../../lib/telemetry/log.ts";
import type { StateLocations } from "../../node/config/settings.ts";
import { type BackupReport, backUp } from "../../node/ops/backup/backup.ts";
import type { CommandCall, CommandDefinition } from "../framework/command-definition.ts";
import type { FlagDefinition } from "../framework/flag-definition.ts";
import { invalidFlagAddress } from "../framework/flag-values.ts";
import { ProgressLine } from "../framework/progress-line.ts";
import { toOutputLines } from "../framework/terminal-text.ts";
import { runClusterCopy } from "./cluster-copy.ts";
import { LOCATION_FLAGS } from "./serve-flags.ts";
import { readStorageLocations } from "./serve-settings.ts";

const TO_FLAG: FlagDefinition = {
  flag: "--to",
  value: "DIR|URI",
  help: "destination: a new or empty directory; for a cluster on Postgres, any directory or s3://BUCKET/PREFIX",
  defaultText: null,
};

export const BACKUP_COMMAND: CommandDefinition = {
  name: "backup",
  summary: "back up a running node or cluster",
  description: [
    "Reads the stored data directly, without contacting a node. Run it as the same user, with the same storage flags as pico " +
      "serve. The backup contains every record acknowledged before the command began, whether uploaded or still in the write-ahead " +
      "log, as if the power had failed at that moment. It may also contain some later records.",
    "The node can keep working: data that it uploads or deletes during the backup is copied from its new location. If the node writes " +
      "faster than the backup can copy, the backup fails. In that case, run pico admin gc hold before it and pico admin gc release " +
      "after it.",
    "A backup of a node on files is a data directory. The last line of output is the command that starts a node on it; that node recovers as it would " +
      "after a crash.",
    "A backup of a cluster on Postgres has the database, the WALs, the data objects, the payloads and the tables. Another backup to " +
      "the same destination copies only what is new, and then replaces the previous one. Restore it with pico restore --from.",
  ],
  operands: [],
  flags: [TO_FLAG, ...LOCATION_FLAGS],
  isClient: false,
  examples: [
    { line: "pico backup --data-dir ./data --to ./backup-monday", description: "back up the node that uses ./data" },
    { line: "pico backup --to s3://backups/monday", description: "back up the cluster of PICO_META_URL and PICO_STORAGE" },
  ],
  run: backup,
};

/** Throws `settings`, and any error of `backUp`. */
async function backup(call: CommandCall): Promise<number> {
  const { values, self } = call;
  const given = values.text("--to");
  if (given === null) throw new PicoError("settings", "--to is required; pass the destination directory", { flag: "--to" });
  const target = resolve(self.workingDirectory, given.text);
  const locations = readStorageLocations(values, self.workingDirectory);
  if (locations.metadata.kind === "postgres") return runClusterCopy(call, "--to");
  if (given.text.includes("://"))
    throw invalidFlagAddress(given, "is not a directory; only a cluster on Postgres is backed up to a bucket");
  const log = createLogger({ level: "warn", format: self.isErrorsTerminal ? "text" : "json", destination: self.errors, clock: self.clock });
  const progress = new ProgressLine(self);
  try {
    const report = await backUp({
      locations,
      target,
      clock: self.clock,
      random: self.random,
      log,
      onProgress: ({ step, done, total }) => progress.show(() => `copying ${step}${total > 0 ? `: ${done} of ${total}` : ""}`),
    });
    progress.clear();
    const text = describe(report, locations, target).join("\n");
    await self.output.write(toOutputLines(utf8Encoder.encode(`${text}\n`), self.isOutputTerminal));
    return 0;
  } finally {
    progress.clear();
  }
}

function describe(report: BackupReport, locations: StateLocations, target: string): string[] {
  const { nodeId, streams, objects, objectBytes, segments, segmentBytes, payloads, payloadBytes, appliedIndex, stateHash } = report;
  const node = nodeId === 1 ? "" : ` --node-id ${nodeId}`;
  const cluster = locations.clusterId === "picomq" ? "" : ` --cluster-id ${locations.clusterId}`;
  return [
    `backed up to ${target}`,
    `metadata: ${formatCount(streams, "stream")}, at index ${appliedIndex}, state hash ${stateHash}`,
    `records: ${formatCount(objects, "data object")} (${formatBytes(objectBytes)}), ${formatCount(segments, "WAL segment")} (${formatBytes(segmentBytes)})`,
    ...(payloads === 0 ? [] : [`payloads: ${formatCount(payloads, "payload")} (${formatBytes(payloadBytes)})`]),
    "the backup contains everything acknowledged before the command started",
    `start a node on it: pico serve --data-dir ${target}${node}${cluster}`,
  ];
}
