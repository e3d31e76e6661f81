/** What `pico backup` and `pico restore --from` share: their locations, their progress and their report. */

import { MemoryGuard } from "../../domain/memory/memory-guard.ts";
import { systemMemory } from "../../io/process-memory.ts";
import { formatBytes, formatCount } from "../../lib/format-count.ts";
import { createLogger, type Logger } from "../../lib/telemetry/log.ts";
import { ignoredParameterWarnings } from "../../node/config/bucket-parameters.ts";
import { respellBucket } from "../../node/config/bucket-spellings.ts";
import type { StorageSettings } from "../../node/config/settings.ts";
import { budgetsOf } from "../../node/config/settings.ts";
import { type CopyReport, formatMoment } from "../../node/ops/backup/core/report.ts";
import type { CopyDeps, CopyProgress, Setup } from "../../node/ops/backup/core/setup.ts";
import type { CommandCall } from "../framework/command-definition.ts";
import { invalidFlagAddress } from "../framework/flag-values.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { ProgressLine } from "../framework/progress-line.ts";
import { chooseMemoryLimit } from "./serve-memory.ts";
import { readStorageLocations, readStoreRoot } from "./serve-settings.ts";

/** How often the progress is logged if stderr is not a terminal, as in a nightly job. */
const LOGGED_PROGRESS_INTERVAL_MS = 10_000;
const PROBLEMS_SHOWN_MAX = 100;
const STEP_TEXTS = {
  metadata: "copying the metadata",
  wal: "copying the WAL",
  references: "looking for missing payloads",
  database: "writing the database",
} as const;

export function readSetup({ values, self }: CommandCall): Setup {
  const setup = { ...readStorageLocations(values, self.workingDirectory), files: readStoreRoot(values, "--files", self.workingDirectory) };
  warnOfIgnoredParameters(self, [setup.storage, setup.wal, setup.files]);
  return setup;
}

export function warnOfIgnoredParameters(self: ProgramProcess, places: readonly (StorageSettings | Setup["wal"] | undefined)[]): void {
  const warnings = places.flatMap((place) => (place?.kind === "bucket" ? ignoredParameterWarnings(place.config) : []));
  printWarnings(self, [...new Set(warnings)]);
}

/** Returns undefined if the flag is not set. A mistyped bucket must not become a directory on the disk that is being backed up. */
export function readPlace({ values, self }: CommandCall, flag: "--to" | "--from"): StorageSettings | undefined {
  const given = values.text(flag);
  const scheme = /^(s3|gc?s|abfss)(?::(?!\/\/)|\/\/)/i.exec(given?.text ?? "")?.[1];
  if (given !== null && scheme !== undefined) {
    const form = respellBucket(`${scheme}:`) ?? "s3://BUCKET/PREFIX";
    throw invalidFlagAddress(given, `looks like a mistyped bucket; write ${form}, or start a directory with ./`);
  }
  const place = readStoreRoot(values, flag, self.workingDirectory);
  warnOfIgnoredParameters(self, [place]);
  return place;
}

export function logToStderr(self: ProgramProcess, level: "info" | "warn" = "warn"): Logger {
  return createLogger({ level, format: self.isErrorsTerminal ? "text" : "json", destination: self.errors, clock: self.clock });
}

export async function withProgress<Result>(
  { values, self }: Pick<CommandCall, "values" | "self">,
  clusterId: string,
  run: (deps: CopyDeps) => Promise<Result>,
): Promise<Result> {
  const { clock, random } = self;
  const budgets = budgetsOf({ memoryLimit: chooseMemoryLimit(values, self.readMemoryLimit?.()) });
  using _guard = new MemoryGuard(clock, systemMemory, budgets.scarceBytes);
  const line = new ProgressLine(self);
  const progressLog = logToStderr(self, "info");
  let quietSinceMs = clock.monotonicMs();
  const onProgress = (progress: CopyProgress): void => {
    line.show(() => describeProgress(progress));
    const nowMs = clock.monotonicMs();
    const isPartlyDone = "doneBytes" in progress && progress.doneBytes > 0 && progress.doneBytes < progress.totalBytes;
    if (isPartlyDone && nowMs - quietSinceMs < LOGGED_PROGRESS_INTERVAL_MS) return;
    quietSinceMs = nowMs;
    if (isPartlyDone && !self.isErrorsTerminal) progressLog.info(describeProgress(progress));
  };
  try {
    return await run({ clusterId, clock, random, log: logToStderr(self), onProgress, budgets });
  } finally {
    line.clear();
  }
}

function describeProgress(progress: CopyProgress): string {
  if (!("doneBytes" in progress)) return STEP_TEXTS[progress.step];
  return `${progress.step} objects: ${formatBytes(progress.doneBytes)} of ${formatBytes(progress.totalBytes)}`;
}

export function describeCopy(verb: "backed up" | "restored", report: CopyReport): string[] {
  const { atMs, streams, walSegments, objects, objectBytes, copiedBytes } = report;
  const sizes = `${formatBytes(objectBytes)}, ${formatBytes(copiedBytes)} copied`;
  return [
    `${verb} the cluster as of ${formatMoment(atMs)}`,
    `${formatCount(streams, "stream")}, ${formatCount(walSegments, "WAL segment")}, ${formatCount(objects, "object")} (${sizes})`,
  ];
}

export function printWarnings(self: ProgramProcess, warnings: readonly string[]): void {
  const log = logToStderr(self);
  for (const warning of abridged(warnings)) log.warn(warning);
}

/** A bucket that was emptied by mistake has a problem for each of its objects. */
export function abridged(problems: readonly string[]): readonly string[] {
  const hiddenCount = problems.length - PROBLEMS_SHOWN_MAX;
  return hiddenCount > 0 ? [...problems.slice(0, PROBLEMS_SHOWN_MAX), `and ${hiddenCount} more`] : problems;
}
