/**
 * The ids of the queue's dead letters, so that the queue notices when another job takes one over. A letter's id is taken over once another
 * job with that id has been sent, or brought back, since the letter's own job was sent. That is never undone. A bulk redrive then skips
 * the letter, whose job would repeat or undo the other job's work, and a lookup by the id no longer leads to it.
 *
 * A row is added when a job dies, and stays for as long as any dead letter has its id. `jobs/id-takeovers.ts` then removes it. That is not
 * stored before the next snapshot, so a load may bring the row back, which does no harm.
 *
 * There can be a million rows, so they are kept in typed arrays. They fill the slots from 0, and each is on a hash chain. A link is a slot
 * plus 1, and 0 ends a chain.
 */
import type { DeadIdRow, QueueRecord } from "../format/record.ts";
import { chunksOf, type RecordPart, type StateTable } from "../format/state-table.ts";

/** The 32-bit words of a slot are the digest, and then the link to the next slot of its chain. */
const DIGEST_WORDS = 3;
const NEXT = 3;
const WORDS = 4;
const NO_SLOT = -1;
const CAPACITY_MIN = 8;
/** A removal lets other work run after this many rows. */
const SLICE_ROWS = 4000;

const digestWords = new Uint32Array(DIGEST_WORDS);
const digestBytes = Buffer.from(digestWords.buffer);

/** A map from digests to times, whose rows keep their slots. */
class TimesByDigest {
  size = 0;
  #words = new Uint32Array(0);
  #timesMs = new Float64Array(0);
  /** The first link of each chain. It has the same length as `#timesMs`, which is a power of two or 0. */
  #chains = new Uint32Array(0);

  get sizeBytes(): number {
    return this.#words.byteLength + this.#timesMs.byteLength + this.#chains.byteLength;
  }

  get(digest: string): number | undefined {
    const slot = this.#slotOf(digest);
    return slot === NO_SLOT ? undefined : this.#timesMs[slot];
  }

  set(digest: string, timeMs: number): void {
    const slot = this.#slotOf(digest);
    if (slot !== NO_SLOT) {
      this.#timesMs[slot] = timeMs;
      return;
    }
    if (this.size === this.#timesMs.length) this.#grow();
    digestBytes.write(digest, "base64");
    this.#words.set(digestWords, this.size * WORDS);
    this.#timesMs[this.size] = timeMs;
    this.#link(this.size);
    this.size += 1;
  }

  /** It also yields the rows that are added meanwhile. */
  *rows(): Generator<DeadIdRow> {
    for (let slot = 0; slot < this.size; slot++) {
      digestWords.set(this.#words.subarray(slot * WORDS, slot * WORDS + DIGEST_WORDS));
      yield { digest: digestBytes.toString("base64"), takenOverAtMs: this.#timesMs[slot] ?? 0 };
    }
  }

  #slotOf(digest: string): number {
    if (this.size === 0) return NO_SLOT;
    digestBytes.write(digest, "base64");
    const words = this.#words;
    let link = this.#chains[this.#chainOf(digestWords[0] ?? 0)] ?? 0;
    while (link !== 0) {
      const start = (link - 1) * WORDS;
      if (words[start] === digestWords[0] && words[start + 1] === digestWords[1] && words[start + 2] === digestWords[2]) return link - 1;
      link = words[start + NEXT] ?? 0;
    }
    return NO_SLOT;
  }

  #chainOf(firstWord: number): number {
    return firstWord & (this.#chains.length - 1);
  }

  #link(slot: number): void {
    const chain = this.#chainOf(this.#words[slot * WORDS] ?? 0);
    this.#words[slot * WORDS + NEXT] = this.#chains[chain] ?? 0;
    this.#chains[chain] = slot + 1;
  }

  #grow(): void {
    const capacity = Math.max(CAPACITY_MIN, 2 * this.size);
    const words = new Uint32Array(capacity * WORDS);
    const timesMs = new Float64Array(capacity);
    words.set(this.#words);
    timesMs.set(this.#timesMs);
    this.#words = words;
    this.#timesMs = timesMs;
    this.#chains = new Uint32Array(capacity);
    for (let slot = 0; slot < this.size; slot++) this.#link(slot);
  }
}

/** Most queues have no dead letter with an id, so they share this until they get one. */
const NO_ROWS = new TimesByDigest();

export class DeadIds implements StateTable {
  /** By digest, when the latest job was sent or redriven that has taken the id over, or 0 if none has. */
  #takenOverAtMs = NO_ROWS;
  /** During a removal, the rows that stay. They replace the table at its end. */
  #remaining: TimesByDigest | null = null;
  #changes: DeadIdRow[] = [];
  /** The digests of the ids that have been taken over since `takeNewTakeovers`. */
  #newTakeovers: string[] = [];

  get size(): number {
    return this.#takenOverAtMs.size;
  }

  get sizeBytes(): number {
    return this.#takenOverAtMs.sizeBytes;
  }

  /** Whether another job has taken the id from a dead one that was sent at this time. */
  isTakenOver(digest: string, sentAtMs: number): boolean {
    return this.takeoverTimeOf(digest, sentAtMs) !== null;
  }

  /** Returns when the id was last taken from a dead job that was sent at this time, or null if it never was. */
  takeoverTimeOf(digest: string, sentAtMs: number): number | null {
    const takenOverAtMs = this.#takenOverAtMs.get(digest) ?? 0;
    return sentAtMs < takenOverAtMs ? takenOverAtMs : null;
  }

  noteDeath(digest: string): void {
    this.#change({ digest, takenOverAtMs: this.#takenOverAtMs.get(digest) ?? 0 });
  }

  /** Call it for a job that is no duplicate. */
  noteNewJob(digest: string, sentAtMs: number): void {
    if (sentAtMs <= (this.#takenOverAtMs.get(digest) ?? sentAtMs)) return;
    this.#change({ digest, takenOverAtMs: sentAtMs });
    this.#newTakeovers.push(digest);
  }

  /** Call it for a dead job that runs again with its id. If it had lost the id, it now takes it from the letters of the newer jobs. */
  noteRedrive(digest: string, sentAtMs: number, redrivenAtMs: number): void {
    if (this.isTakenOver(digest, sentAtMs)) this.noteNewJob(digest, Math.floor(redrivenAtMs));
  }

  get hasNewTakeovers(): boolean {
    return this.#newTakeovers.length > 0;
  }

  takeNewTakeovers(): string[] {
    return this.#newTakeovers.splice(0);
  }

  /**
   * Removes the rows that are no longer needed. `findNeeded` resolves with a test for that, and `pause` lets other work run. A row that
   * changes during either stays. Only one removal may run at a time.
   */
  async removeUnneeded(findNeeded: () => Promise<(digest: string) => boolean>, pause: () => Promise<void>): Promise<void> {
    const remaining = new TimesByDigest();
    this.#remaining = remaining;
    try {
      const isNeeded = await findNeeded();
      let count = 0;
      for (const { digest, takenOverAtMs } of this.#takenOverAtMs.rows()) {
        if (isNeeded(digest)) remaining.set(digest, takenOverAtMs);
        count += 1;
        if (count % SLICE_ROWS === 0) await pause();
      }
      this.#takenOverAtMs = remaining;
    } finally {
      this.#remaining = null;
    }
  }

  get hasChanges(): boolean {
    return this.#changes.length > 0;
  }

  takeChanges(into: RecordPart<"deadIds">): void {
    into.deadIds = this.#changes;
    this.#changes = [];
  }

  *snapshot(): Generator<QueueRecord> {
    for (const deadIds of chunksOf(this.#takenOverAtMs.rows())) yield { deadIds };
  }

  apply({ deadIds = [] }: QueueRecord): void {
    for (const row of deadIds) this.#put(row);
  }

  #change(row: DeadIdRow): void {
    this.#put(row);
    this.#remaining?.set(row.digest, row.takenOverAtMs);
    this.#changes.push(row);
  }

  /** A row never goes back in time, since the records of a snapshot can be older than the changes between them. */
  #put({ digest, takenOverAtMs }: DeadIdRow): void {
    if (this.#takenOverAtMs === NO_ROWS) this.#takenOverAtMs = new TimesByDigest();
    this.#takenOverAtMs.set(digest, Math.max(takenOverAtMs, this.#takenOverAtMs.get(digest) ?? 0));
  }
}
