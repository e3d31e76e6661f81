/** Checks a stream that Kafka producers write: each record once, in its producer's order, where it was acknowledged and with its time. */
import type { CreateTimePosition } from "../../../src/engine/search/create-time-search.ts";
import type { World } from "../world/world.ts";

export interface ReadRecord extends CreateTimePosition {
  /** The body without its padding: `<producer>/<sequence>`, or `http`. */
  readonly label: string;
}

export class KafkaChecker {
  /** By label. */
  readonly #createTimes = new Map<string, number>();
  readonly #acknowledged = new Map<string, number>();
  /** By producer. */
  readonly #firstSequences = new Map<string | undefined, number>();

  constructor(private readonly world: World) {}

  noteProducer(producer: string, firstSequence: number): void {
    this.#firstSequences.set(producer, firstSequence);
  }

  noteSent(label: string, createTimeMs: number): void {
    this.#createTimes.set(label, createTimeMs);
  }

  noteAcknowledged(label: string, offset: number): void {
    const earlier = this.#acknowledged.get(label) ?? offset;
    this.world.check(earlier === offset, () => `Kafka record ${label} was acknowledged at offset ${earlier}, and then at ${offset}`);
    this.#acknowledged.set(label, offset);
  }

  /** `records` are all from `startOffset` on. */
  checkRecords(startOffset: number, records: readonly ReadRecord[]): void {
    const { world } = this;
    const nextSequences = new Map<string | undefined, number>();
    for (const { label, offset, createTimeMs } of records) {
      if (label === "http") continue;
      const [producer, sequence] = label.split("/");
      const expected =
        nextSequences.get(producer) ?? (startOffset === 0 ? this.#firstSequences.get(producer) : undefined) ?? Number(sequence);
      world.check(Number(sequence) === expected, () => `offset ${offset} has Kafka record ${label}, expected sequence ${expected}`);
      nextSequences.set(producer, expected + 1);
      world.check(this.#createTimes.get(label) === createTimeMs, () => `Kafka record ${label} has the create time ${createTimeMs}`);
    }
    for (const [label, offset] of this.#acknowledged) {
      const found = offset < startOffset ? label : records[offset - startOffset]?.label;
      world.check(found === label, () => `Kafka record ${label} was acknowledged at offset ${offset}, which has ${found}`);
    }
  }

  /** `records` are all that a fork has from `startOffset` to `end`. */
  checkFork(startOffset: number, end: number, records: readonly ReadRecord[]): void {
    this.world.check(records.length === end - startOffset, () => `a fork has ${records.length} records from ${startOffset} to ${end}`);
    for (const [label, offset] of this.#acknowledged) {
      const found = offset < startOffset || offset >= end ? label : records[offset - startOffset]?.label;
      this.world.check(found === label, () => `Kafka record ${label} was acknowledged at offset ${offset}, where a fork has ${found}`);
    }
  }

  /** A Kafka consumer must get what an HTTP reader gets. */
  checkFetched(records: readonly ReadRecord[], fetched: readonly ReadRecord[]): void {
    const [read, consumed] = [records, fetched].map((list) =>
      list.map((each) => `${each.offset} ${each.label} ${each.createTimeMs}`).join(),
    );
    this.world.check(read === consumed, () => `a Kafka consumer got ${consumed}, but an HTTP reader ${read}`);
  }

  checkSearch(records: readonly ReadRecord[], time: number | "highest", found: CreateTimePosition | null): void {
    const timeMs = time === "highest" ? Math.max(...records.map(({ createTimeMs }) => createTimeMs)) : time;
    const expected = records.find(({ createTimeMs }) => createTimeMs >= timeMs)?.offset;
    this.world.check(found?.offset === expected, () => `the search for create time ${time} found ${found?.offset}, not ${expected}`);
  }
}
