/** `pico topic flush`: waits until every record is in a file. */

import { isStreamError } from "../../client/core/errors/stream-error.ts";
import type { FilesStatus } from "../../client/core/stream/files.ts";
import { PicoError } from "../../lib/errors.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { type ClientSettings, readClientSettings, toClientOptions } from "../connection/client-flags.ts";
import { openTopic } from "../connection/open-stream.ts";
import { serverFlags } from "../connection/server-flags.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import type { FlagValues } from "../framework/flag-values.ts";
import { printNote } from "../framework/print-note.ts";
import { printLines } from "../output/stream-lines.ts";
import { describeBackfill } from "./backfill-note.ts";
import { printColumnNotes } from "./column-notes.ts";

/** The server waits for almost a minute each time. */
const FLUSH_ATTEMPTS_MAX = 10;

export const TOPIC_FLUSH_COMMAND: CommandDefinition = {
  name: "flush",
  summary: "write all records to files now, and print their location",
  description: [
    "For a stream or topic with --files. Returns once every acknowledged record is in a file, or in a snapshot of the table, and prints their directory.",
    "Fails with the cause if the export is failing, or if it has not caught up after about ten minutes. The export continues either way.",
    "It also waits up to 20 seconds for the new columns of a small table. It says on stderr if a backfill is still running, if values did not fit a typed column, or if a column of a table is null in every row.",
  ],
  operands: [STREAM_OPERAND],
  flags: [defineCallFlag("--json", null, "print the location, the number of files and the lag as a JSON object", null)],
  isClient: true,
  examples: [
    { line: "pico topic flush /orders", description: "bring the files up to date before a query" },
    { line: "pico topic flush /orders && pico delete /orders", description: "delete a stream once its records are in files" },
  ],
  async run({ operands: [name = ""], values, self }) {
    const client = await readClientSettings(values, self);
    const status = await flush(client, name, values);
    await printLines(self, [values.isOn("--json") ? JSON.stringify(status) : status.location]);
    printColumnNotes({ self, values }, status.columnNotes ?? []);
    if (status.backfill !== undefined) printNote(self, describeBackfill(name, status.backfill, values));
    return 0;
  },
};

/** Repeats the request while the export is only behind. */
async function flush(client: ClientSettings, name: string, values: FlagValues): Promise<FilesStatus> {
  const topic = openTopic(client, name);
  const withoutRetries = openTopic(client, name, { ...toClientOptions(client), retry: { attemptsMax: 1 } });
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await withoutRetries.flushFiles();
    } catch (error) {
      if (isStreamError(error, "conflict")) {
        const remedy = `turn them on with pico topic set ${shellQuote(topic.name)} --files parquet${serverFlags(values)}`;
        throw new PicoError("conflict", `${topic.name} has no files to flush; ${remedy}`, {}, error);
      }
      if (!isStreamError(error, "unavailable") || attempt === FLUSH_ATTEMPTS_MAX) throw error;
      const settings = await topic.settings().catch(() => null);
      if (settings?.filesStatus?.error !== null) throw error;
    }
  }
}
