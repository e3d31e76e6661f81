/** Produces one page of a list in parts: the streams and topics of the view, merged with the outputs of jobs that have no stream. */
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import type { ListItem, ListResult, StreamService } from "../stream-service.ts";
import { compareNames, type ListedOutput, type NameRange, OutputCursor, type OutputSource, settingsOfOutput } from "./output-cursor.ts";

/** In the order of their names, and without overlap. */
export type NameRanges = readonly [NameRange, ...NameRange[]];

export class ListPage {
  /** The name after which the list continues. Once the page has ended, null means that the list has too. */
  next: string | null;
  #isEnded = false;
  #itemCount = 0;
  #range: NameRange;
  readonly #laterRanges: NameRange[];
  /** Null until the first part of a range has brought the view up to date. */
  #outputs: OutputCursor | null = null;

  constructor(
    private readonly deps: { readonly streams: Pick<StreamService, "list">; readonly outputs: OutputSource },
    [range, ...laterRanges]: NameRanges,
    after: string | null,
    private readonly limit: number,
    /** Gets the name of an output, or the prefix of all outputs of a queue. */
    private readonly isOutputWanted: (name: string) => boolean,
  ) {
    this.next = after;
    this.#range = range;
    this.#laterRanges = laterRanges;
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  /**
   * Returns the next items, which may be none even if the page goes on. Each part continues after the last name, so a stream or an
   * output that exists throughout is listed exactly once.
   */
  nextPart(itemsMax: number): MaybePromise<readonly ListItem[]> {
    const limit = Math.min(itemsMax, this.limit - this.#itemCount);
    const { isOutputWanted } = this;
    const isContinuation = this.#outputs !== null;
    const listed = this.deps.streams.list({ prefix: this.#range.prefix, after: this.next, limit, isContinuation, isOutputWanted });
    return listed instanceof Promise ? listed.then((ready) => this.#merge(ready, limit)) : this.#merge(listed, limit);
  }

  #merge(listed: ListResult, limit: number): MaybePromise<readonly ListItem[]> {
    const { prefix, isExact } = this.#range;
    this.#outputs ??= new OutputCursor(this.#wantedOutputs(), [this.#range], this.next);
    const outputs = this.#outputs;
    const streams = isExact ? listed.items.filter(({ name }) => name === prefix) : listed.items;
    const items: ListItem[] = [];
    let takenCount = 0;
    while (items.length < limit) {
      const stream = streams[takenCount];
      const output = outputs.peek();
      const isOutputFirst = output !== undefined && (stream === undefined || compareNames(output.name, stream.name) < 0);
      const item = isOutputFirst ? outputItem(output) : stream;
      if (item === undefined || !outputs.isKnownUpTo(item.name)) break;
      if (!isOutputFirst) takenCount += 1;
      items.push(item);
      outputs.skipTo(item.name);
      this.next = item.name;
    }
    this.#itemCount += items.length;

    const hasMoreStreams = takenCount < streams.length || (listed.hasMore && !isExact);
    if (!hasMoreStreams && outputs.peek() === undefined && outputs.frontier === null) this.#endRange();
    else if (this.#itemCount === this.limit) this.#isEnded = true;
    else if (items.length < limit) return this.#askQueue(outputs).then(() => items);
    return items;
  }

  #wantedOutputs(): OutputSource {
    const { outputs } = this.deps;
    return { listedPrefixes: () => outputs.listedPrefixes().filter(this.isOutputWanted), list: (...request) => outputs.list(...request) };
  }

  #endRange(): void {
    const range = this.#laterRanges.shift();
    if (range === undefined) {
      this.next = null;
      this.#isEnded = true;
      return;
    }
    this.#range = range;
    this.#outputs = null;
    this.#isEnded = this.#itemCount === this.limit;
  }

  /** Call it when all names up to the frontier are listed. */
  async #askQueue(outputs: OutputCursor): Promise<void> {
    const { frontier } = outputs;
    if (await outputs.advance(this.limit - this.#itemCount)) return;
    if (this.#itemCount === 0) outputs.throwIfFailed();
    this.next = frontier;
    this.#isEnded = true;
  }
}

function outputItem(output: ListedOutput): ListItem {
  return { name: output.name, settings: settingsOfOutput(output), isClosed: output.isClosed, startOffset: 0, nextOffset: output.tail };
}
