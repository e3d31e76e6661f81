/** `pico append`: each line of the input becomes a record. */

import { BATCH_RECORDS_MAX, OFFSET_MAX } from "../../domain/limits.ts";
import { randomBelow } from "../../lib/random.ts";
import { RETRY_FLAG, readClientSettings, readRetryMs } from "../connection/client-flags.ts";
import { openStream } from "../connection/open-stream.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import type { LineOptions } from "../connection/stream-client.ts";
import { type CommandCall, type CommandDetails, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { formatError, unsupported } from "../framework/format-error.ts";
import { EXIT_CODE_INTERRUPTED, type ProgramProcess } from "../framework/program-process.ts";
import { PARTITION_FLAG, readPart } from "../streams/part-flags.ts";
import { AppendAcks } from "./acks.ts";
import { appendFile } from "./append-file.ts";
import { appendTombstone } from "./append-tombstone.ts";
import { ArrayCheck } from "./array-check.ts";
import { AppendHints } from "./hints.ts";
import { ENCODING_FLAG, INPUT_ENCODINGS } from "./input-encoding.ts";
import { RECORD_FLAGS, readRecordFlags } from "./record-flags.ts";
import { readTimeFlags, TIME_FLAGS } from "./record-time.ts";
import { AppendRun, AppendStopped } from "./run.ts";

/** The size of the producer id pool that all runs share. It is bounded because a stream remembers each id for days. */
export const CLI_PRODUCER_IDS = 1024;
/** The pool for topics is smaller, because a run uses several ids. */
export const CLI_TOPIC_PRODUCER_IDS = 256;

export const APPEND_COMMAND: CommandDetails = {
  description: [
    "Reads lines of text from stdin and appends each as a record, in order and exactly once. A single line is sent immediately; lines " +
      "that arrive faster than the server responds are batched. The line ending is not part of the record, and is optional on the last " +
      "line. Memory use is bounded for any input size.",
    "On a JSON stream each JSON value is a record. A value starts on a new line and may span several; blank lines are skipped, " +
      "and anything else stops the command with its line number. So does an array, if the stream has typed columns and no queue.",
    "With --key-field or --event-time-field, the input is read as JSON on a stream of any type, and a value without that field stops the command. " +
      "To let a field be absent or null, end its name with a question mark.",
    'Acknowledgements go to stderr, for example "start=0 next=1": the position of the first record, and the position after the last. ' +
      "There is one per record, or with --batch N one per request of up to N records. If stderr is a terminal and stdin is not, a " +
      "progress line and one final acknowledgement are shown instead.",
    "In a topic, a record goes to the segment or partition of its key, and only the records of one key keep their order. Records " +
      'without a key go to any segment. Acknowledgements name it, as in "segment=3 start=0 next=1", and may arrive out of order.',
    "If a response is lost, the request is retried without creating duplicates, even across a server restart. On failure, the command " +
      "reports how many lines are durable and how to resume. Running it again from the beginning appends everything again.",
    "With --file, stdin is not read. The file, of up to 5 GiB, is uploaded to the object store as a payload, and one record that refers " +
      "to it is appended. If the response to that append is lost, the command fails and the record may exist.",
  ],
  operands: [STREAM_OPERAND],
  flags: [
    defineCallFlag("--file", "PATH", "upload this file as a payload, and append one record that refers to it", null),
    defineCallFlag("--tombstone", null, "append one record without a body, which deletes --key in a compacted stream", null),
    ...RECORD_FLAGS,
    ...TIME_FLAGS,
    { ...PARTITION_FLAG, help: "append to this partition of a topic, whatever the keys" },
    defineCallFlag(
      "--content-type",
      "TYPE",
      "content type of the appended data, over Durable Streams or with --file",
      "the stream's type, or that of the file's extension",
    ),
    defineCallFlag("--batch", "NUMBER", `maximum records per acknowledgement, 1 to ${BATCH_RECORDS_MAX}; only 1 over Durable Streams`, 1),
    defineCallFlag("--from-line", "NUMBER", "first line of the input to append, counted from 1", 1),
    ENCODING_FLAG,
    RETRY_FLAG,
  ],
  isClient: true,
  examples: [
    { line: "echo hello | pico append /logs/app", description: "append one record" },
    { line: "echo paid | pico append /orders --key o-17 --header source=shop", description: "append a record with a key and a header" },
    { line: "pico append /prices --key tea --tombstone", description: "delete a key in a compacted stream" },
    { line: "pico append /videos --file big.mp4 --key u7", description: "append a large file by reference" },
    { line: "pico append /orders --key-field customer.id < orders.jsonl", description: "take each record's key from its JSON value" },
    { line: "pico append /readings --event-time-field at < old.jsonl", description: "give each record the time in its JSON value" },
    {
      line: "pico append /logs/app --batch 1000 < app.log",
      description: "append a file, with one acknowledgement per 1,000 lines or fewer",
    },
    {
      line: "tail -F app.log | pico append /logs/app --retry-sec 1h",
      description: "follow a file, and wait up to an hour for the server",
    },
  ],
  run(call) {
    if (call.values.isOn("--tombstone")) return appendTombstone(call);
    const file = call.values.text("--file");
    return file === null ? append(call) : appendFile(call, file);
  },
};

async function append({ operands: [name = ""], values, self }: CommandCall): Promise<number> {
  const settings = await readClientSettings(values, self);
  const batchRecordsMax = values.number("--batch", 1, BATCH_RECORDS_MAX) ?? 1;
  const isPico = settings.protocol === "pico";
  if (!isPico && batchRecordsMax > 1) throw unsupported(`--batch ${batchRecordsMax}: Durable Streams takes one message per request`);
  const { key, headers } = readRecordFlags(values, settings.protocol);
  const time = readTimeFlags(values, settings.protocol);
  const contentType = values.text("--content-type")?.text ?? null;
  const fromLine = values.number("--from-line", 1, OFFSET_MAX) ?? 1;
  const encoding = values.choice("--encoding", INPUT_ENCODINGS);
  const acks = new AppendAcks(self, batchRecordsMax);
  const notice = new OutageNotice(self, readRetryMs(values), acks.progress);
  const stream = openStream(settings, name, notice, readPart(values));
  const stopping = new AbortController();
  const options: LineOptions = {
    contentType,
    headers,
    // A stream tracks its producers for days, and at most 10,000 of them, so frequent runs must not use a new id each time. Two runs that
    // draw the same id fence each other in turn, but neither loses a line.
    producerId: `pico-append-${randomBelow(self.random, CLI_PRODUCER_IDS)}`,
    topicProducerId: `pico-append-${randomBelow(self.random, CLI_TOPIC_PRODUCER_IDS)}`,
    batchRecordsMax: batchRecordsMax === 1 ? BATCH_RECORDS_MAX : batchRecordsMax,
    signal: stopping.signal,
    onAck: (acked) => acks.recordAck(acked),
  };
  const hints = new AppendHints(name, values);
  const open = () => stream.openLines(options);
  const run = new AppendRun({
    input: self.input,
    encoding,
    fromLine,
    key,
    time,
    allowsEmptyRecords: isPico,
    refusesCarriageReturnEndings: true,
    ...(isPico && { arrayCheck: new ArrayCheck(settings, name, notice) }),
    hints,
    acks,
    open,
  });
  const exitCode = await runUntilInterrupted(self, run, stopping, () => acks.progress.clear());
  if (exitCode === 0) acks.finish();
  return exitCode;
}

/** Resolves with the exit code. `onFailure` is called before a failure is reported. */
export async function runUntilInterrupted(
  self: ProgramProcess,
  run: AppendRun,
  stopping: AbortController,
  onFailure: () => void,
): Promise<number> {
  watchSignals(self, run, stopping);
  if (self.input.isTerminal && self.isErrorsTerminal) self.errors.write("type one record per line; press Ctrl-D to finish\n");
  try {
    await run.run();
    return 0;
  } catch (error) {
    onFailure();
    if (!(error instanceof AppendStopped && error.isInterrupted)) throw error;
    self.errors.write(`${formatError(error)}\n`);
    return EXIT_CODE_INTERRUPTED;
  }
}

/** The first signal stops reading input. A second one stops waiting for pending records to become durable. */
function watchSignals(self: ProgramProcess, run: AppendRun, stopping: AbortController): void {
  let isFirst = true;
  self.onStopSignal(() => {
    if (isFirst) run.interrupt();
    else stopping.abort(new Error("interrupted again"));
    isFirst = false;
  });
}
