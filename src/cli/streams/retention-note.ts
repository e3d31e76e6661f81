/** Repeats a new retention in words, because a mistaken unit deletes records: `6m` is six minutes, not six months. */
import type { TopicSettingsChanges } from "../../client/topic/settings.ts";
import { printNote } from "../framework/print-note.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { formatSize, spellDuration } from "../framework/quantities.ts";

type RetentionValues = Pick<TopicSettingsChanges, "retentionMs" | "retentionBytes" | "compact" | "compactRetention">;

/** `changes` are the settings that the command has set, and `settings` are those that the stream has now. */
export function noteRetention(self: ProgramProcess, name: string, changes: RetentionValues, settings: RetentionValues): void {
  if (typeof changes.retentionMs !== "number" && typeof changes.retentionBytes !== "number") return;
  const { retentionMs, retentionBytes, compact, compactRetention } = settings;
  const limits: string[] = [];
  if (typeof retentionMs === "number") limits.push(`older than ${spellDuration(retentionMs)}`);
  if (typeof retentionBytes === "number") limits.push(`beyond the newest ${formatSize(retentionBytes)} of a partition or segment`);
  const exemption = compact === true && compactRetention === "ignore" ? ", but not while --compact-retention is ignore" : "";
  printNote(self, `retention deletes the records of ${name} that are ${limits.join(", or ")}${exemption}`);
}
