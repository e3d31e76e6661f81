/**
 * A WAL in a Postgres table. Appends take milliseconds without a local disk, and any node can take the WAL over by
 * creating the next number itself.
 *
 * Invariants:
 * - The only write inserts a number that is absent, and only a trim deletes.
 * - Each row records whether it is a tombstone, so a trim keeps tombstones without reading any segment.
 *
 * Known limit: while the WAL's database is unavailable, every retry of a waiting append is logged as an error.
 */

import { formatRegistration, type RegistrationName } from "../../../domain/identity/registration.ts";
import { postgresWalLocation, withWalIdentity } from "../../../domain/identity/wal-identity.ts";
import type { PostgresSegmentTable } from "../../../io/sql/postgres/segment-table.ts";
import type { TableBloat } from "../../../io/sql/postgres/table-bloat.ts";
import { isPicoError, messageOf, PicoError } from "../../../lib/errors.ts";
import { isTombstone } from "../segment-format.ts";
import { ALL_NUMBERS, type CopyMarks, DELETE_ON_HOLD, type StoredSegment, type WalReplicas, type WalStore } from "../wal-store.ts";

export class PostgresWal implements WalStore {
  readonly kind = "postgres";
  readonly inFlightMax: number;
  readonly replicas: WalReplicas = {
    connectionChanges: () => this.#table.connectionChanges,
    listSegments: (registration, above) => withStorageErrors(this.#table.list(registration, above, { skipsTombstones: true })),
  };
  readonly copyMarks: CopyMarks = {
    create: (registration, bytes) => withStorageErrors(this.#table.createCopyMark(registration, bytes)),
    read: (registration) => withStorageErrors(this.#table.readCopyMark(registration)),
  };
  readonly #table: PostgresSegmentTable;
  readonly #location: string;
  #identity: string | null = null;
  /** The number up to which this process has trimmed, for each registration that has not ended. */
  readonly #trimmed = new Map<string, number>();

  /** Takes ownership of `table` and closes it in `close`. */
  constructor(table: PostgresSegmentTable, clusterId: string, inFlightMax: number) {
    this.#table = table;
    this.#location = postgresWalLocation(table.description, clusterId);
    this.inFlightMax = inFlightMax;
  }

  /** Includes the table's identity once `prepare` has run. */
  get description(): string {
    return this.#identity === null ? this.#location : withWalIdentity(this.#location, this.#identity);
  }

  async prepare(): Promise<void> {
    this.#identity = await this.#table.open();
  }

  async begin(): Promise<void> {
    // Rows need no preparation.
  }

  async create(registration: RegistrationName, number: number, bytes: Uint8Array): Promise<"created" | "exists"> {
    const isCreated = await withStorageErrors(this.#table.create(registration, number, bytes, isTombstone(bytes)));
    return isCreated ? "created" : "exists";
  }

  async registrations(): Promise<readonly RegistrationName[]> {
    const all = await withStorageErrors(this.#table.registrations());
    return all.map(({ nodeId, nodeEpoch }) => ({ nodeId, nodeEpoch }));
  }

  async registrationsWithSegments(): Promise<readonly RegistrationName[]> {
    const all = await withStorageErrors(this.#table.registrations());
    return all.filter(({ hasSegments }) => hasSegments).map(({ nodeId, nodeEpoch }) => ({ nodeId, nodeEpoch }));
  }

  list(registration: RegistrationName, above: number): Promise<readonly number[]> {
    return withStorageErrors(this.#table.list(registration, above));
  }

  read(registration: RegistrationName, number: number): Promise<Uint8Array | null> {
    return withStorageErrors(this.#table.read(registration, number));
  }

  readSmall(registration: RegistrationName, first: number, last: number): Promise<readonly StoredSegment[]> {
    return withStorageErrors(this.#table.readSmall(registration, first, last));
  }

  async persist(): Promise<void> {
    // A visible row is already committed.
  }

  async renew(registration: RegistrationName): Promise<void> {
    this.#trimmed.delete(formatRegistration(registration));
  }

  async trim(
    registration: RegistrationName,
    upTo: number,
    mayDelete = async () => true,
  ): Promise<readonly { readonly number: number; readonly reason: string }[]> {
    const key = formatRegistration(registration);
    // Once the registration has ended, start from the beginning: an abandoned create may have taken effect late.
    if (upTo === ALL_NUMBERS) this.#trimmed.delete(key);
    let above = this.#trimmed.get(key) ?? 0;
    try {
      for (;;) {
        if (!(await mayDelete())) return [{ number: upTo, reason: DELETE_ON_HOLD }];
        const last = await this.#table.trimChunk(registration, above, upTo);
        if (last === null) return [];
        above = last;
        if (upTo !== ALL_NUMBERS) this.#trimmed.set(key, last);
      }
    } catch (error) {
      if (!isPicoError(error)) throw error;
      return [{ number: upTo, reason: messageOf(error) }];
    }
  }

  measureTable(): Promise<TableBloat | null> {
    return this.#table.measure();
  }

  close(): Promise<void> {
    return this.#table.close();
  }
}

/** Reports database errors as storage errors, since here the database is the WAL store. */
async function withStorageErrors<Result>(call: Promise<Result>): Promise<Result> {
  try {
    return await call;
  } catch (error) {
    if (isPicoError(error, "database_failed")) throw new PicoError("storage_failed", error.message, error.details, error);
    throw error;
  }
}
