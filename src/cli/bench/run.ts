/** One run of `pico bench`: creates the streams, applies the load, reports, and deletes the streams however the run ended. */
import { isStreamError } from "../../client/core/errors/stream-error.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { formatCount } from "../../lib/format-count.ts";
import { describeError, remedyOf } from "../framework/format-error.ts";
import { hideTokens } from "../framework/hide-tokens.ts";
import { printNote } from "../framework/print-note.ts";
import { EXIT_CODE_INTERRUPTED, type ProgramProcess } from "../framework/program-process.ts";
import { BenchStream } from "./bench-stream.ts";
import type { Host } from "./host.ts";
import { Load, type LoadResult, type Progress } from "./load.ts";
import { formatJson, formatProgress, formatResult } from "./report.ts";
import type { BenchSettings } from "./settings.ts";
import { warnOfResult, warnOfSettings } from "./warnings.ts";
import { createRecordSource, createWire } from "./wire.ts";

const EXIT_CODE_FAILURE = 1;
/** Concurrent creates or deletes. */
const SETUP_REQUESTS_MAX = 32;

/** Resolves with the exit code. */
export function runBench(settings: BenchSettings, self: ProgramProcess, host: Host): Promise<number> {
  return new BenchRun(settings, self, host).run();
}

class BenchRun {
  readonly #settings: BenchSettings;
  readonly #self: ProgramProcess;
  readonly #host: Host;
  /** The start of the names of this run's streams. */
  readonly #stem: string;
  readonly #streams: readonly BenchStream[];
  #load: Load | null = null;
  #isInterrupted = false;
  #hasFailed = false;

  constructor(settings: BenchSettings, self: ProgramProcess, host: Host) {
    this.#settings = settings;
    this.#self = self;
    this.#host = host;
    this.#stem = `${settings.prefix}${host.processId}-${self.clock.nowMs()}-`;
    const records = createRecordSource(settings);
    const deps = { records, wire: createWire(settings, records) };
    this.#streams = Array.from({ length: settings.streams }, (_, index) => new BenchStream(`${this.#stem}${index}`, settings, deps));
  }

  async run(): Promise<number> {
    this.#self.onStopSignal(() => this.#interrupt());
    try {
      await this.#createStreams();
      if (!this.#hasFailed && !this.#isInterrupted) await this.#measure();
    } finally {
      await this.#cleanUp();
    }
    if (this.#hasFailed) return EXIT_CODE_FAILURE;
    return this.#isInterrupted ? EXIT_CODE_INTERRUPTED : 0;
  }

  #interrupt(): void {
    if (this.#isInterrupted) {
      printNote(this.#self, `streams that start with ${this.#stem} may remain`);
      this.#self.exitImmediately(EXIT_CODE_INTERRUPTED);
      return;
    }
    this.#isInterrupted = true;
    printNote(this.#self, "interrupted; finishing (Ctrl-C again exits immediately)");
    this.#load?.end();
  }

  /** A create is never aborted, because only its response shows whether there is a stream to delete. */
  async #createStreams(): Promise<void> {
    try {
      await mapConcurrently(this.#streams, SETUP_REQUESTS_MAX, async (stream) => {
        if (!this.#isInterrupted) await stream.create();
      });
    } catch (error) {
      const remedy = `; use a token that can create streams under ${this.#settings.prefix}, or add --prefix with one that yours covers`;
      this.#fail(describeFailure(error, remedy));
    }
  }

  async #measure(): Promise<void> {
    const settings = this.#settings;
    const self = this.#self;
    const isText = settings.output === "text";
    const early = warnOfSettings(settings, self.environment);
    for (const warning of early) printNote(self, warning);
    const onProgress = (progress: Progress) => self.errors.write(`${formatProgress(settings, progress)}\n`);
    const loadSettings = isText ? settings : { ...settings, intervalMs: 0 };
    this.#load = new Load(loadSettings, this.#streams, { clock: self.clock, host: this.#host, onProgress });
    const result = await this.#load.run();

    const late = warnOfResult(settings, result);
    const error = describeLoadFailure(result);
    if (isText) self.errors.write(`${formatResult(settings, result)}\n`);
    for (const warning of late) printNote(self, warning);
    if (error !== null) this.#fail(error);
    if (isText) return;
    const json = formatJson(settings, result, { isInterrupted: this.#isInterrupted, error, warnings: [...early, ...late] });
    await self.output.write(utf8Encoder.encode(`${json}\n`));
  }

  /** Stops at the first failure, because each further delete could wait for its timeout. */
  async #cleanUp(): Promise<void> {
    const remaining = new Set(this.#streams.filter(({ isCreated }) => isCreated));
    const describeRemaining = () => {
      const [first] = remaining;
      return remaining.size === 1 ? first?.name : `${formatCount(remaining.size, "stream")} that start with ${this.#stem}`;
    };
    if (remaining.size === 0) return;
    if (this.#settings.keepsStreams) return printNote(this.#self, `kept ${describeRemaining()}`);
    try {
      await mapConcurrently([...remaining], SETUP_REQUESTS_MAX, async (stream) => {
        await stream.delete();
        remaining.delete(stream);
      });
    } catch (error) {
      this.#fail(`cannot delete ${describeRemaining()}: ${hideTokens(describeError(error))}; clean up with pico delete`);
    }
  }

  #fail(message: string): void {
    this.#hasFailed = true;
    printNote(this.#self, message);
  }
}

function describeLoadFailure({ failure }: LoadResult): string | null {
  if (failure === null) return null;
  const { operation, error } = failure;
  if (operation === "read") return `a read failed: ${describeFailure(error, "; use a token that can read, or add --no-read")}`;
  const remedy = isStreamError(error, "payload_too_large") ? "; lower --batch or --record-size" : "";
  // The client's advice is for a program that needs its records.
  return `an append failed: ${describeFailure(error).replace("; use a producer to make retries safe", "")}${remedy}`;
}

/** `deniedRemedy` replaces the usual advice for a token that lacks a permission. */
function describeFailure(error: unknown, deniedRemedy = remedyOf(error)): string {
  return hideTokens(describeError(error)) + (isStreamError(error, "permission_denied") ? deniedRemedy : remedyOf(error));
}
