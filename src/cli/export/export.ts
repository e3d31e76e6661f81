/** `pico export`: writes a range of a stream or topic as Parquet or JSON Lines files. */

import { join, resolve } from "node:path";
import { Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import { PicoStream } from "../../client/pico/stream.ts";
import { AMPLE_BUDGETS } from "../../domain/memory/memory-budgets.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { CLOSE_BRACE, OPEN_BRACE } from "../../lib/encoding/ascii.ts";
import { isDefaultType } from "../../lib/encoding/mime.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatBytes, formatCount } from "../../lib/format-count.ts";
import { FILE_FORMATS } from "../../metadata/commands/file-commands.ts";
import { loadEncoder } from "../../services/export/formats/load-encoder.ts";
import { RETRY_FLAG, readClientSettings, readRetryMs, toClientOptions } from "../connection/client-flags.ts";
import { CLUSTER_ID_DEFAULT, readClusterId } from "../connection/cluster-id.ts";
import { openPicoTopic } from "../connection/open-stream.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import { type CommandCall, type CommandDetails, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag, defineFlag } from "../framework/flag-definition.ts";
import type { FlagValues } from "../framework/flag-values.ts";
import { unsupported } from "../framework/format-error.ts";
import { EXIT_CODE_INTERRUPTED } from "../framework/program-process.ts";
import { ProgressLine } from "../framework/progress-line.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { warnAboutDefaultType } from "../streams/default-type-warning.ts";
import { checkOutsideFilesRoot } from "./files-root.ts";
import { findOverlap } from "./overlap.ts";
import { RANGE_FLAGS, readRange, streamPages, topicPages } from "./record-range.ts";
import { describeReplacedStream } from "./replaced-stream.ts";
import { SegmentFiles } from "./segment-files.ts";
import { StagedFiles } from "./staged-files.ts";

export const EXPORT_COMMAND: CommandDetails = {
  description: [
    "Writes the records to DIR/STREAM/date=DAY/, where DuckDB, pandas, Spark or jq can read them, and prints the path of each file. " +
      "A file holds one segment's records of one day in UTC, up to about 128 MiB. pico import reads the files back.",
    "The files appear only when all of them are complete. If one already exists, the command fails and changes nothing. If the " +
      "stream has --files, DIR must be outside the directory that the server writes them to.",
    'The summary on stderr ends with "next=..." or "position=...", the value for --from or --position that continues the export.',
  ],
  operands: [STREAM_OPERAND],
  flags: [
    {
      ...defineCallFlag("--output", "DIR", "directory in which the stream's directory is created", "the current directory"),
      short: "-o",
    },
    defineCallFlag("--format", FILE_FORMATS.join("|"), "format of the files", "parquet"),
    ...RANGE_FLAGS,
    defineFlag("--cluster-id", "NAME", "the server's --cluster-id, with which the column payload_key begins", CLUSTER_ID_DEFAULT),
    RETRY_FLAG,
  ],
  isClient: true,
  examples: [
    { line: "pico export /orders --output lake", description: "write all records as Parquet files under lake/orders" },
    { line: "pico export /orders --format jsonl --since 2h --until 1h", description: "write one hour as JSON Lines" },
    { line: "pico export /orders --partition 3 --from 100 --before 200", description: "write 100 records of one partition" },
  ],
  run: exportRecords,
};

async function exportRecords({ operands: [name = ""], values, self }: CommandCall): Promise<number> {
  const settings = await readClientSettings(values, self);
  const format = values.choice("--format", FILE_FORMATS) ?? "parquet";
  const output = readOutput(values);
  const range = readRange(values, self.clock.nowMs());
  const clusterId = readClusterId(values);
  if (settings.protocol === "ds") throw unsupported("export: Durable Streams carries no timestamps, keys or headers; use --protocol pico");
  const progress = new ProgressLine(self);
  const notice = new OutageNotice(self, readRetryMs(values), progress);
  const topic = openPicoTopic(settings, name, notice);
  const state = await topic.head();
  const { id: streamId } = await topic.describe({ activeOnly: true });
  const directory = resolve(self.workingDirectory, output);
  await checkOutsideFilesRoot(directory, (await topic.settings()).filesStatus);
  const replaced = await describeReplacedStream(directory, topic.name, streamId, range);
  if (replaced !== null) self.errors.write(`pico: ${toPlainLine(replaced)}\n`);
  const pages =
    state.kind === "stream" || range.part !== null
      ? streamPages(
          new PicoStream(new Transport(toClientOptions(settings, notice), picoError), topic.name, range.part),
          topic.name,
          range,
          clusterId,
        )
      : topicPages(topic, state, range, clusterId);

  await using staged = new StagedFiles(directory, self.random);
  const contentType = state.valueFormat === "registry" ? "application/json" : state.contentType;
  const options = { streamName: topic.name, streamId, contentType, format, fileBytesTarget: AMPLE_BUDGETS.fileBytes };
  const files = new SegmentFiles(options, staged, await loadEncoder(format));
  // A first signal lets the current page arrive, so that the unfinished files can be removed.
  let isInterrupted = false;
  self.onStopSignal(() => {
    if (isInterrupted) self.exitImmediately(EXIT_CODE_INTERRUPTED);
    isInterrupted = true;
  });
  let continuation: string | null = null;
  let hasPayloads = false;
  let hasJson = false;
  try {
    for await (const page of pages) {
      if (isInterrupted) break;
      await files.add(page.records);
      hasPayloads ||= page.records.some(({ payload }) => payload !== undefined);
      hasJson ||= page.records.some(({ body }) => body?.[0] === OPEN_BRACE && body.at(-1) === CLOSE_BRACE);
      continuation = page.continuation;
      progress.show(() => `${formatCount(files.recordCount, "record")} read, ${formatBytes(files.sizeBytes)} written`);
    }
  } finally {
    progress.clear();
  }
  if (isInterrupted) {
    self.errors.write("pico: interrupted; nothing was exported\n");
    return EXIT_CODE_INTERRUPTED;
  }
  await files.finish();
  await staged.publish();
  await self.output.write(utf8Encoder.encode(files.paths.map((path) => `${join(output, path)}\n`).join("")));
  const overlap = await findOverlap(directory, files.paths);
  if (overlap !== null) {
    const problem = `${join(output, overlap.earlier)} and ${join(output, overlap.later)} have records in common, which a query counts twice`;
    self.errors.write(`pico: ${problem}; remove the new files, and continue the earlier export with --from or --position\n`);
  }
  if (isDefaultType(contentType) && hasJson) warnAboutDefaultType(self, topic.name);
  // The Pico listener does not report the cluster's id.
  if (hasPayloads && values.text("--cluster-id") === null) {
    self.errors.write(`pico: payload_key assumes the cluster id ${clusterId}; if the server has another, export with --cluster-id\n`);
  }
  const summary = `records=${files.recordCount} files=${files.paths.length}`;
  self.errors.write(`${summary}${continuation === null ? "" : ` ${toPlainLine(continuation)}`}\n`);
  return 0;
}

/** Throws `settings` for a URL. The error has only its scheme, because the rest may hold credentials. */
function readOutput(values: FlagValues): string {
  const output = values.text("--output")?.text ?? ".";
  const scheme = /^[a-z][a-z0-9+.-]+:\/\//i.exec(output)?.[0];
  if (scheme === undefined) return output;
  const remedy = "export to a directory and upload that, or let the server write to a bucket with pico serve --files";
  throw new PicoError("settings", `--output starts with ${scheme}, but must be the path of a local directory; ${remedy}`, {
    flag: "--output",
  });
}
