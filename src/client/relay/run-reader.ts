/** Reads the values of one run from its stream, and finds out how it ends. It makes requests only while its caller waits for it. */
import type { ClientClock } from "../core/environment.ts";
import { isStreamError } from "../core/stream-error.ts";
import type { PicoPage } from "../pico/page.ts";
import type { PicoStream } from "../pico/stream.ts";
import { isErrorChunk } from "./ai-sdk.ts";
import { type Ending, endingOf, isBeginning, kindOf } from "./format.ts";
import { SilenceWatch } from "./silence-watch.ts";
import type { RunPlace } from "./survey.ts";

/**
 * Besides the stored endings:
 * - `replaced`: a later run began before this one had ended.
 * - `overtaken`: a later run has trimmed values that this reader had not read.
 * - `unreadable`: the stream was deleted, or the server has refused the read or could not be reached within the client's retry limits.
 */
export type ReadEnding = Ending | "replaced" | "overtaken" | "unreadable";

export interface RunPart {
  /** JSON texts. */
  readonly values: readonly string[];
  readonly ending: ReadEnding | null;
}

export interface ReaderDeps {
  readonly stream: PicoStream;
  readonly clock: ClientClock;
  /** Must not throw. */
  readonly onError: (error: unknown) => void;
}

interface Following {
  readonly pages: AsyncGenerator<PicoPage, void, undefined>;
  readonly closing: AbortController;
}

export class RunReader {
  readonly #deps: ReaderDeps;
  readonly #place: RunPlace;
  readonly #silence: SilenceWatch;
  #next: number;
  #streamTag: string | null = null;
  #following: Following | null = null;
  /** Set if the run is lost, but this reader may not store that. */
  #isLost = false;

  constructor(deps: ReaderDeps, place: RunPlace) {
    this.#deps = deps;
    this.#place = place;
    this.#next = place.first;
    this.#silence = new SilenceWatch(deps.stream, deps.clock, () => {
      this.#isLost = true;
      this.release();
    });
  }

  /** Waits for values or the ending. Never rejects. */
  async read(): Promise<RunPart> {
    this.#following ??= this.#follow();
    const { pages, closing } = this.#following;
    try {
      for (;;) {
        this.#silence.begin(this.#next, closing.signal);
        const { done, value: page } = await pages.next();
        // Somebody has closed the stream, so the run cannot go on.
        if (done === true) return { values: [], ending: "lost" };
        const part = this.#partOf(page);
        if (part.values.length > 0 || part.ending !== null) return part;
      }
    } catch (error) {
      if (this.#isLost) return { values: [], ending: "lost" };
      if (isStreamError(error, "offset_gone")) return { values: [], ending: "overtaken" };
      if (!closing.signal.aborted && !isStreamError(error, "not_found")) this.#deps.onError(error);
      return { values: [], ending: "unreadable" };
    } finally {
      this.#silence.end();
    }
  }

  /** Closes the connection, which ends a `read` in progress. A later `read` goes on from the same position. */
  release(): void {
    this.#following?.closing.abort();
    void this.#following?.pages.return().catch(() => undefined);
    this.#following = null;
  }

  #follow(): Following {
    const closing = new AbortController();
    const pages = this.#deps.stream.follow({ from: this.#next, streamTag: this.#streamTag, live: "sse", signal: closing.signal });
    return { pages, closing };
  }

  #partOf({ records, next, streamTag }: PicoPage): RunPart {
    this.#next = next;
    this.#streamTag = streamTag;
    const { first, firstBody, ownFrom } = this.#place;
    const values: string[] = [];
    for (const record of records) {
      if (record.seq === first && record.text() !== firstBody) return { values, ending: "unreadable" };
      const kind = kindOf(record);
      const isOfEarlierRun = record.seq < ownFrom;
      if (kind === "value") {
        const text = record.text() || "null";
        // A later run has gone on after that error.
        if (!(isOfEarlierRun && isErrorChunk(text))) values.push(text);
      } else if (isOfEarlierRun) continue;
      else if (kind === "end") return { values, ending: endingOf(record) };
      else if (isBeginning(kind)) return { values, ending: "replaced" };
    }
    return { values, ending: null };
  }
}
