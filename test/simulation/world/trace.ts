/** The record of a run: a hash of all steps in order, for comparing runs; event counts by kind; and the last lines, for failure reports. */

/** A scheduler event, identified by its time and random rank. */
export interface TracedEvent {
  readonly atMs: number;
  readonly rank: number;
  readonly label: string;
}

/** Lines kept for a failure report. */
const RECENT_LINES_MAX = 400;

export class Trace {
  #low = 0;
  #high = 0;
  #steps = 0;
  /** A ring buffer whose oldest entry is at `#steps % RECENT_LINES_MAX`. */
  readonly #recent: (string | TracedEvent)[] = [];
  readonly #time = new Float64Array(1);
  readonly #timeWords = new Int32Array(this.#time.buffer);
  readonly counts = new Map<string, number>();
  /** Caches the kinds that match each prefix. An entry is valid while the total number of kinds equals `size`. */
  readonly #kindsOf = new Map<string, { readonly size: number; readonly kinds: readonly string[] }>();

  /** `onLine` receives each line as it is recorded (`--verbose`). */
  constructor(private readonly onLine: ((line: string) => void) | null = null) {}

  /** Adds an event to the hash. Its text is formatted only on demand, because most steps are events. */
  step(event: TracedEvent): void {
    this.#time[0] = event.atMs;
    this.#mix(this.#timeWords[0] ?? 0);
    this.#mix(this.#timeWords[1] ?? 0);
    this.#mix(event.rank);
    this.#keep(event);
  }

  /** Adds a line to the hash. */
  note(line: string): void {
    const hash = Bun.hash.xxHash3(line);
    this.#mix(Number(hash & 0xffff_ffffn));
    this.#mix(Number(hash >> 32n));
    this.#keep(line);
  }

  #keep(entry: string | TracedEvent): void {
    this.#recent[this.#steps % RECENT_LINES_MAX] = entry;
    this.#steps += 1;
    this.onLine?.(textOf(entry));
  }

  /** The 32-bit mixing steps of MurmurHash3 (Austin Appleby), using one of its two constants for each half of the hash. */
  #mix(word: number): void {
    this.#low = Math.imul(this.#low ^ word, 0x85ebca6b);
    this.#low ^= this.#low >>> 13;
    this.#high = Math.imul(this.#high ^ word ^ this.#low, 0xc2b2ae35);
    this.#high ^= this.#high >>> 16;
  }

  /** Counts an event. The suite fails if a required kind never occurs in any seed. */
  count(kind: string, times = 1): void {
    this.counts.set(kind, (this.counts.get(kind) ?? 0) + times);
  }

  /** Sums the counts of all kinds that start with `prefix`. */
  sum(prefix: string): number {
    let known = this.#kindsOf.get(prefix);
    // This is called often and new kinds are rare, so the list is cached.
    if (known === undefined || known.size !== this.counts.size) {
      known = { size: this.counts.size, kinds: [...this.counts.keys()].filter((kind) => kind.startsWith(prefix)) };
      this.#kindsOf.set(prefix, known);
    }
    let sum = 0;
    for (const kind of known.kinds) sum += this.counts.get(kind) ?? 0;
    return sum;
  }

  get steps(): number {
    return this.#steps;
  }

  /** 16 hex digits over everything noted so far. */
  get hash(): string {
    return [this.#high, this.#low].map((half) => (half >>> 0).toString(16).padStart(8, "0")).join("");
  }

  recent(): readonly string[] {
    const oldest = this.#steps % RECENT_LINES_MAX;
    return [...this.#recent.slice(oldest), ...this.#recent.slice(0, oldest)].map(textOf);
  }
}

function textOf(entry: string | TracedEvent): string {
  return typeof entry === "string" ? entry : `${entry.atMs.toFixed(3)} ${entry.label}`;
}
