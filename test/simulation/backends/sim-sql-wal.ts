/**
 * The real WAL in Postgres, on a simulated table. Its calls share the faults of the database. Its rows are kept among the bucket's objects,
 * under the keys of a WAL in the bucket, so that the same checker sees each delete.
 */
import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import { isTombstone } from "../../../src/engine/wal/segment-format.ts";
import { PostgresWal } from "../../../src/engine/wal/stores/postgres.ts";
import type { StoredSegment } from "../../../src/engine/wal/wal-store.ts";
import type { PostgresSegmentTable } from "../../../src/io/sql/postgres/segment-table.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { ServiceLink } from "./service-link.ts";
import type { SimBucket } from "./sim-bucket.ts";

const NUMBER_DIGITS = 16;
const IN_FLIGHT_MAX = 4;
/** Tiny, so that a short WAL takes several statements. */
const ROWS_PER_STATEMENT = 16;

export function openSimSqlWal(rows: SimBucket, link: ServiceLink, clusterId: string): PostgresWal {
  // The WAL uses no other members while a node runs.
  const table = new SimSegmentTable(rows, link, `${clusterId}/wal/`) as unknown as PostgresSegmentTable;
  return new PostgresWal(table, clusterId, IN_FLIGHT_MAX);
}

class SimSegmentTable {
  readonly description = "postgres://sim";
  readonly connectionChanges = 0;

  constructor(
    private readonly rows: SimBucket,
    private readonly link: ServiceLink,
    private readonly prefix: string,
  ) {}

  create(registration: RegistrationName, number: number, bytes: Uint8Array): Promise<boolean> {
    const key = this.#keyOf(registration, number);
    const sent = bytes.slice();
    return this.link.call(`insert ${key}`, "write", (isLate) => this.rows.create(key, sent, isLate) === "created");
  }

  read(registration: RegistrationName, number: number): Promise<Uint8Array | null> {
    return this.link.call(`select segment ${number}`, "read", () => this.rows.read(this.#keyOf(registration, number), undefined));
  }

  readSmall(registration: RegistrationName, first: number, last: number): Promise<StoredSegment[]> {
    return this.link.call(`select segments from ${first}`, "read", () =>
      this.#segmentsAbove(registration, first - 1)
        .filter(({ number }) => number <= last)
        .slice(0, ROWS_PER_STATEMENT)
        .map(({ number, bytes }) => ({ number, bytes: bytes.slice() })),
    );
  }

  list(registration: RegistrationName, above: number, { skipsTombstones = false } = {}): Promise<number[]> {
    return this.link.call(`select numbers above ${above}`, "read", () =>
      this.#segmentsAbove(registration, above)
        .filter(({ bytes }) => !skipsTombstones || !isTombstone(bytes))
        .map(({ number }) => number),
    );
  }

  registrations(): ReturnType<PostgresSegmentTable["registrations"]> {
    return this.link.call("select registrations", "read", () => {
      const keys = this.rows.keys().filter((key) => key.startsWith(this.prefix));
      const names = new Set(keys.map((key) => key.slice(this.prefix.length, key.lastIndexOf("/"))));
      return [...names].map((name) => {
        const [nodeId = 0, nodeEpoch = 0] = name.split("/").map(Number);
        const hasSegments = this.#segmentsAbove({ nodeId, nodeEpoch }, 0).some(({ bytes }) => !isTombstone(bytes));
        return { nodeId, nodeEpoch, hasSegments };
      });
    });
  }

  trimChunk(registration: RegistrationName, above: number, upTo: number): Promise<number | null> {
    return this.link.call(`delete segments up to ${upTo}`, "write", () => {
      if (this.rows.refusesDeletes) throw new PicoError("database_failed", "database: permission denied for the table of the WAL");
      const due = this.#segmentsAbove(registration, above).filter(({ number, bytes }) => number <= upTo && !isTombstone(bytes));
      const numbers = due.slice(0, ROWS_PER_STATEMENT).map(({ number }) => number);
      for (const number of numbers) this.rows.delete([this.#keyOf(registration, number)], () => false);
      return numbers.at(-1) ?? null;
    });
  }

  /** Only a restored cluster has such marks, and no cluster run has a restore. */
  async readCopyMark(): Promise<null> {
    return null;
  }

  async measure(): Promise<null> {
    return null;
  }

  async close(): Promise<void> {
    this.link.close();
  }

  #segmentsAbove(registration: RegistrationName, above: number): StoredSegment[] {
    const prefix = this.#prefixOf(registration);
    return this.rows
      .keys()
      .filter((key) => key.startsWith(prefix))
      .map((key) => ({ number: Number(key.slice(prefix.length)), bytes: this.rows.peek(key) ?? new Uint8Array() }))
      .filter(({ number }) => number > above);
  }

  #prefixOf({ nodeId, nodeEpoch }: RegistrationName): string {
    return `${this.prefix}${nodeId}/${nodeEpoch}/`;
  }

  #keyOf(registration: RegistrationName, number: number): string {
    return this.#prefixOf(registration) + String(number).padStart(NUMBER_DIGITS, "0");
  }
}
