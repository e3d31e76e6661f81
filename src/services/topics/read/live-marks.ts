/**
 * Tells which readers are live, and so need no sweep: those that have come as far as a recent page that was up to date. That page need
 * not be their previous one, which another node may have served.
 */
import type { Clock } from "../../../lib/clock.ts";
import { LruMap } from "../../../lib/collections/lru-map.ts";

const LIVE_MS = 10_000;
const TOPICS_MAX = 1024;

interface Mark {
  readonly passedCount: number;
  readonly atMs: number;
}

export class LiveMarks {
  readonly #byTopicId = new LruMap<number, Mark>(TOPICS_MAX);

  constructor(private readonly clock: Clock) {}

  isLive(topicId: number, passedCount: number): boolean {
    const mark = this.#recentMark(topicId);
    return mark !== null && passedCount >= mark.passedCount;
  }

  /** A recent mark stays, because most live readers are a little behind the latest page. */
  noteUpToDate(topicId: number, passedCount: number): void {
    if (this.#recentMark(topicId) === null) this.#byTopicId.set(topicId, { passedCount, atMs: this.clock.monotonicMs() });
  }

  /** A reader that is behind, although it has passed the mark, shows that the mark is outdated. */
  noteBehind(topicId: number, passedCount: number): void {
    if (this.isLive(topicId, passedCount)) this.#byTopicId.delete(topicId);
  }

  #recentMark(topicId: number): Mark | null {
    const mark = this.#byTopicId.get(topicId);
    return mark !== undefined && this.clock.monotonicMs() - mark.atMs < LIVE_MS ? mark : null;
  }
}
