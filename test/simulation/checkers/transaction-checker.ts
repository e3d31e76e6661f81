/**
 * Checks the streams that transactions write to. A reader must see no record before its producer has asked to commit, and none of a
 * transaction that was reported as aborted. A transaction that is committed, or of which anyone has seen a record, must be whole.
 */
import type { World } from "../world/world.ts";

/** A page of a committed read. */
export interface SeenPage {
  readonly from: number;
  readonly next: number;
  /** By offset. */
  readonly labels: ReadonlyMap<number, string>;
}

export interface Transaction {
  readonly name: string;
  /** `undecided`: the producer has asked to commit, and does not know the outcome. */
  outcome: "open" | "undecided" | "committed" | "aborted";
  readonly acknowledged: { readonly topic: string; readonly offset: number; readonly label: string }[];
}

export class TransactionChecker {
  readonly #transactions: Transaction[] = [];
  readonly #byLabel = new Map<string, Transaction>();
  /** By topic and offset, what readers have found: a label, or null for a gap. */
  readonly #seen = new Map<string, string | null>();
  readonly #offsets = new Map<string, number>();

  constructor(private readonly world: World) {}

  /** An append outside of transactions counts as one that is undecided from the start. */
  begin(outcome: "open" | "undecided"): Transaction {
    const transaction: Transaction = { name: `t${this.#transactions.length}`, outcome, acknowledged: [] };
    this.#transactions.push(transaction);
    return transaction;
  }

  newLabel(transaction: Transaction): string {
    const label = `${transaction.name}/${this.#byLabel.size}`;
    this.#byLabel.set(label, transaction);
    return label;
  }

  noteOutcome(transaction: Transaction, outcome: "committed" | "aborted", source = "its producer"): void {
    const { name, outcome: known } = transaction;
    const isPossible = known === outcome || known === "undecided" || (known === "open" && outcome === "aborted");
    this.world.check(isPossible, () => `transaction ${name} was ${known}, but ${source} shows that it is ${outcome}`);
    transaction.outcome = outcome;
  }

  notePage(topic: string, { from, next, labels }: SeenPage): void {
    const { world } = this;
    if (labels.size < next - from) world.trace.count("aborted records skipped");
    for (let offset = from; offset < next; offset++) {
      const label = labels.get(offset) ?? null;
      const earlier = this.#seen.get(`${topic} ${offset}`);
      world.check(earlier === undefined || earlier === label, () => `offset ${offset} of ${topic} had ${earlier}, and now has ${label}`);
      this.#seen.set(`${topic} ${offset}`, label);
      if (label === null) continue;
      const transaction = this.#byLabel.get(label);
      if (transaction === undefined) throw world.failed(`offset ${offset} of ${topic} has ${label}, which nobody sent`);
      this.noteOutcome(transaction, "committed", `offset ${offset} of ${topic}`);
      world.check((this.#offsets.get(label) ?? offset) === offset, () => `${label} is in ${topic} twice`);
      this.#offsets.set(label, offset);
    }
  }

  /** Call it after each topic has been read from its trim point to its end. */
  checkWhole(startOffsets: ReadonlyMap<string, number>, transactions: readonly Transaction[]): void {
    for (const { name, acknowledged } of transactions) {
      for (const { topic, offset, label } of acknowledged) {
        const found = this.#seen.get(`${topic} ${offset}`);
        const isTrimmed = found === undefined && offset < (startOffsets.get(topic) ?? 0);
        this.world.check(
          found === label || isTrimmed,
          () => `${name} is committed, but offset ${offset} of ${topic} has ${found}, not ${label}`,
        );
      }
    }
  }

  get committed(): Transaction[] {
    return this.#transactions.filter(({ outcome }) => outcome === "committed");
  }
}
