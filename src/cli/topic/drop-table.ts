/** `pico topic drop-table`: deletes a table with its files. */
import { malformed } from "../../client/core/errors/stream-error.ts";
import { pathOf } from "../../client/core/stream/stream-path.ts";
import { parseJson } from "../../client/core/values.ts";
import { Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import { utf8Decoder } from "../../lib/bytes.ts";
import { isObject } from "../../lib/encoding/json-value.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatCount } from "../../lib/format-count.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { streamNamesOf } from "../../services/export/iceberg/table-names.ts";
import { type DropResult, type StoredTable, type StoredTables, TABLE_ID_MAX } from "../../wire/tables.ts";
import { readClientSettings, toClientOptions } from "../connection/client-flags.ts";
import { unlessDenied } from "../connection/credential.ts";
import { parseStreamOperand } from "../connection/open-stream.ts";
import { type CommandCall, type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { unsupported } from "../framework/format-error.ts";
import { printNote } from "../framework/print-note.ts";
import { promptYesOrNo } from "../framework/prompt-yes-or-no.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { parseTableName } from "./table-name.ts";

const STATE_TEXTS: Readonly<Record<StoredTable["state"], string>> = {
  current: "the table",
  former: "an earlier table",
  dropped: "the remaining files of a dropped table",
};

export const TOPIC_DROP_TABLE_COMMAND: CommandDefinition = {
  name: "drop-table",
  summary: "delete an Iceberg table with its files, and keep the stream",
  description: [
    "Removes the table from the catalog, turns its export off, and deletes its files. It cannot be undone, so it asks first. A script " +
      'must pass --yes. Prints "dropped=true" on stderr, or "dropped=false" if there was no table; both count as success.',
    "The stream keeps its records and its typed columns, and --files iceberg starts a new table from those records.",
    "It also drops the table of a stream that was deleted. If the name has been used again, it lists the tables, and --id selects one.",
  ],
  operands: [STREAM_OPERAND],
  flags: [
    defineCallFlag("--id", "NUMBER", "the table to drop, which is the number at the end of its location", "the only one"),
    defineCallFlag("--yes", null, "do not ask", null),
  ],
  isClient: true,
  examples: [
    { line: "pico topic drop-table /clicks", description: "drop the table, after a confirmation" },
    { line: "pico topic drop-table /clicks --id 7 --yes", description: "drop one of several tables from a script" },
  ],
  async run(call) {
    const { operands, values, self } = call;
    const name = parseStreamOperand(operands[0] ?? "");
    const id = values.number("--id", 1, TABLE_ID_MAX);
    const settings = await readClientSettings(values, self);
    if (settings.protocol === "ds") throw unsupported("Durable Streams cannot drop a table; use --protocol pico");
    const transport = new Transport(toClientOptions(settings), picoError);
    const path = tablesPathOf(name);

    const table = selectTable(name, await request<StoredTables>(transport, "GET", path), id);
    if (table === null || table.state === "dropped") await rejectTableName(transport, operands[0] ?? "");
    if (table !== null) {
      await confirm(call, `Delete ${STATE_TEXTS[table.state]} of ${name}, with ${describeContent(table)}, permanently?`);
      const result = await request<DropResult>(transport, "DELETE", `${path}?id=${table.id}`);
      const note = describeRemains(result);
      if (note !== null) printNote(self, note);
    }
    self.errors.write(`dropped=${table !== null}\n`);
    return 0;
  },
};

function tablesPathOf(name: string): string {
  return `/_sys/tables${pathOf(name)}`;
}

/** Throws `settings` if the operand is the name of another stream's table, which the user would otherwise believe to be gone. */
async function rejectTableName(transport: Transport, operand: string): Promise<void> {
  const tableName = operand.includes("/") ? null : parseTableName(operand);
  const [name] = tableName === null ? [] : streamNamesOf(tableName);
  if (name === undefined) return;
  const { tables = [] } = (await unlessDenied(request<StoredTables>(transport, "GET", tablesPathOf(name)))) ?? {};
  if (tables.every(({ state }) => state === "dropped")) return;
  const remedy = `pass the stream's name, as in pico topic drop-table ${shellQuote(name)}`;
  throw new PicoError("settings", `${operand} is the table of ${name}; ${remedy}`, { flag: "STREAM" });
}

async function request<Document>(transport: Transport, method: "GET" | "DELETE", path: string): Promise<Document> {
  const { body } = await transport.request({ method, path, isRepeatable: true, signal: undefined });
  const document = parseJson(utf8Decoder.decode(body));
  if (!isObject(document)) throw malformed("the response is not a JSON object");
  return document as Document;
}

/** Returns null if there is none. It never guesses, because an earlier table may have the last copy of its records. */
function selectTable(name: string, { tables, isNameInUse }: StoredTables, id: number | null): StoredTable | null {
  const undropped = tables.filter(({ state }) => state !== "dropped");
  const candidates = id === null ? (undropped.length > 0 ? undropped : tables) : tables.filter((table) => table.id === id);
  const [only = null] = candidates;
  const isOfAnotherStream = id === null && isNameInUse && only?.state === "former";
  if ((candidates.length === 1 && !isOfAnotherStream) || tables.length === 0) return only;
  const ambiguity = candidates.length === 1 ? "has only the table of an earlier stream" : "has had several tables";
  const problem = id === null ? `${name} ${ambiguity}` : `${name} has no table with the id ${id}`;
  const choices = tables.map((table) => `--id ${table.id} for ${STATE_TEXTS[table.state]}, with ${describeContent(table)}`);
  throw new PicoError("settings", `${problem}; pass ${choices.join("; or ")}`, { flag: "--id" });
}

function describeContent({ rowCount, location }: StoredTable): string {
  return `${rowCount === null ? "its files" : formatCount(rowCount, "row")} in ${location}`;
}

async function confirm({ values, self }: CommandCall, question: string): Promise<void> {
  if (values.isOn("--yes")) return;
  if (!self.input.isTerminal || !self.isErrorsTerminal) {
    throw new PicoError("settings", "there is no terminal on which to confirm the drop; add --yes", { flag: "--yes" });
  }
  if (!(await promptYesOrNo(self, toPlainLine(question))))
    throw new PicoError("conflict", "the drop was not confirmed, so the table stays");
}

function describeRemains({ location, files, otherFileCount }: DropResult): string | null {
  if (files === "held") return `the server deletes the files in ${location} once the running backup has ended`;
  if (files === "deleting") return `the server is still deleting the files in ${location}`;
  return otherFileCount === 0 ? null : `kept ${formatCount(otherFileCount, "file")} in ${location} that the server has not written`;
}
