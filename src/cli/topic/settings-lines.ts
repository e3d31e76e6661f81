/** A topic's settings as `pico topic describe` and `pico topic set` print them. */

import type { FilesSettings } from "../../client/core/stream/files.ts";
import type { TopicSettings } from "../../client/topic/settings.ts";
import { formatColumns } from "../../services/export/formats/column-list.ts";
import { byName } from "../../wire/setting.ts";
import {
  COLUMN_SETTINGS,
  COMMON_SETTINGS,
  type CommonValues,
  FILES_SETTINGS,
  SCALING_SETTINGS,
  SETTINGS,
} from "../../wire/stream-settings.ts";
import { describeSettings, sectionsInUse } from "../framework/setting-flags.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { describeShape } from "../output/stream-lines.ts";
import { formatTableName } from "./table-name.ts";

/** Uses the names and values of the flags that change the settings. */
export function settingsLines(name: string, settings: TopicSettings): readonly string[] {
  const policy = settings.kind === "elastic" ? [describeSettings(SCALING_SETTINGS, settings).join(" ")] : [];
  const columns = settings.columns === undefined ? [] : [`columns=${toPlainLine(formatColumns(settings.columns))}`];
  return [`name=${name} ${describeShape(settings)} ${describeCommon(settings)}`, ...policy, ...columns, ...filesLines(settings)];
}

/** Always shows retention, and the other sections if they are in use. */
export function describeCommon(values: Partial<CommonValues>): string {
  const inUse = sectionsInUse(COMMON_SETTINGS, values);
  const shown = COMMON_SETTINGS.filter((setting) => setting.section === "retention" || inUse.includes(setting));
  return describeSettings(shown, values).join(" ");
}

/** The location and the error have their own lines, because they may contain spaces. */
function filesLines(settings: FilesSettings): readonly string[] {
  const { filesStatus } = settings;
  if (filesStatus === undefined) return [];
  const { location, fileCount, lagRecords, error, table, backfill, misfits = {} } = filesStatus;
  const misfitCounts = Object.entries(misfits).flatMap(([column, count]) => (count === 0 ? [] : [`${column}:${count}`]));
  return [
    `${describeSettings(FILES_SETTINGS, settings).join(" ")} files-written=${fileCount} files-lag=${lagRecords ?? "-"}`,
    `files-location=${toPlainLine(location)}`,
    ...(table ? [`files-table=${toPlainLine(formatTableName(table))}`] : []),
    ...(backfill ? [`backfill-done=${backfill.doneRecords} backfill-remaining=${backfill.remainingRecords ?? "-"}`] : []),
    ...(misfitCounts.length === 0 ? [] : [`files-misfits=${toPlainLine(misfitCounts.join(","))}`]),
    ...(error === null ? [] : [`files-error=${toPlainLine(error)}`]),
  ];
}

/** Has the bounds and the policy only for an elastic topic. */
export function settingsJson(name: string, settings: TopicSettings): Readonly<Record<string, unknown>> {
  const shown = SETTINGS.filter((setting) => settings.kind === "elastic" || !SCALING_SETTINGS.includes(setting));
  const values = byName([...shown, ...COLUMN_SETTINGS], (setting) => Reflect.get(settings, setting.name));
  return { name, ...values, filesStatus: settings.filesStatus };
}
