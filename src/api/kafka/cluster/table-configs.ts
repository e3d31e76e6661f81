/**
 * The topic configs for files, tables and schemas, which Kafka does not have.
 *
 * A topic has one only after it was set as a config. So a tool that replaces all configs does not end a table that was turned on in another
 * way, and does not copy these names to a Kafka cluster, which would reject them. A request that deletes one by name always resets its setting.
 */

import type { TypedColumn } from "../../../domain/typed-column.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { streamsOfScope, tableExportOf } from "../../../metadata/apply/table-scope.ts";
import type { View } from "../../../metadata/state/view.ts";
import { formatColumns, readColumns, withExistingNames } from "../../../services/export/formats/column-list.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { byName, describeType, parseText, type SettingValue, storedValue } from "../../../wire/setting.ts";
import { FILES_SETTINGS, FORMAT_SETTINGS, type SettingsChange, type StoredSections, toChange } from "../../../wire/stream-settings.ts";
import { KafkaError } from "../wire/errors.ts";
import { INERT_PREFIX } from "./inert-configs.ts";

const COLUMNS = "pico.columns";
/** `valueFormat` is `pico.value.format`. */
const SETTINGS = [...FILES_SETTINGS, ...FORMAT_SETTINGS].map((setting) => ({
  ...setting,
  config: `pico.${setting.name.replace(/[A-Z]/g, ".$&").toLowerCase()}`,
}));
/** Their texts are also stored like those of inert configs. */
export const TABLE_CONFIGS: readonly string[] = [COLUMNS, ...SETTINGS.map(({ config }) => config)];

export interface TableChange extends Pick<SettingsChange, "files" | "options"> {
  /** Undefined leaves them as they are. */
  readonly columns: readonly TypedColumn[] | undefined;
}

/** The ones that a topic has, because they were set as configs. */
export function tableConfigsOf({ options = {} }: Partial<StoredSections>): string[] {
  return TABLE_CONFIGS.filter((config) => INERT_PREFIX + config in options);
}

/** `values` are what `readTopicConfigs` has returned. Returns null if they change none of these configs. Throws `INVALID_CONFIG`. */
export function readTableChange(values: Readonly<Record<string, SettingValue>>): TableChange | null {
  const given = (config: string): SettingValue | undefined => values[INERT_PREFIX + config];
  if (TABLE_CONFIGS.every((config) => given(config) === undefined)) return null;
  const settings = byName(SETTINGS, ({ config, type, default: fallback }) => {
    const text = given(config);
    if (!text) return text === undefined ? undefined : fallback;
    const value = parseText(type, String(text));
    if (value !== undefined) return value;
    throw new KafkaError("INVALID_CONFIG", `invalid ${config} ${quoteInput(String(text))}: expected ${describeType(type)}`);
  });
  const { files, options } = toChange(settings);
  try {
    return { files, options, columns: given(COLUMNS) === undefined ? undefined : readColumns(given(COLUMNS) || null) };
  } catch (error) {
    throw isPicoError(error, "bad_request") ? new KafkaError("INVALID_CONFIG", `invalid ${COLUMNS}: ${error.message}`) : error;
  }
}

/** The text of a list cannot show `autoWiden`, so a column that it leaves unchanged keeps that. */
export function withPresentWidening(columns: readonly TypedColumn[], current: readonly TypedColumn[]): TypedColumn[] {
  return withExistingNames(columns, current).map((column) => {
    const present = current.find(({ name, type }) => name === column.name && type === column.type);
    return present?.autoWiden ? { ...column, autoWiden: true } : column;
  });
}

/** Returns a topic's settings with the present values of the configs that it has, which may have been changed in another way. */
export function withPresentValues(stored: Partial<StoredSections>, view: View, scopeId: number): Partial<StoredSections> {
  const options = { ...stored.options };
  for (const setting of SETTINGS.filter(({ config }) => INERT_PREFIX + config in options)) {
    options[INERT_PREFIX + setting.config] = storedValue(setting, { options, files: streamsOfScope(view, scopeId)[0]?.files }) ?? "";
  }
  const text = options[INERT_PREFIX + COLUMNS];
  const current = tableExportOf(view, scopeId)?.columns?.list ?? [];
  const columns = formatColumns(current);
  // Tools compare the text with their own, so it keeps its spelling while it means the same.
  if (text !== undefined && formatColumns(withExistingNames(readColumns(text || null), current)) !== columns)
    options[INERT_PREFIX + COLUMNS] = columns;
  return { ...stored, options };
}
