/** The flags for typed columns. `--columns` only adds, because a column that is dropped by mistake gets its values back only by a backfill. */
import { ifDenied } from "../../client/http/denied.ts";
import type { TopicSettingsChanges } from "../../client/topic/settings.ts";
import { isWidened, type TypedColumn } from "../../domain/typed-column.ts";
import { isPicoError } from "../../lib/errors.ts";
import { readColumns, withExistingNames } from "../../services/export/formats/column-list.ts";
import { COLUMN_SETTINGS } from "../../wire/stream-settings.ts";
import type { ClientSettings } from "../connection/client-flags.ts";
import { openTopic } from "../connection/open-stream.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "../framework/flag-values.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { settingFlags } from "../framework/setting-flags.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { chooseColumns } from "./auto-columns.ts";

export const COLUMNS_FLAGS = settingFlags(COLUMN_SETTINGS);
export const DROP_COLUMNS_FLAG = defineCallFlag("--drop-columns", "NAMES", "drop these typed columns; the bodies keep their fields", null);

export interface ColumnChange {
  readonly added: readonly TypedColumn[] | "auto";
  readonly dropped: RawValue | null;
  /** For a command that each deploy repeats, which must not fail once an operator has widened one of its columns. @default false */
  readonly keepsWidened?: boolean;
}

/** Returns null if neither flag is given. Throws `settings`. */
export function readColumnFlags(values: FlagValues, dropped: RawValue | null): ColumnChange | null {
  const given = values.text("--columns");
  if (given === null) return dropped === null ? null : { added: [], dropped };
  try {
    return { added: given.text === "auto" ? "auto" : readColumns(given.text), dropped };
  } catch (error) {
    throw isPicoError(error, "bad_request") ? invalidFlagValue(given, `is not valid: ${error.message}`) : error;
  }
}

/** Returns the whole list as it is after the change. `others` are the settings that change with it. */
export async function changedColumns(
  connection: ClientSettings,
  name: string,
  { added, dropped, keepsWidened = false }: ColumnChange,
  self: Pick<ProgramProcess, "errors">,
  others: Pick<TopicSettingsChanges, "files" | "backfill"> = {},
): Promise<readonly TypedColumn[]> {
  const topic = openTopic(connection, name);
  // An empty change also returns the settings, and needs only the rights of the change that follows.
  const { columns: current = [], files } = await ifDenied(topic.settings(), () => topic.updateSettings({}));
  const droppedNames = dropped?.text.split(",").map((text) => text.trim()) ?? [];
  const unknown = droppedNames.find((text) => current.every((column) => column.name !== text));
  if (dropped !== null && unknown !== undefined) {
    const known = current.map((column) => column.name).join(", ") || "none";
    throw invalidFlagValue(dropped, `names ${JSON.stringify(unknown)}, which is not a typed column; the typed columns are: ${known}`);
  }
  const kept = current.filter((column) => !droppedNames.includes(column.name));
  const isTable = (others.files === undefined ? files : others.files) === "iceberg";
  const request = { current, kept, isTable, isBackfill: others.backfill === true };
  const { columns: chosen, notes } = added === "auto" ? await chooseColumns(connection, name, request) : { columns: added, notes: [] };
  const additions = withExistingNames(chosen, kept);
  for (const note of notes) self.errors.write(`pico: ${toPlainLine(note)}\n`);
  for (const { name: column, path } of additions) {
    const other = kept.find((existing) => existing.name === column && existing.path !== path);
    if (other === undefined) continue;
    // It may be an accident, because fields such as `_id` and `id` get the same name.
    const note = `with this change, the column ${column} takes ${path} instead of ${other.path}; NAME=FIELD:TYPE chooses another name`;
    self.errors.write(`pico: ${toPlainLine(note)}\n`);
  }
  const widened = keepsWidened ? findWidened(kept, additions, self) : [];
  return [...new Map([...kept, ...additions, ...widened].map((column) => [column.name, column])).values()];
}

/** Returns the current columns that are wider than requested, and names each. */
function findWidened(
  current: readonly TypedColumn[],
  requested: readonly TypedColumn[],
  self: Pick<ProgramProcess, "errors">,
): TypedColumn[] {
  const widened: TypedColumn[] = [];
  for (const column of requested) {
    const existing = current.find(({ name }) => name === column.name);
    if (existing === undefined || !isWidened(existing.type, column.type)) continue;
    self.errors.write(`pico: kept the column ${column.name} as ${existing.type}, which is wider than ${column.type}\n`);
    widened.push({ ...column, type: existing.type });
  }
  return widened;
}
