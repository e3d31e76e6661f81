/** Repeats a new retention in words, because a mistaken unit deletes records: `6m` is six minutes, not six months. */
import type { TopicSettingsChanges } from "../../client/topic/settings.ts";
import { formatCount } from "../../lib/format-count.ts";
import { RETENTION_SETTINGS } from "../../wire/stream-settings.ts";
import { printNote } from "../framework/print-note.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { formatSize, spellDuration } from "../framework/quantities.ts";

type Settings = Pick<TopicSettingsChanges, "retentionMs" | "compact" | "compactRetention" | "tableRetentionDays" | "files">;

/** `changes` are the settings that the command has set, and `settings` are those that the stream has now. */
export function noteRetention(self: ProgramProcess, name: string, changes: Settings, settings: Settings): void {
  if (typeof changes.tableRetentionDays === "number") {
    const age = formatCount(changes.tableRetentionDays, "whole day");
    const rows = `the rows of the table of ${name} that were appended more than ${age} ago`;
    const scope = settings.files === "iceberg" ? "" : ", once it has --files iceberg; it never deletes plain files";
    printNote(self, `retention deletes ${rows}${scope}`);
  }
  if (describeLimits(changes).length === 0) return;
  const limits = describeLimits(settings);
  const exemption =
    settings.compact === true && settings.compactRetention === "ignore" ? ", but not while --compact-retention is ignore" : "";
  printNote(self, `retention deletes the records of ${name} that are ${limits.join(", or ")}${exemption}`);
}

function describeLimits(settings: Settings): string[] {
  const values = new Map<string, unknown>(Object.entries(settings));
  return RETENTION_SETTINGS.flatMap(({ name, type }) => {
    const limit = values.get(name);
    if (typeof limit !== "number") return [];
    return type.kind === "duration"
      ? `older than ${spellDuration(limit)}`
      : `beyond the newest ${formatSize(limit)} of a partition or segment, before compression`;
  });
}
