/** `pico queue send`: one message, or one for each line or JSON value of the input, which it reads as `pico append` does. */
import { PRODUCER_QUEUE_BYTES } from "../../client/core/limits.ts";
import { Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import type { PicoHeaderInput } from "../../client/pico/record-input.ts";
import { asksForPriority, checkFair } from "../../client/queue/sending/priorities.ts";
import { headersOfOptions, type SendOptions } from "../../client/queue/sending/send-options.ts";
import { SourceAppender } from "../../client/queue/sending/source-appender.ts";
import { BATCH_RECORDS_MAX, OFFSET_MAX } from "../../domain/limits.ts";
import { utf8Decoder, utf8Encoder } from "../../lib/bytes.ts";
import { isJson } from "../../lib/encoding/json-text.ts";
import { withoutByteOrderMark } from "../../lib/encoding/saved-text.ts";
import { PicoError } from "../../lib/errors.ts";
import { randomBelow } from "../../lib/random.ts";
import { QUEUE_DELAY_MS_MAX, QUEUE_SETTINGS } from "../../wire/queue-settings.ts";
import { CLI_PRODUCER_IDS, runUntilInterrupted } from "../append/append.ts";
import { AppendHints } from "../append/hints.ts";
import { ENCODING_FLAG, INPUT_ENCODINGS } from "../append/input-encoding.ts";
import { isBlank } from "../append/json-values.ts";
import { RECORD_FLAGS, readRecordFlags } from "../append/record-flags.ts";
import { AppendRun } from "../append/run.ts";
import { RETRY_FLAG, readRetryMs, toClientOptions } from "../connection/client-flags.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import type { LineOptions } from "../connection/stream-client.ts";
import { openWriteOnlyLines } from "../connection/write-only-lines.ts";
import type { CommandCall, CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";
import { printNote } from "../framework/print-note.ts";
import { printLines } from "../output/stream-lines.ts";
import { type OpenQueue, QUEUE_OPERAND, withQueue } from "./open-queue.ts";
import { PRIORITY_FLAG, readPriority } from "./priority-flag.ts";
import { readDuration } from "./setting-flags.ts";
import { unlessFailed } from "./signal-report.ts";

const FORMATS = ["auto", "lines", "json"] as const;
/** The flags that apply only to stdin. */
const INPUT_FLAGS = ["--key-field", "--format", "--encoding", "--from-line"];

export const QUEUE_SEND_COMMAND: CommandDefinition = {
  name: "send",
  summary: "send a job, or one for each line of stdin",
  description: [
    "Without MESSAGE, each line of stdin is a job, and blank lines are skipped. If the input starts with a JSON object, each JSON " +
      "value is a job instead, and may span several lines.",
    'Prints the number of durable messages on stderr, as in "sent=3". A lost response causes no duplicates. On failure, the command ' +
      "reports how many lines are durable and how to resume.",
  ],
  operands: [QUEUE_OPERAND, { name: "MESSAGE", help: "the body of one job; without it, stdin is read", isOptional: true }],
  flags: [
    defineCallFlag("--delay", "DURATION", "deliver this long after sending, up to 30d", null),
    defineCallFlag("--id", "ID", "drop MESSAGE if one with this id is unfinished, or is recent and succeeded", null),
    defineCallFlag("--unique", "NAME", "drop MESSAGE if an earlier one with this name still waits for a worker", null),
    defineCallFlag("--attempts-max", "NUMBER", "attempts before a job becomes a dead letter", "the queue's"),
    PRIORITY_FLAG,
    defineCallFlag("--output", null, "keep the progress and result, for pico queue result", null),
    defineCallFlag("--ref", null, "print the reference of MESSAGE, as --output also does", null),
    ...RECORD_FLAGS,
    defineCallFlag("--format", FORMATS.join("|"), "whether stdin holds lines of text or JSON values", "auto"),
    ENCODING_FLAG,
    defineCallFlag("--from-line", "NUMBER", "skip the lines of stdin before this one", 1),
    RETRY_FLAG,
  ],
  isClient: true,
  examples: [
    { line: `pico queue send emails '{"to":"ada@example.com"}' --delay 10m`, description: "send one job, for delivery in ten minutes" },
    { line: "jq -c '.[]' users.json | pico queue send emails", description: "send each element of an array" },
  ],
  async run(call) {
    const { values, self } = call;
    const [, message] = call.operands;
    checkFlags(values, message);
    const notice = new OutageNotice(self, readRetryMs(values));
    let exitCode = 0;
    const send = async (open: OpenQueue) => {
      if (message === undefined) exitCode = await sendInput(call, open, notice);
      else await sendOne(call, open, message);
    };
    await withQueue(call, send, notice);
    return exitCode;
  },
};

function checkFlags(values: FlagValues, message: string | undefined): void {
  // An unset shell variable must not become a job.
  if (message === "") throw invalidFlagValue({ text: message, origin: "MESSAGE" }, "is empty; provide a value, or omit it to read stdin");
  const flag = (message === undefined ? ["--id", "--unique", "--ref"] : INPUT_FLAGS).find((name) => values.isGiven(name));
  if (flag === undefined) return;
  const problem =
    message === undefined
      ? `needs MESSAGE${flag === "--ref" ? "; or use pico queue jobs" : ", because all lines of stdin but the first would be dropped"}`
      : "applies only to stdin; omit MESSAGE";
  throw new PicoError("settings", `${flag} ${problem}`, { flag });
}

function readSteering(values: FlagValues): SendOptions {
  const delayMs = readDuration(values, "--delay", 0, QUEUE_DELAY_MS_MAX);
  const attemptsMax = values.number("--attempts-max", 1, QUEUE_SETTINGS.attemptsMax.type.max);
  return {
    ...(delayMs !== undefined && { delayMs }),
    ...(attemptsMax !== null && { attemptsMax }),
    ...readPriority(values),
    output: values.isOn("--output"),
  };
}

async function sendOne({ values, self }: CommandCall, { queue }: OpenQueue, message: string): Promise<void> {
  const { key, headers } = readRecordFlags(values, "pico");
  const id = values.text("--id")?.text;
  const unique = values.text("--unique")?.text;
  const names = { ...(id !== undefined && { id }), ...(unique !== undefined && { unique }) };
  const options = { key: "fixed" in key ? key.fixed : null, headers, ...readSteering(values), ...names };
  const ref = await queue.send(utf8Encoder.encode(message), options);
  if (values.isOn("--ref") || values.isOn("--output")) await printLines(self, [ref]);
  self.errors.write("sent=1\n");
  // A job that waits for a message cannot take plain text, which then holds up the later jobs of its key.
  if (options.key === null || isJson(message)) return;
  const notTaken = (await unlessFailed(queue.job(ref).describe()))?.notTaken;
  if (notTaken !== undefined) printNote(self, notTaken);
}

async function sendInput({ values, self }: CommandCall, { settings, queue }: OpenQueue, notice: OutageNotice): Promise<number> {
  const { key, headers } = readRecordFlags(values, "pico");
  const steering = readSteering(values);
  const format = values.choice("--format", FORMATS) ?? "auto";
  const encoding = values.choice("--encoding", INPUT_ENCODINGS);
  const fromLine = values.number("--from-line", 1, OFFSET_MAX) ?? 1;
  const status = await queue.describe();
  if (asksForPriority(steering)) checkFair(queue.name, status);
  const transport = new Transport(toClientOptions(settings, notice), picoError);
  const stopping = new AbortController();
  const acks = { count: 0, next: null, recordRead: () => {} };
  const producerId = `pico-append-${randomBelow(self.random, CLI_PRODUCER_IDS)}`;
  const headersNow = (): PicoHeaderInput[] => [...headers, ...headersOfOptions(steering, self.clock.nowMs())];
  // A delay counts from when its line is read.
  const fixedHeaders = steering.delayMs === undefined ? headersNow() : null;
  const options: LineOptions = {
    contentType: null,
    get headers() {
      return fixedHeaders ?? headersNow();
    },
    producerId,
    topicProducerId: producerId,
    batchRecordsMax: BATCH_RECORDS_MAX,
    signal: stopping.signal,
    onAck: ({ count }) => {
      acks.count += count;
    },
  };
  const open = async (firstLine: Uint8Array) => ({
    producer: openWriteOnlyLines(transport, new SourceAppender(transport, queue.name, status), options, PRODUCER_QUEUE_BYTES),
    isJson: format === "auto" ? isJsonInput(utf8Decoder.decode(firstLine)) : format === "json",
  });
  const hints = new AppendHints(status.source, values, queue.name);
  const run = new AppendRun({ input: self.input, encoding, fromLine, key, allowsEmptyRecords: true, hints, acks, open, cleanLine });
  const exitCode = await runUntilInterrupted(self, run, stopping, () => {});
  if (exitCode === 0) self.errors.write(`sent=${acks.count}\n`);
  return exitCode;
}

/** Judges by the first line. Throws if that would make one job of what is probably a list of them. */
function isJsonInput(firstLine: string): boolean {
  if (/^\s*\{\s*("|\}|$)/.test(firstLine)) return true;
  // A line of a log may start with a bracket too.
  if (/^\s*\[\s*([{"]|$)/.test(firstLine)) {
    const remedy = "send its elements with jq -c '.[]' FILE | pico queue send, or each array as one message with --format json";
    throw new PicoError("bad_request", `the input starts with a JSON array; ${remedy}`);
  }
  if (!/\r./s.test(firstLine)) return false;
  const remedy = "convert them with tr '\\r' '\\n', or keep them in the message with --format lines";
  throw new PicoError("bad_request", `the input has carriage returns without line feeds; ${remedy}`);
}

/** Neither a blank line nor a byte order mark is a job. Joined files have a mark at the start of each. */
function cleanLine(line: Uint8Array): Uint8Array | null {
  const text = withoutByteOrderMark(line);
  return isBlank(text) ? null : text;
}
