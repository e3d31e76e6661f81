/**
 * Serves woken live reads in FIFO order, a few per turn of the event loop, with network and disk events handled in between.
 *
 * An append takes several turns, so short turns keep it fast. That also makes fan-out cheaper: a write to a socket costs the same
 * for one record as for ten, and a reader gets all that was appended since its last turn. Nothing waits for more records, though.
 */
import type { Clock } from "../../../lib/clock.ts";

/** Fewer would spend more time on the turns than on the readers. */
export const READS_PER_TURN_MIN = 8;
export const READS_PER_TURN_MAX = 32;
/** On a busy node a turn serves one reader for each such period that turns take on average, so that readers do not starve. */
const PERIOD_MS = 0.075;
/** The weight of the last turn in that average. A single long turn does not make a node busy. */
const LAST_TURN_WEIGHT = 1 / 8;

/** A live read that was woken. */
export interface Woken {
  /** Called when it is this reader's turn. */
  serve(): void;
}

export class TurnQueue {
  /** Those from `#next` on are waiting. Removing the others in every turn would take quadratic time. */
  #serving: Woken[] = [];
  #next = 0;
  /** They wait behind `#serving`. */
  #arrived: Woken[] = [];
  #isScheduled = false;
  #scheduledMs = 0;
  #averageTurnMs = 0;

  constructor(private readonly clock: Pick<Clock, "monotonicMs" | "soon">) {}

  add(woken: Woken): void {
    this.#arrived.push(woken);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#scheduledMs = this.clock.monotonicMs();
    this.clock.soon(() => this.#serveTurn());
  }

  /** Readers that are woken during the turn join the end of the queue. */
  #serveTurn(): void {
    this.#isScheduled = false;
    const turnMs = Math.min(this.clock.monotonicMs() - this.#scheduledMs, 2 * READS_PER_TURN_MAX * PERIOD_MS);
    this.#averageTurnMs += (turnMs - this.#averageTurnMs) * LAST_TURN_WEIGHT;
    const earned = Math.floor(this.#averageTurnMs / PERIOD_MS);
    const turn = this.#take(Math.min(Math.max(earned, READS_PER_TURN_MIN), READS_PER_TURN_MAX));
    if (this.#serving.length + this.#arrived.length > 0) this.#schedule();
    for (const woken of turn) woken.serve();
  }

  #take(count: number): readonly Woken[] {
    if (this.#serving.length === 0) [this.#serving, this.#arrived] = [this.#arrived, []];
    const taken = this.#serving.slice(this.#next, this.#next + count);
    this.#next += count;
    if (this.#next >= this.#serving.length) [this.#serving, this.#next] = [[], 0];
    return taken;
  }
}
