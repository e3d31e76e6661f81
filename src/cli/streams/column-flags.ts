/** The flags for typed columns. `--columns` only adds, because a column that is dropped by mistake gets its values back only by a backfill. */
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { MIB } from "../../lib/limits.ts";
import { TYPED_COLUMNS_MAX, type TypedColumn } from "../../lib/typed-column.ts";
import { formatColumns, readColumns } from "../../services/export/formats/column-list.ts";
import { type DeclaredField, proposeColumns } from "../../services/export/formats/column-proposal.ts";
import { COLUMN_SETTINGS } from "../../wire/stream-settings.ts";
import type { ClientSettings } from "../connection/client-flags.ts";
import { openPicoTopic, openTopic } from "../connection/open-stream.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "../framework/flag-values.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { settingFlags } from "../framework/setting-flags.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { shownPart } from "../output/record-lines.ts";

const SAMPLE_RECORDS = 1000;
const SAMPLE_BYTES_MAX = 16 * MIB;

export const COLUMNS_FLAGS = settingFlags(COLUMN_SETTINGS);
export const DROP_COLUMNS_FLAG = defineCallFlag("--drop-columns", "NAMES", "drop these typed columns; the bodies keep their fields", null);

export interface ColumnChange {
  readonly added: readonly TypedColumn[] | "auto";
  readonly dropped: RawValue | null;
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

/** Returns the whole list as it is after the change. */
export async function changedColumns(
  connection: ClientSettings,
  name: string,
  { added, dropped }: ColumnChange,
  self: Pick<ProgramProcess, "errors">,
): Promise<readonly TypedColumn[]> {
  const { columns: current = [] } = await openTopic(connection, name).settings();
  const droppedNames = dropped?.text.split(",").map((text) => text.trim()) ?? [];
  const unknown = droppedNames.find((text) => current.every((column) => column.name !== text));
  if (dropped !== null && unknown !== undefined) {
    const known = current.map((column) => column.name).join(", ") || "none";
    throw invalidFlagValue(dropped, `names ${JSON.stringify(unknown)}, which is not a typed column; the typed columns are: ${known}`);
  }
  const additions = added === "auto" ? await propose(connection, name, current, self) : added;
  const kept = current.filter((column) => !droppedNames.includes(column.name));
  for (const { name: column, path } of additions) {
    const other = kept.find((existing) => existing.name === column && existing.path !== path);
    if (other === undefined) continue;
    // It may be an accident, because fields such as `_id` and `id` get the same name.
    const note = `with this change, the column ${column} takes ${path} instead of ${other.path}; NAME=FIELD:TYPE chooses another name`;
    self.errors.write(`pico: ${toPlainLine(note)}
`);
  }
  return [...new Map([...kept, ...additions].map((column) => [column.name, column])).values()];
}

async function propose(
  connection: ClientSettings,
  name: string,
  existing: readonly TypedColumn[],
  { errors }: Pick<ProgramProcess, "errors">,
): Promise<readonly TypedColumn[]> {
  const fail = (problem: string) => new PicoError("settings", `--columns auto ${problem}`, { flag: "--columns" });
  if (connection.protocol !== "pico") throw fail("reads records with the Pico protocol; use --protocol pico");
  const bodies: Uint8Array[] = [];
  let sizeBytes = 0;
  const fields: DeclaredField[] = [];
  let remedy = "append some, or list the columns";
  for await (const record of openPicoTopic(connection, name, null).records({
    from: { last: SAMPLE_RECORDS },
    live: "off",
    decode: "fields",
  })) {
    const body = shownPart(record, "body");
    if (body === null || record.payload !== null) continue;
    fields.push(...(record.decoded?.fields ?? []));
    if (body[0] === 0) remedy = record.decoded?.error ?? "if they are Avro or Protobuf with a schema id, add --value-format registry";
    sizeBytes += body.length;
    if (bodies.push(body) >= SAMPLE_RECORDS || sizeBytes >= SAMPLE_BYTES_MAX) break;
  }
  const { objectCount, columns, omittedCount } = proposeColumns(bodies, existing, fields);
  if (objectCount === 0) throw fail(`found no JSON object among the latest records of ${name}; ${remedy}`);
  const source = objectCount === 1 ? "the latest JSON object" : `the latest ${objectCount} JSON objects`;
  errors.write(`pico: from ${source}, chose ${columns.length === 0 ? "no new column" : toPlainLine(formatColumns(columns))}\n`);
  if (omittedCount > 0)
    errors.write(`pico: left out the ${omittedCount} rarest fields, because the limit is ${TYPED_COLUMNS_MAX} columns\n`);
  return columns;
}
