/** Checks the fields of a stream's settings, in requests and in responses. */

import { isObject } from "../../lib/encoding/json-value.ts";
import { byName, describeType, isNumberType, isValid, type Setting, type SettingValue, typeOfValue } from "../../wire/setting.ts";
import { SETTING_TYPES, TYPED_SETTINGS, typedSettingsIn } from "../../wire/stream-setting-types.ts";
import { invalidNumber } from "../core/arguments/numbers.ts";
import { malformed, StreamError } from "../core/errors/stream-error.ts";
import type { FilesSettings, FilesStatus } from "../core/stream/files.ts";
import { readInteger } from "../core/values.ts";

export type SettingsDocument = Readonly<Record<string, unknown>>;

/**
 * Returns the value as text, or undefined if there is none. Throws `bad_request` if it has the wrong type; the server checks the
 * range. JSON would turn NaN and Infinity into null, which removes a limit.
 */
export function checkSetting(name: string, value: unknown): string | undefined {
  if (value === null || value === undefined) return undefined;
  const type = TYPED_SETTINGS.find((setting) => setting.name === name)?.type;
  if (type === undefined || isNumberType(type)) {
    if (isValid({ kind: "number" }, value)) return String(value);
    throw invalidNumber(name, value, "an integer from 0 to 2^53 - 1");
  }
  if (isValid(type, value)) return String(value);
  throw new StreamError("bad_request", `invalid ${name} ${JSON.stringify(String(value))}: expected ${describeType(type)}`);
}

/** Returns null if the field is absent. Throws `malformed_answer`. */
export function readSetting(document: SettingsDocument, { name, type }: Pick<Setting, "name" | "type">): SettingValue {
  const value = document[name] ?? null;
  const expected = typeOfValue(type);
  if (value === null || typeof value === expected) return value as SettingValue;
  throw malformed(`${name} of the stream's settings is not a ${expected}`);
}

export function readFilesSettings(document: SettingsDocument): FilesSettings {
  const { files = null, filesStatus: status } = document;
  const columns = Array.isArray(document.columns) ? { columns: document.columns } : {};
  if (files === null) return columns;
  if (!isValid(SETTING_TYPES.files.type, files) || !isObject(status) || typeof status.location !== "string") {
    throw malformed("the stream's settings have files of an unknown format or without a location");
  }
  return {
    ...columns,
    ...byName(typedSettingsIn("files"), (setting) => readSetting(document, setting) ?? setting.default),
    filesStatus: {
      location: status.location,
      fileCount: readInteger(status, "fileCount"),
      lagRecords: typeof status.lagRecords === "number" ? status.lagRecords : null,
      error: typeof status.error === "string" ? status.error : null,
      ...(isObject(status.misfits) ? { misfits: status.misfits as Record<string, number> } : {}),
      ...(Array.isArray(status.columnNotes) ? { columnNotes: status.columnNotes } : {}),
      ...(Array.isArray(status.prefixedColumns) ? { prefixedColumns: status.prefixedColumns } : {}),
      ...(isObject(status.backfill) ? { backfill: status.backfill as NonNullable<FilesStatus["backfill"]> } : {}),
      ...(Array.isArray(status.table) ? { table: status.table } : {}),
      ...(typeof status.warning === "string" ? { warning: status.warning } : {}),
    },
  };
}
