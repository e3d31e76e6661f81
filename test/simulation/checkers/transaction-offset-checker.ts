/**
 * Checks the offsets that transactions commit for groups. What a fetch shows of a transaction's outcome goes to the checker of its records,
 * which fails if the two disagree.
 */
import type { World } from "../world/world.ts";
import type { Transaction, TransactionChecker } from "./transaction-checker.ts";

/** Only one producer commits each group's offset in a topic, so those commits have an order. */
export interface OffsetKey {
  readonly group: string;
  readonly topic: string;
}

export interface SentOffset {
  /** Its place among the commits of its key. */
  readonly offset: number;
  readonly transaction: Transaction;
  isAcknowledged: boolean;
}

interface History {
  readonly sent: SentOffset[];
  /** The highest offset that a fetch has returned, or -1. */
  seen: number;
}

export class TransactionOffsetChecker {
  readonly #histories = new Map<string, History>();

  constructor(
    private readonly world: World,
    private readonly records: TransactionChecker,
  ) {}

  send(key: OffsetKey, transaction: Transaction): SentOffset {
    const { sent } = this.#historyOf(key);
    const next = { offset: sent.length, transaction, isAcknowledged: false };
    sent.push(next);
    return next;
  }

  /** Call it before a fetch is sent. The result takes the fetched offset, which is -1 if the group has none. */
  beginFetch(key: OffsetKey, isStable: boolean): (offset: number) => void {
    const { world, records } = this;
    const history = this.#historyOf(key);
    const seenBefore = history.seen;
    const acknowledged = history.sent.filter(({ isAcknowledged }) => isAcknowledged);
    return (offset) => {
      const where = `the offset of ${key.group} in ${key.topic}`;
      world.check(offset >= seenBefore, () => `${where} was ${seenBefore}, and is now ${offset}`);
      world.check(offset < history.sent.length, () => `${where} is ${offset}, which nobody sent`);
      history.seen = Math.max(history.seen, offset);
      const found = history.sent[offset];
      if (found !== undefined) records.noteOutcome(found.transaction, "committed", where);
      if (!isStable) return;
      // The group had these, and they are neither pending nor committed.
      for (const later of acknowledged.filter((each) => each.offset > offset)) {
        records.noteOutcome(later.transaction, "aborted", where);
        world.trace.count("aborted group offset skipped");
      }
    };
  }

  #historyOf({ group, topic }: OffsetKey): History {
    const history = this.#histories.get(`${group} ${topic}`) ?? { sent: [], seen: -1 };
    this.#histories.set(`${group} ${topic}`, history);
    return history;
  }
}
