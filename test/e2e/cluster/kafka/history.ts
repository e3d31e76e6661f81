/** Checks the events that Kafka's VerifiableProducer and VerifiableConsumer print, against each other and against the log. */

export interface LoggedRecord {
  readonly offset: number;
  readonly key: string;
  /** `PRODUCER.N` for a producer's record N. */
  readonly value: string;
}

type PartitionRecord = LoggedRecord & { readonly partition: number };

/** The events that the checks use. The tools print others too. */
export type ClientEvent = { readonly timestamp: number } & (
  | ({ readonly name: "producer_send_success" | "record_data" } & PartitionRecord)
  | { readonly name: "producer_send_error"; readonly value: string; readonly exception: string; readonly message: string }
  | { readonly name: "partitions_assigned" | "partitions_revoked"; readonly partitions: readonly { readonly partition: number }[] }
  | {
      readonly name: "offsets_committed";
      readonly success: boolean;
      readonly offsets: readonly { readonly partition: number; readonly offset: number }[];
    }
);

/** What one consumer received from one partition between two rebalances. The offsets are consecutive. */
interface Assignment {
  readonly client: string;
  readonly assignedMs: number;
  revokedMs?: number;
  readonly records: LoggedRecord[];
}

interface Commit {
  readonly offset: number;
  readonly seenMs: number;
}

/** The error of a record that the tool sends while SIGTERM is closing its producer. */
const CLOSED_PRODUCER = /producer has been closed|Producer closed while/;

export class PartitionHistory {
  readonly acknowledged: LoggedRecord[] = [];
  readonly assignments: Assignment[] = [];
  readonly commits: Commit[] = [];
  /** One more than the highest acknowledged offset. */
  tail = 0;
  /** The highest offset that a consumer saw committed. */
  committed = 0;

  /** Every acknowledged record is at its offset, the log has no other, and each producer's records are in the order sent. */
  checkLog(log: readonly LoggedRecord[]): string[] {
    const problems = this.acknowledged.flatMap((record) => difference("acknowledged", record, log));
    if (log.length !== this.acknowledged.length)
      problems.push(`${this.acknowledged.length} records were acknowledged, but the log has ${log.length}`);
    const lastNumbers = new Map<string, number>();
    for (const { offset, value } of log) {
      const [producer = "", number] = value.split(".");
      const last = lastNumbers.get(producer) ?? -1;
      if (!(Number(number) > last)) problems.push(`offset ${offset} has ${value} after ${producer}.${last}`);
      lastNumbers.set(producer, Number(number));
    }
    return problems;
  }

  /** No consumer got the partition before the previous one had given it up. One that was killed never does. */
  checkHolders(): string[] {
    return this.assignments.flatMap(({ client, assignedMs, revokedMs = assignedMs }) =>
      this.assignments
        .filter((other) => other.assignedMs > assignedMs && other.assignedMs < revokedMs)
        .map((other) => `${other.client} got the partition while ${client} held it`),
    );
  }

  /** The group received the whole log and nothing else, and no assignment started below a commit that had been seen. */
  checkDeliveries(log: readonly LoggedRecord[]): string[] {
    const delivered = this.assignments.flatMap(({ records }) => records);
    const problems = delivered.flatMap((record) => difference("delivered", record, log));
    const offsets = new Set(delivered.map(({ offset }) => offset));
    for (const { offset } of log) if (!offsets.has(offset)) problems.push(`offset ${offset} was never delivered`);
    for (const { client, assignedMs, records } of this.assignments) {
      const start = records[0]?.offset;
      if (start === undefined) continue;
      // The clients' events arrive through separate pipes, so only their timestamps order them.
      const passed = this.commits.findLast(({ offset, seenMs }) => seenMs < assignedMs && offset > start);
      if (passed !== undefined) problems.push(`${client} started at offset ${start} after ${passed.offset} was committed`);
      const jump = records.findIndex(({ offset }, at) => offset !== start + at);
      if (jump >= 0) problems.push(`${client} got offset ${records[jump]?.offset} instead of ${start + jump}`);
    }
    return problems;
  }
}

export class History {
  readonly partitions: readonly PartitionHistory[];
  readonly problems: string[] = [];
  /** By client, the time of its last acknowledgement or successful commit. */
  readonly progressMs = new Map<string, number>();

  constructor(partitionCount: number) {
    this.partitions = Array.from({ length: partitionCount }, () => new PartitionHistory());
  }

  accept(client: string, event: ClientEvent): void {
    if (event.name === "producer_send_success") {
      const partition = this.#partition(event);
      partition.acknowledged.push(event);
      partition.tail = Math.max(partition.tail, event.offset + 1);
      this.progressMs.set(client, event.timestamp);
    } else if (event.name === "producer_send_error") {
      if (!CLOSED_PRODUCER.test(event.message))
        this.problems.push(`${client} failed to send ${event.value}: ${event.exception}: ${event.message}`);
    } else if (event.name === "partitions_assigned") {
      for (const each of event.partitions) this.#partition(each).assignments.push({ client, assignedMs: event.timestamp, records: [] });
    } else if (event.name === "partitions_revoked") {
      for (const each of event.partitions) {
        const assignment = this.#partition(each).assignments.findLast((held) => held.client === client);
        if (assignment !== undefined) assignment.revokedMs ??= event.timestamp;
      }
    } else if (event.name === "record_data") {
      const assignment = this.#partition(event).assignments.findLast((each) => each.client === client);
      if (assignment === undefined)
        this.problems.push(`${client} got a record of partition ${event.partition}, which it was never assigned`);
      assignment?.records.push(event);
    } else if (event.name === "offsets_committed" && event.success) {
      for (const each of event.offsets) {
        const partition = this.#partition(each);
        partition.commits.push({ offset: each.offset, seenMs: event.timestamp });
        partition.committed = Math.max(partition.committed, each.offset);
      }
      this.progressMs.set(client, event.timestamp);
    }
  }

  #partition({ partition }: { readonly partition: number }): PartitionHistory {
    const history = this.partitions[partition];
    if (history === undefined) throw new Error(`the topic has no partition ${partition}`);
    return history;
  }
}

function difference(what: string, { offset, key, value }: LoggedRecord, log: readonly LoggedRecord[]): string[] {
  const logged = log[offset];
  if (logged?.offset === offset && logged.key === key && logged.value === value) return [];
  return [
    `${key}=${value} was ${what} at offset ${offset}, where the log has ${logged === undefined ? "nothing" : `${logged.key}=${logged.value}`}`,
  ];
}
