/** Checks that a stream has each committed row of the outbox once, each key's in order, and nothing else. */
import type { OutboxRow } from "../../../src/io/sql/outbox/outbox-database.ts";
import type { World } from "../world/world.ts";

export interface RelayedRecord {
  readonly body: string;
  /** Records are in order only within a partition, because a key may move when the topic gains one. */
  readonly partition: number;
}

export class OutboxChecker {
  /** By body. */
  readonly #committed = new Map<string, OutboxRow>();

  constructor(private readonly world: World) {}

  noteCommitted(row: OutboxRow): void {
    this.#committed.set(row.body ?? "", row);
  }

  checkStream(stream: string, records: readonly RelayedRecord[]): void {
    const { world } = this;
    const unseen = new Map([...this.#committed].filter(([, row]) => row.stream === stream));
    const lastIds = new Map<string, number>();
    for (const { body, partition } of records) {
      const row = unseen.get(body);
      if (row === undefined) throw world.failed(`${stream} has "${body}" twice, or although it was not committed for it`);
      unseen.delete(body);
      const sequence = `${partition} ${row.key}`;
      world.check(Number(row.id) > (lastIds.get(sequence) ?? 0), () => `${stream} has "${body}" after a later row of its key`);
      lastIds.set(sequence, Number(row.id));
      world.trace.count("outbox row relayed");
    }
    world.check(unseen.size === 0, () => `${stream} lacks the committed rows ${[...unseen.keys()]}`);
  }
}
