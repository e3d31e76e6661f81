/**
 * A model of what a client knows for certain about one incarnation of a stream, against which its reads are checked.
 *
 * Knowledge comes from responses and reads: a record that was read once is as binding as an acknowledged one. A request without
 * a response allows both outcomes until a read settles it.
 *
 * Each record's text names its writer, attempt and position in the batch, and the rest is derived from those. Any record that
 * is read can therefore be traced and compared byte for byte.
 */

export interface Attempt {
  /** Unique in the run. A writer has one attempt in flight. */
  readonly writer: string;
  /** Increases with each attempt of the writer. */
  readonly number: number;
  /** Length of each record's text. */
  readonly lengths: readonly number[];
  /** The durable tail known when the attempt was first sent. Its records cannot be below this. */
  readonly notBelow: number;
  outcome: "unknown" | "accepted" | "rejected";
  /** The offset of its first record, once acknowledged or read. */
  offset: number | null;
}

export interface StreamHead {
  readonly startOffset: number;
  readonly tail: number;
  readonly isClosed: boolean;
}

const FILLER = "abcdefghijklmnopqrstuvwxyz0123456789".repeat(64);
const SHOWN_LENGTH = 60;

export class StreamModel {
  readonly name: string;
  readonly isJson: boolean;
  /** If both flags of a pair are true, the state is unknown. */
  mayExist = false;
  mayBeMissing = true;
  mayBeOpen = true;
  mayBeClosed = false;
  /** A lower bound on the durable tail. */
  tailMin = 0;
  /** Bounds on the trim point: the highest acknowledged and the highest requested. */
  startMin = 0;
  startMax = 0;
  /** All records below this offset have been read in order and checked. */
  scannedTo = 0;
  readonly violations: string[] = [];
  readonly #attempts = new Map<string, Attempt>();
  /** Record keys by offset, as acknowledged or read. */
  readonly #keys: string[] = [];
  /** Attempts known to be accepted whose offset is unknown. */
  readonly #unplaced = new Set<Attempt>();
  /** Highest attempt of each writer below `scannedTo`. */
  #lastNumbers = new Map<string, number>();

  constructor(name: string, isJson: boolean) {
    this.name = name;
    this.isJson = isJson;
  }

  get recordCount(): number {
    return this.tailMin;
  }

  /** Call before an attempt is sent for the first time. */
  begin(writer: string, number: number, lengths: readonly number[]): Attempt {
    const attempt: Attempt = { writer, number, lengths, notBelow: this.tailMin, outcome: "unknown", offset: null };
    this.#attempts.set(`${writer}:${number}`, attempt);
    return attempt;
  }

  /** The records of an attempt, as they are sent and stored. */
  texts(attempt: Attempt): string[] {
    return attempt.lengths.map((length, index) => this.#text(`${attempt.writer}:${attempt.number}:${index}`, length));
  }

  /** Records that the attempt was acknowledged. `offset` is null for a deduplicated retry. */
  accepted(attempt: Attempt, offset: number | null): void {
    if (attempt.outcome === "rejected") this.#violate(`attempt ${attempt.writer}:${attempt.number} was rejected, then accepted`);
    attempt.outcome = "accepted";
    if (offset === null) {
      if (attempt.offset === null && attempt.lengths.length > 0) this.#unplaced.add(attempt);
      return;
    }
    if (attempt.lengths.length > 0) this.#place(offset, attempt, 0, "acknowledged");
    this.tailMin = Math.max(this.tailMin, offset + attempt.lengths.length);
  }

  rejected(attempt: Attempt): void {
    if (attempt.outcome === "accepted" || attempt.offset !== null) {
      this.#violate(`attempt ${attempt.writer}:${attempt.number} is in the stream, but was later rejected`);
    }
    attempt.outcome = "rejected";
  }

  /** Checks a record that was read. */
  observe(offset: number, stored: string): void {
    const text = this.isJson ? stored.slice(1, -1) : stored;
    const [key = ""] = text.split("|", 1);
    const [writer, number, index] = key.split(":");
    const attempt = this.#attempts.get(`${writer}:${number}`);
    const length = attempt?.lengths[Number(index)];
    if (attempt === undefined || length === undefined || stored !== this.#text(key, length)) {
      this.#violate(
        `offset ${offset} holds ${stored.length} characters that were never sent: ${JSON.stringify(stored.slice(0, SHOWN_LENGTH))}`,
      );
      return;
    }
    if (attempt.outcome === "rejected") this.#violate(`offset ${offset} holds ${key}, which was rejected`);
    this.#place(offset, attempt, Number(index), "read");
    this.tailMin = Math.max(this.tailMin, offset + 1);
  }

  /** Checks the HEAD response of an idle stream, or null if it does not exist, and settles unknown outcomes. */
  observeHead(head: StreamHead | null): void {
    if (head === null) {
      if (!this.mayBeMissing) this.#violate(`the stream is missing, but had ${this.tailMin} records`);
      this.mayExist = false;
      this.mayBeMissing = true;
      return;
    }
    if (!this.mayExist) this.#violate("the stream exists, but its deletion was acknowledged");
    this.mayExist = true;
    this.mayBeMissing = false;
    if (head.tail < this.tailMin) this.#violate(`the tail is ${head.tail}, but records up to ${this.tailMin} were acknowledged or read`);
    if (!this.mayBeOpen && head.tail > this.tailMin)
      this.#violate(`the stream was closed at ${this.tailMin}, but its tail is ${head.tail}`);
    this.tailMin = head.tail;
    if (head.isClosed ? !this.mayBeClosed : !this.mayBeOpen) {
      this.#violate(head.isClosed ? "the stream is closed, but no client closed it" : "the stream is open, but its close was acknowledged");
    }
    this.mayBeOpen = !head.isClosed;
    this.mayBeClosed = head.isClosed;
    if (head.startOffset < this.startMin || head.startOffset > this.startMax) {
      this.#violate(
        `the stream starts at ${head.startOffset}, but trims were acknowledged up to ${this.startMin} and requested up to ${this.startMax}`,
      );
    }
    this.startMin = head.startOffset;
    this.startMax = head.startOffset;
  }

  /** Returns the offset at which the next sequential scan starts. `all` checks everything again. */
  beginScan(all: boolean): number {
    if (all || this.startMin > this.scannedTo) {
      this.scannedTo = this.startMin;
      this.#lastNumbers = new Map();
    }
    return this.scannedTo;
  }

  /** Checks the next record of a scan. */
  scan(offset: number, stored: string): void {
    if (offset !== this.scannedTo) this.#violate(`read offset ${offset}, expected ${this.scannedTo}`);
    this.scannedTo = offset + 1;
    this.observe(offset, stored);
    const [writer = "", number] = this.#keys[offset]?.split(":") ?? [];
    const last = this.#lastNumbers.get(writer) ?? -1;
    if (Number(number) < last) this.#violate(`offset ${offset} holds attempt ${number} of ${writer} after its attempt ${last}`);
    this.#lastNumbers.set(writer, Number(number));
  }

  /** Finishes a scan. The stream must be idle. */
  endScan(): void {
    if (this.scannedTo !== this.tailMin) this.#violate(`the scan ended at ${this.scannedTo} of ${this.tailMin}`);
    for (const attempt of this.#unplaced) {
      if (attempt.offset === null && attempt.notBelow >= this.startMin) {
        this.#violate(`attempt ${attempt.writer}:${attempt.number} was acknowledged as a duplicate, but is missing`);
      }
    }
    this.#unplaced.clear();
    for (const attempt of this.#attempts.values()) this.#checkAtomic(attempt);
  }

  report(what: string): void {
    this.#violate(what);
  }

  /** Checks that a batch is either entirely present or absent. */
  #checkAtomic(attempt: Attempt): void {
    if (attempt.offset === null) return;
    const end = attempt.offset + attempt.lengths.length;
    if (end > this.tailMin) this.#violate(`attempt ${attempt.writer}:${attempt.number} extends to ${end}, past the tail ${this.tailMin}`);
  }

  #place(offset: number, attempt: Attempt, index: number, how: string): void {
    const first = offset - index;
    // A batch is atomic, so one record determines the offsets of the others.
    for (const at of attempt.lengths.keys()) this.#placeOne(first + at, attempt, at, how);
  }

  #placeOne(offset: number, attempt: Attempt, index: number, how: string): void {
    const key = `${attempt.writer}:${attempt.number}:${index}`;
    const known = this.#keys[offset];
    if (known !== undefined && known !== key) this.#violate(`offset ${offset} was ${known}, and ${key} is ${how} there`);
    const first = offset - index;
    if (attempt.offset !== null && attempt.offset !== first) {
      this.#violate(`attempt ${attempt.writer}:${attempt.number} is at ${attempt.offset}, and ${how} at ${first}: stored twice, or moved`);
    }
    if (first < attempt.notBelow) {
      this.#violate(
        `attempt ${attempt.writer}:${attempt.number} is ${how} at ${first}, below what was durable before it was sent (${attempt.notBelow})`,
      );
    }
    attempt.offset = first;
    attempt.outcome = attempt.outcome === "rejected" ? "rejected" : "accepted";
    this.#keys[offset] = key;
  }

  #violate(what: string): void {
    this.violations.push(`${this.name}: ${what}`);
  }

  #text(key: string, length: number): string {
    let text = `${key}|`;
    const shift = (key.charCodeAt(key.length - 1) + key.length) % 36;
    while (text.length < length) text += FILLER.slice(shift, shift + Math.min(length - text.length, FILLER.length - shift));
    return this.isJson ? `"${text}"` : text;
  }
}
