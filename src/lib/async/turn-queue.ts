/**
 * Serves woken readers a few per turn of the event loop, with network and disk events handled in between. The readers of one stream form a
 * line, and each turn serves some from every line.
 *
 * An append takes several turns, so short turns keep it fast. That also makes fan-out cheaper: a write to a socket costs the same
 * for one record as for ten, and a reader gets all that was appended since its last turn. Nothing waits for more records, though.
 *
 * A turn has no limit on the number of lines, because it has none on the number of appends. With one limit for all streams, the readers of
 * hundreds of chats would fall many turns behind their writers, or wait behind the thousands of another stream.
 */
import type { Clock } from "../clock.ts";

/** The long lines share this many reads in a turn. Fewer would spend more time on the turns than on the readers. */
export const READS_PER_TURN_MIN = 8;
export const READS_PER_TURN_MAX = 32;
/** A line gets this many however many lines there are, which is enough for a chat that is open in several tabs. */
export const READS_PER_LINE_MIN = 4;
/** On a busy node a turn serves one reader for each such period that turns take on average, so that readers do not starve. */
const PERIOD_MS = 0.075;
/** The weight of the last turn in that average. A single long turn does not make a node busy. */
const LAST_TURN_WEIGHT = 1 / 8;

/** A reader that was woken. */
export interface Woken {
  /** Called when it is this reader's turn. */
  serve(): void;
}

/** Names what has woken a reader, such as a stream by its id. Null gives a reader a line of its own. */
export type LineName = number | string | null;

interface Line {
  /** Those from `next` on are waiting. Removing the others in every turn would take quadratic time. */
  readers: Woken[];
  next: number;
}

export class TurnQueue {
  #lines = new Map<LineName | Woken, Line>();
  #isScheduled = false;
  #scheduledMs = 0;
  #averageTurnMs = 0;

  constructor(private readonly clock: Pick<Clock, "monotonicMs" | "soon">) {}

  add(woken: Woken, lineName: LineName): void {
    const key = lineName ?? woken;
    const line = this.#lines.get(key);
    if (line === undefined) this.#lines.set(key, { readers: [woken], next: 0 });
    else line.readers.push(woken);
    this.#schedule();
  }

  /** Resolves when it is the caller's turn. */
  wait(lineName: LineName): Promise<void> {
    return new Promise((serve) => this.add({ serve }, lineName));
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#scheduledMs = this.clock.monotonicMs();
    this.clock.soon(() => this.#serveTurn());
  }

  /** Readers that are woken during the turn wait for the next one. */
  #serveTurn(): void {
    this.#isScheduled = false;
    const turn: Woken[] = [];
    const longLines: [LineName | Woken, Line][] = [];
    for (const [key, line] of this.#lines) {
      if (line.readers.length - line.next <= READS_PER_LINE_MIN) take(line, READS_PER_LINE_MIN, turn);
      else longLines.push([key, line]);
    }
    // Many short lines make the turns long and few, so the long lines get as many reads as those.
    const share = Math.max(Math.floor(Math.max(this.#readsOfTurn(), turn.length) / longLines.length), READS_PER_LINE_MIN);
    this.#lines = new Map();
    for (const [key, line] of longLines) {
      take(line, share, turn);
      if (line.next < line.readers.length) this.#lines.set(key, line);
    }
    if (this.#lines.size > 0) this.#schedule();
    for (const woken of turn) woken.serve();
  }

  #readsOfTurn(): number {
    const turnMs = Math.min(this.clock.monotonicMs() - this.#scheduledMs, 2 * READS_PER_TURN_MAX * PERIOD_MS);
    this.#averageTurnMs += (turnMs - this.#averageTurnMs) * LAST_TURN_WEIGHT;
    return Math.min(Math.max(Math.floor(this.#averageTurnMs / PERIOD_MS), READS_PER_TURN_MIN), READS_PER_TURN_MAX);
  }
}

/** Moves up to `count` readers from the front of the line to `turn`. */
function take(line: Line, count: number, turn: Woken[]): void {
  const end = Math.min(line.next + count, line.readers.length);
  for (; line.next < end; line.next++) turn.push(line.readers[line.next] as Woken);
  // A line that never empties must not keep all the readers that it has ever had.
  if (line.next < line.readers.length && 2 * line.next > line.readers.length) {
    line.readers = line.readers.slice(line.next);
    line.next = 0;
  }
}
