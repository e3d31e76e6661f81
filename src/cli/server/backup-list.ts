/** `pico backup --list`: prints an archive's generations, and tells a monitor whether the newest can be relied on. */

import { formatBytes, formatCount } from "../../lib/format-count.ts";
import type { StorageSettings } from "../../node/config/settings.ts";
import { type GenerationStatus, listGenerations } from "../../node/ops/backup/archive/list.ts";
import { formatMoment, summarize } from "../../node/ops/backup/core/report.ts";
import { readClusterId } from "../connection/cluster-id.ts";
import type { CommandCall } from "../framework/command-definition.ts";
import type { FlagValues } from "../framework/flag-values.ts";
import { printNote } from "../framework/print-note.ts";
import { formatDuration, invalidDuration, parseDuration } from "../framework/quantities.ts";
import { printLines } from "../output/stream-lines.ts";
import { withProgress } from "./copy-command.ts";

export async function listBackups(call: CommandCall, place: StorageSettings): Promise<number> {
  const { values, self } = call;
  values.assertAtMostOne(["--list", "--keep"]);
  values.assertAtMostOne(["--list", "--force"]);
  const ageMsMax = readMaxAge(values);
  const isVerifying = values.isOn("--verify");
  const nowMs = self.clock.nowMs();
  const { generations, pruningFault } = await withProgress(call, readClusterId(values), (deps) =>
    listGenerations(deps, place, isVerifying),
  );
  await printLines(self, generations.map(describeGeneration));

  const [newest, ...earlier] = generations;
  const failures = newest === undefined ? [] : checkNewest(newest, nowMs, ageMsMax);
  if (isVerifying && earlier.some(({ faults }) => faults.length > 0)) failures.push("an earlier generation is damaged");
  if (pruningFault !== null) failures.push(pruningFault);
  for (const failure of failures) printNote(self, failure);
  return failures.length === 0 ? 0 : 1;
}

function readMaxAge(values: FlagValues): number {
  const given = values.text("--max-age");
  if (given === null) return Number.POSITIVE_INFINITY;
  const ageMs = parseDuration(given.text);
  if (ageMs === null) throw invalidDuration(given, "is not a duration; write it with a unit, as in 90m, 26h or 8d");
  return ageMs;
}

function checkNewest({ atMs, faults, losses, frozen }: GenerationStatus, nowMs: number, ageMsMax: number): string[] {
  const failures: string[] = [];
  if (faults.length > 0) failures.push("the newest generation is damaged; repair it by running pico backup with --verify");
  if (frozen !== null) failures.push("the newest generation cannot be restored until its objects are thawed");
  if (losses.length > 0) failures.push("the newest backup found data missing; repair that, or accept it with pico backup --force");
  if (nowMs - atMs > ageMsMax) {
    const age = formatDuration(Math.ceil((nowMs - atMs) / 1000) * 1000);
    failures.push(`the newest generation is ${age} old, which is more than --max-age; check the job that makes the backups`);
  }
  return failures;
}

function describeGeneration({ atMs, objects, objectBytes, faults, losses, frozen }: GenerationStatus): string {
  const start = `${formatMoment(atMs)}  ${formatCount(objects, "object")} (${formatBytes(objectBytes)})`;
  if (faults.length > 0) return `${start}  damaged: ${summarize(faults)}`;
  if (losses.length > 0) return `${start}  data missing: ${summarize(losses)}`;
  return frozen === null ? `${start}  ok` : `${start}  frozen: ${frozen}`;
}
