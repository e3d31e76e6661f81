/**
 * One run of `pico append`: reads and validates lines, and passes them to an idempotent producer, so each becomes a record once
 * and in order. The producer's queue is bounded, and a full queue applies backpressure to the input.
 */

import { isStreamError, type StreamError, type StreamErrorCode } from "../../client/core/errors/stream-error.ts";
import { utf8Decoder } from "../../lib/bytes.ts";
import { CARRIAGE_RETURN } from "../../lib/encoding/ascii.ts";
import { messageOf } from "../../lib/errors.ts";
import { formatCount } from "../../lib/format-count.ts";
import { KIB } from "../../lib/units.ts";
import type { LineProducer, LineTarget } from "../connection/stream-client.ts";
import { describeError, remedyOf } from "../framework/format-error.ts";
import type { DataInput } from "../framework/program-process.ts";
import type { AppendAcks } from "./acks.ts";
import type { ArrayCheck } from "./array-check.ts";
import type { AppendHints } from "./hints.ts";
import { CLI_LINE_BYTES_MAX, InputLines, type InputOptions } from "./input-lines.ts";
import { type InputRemedy, InvalidInput } from "./invalid-input.ts";
import { isEmptyArray, JsonValues } from "./json-values.ts";
import { type KeySource, keyOfValue } from "./record-key.ts";
import { type TimeSource, timeOfValue } from "./record-time.ts";

/** Size of one chunk of input. */
const CLI_INPUT_BYTES = 256 * KIB;

const NO_TIME: TimeSource = { fixed: null };

/** After an acknowledgement, these codes mean that the stream that stored the lines no longer exists. */
const STREAM_LOST_CODES: readonly StreamErrorCode[] = ["not_found", "gone", "sequence_gap"];

/** The run ended before the input did. `message` reports how much of the input is durable. */
export class AppendStopped extends Error {
  override readonly name = "AppendStopped";

  constructor(
    message: string,
    readonly isInterrupted: boolean,
    cause: unknown,
  ) {
    super(message, { cause });
  }
}

export interface AppendRunOptions extends InputOptions {
  readonly input: DataInput;
  readonly key: KeySource;
  /** @default no record has an event time */
  readonly time?: TimeSource;
  readonly hints: AppendHints;
  /** False over Durable Streams, which rejects an empty body and an empty JSON array. */
  readonly allowsEmptyRecords: boolean;
  readonly acks: Pick<AppendAcks, "count" | "next" | "recordRead">;
  /** Whether to refuse text that has carriage returns but no line feed, as Excel's "CSV (Macintosh)" does. @default false */
  readonly refusesCarriageReturnEndings?: boolean;
  /** @default an array is a record like any other */
  readonly arrayCheck?: ArrayCheck;
  /** Changes a line before it is used, or returns null to skip it. */
  readonly cleanLine?: (line: Uint8Array) => Uint8Array | null;
  /** Called for the first line, so empty input sends no request. */
  readonly open: (firstLine: Uint8Array) => Promise<LineTarget>;
}

/** The input cannot be read. The records before the failure still become durable. */
class InputFailed extends Error {}
class Interrupted extends Error {}

export class AppendRun {
  readonly #options: AppendRunOptions;
  readonly #lines: InputLines;
  /** Null unless the input is JSON: on a JSON stream, or when keys or times come from a field. */
  #json: JsonValues | null = null;
  #producer: LineProducer | null = null;
  #writtenCount = 0;
  /** The last line of each record that is written but not yet known to be durable. The producer's queue bounds its length. */
  readonly #pendingLastLines: number[] = [];
  /** The line after the last durable record. */
  #resumeLine: number;
  /** The first failure or interrupt, if any. */
  #failure: { readonly reason: unknown } | null = null;
  /** Aborts the current wait for input or for the stream to open. */
  #rejectWait: (reason: unknown) => void = () => {};

  constructor(options: AppendRunOptions) {
    this.#options = options;
    this.#lines = new InputLines(options);
    this.#resumeLine = options.fromLine;
  }

  /** Stops reading. `run` rejects once the lines already read are durable. */
  interrupt(): void {
    this.#fail(new Interrupted("interrupted"));
  }

  /** Resolves when every line is durable. Rejects with `AppendStopped`. */
  async run(): Promise<void> {
    try {
      const buffer = new Uint8Array(CLI_INPUT_BYTES);
      for (;;) {
        const count = await this.#read(buffer);
        this.#options.acks.recordRead(count);
        for (const given of this.#lines.split(buffer.subarray(0, count))) {
          const line = this.#options.cleanLine === undefined ? given : this.#options.cleanLine(given);
          if (line === null) continue;
          this.#producer ??= await this.#open(line);
          const isWholeInput = count === 0 && this.#lines.number === 1;
          await this.#write(this.#producer, line, { isWholeInput });
        }
        if (count === 0) break;
        this.#advanceResumeLine();
        this.#watch();
      }
      this.#json?.end();
      await this.#producer?.close();
    } catch (error) {
      throw await this.#stop(error);
    }
  }

  #read(buffer: Uint8Array): Promise<number> {
    return this.#unlessFailed(() =>
      this.#options.input.read(buffer).catch((error: unknown) => {
        throw new InputFailed(messageOf(error), { cause: error });
      }),
    );
  }

  /** Runs `wait`, but rejects as soon as the run fails, so idle input or an unresponsive server cannot delay the exit. */
  #unlessFailed<T>(wait: () => Promise<T>): Promise<T> {
    if (this.#failure !== null) return Promise.reject(this.#failure.reason);
    return new Promise((resolve, reject) => {
      this.#rejectWait = reject;
      wait().then(resolve, reject);
    });
  }

  /** Still writes after an interrupt, which only stops reading. A failed producer rejects the line itself. */
  #write(producer: LineProducer, line: Uint8Array, { isWholeInput }: { readonly isWholeInput: boolean }): Promise<void> {
    if (isWholeInput && this.#json === null && this.#options.refusesCarriageReturnEndings === true) refuseCarriageReturnEndings(line);
    const lastLine = this.#lines.number;
    const firstLine = this.#json?.openLine ?? lastLine;
    const record = this.#json === null ? line : this.#json.add(line, lastLine);
    if (record === null) return Promise.resolve();
    if (!this.#options.allowsEmptyRecords && (record.length === 0 || (this.#json !== null && isEmptyArray(record)))) {
      const what = record.length === 0 ? "is empty" : "has an empty array";
      throw new InvalidInput(`line ${lastLine} ${what}: Durable Streams has no empty records`, { kind: "skip", lastLine });
    }
    const { arrayCheck } = this.#options;
    if (arrayCheck?.appliesTo(record) !== true) return this.#writeRecord(producer, record, firstLine, lastLine);
    return this.#unlessFailed(() => arrayCheck.check(firstLine)).then(() => this.#writeRecord(producer, record, firstLine, lastLine));
  }

  #writeRecord(producer: LineProducer, record: Uint8Array, firstLine: number, lastLine: number): Promise<void> {
    const source = this.#options.key;
    const key = "field" in source ? keyOfValue(utf8Decoder.decode(record), source.field, { firstLine, lastLine }) : source.fixed;
    const { time = NO_TIME } = this.#options;
    const eventTime = "field" in time ? timeOfValue(utf8Decoder.decode(record), time.field, { firstLine, lastLine }) : time.fixed;
    this.#writtenCount += 1;
    this.#pendingLastLines.push(lastLine);
    return producer.write(record, key, eventTime);
  }

  async #open(firstLine: Uint8Array): Promise<LineProducer> {
    const { producer, isJson } = await this.#unlessFailed(() => this.#options.open(firstLine));
    const { key, time = NO_TIME } = this.#options;
    if (isJson || "field" in key || "field" in time) this.#json = new JsonValues(CLI_LINE_BYTES_MAX);
    return producer;
  }

  #advanceResumeLine(): void {
    const pendingCount = this.#writtenCount - this.#durableCount;
    const lastLine = this.#pendingLastLines.splice(0, this.#pendingLastLines.length - pendingCount).at(-1);
    if (lastLine !== undefined) this.#resumeLine = lastLine + 1;
  }

  /** Reports a producer failure immediately, even if the input is idle. */
  #watch(): void {
    this.#producer?.flush().catch((error: unknown) => this.#fail(error));
  }

  #fail(reason: unknown): void {
    this.#failure ??= { reason };
    this.#rejectWait(reason);
  }

  async #stop(reason: unknown): Promise<AppendStopped> {
    // Also true if the producer failed first, as it does when a second interrupt aborts a wait for queue space or the last ack.
    const isInterrupted = this.#failure?.reason instanceof Interrupted;
    if (!(reason instanceof InvalidInput || reason instanceof InputFailed || reason instanceof Interrupted)) {
      // After an ack the endpoint is known to be right, so the only useful advice is how to resume, and how to replace a token.
      const remedy = this.#options.acks.count === 0 || isStreamError(reason, "unauthenticated") ? remedyOf(reason) : "";
      return new AppendStopped(`${describeError(reason)}${this.#describeFailedRun(reason)}${remedy}`, isInterrupted, reason);
    }
    try {
      await this.#producer?.close();
    } catch (failure) {
      const message = `${reason.message}; ${describeError(failure)}${this.#describeFailedRun(failure)}`;
      return new AppendStopped(message, isInterrupted, failure);
    }
    this.#advanceResumeLine();
    const advice = reason instanceof InvalidInput ? `; ${this.#options.hints.remedy(this.#remedyFor(reason))}` : this.#resumeHint();
    return new AppendStopped(`${reason.message}${this.#describeDurable()}${advice}`, isInterrupted, reason);
  }

  /** A run cannot resume in the middle of a JSON value. */
  #remedyFor({ remedy }: InvalidInput): InputRemedy {
    const line = this.#json?.openLine ?? null;
    if (line === null || (remedy.kind === "skip" && remedy.lastLine === line)) return remedy;
    return remedy.kind === "decode" ? { ...remedy, line } : { kind: "correct", line };
  }

  /** Says what is durable, and how to resume, after `failure` ended the producer. */
  #describeFailedRun(failure: unknown): string {
    const { acks, hints } = this.#options;
    this.#advanceResumeLine();
    if (acks.count > 0 && isStreamError(failure) && isStreamLost(failure)) {
      return `; the stream was deleted or recreated during the run, along with ${formatCount(acks.count, this.#recordNoun)}`;
    }
    const [lastLine] = this.#pendingLastLines;
    if (this.#producer?.durableCount !== undefined && this.#pendingLastLines.length > 1) return this.#describeFailedTopicRun(failure);
    // A rejection shows that the batch was not stored; a lost response or a forced stop shows nothing.
    const isUnknown = lastLine !== undefined && (!isStreamError(failure) || failure.isOutcomeUnknown);
    const durable = `${this.#describeDurable()}${isUnknown ? `, and more may be: ${hints.read(acks.next)} shows them` : ""}`;
    if (isStreamError(failure, "closed")) return durable;
    // The producer splits a batch that is too large, so the first pending record is too large by itself.
    if (isStreamError(failure, "payload_too_large") && lastLine !== undefined && !isUnknown) {
      return `${durable}; the record that ends on line ${lastLine} is too large; ${hints.remedy({ kind: "skip", lastLine })}`;
    }
    return `${durable}${this.#resumeHint()}`;
  }

  /** Several requests were in flight, so the durable lines need not be consecutive. */
  #describeFailedTopicRun(failure: unknown): string {
    const laterCount = this.#options.acks.count - this.#durableCount;
    const isRejected = isStreamError(failure) && !failure.isOutcomeUnknown;
    const known = laterCount === 0 ? "" : `, and ${formatCount(laterCount, `later ${this.#recordNoun}`)} with other keys`;
    const durable = `${this.#describeDurable()}${known}${isRejected ? "" : ", and more may be"}`;
    if (isStreamError(failure, "closed")) return durable;
    const mayRepeat = laterCount > 0 || !isRejected;
    return `${durable}; to resume${mayRepeat ? ", which appends those again" : ""}: ${this.#options.hints.resume(this.#resumeLine)}`;
  }

  /** The number of records, from the first one on, that are all durable. */
  get #durableCount(): number {
    return this.#producer?.durableCount?.() ?? this.#options.acks.count;
  }

  get #recordNoun(): string {
    return this.#json === null ? "line" : "value";
  }

  #describeDurable(): string {
    const count = this.#durableCount;
    const noun = this.#recordNoun;
    return count > 1 ? `; ${count} ${noun}s are durable` : `; ${count === 0 ? "no" : 1} ${noun} is durable`;
  }

  /** Empty if nothing is durable, because the same command then resumes. */
  #resumeHint(): string {
    const { acks, hints } = this.#options;
    return acks.count === 0 ? "" : `; to resume: ${hints.resume(this.#resumeLine)}`;
  }
}

function refuseCarriageReturnEndings(input: Uint8Array): void {
  if (!input.subarray(0, -1).includes(CARRIAGE_RETURN)) return;
  const remedy = "convert them with tr '\\r' '\\n', or end the input with a line feed to make it one record";
  throw new InputFailed(`the input has carriage returns but no line feed; ${remedy}`);
}

/** A recreated stream does not know the producer, so it expects sequence 0. */
function isStreamLost({ code, facts }: StreamError): boolean {
  return STREAM_LOST_CODES.includes(code) || (code === "bad_request" && facts.expectedSeq === 0);
}
