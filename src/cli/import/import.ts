/** `pico import`: appends the rows of Parquet, JSON Lines and CSV files. */

import { isStreamError } from "../../client/core/errors/stream-error.ts";
import { Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import { lookUpShape } from "../../client/topic/look-up-shape.ts";
import { OFFSET_MAX } from "../../domain/limits.ts";
import { sleep } from "../../lib/clock.ts";
import { formatCount } from "../../lib/format-count.ts";
import { ENCODING_FLAG, INPUT_ENCODINGS } from "../append/input-encoding.ts";
import { RETRY_FLAG, readClientSettings, readRetryMs, toClientOptions } from "../connection/client-flags.ts";
import { openPicoTopic } from "../connection/open-stream.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import { type CommandCall, type CommandDetails, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag, flagGroup } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";
import { describeError, remedyOf, unsupported } from "../framework/format-error.ts";
import { EXIT_CODE_INTERRUPTED } from "../framework/program-process.ts";
import { ProgressLine } from "../framework/progress-line.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { BatchSpool, spoolBytesFor } from "./batch-spool.ts";
import { inExportOrder } from "./export-order.ts";
import { PLACEMENTS } from "./exports/key-layout.ts";
import { RowSorter } from "./exports/row-sorter.ts";
import { readHistory } from "./import-history.ts";
import { ImportedSources } from "./imported-sources.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import { IMPORT_FORMATS, QUOTINGS, type ReadOptions } from "./input/reader.ts";
import { RecordScanner } from "./record-scanner.ts";
import { bar, ImportRun } from "./run.ts";
import { findSources } from "./sources.ts";
import { checkTableFiles } from "./table-files.ts";

/** Time to read that a file will be appended again, and to stop that. A prompt would hang the scripts that run in a terminal. */
const REPEAT_PAUSE_SECONDS = 10;

export const IMPORT_COMMAND: CommandDetails = {
  description: [
    "Appends each row as a JSON object, in order. Exported rows give back their keys, headers, bodies, event times and partitions, with " +
      "each key's records in their original order. A directory stands for the files in it and below it. Files may be compressed with gzip or zstd.",
    "All files are checked first, so an invalid one appends nothing. If the import is interrupted or killed, run the same command " +
      "again: it appends only the missing records. Later, it appends only new files and the rows that files have gained, unless --label differs.",
    "The delimiter and header of a CSV file are detected, and its cells become strings. Skipped lines are reported on stderr.",
  ],
  operands: [STREAM_OPERAND, { name: "FILE...", help: "files, directories or patterns" }],
  flags: [
    { ...defineCallFlag("--key-column", "COLUMN", "take each record's key from this column, such as id or user.id", null), short: "-k" },
    defineCallFlag("--format", IMPORT_FORMATS.join("|"), "format of the files", "by their names"),
    ENCODING_FLAG,
    defineCallFlag("--label", "TEXT", "makes this a separate import, to append the same records again", null),
    defineCallFlag("--accept-duplicates", null, "append a file even if the stream cannot tell whether it has that file already", null),
    defineCallFlag("--file-order", null, "append exported rows as they are in the files, and not as they were stored", null),
    defineCallFlag(
      "--placement",
      PLACEMENTS.join("|"),
      "send exported rows to their original partitions, or to those of their keys",
      "detected",
    ),
    RETRY_FLAG,
    ...flagGroup("CSV:", [
      defineCallFlag("--delimiter", "CHARACTER", 'character between cells, or "tab"', "detected"),
      defineCallFlag("--quoting", QUOTINGS.join("|"), "whether double quotes enclose cells, or are text", "double; detected in TSV"),
      defineCallFlag("--header-line", "NUMBER", "line that holds the column names, counted from 1", "detected"),
      defineCallFlag("--columns", "NAMES", "comma-separated column names, for files without a header", null),
    ]),
  ],
  isClient: true,
  examples: [
    { line: "pico import /orders orders.csv --key-column id", description: "append each row, with its id as the key" },
    { line: "pico import /orders-copy lake/orders", description: "append the records that pico export wrote" },
    { line: "pico import /readings 2029.csv 2030.csv --columns time,celsius", description: "read two files that have no header" },
  ],
  run: importFiles,
};

async function importFiles({ operands: [name = "", ...operands], values, self }: CommandCall): Promise<number> {
  const settings = await readClientSettings(values, self);
  const options = readOptions(values);
  const placement = values.choice("--placement", PLACEMENTS);
  const label = values.text("--label")?.text ?? "";
  if (settings.protocol === "ds") throw unsupported("import: Durable Streams carries no keys or headers; use --protocol pico");
  const progress = new ProgressLine(self);
  const note = (text: string): void => {
    progress.clear();
    self.errors.write(`pico: ${toPlainLine(text)}\n`);
  };
  const notice = new OutageNotice(self, readRetryMs(values), progress);
  const topic = openPicoTopic(settings, name, notice);
  const found = await findSources(operands, self.workingDirectory, note);
  const { partitions } = await lookUpShape(topic);
  const stopping = new AbortController();
  const { signal } = stopping;
  self.onStopSignal(() => (signal.aborted ? self.exitImmediately(EXIT_CODE_INTERRUPTED) : stopping.abort()));
  using spool = new BatchSpool(spoolBytesFor(self.readMemoryLimit?.().bytes));
  const scanner = new RecordScanner(options, label, { clock: self.clock, signal, makeRoom: () => spool.release() });
  const beforeRepeat = async (): Promise<void> => {
    if (!self.isErrorsTerminal) return;
    note(`nothing is appended yet; starting in ${REPEAT_PAUSE_SECONDS} s, unless you press Ctrl-C`);
    await sleep(self.clock, REPEAT_PAUSE_SECONDS * 1000, signal);
    signal.throwIfAborted();
  };
  const acceptsDuplicates = values.isOn("--accept-duplicates");
  const transport = new Transport(toClientOptions(settings, notice), picoError);
  const run = new ImportRun({ scanner, spool, transport, topic, partitions, progress, note, beforeRepeat, acceptsDuplicates, signal });
  try {
    const files = await checkTableFiles(found, { clock: self.clock, signal, note });
    const history = await readHistory(transport, topic, signal);
    using sorter = new RowSorter();
    const onSurveyed = (fraction: number): void => progress.show(() => `reading   ${bar(fraction)}`);
    const onSorted = (count: number): void => progress.show(() => `sorting   ${formatCount(count, "record")}`);
    const deps = { scanner, sorter, imported: new ImportedSources(scanner, history), note, onSurveyed, onSorted };
    const order = { partitions, isFileOrder: values.isOn("--file-order"), hasNewKeys: options.keyColumn !== null, placement };
    await run.run(await inExportOrder(deps, files, order), history, self.clock.nowMs());
  } catch (error) {
    progress.clear();
    if (signal.aborted) {
      note(`interrupted; ${describeStop(run, error)}`);
      return EXIT_CODE_INTERRUPTED;
    }
    if (!(error instanceof InvalidFile || isStreamError(error))) throw error;
    throw new Error(
      `${describeError(error)}; ${describeStop(run, error)}${isStreamError(error) && error.status !== null ? remedyOf(error) : ""}`,
      { cause: error },
    );
  }
  progress.clear();
  self.errors.write(`records=${run.recordCount} appended=${run.appendedCount}\n`);
  const { unreadable } = found;
  if (unreadable.length === 0) return 0;
  throw new Error(
    `the rows of ${formatCount(unreadable.length, "skipped file")}, such as ${unreadable[0]}, are missing; ` +
      "convert such files to Parquet, JSON Lines or CSV and run the same command again, or name them and give --format",
  );
}

/** Throws `settings`. */
function readOptions(values: FlagValues): ReadOptions {
  values.assertAtMostOne(["--header-line", "--columns"]);
  values.assertAtMostOne(["--key-column", "--placement"]);
  const given = values.text("--delimiter");
  const delimiter = given?.text.replace(/^(?:tab|\\t)$/, "\t") ?? null;
  if (given !== null && !/^[^"\r\n]$/u.test(delimiter ?? ""))
    throw invalidFlagValue(given, "is not a delimiter; use one character, such as ; or tab");
  return {
    format: values.choice("--format", IMPORT_FORMATS),
    encoding: values.choice("--encoding", INPUT_ENCODINGS),
    keyColumn: values.text("--key-column")?.text ?? null,
    delimiter,
    quoting: values.choice("--quoting", QUOTINGS),
    headerLine: values.number("--header-line", 1, OFFSET_MAX),
    columns: values.text("--columns")?.text.split(",") ?? null,
  };
}

/** Says what is stored, and how to continue. */
function describeStop({ hasSent, durableCount, recordCount }: ImportRun, error: unknown): string {
  if (!hasSent) return "nothing was appended";
  if (isStreamError(error, "not_found") || isStreamError(error, "gone")) return "the stream was deleted during the import";
  const durable = `at least ${durableCount} of ${recordCount} records are durable`;
  if (isStreamError(error, "closed")) return durable;
  const limit = isStreamError(error, "payload_too_large") ? "raise the server's --max-request-size, then " : "";
  return `${durable}; to resume, ${error instanceof InvalidFile ? "restore the file, then " : limit}run the same command again`;
}
