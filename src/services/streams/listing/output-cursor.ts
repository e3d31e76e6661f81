/**
 * Lets one page of a list name the outputs of jobs that have no stream. Only their queues know them, so the page asks each queue when it
 * reaches the names of that queue's outputs.
 *
 * The cursor has a *frontier*, up to which it knows all such outputs. A page may name only what does not lie beyond the frontier, and
 * must read the view again after each `advance`. An output that gets a stream meanwhile is then in the cursor, in the view or in both.
 */
import { isPicoError, type PicoError } from "../../../lib/errors.ts";
import type { StreamSettings } from "../../../metadata/commands/command.ts";
import { sortKeyOf } from "../../../metadata/tables/name-index.ts";

/** A page asks no further queue once it has cost this much. Each read from a stream costs 1. */
const PAGE_COST_MAX = 1024;
/** A call may have to load its queue. */
const CALL_COST = 4;
const CALL_OUTPUTS_MAX = 1000;

/** An output that the view may not list. */
export interface ListedOutput {
  readonly name: string;
  readonly ttlSeconds: number;
  readonly isClosed: boolean;
  readonly tail: number;
}

export interface OutputList {
  /** In the order of their names. */
  readonly outputs: readonly ListedOutput[];
  /** The `after` of the next call, or null at the end. The list may have stopped before its limit, and even without an output. */
  readonly next: string | null;
  /** The reads from streams that the call has needed. */
  readonly readCount: number;
}

export interface OutputSource {
  /** Returns, for each queue that may have such outputs, the text with which their names begin. They are in byte order, and from the view. */
  listedPrefixes(): readonly string[];
  /** Lists the outputs of the queue that has this prefix. Once it resolves, this node's view has all that it has left out. */
  list(prefix: string, after: string, limit: number): Promise<OutputList>;
}

export interface NameRange {
  readonly prefix: string;
  readonly isExact: boolean;
}

/** The part of a range in which one queue may have outputs that the cursor has not fetched. */
interface Span extends NameRange {
  readonly queuePrefix: string;
  after: string;
}

export class OutputCursor {
  /** Ordered by `after`. */
  #spans: Span[];
  /** The fetched outputs that have not been passed, in descending order. */
  #outputs: ListedOutput[] = [];
  #cost = 0;
  #failure: PicoError | null = null;

  constructor(
    private readonly source: OutputSource,
    ranges: readonly NameRange[],
    after: string | null,
  ) {
    const queuePrefixes = source.listedPrefixes();
    this.#spans = ranges.flatMap((range) => queuePrefixes.flatMap((queuePrefix) => spanOf(range, queuePrefix) ?? []));
    this.#sortSpans();
    if (after !== null) this.skipTo(after);
  }

  /** Null if the cursor knows all outputs. */
  get frontier(): string | null {
    return this.#spans[0]?.after ?? null;
  }

  isKnownUpTo(name: string): boolean {
    const { frontier } = this;
    return frontier === null || compareNames(name, frontier) <= 0;
  }

  /** Returns the first fetched output that has not been passed. It may lie beyond the frontier. */
  peek(): ListedOutput | undefined {
    return this.#outputs.at(-1);
  }

  /** Passes this name and all before it. */
  skipTo(after: string): void {
    for (let first = this.peek(); first !== undefined && compareNames(first.name, after) <= 0; first = this.peek()) this.#outputs.pop();
    if (this.isKnownUpTo(after)) return;
    this.#spans = this.#spans.filter(({ prefix }) => after.startsWith(prefix) || compareNames(after, prefix) < 0);
    for (const span of this.#spans) {
      if (compareNames(span.after, after) >= 0) break;
      span.after = after;
    }
  }

  /** Moves the frontier on, by about `wantedCount` outputs. Returns false if the page must end at the frontier instead. */
  async advance(wantedCount: number): Promise<boolean> {
    const [span] = this.#spans;
    if (span === undefined || this.#cost >= PAGE_COST_MAX) return false;
    let list: OutputList;
    try {
      list = await this.source.list(span.queuePrefix, span.after, span.isExact ? 1 : Math.min(wantedCount, CALL_OUTPUTS_MAX));
    } catch (error) {
      if (!isPicoError(error)) throw error;
      this.#failure = error;
      return false;
    }
    this.#cost += CALL_COST + list.readCount;
    const inRange = list.outputs.filter(({ name }) => (span.isExact ? name === span.prefix : name.startsWith(span.prefix)));
    this.#outputs = [...this.#outputs, ...inRange].sort((left, right) => compareNames(right.name, left.name));
    if (!span.isExact && list.next?.startsWith(span.prefix) === true) span.after = list.next;
    else this.#spans.shift();
    this.#sortSpans();
    return true;
  }

  /**
   * Call it for a page that ends at the frontier, and has no items. Throws if a queue could not be asked, because the client would
   * otherwise ask for the next page without a pause, again and again.
   */
  throwIfFailed(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  #sortSpans(): void {
    this.#spans.sort((left, right) => compareNames(left.after, right.after));
  }
}

/** Compares in UTF-8 byte order. */
export function compareNames(left: string, right: string): number {
  if (left === right) return 0;
  return sortKeyOf(left) < sortKeyOf(right) ? -1 : 1;
}

/** Returns the settings that the output's stream would have. */
export function settingsOfOutput({ ttlSeconds }: ListedOutput): StreamSettings {
  return { contentType: "application/json", ttlSeconds: BigInt(ttlSeconds), expiresAtMs: null };
}

/** Returns null if the range can have no output of this queue. After the queue's prefix, a name has only digits and hyphens. */
function spanOf({ prefix, isExact }: NameRange, queuePrefix: string): Span | null {
  if (!isExact && queuePrefix.startsWith(prefix)) return { prefix: queuePrefix, isExact, queuePrefix, after: queuePrefix };
  if (!prefix.startsWith(queuePrefix) || !/^[\d-]+$/.test(prefix.slice(queuePrefix.length))) return null;
  // The prefix may be a whole name, so the span begins just before it.
  const after = `${prefix.slice(0, -1)}${String.fromCharCode(prefix.charCodeAt(prefix.length - 1) - 1)}~`;
  return { prefix, isExact, queuePrefix, after };
}
