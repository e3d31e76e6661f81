/**
 * The WAL in a table of Postgres: milliseconds for an append without a local disk, and any node can take it over, by
 * creating the next number itself.
 *
 * Invariants:
 * - The only write is the insert of a number that is not there, the only delete a trim.
 * - A row says itself whether it is a tombstone, so a trim reads nothing and deletes none (FAULTS O1).
 */
import { isPicoError, messageOf, PicoError } from "../../../lib/errors.ts";
import { formatRegistration, type RegistrationName } from "../../../lib/identity/registration.ts";
import { withWalIdentity } from "../../../lib/identity/wal-identity.ts";
import type { PostgresSegmentTable } from "../../../sql/postgres/segment-table.ts";
import { isTombstone } from "../segment-format.ts";
import { ALL_NUMBERS, HELD_BACK, type WalStore } from "../wal-store.ts";

export class PostgresWal implements WalStore {
  readonly kind = "postgres";
  readonly inFlightMax: number;
  readonly #table: PostgresSegmentTable;
  readonly #place: string;
  #identity: string | null = null;
  /** Up to there this process has trimmed, by registration that has not ended. */
  readonly #trimmed = new Map<string, number>();

  /** The table is from here on this one's, to close. */
  constructor(table: PostgresSegmentTable, clusterId: string, inFlightMax: number) {
    this.#table = table;
    this.#place = `${table.description}, cluster ${clusterId}`;
    this.inFlightMax = inFlightMax;
  }

  /** With the identity once it is prepared. */
  get description(): string {
    return this.#identity === null ? this.#place : withWalIdentity(this.#place, this.#identity);
  }

  async prepare(): Promise<void> {
    this.#identity = await this.#table.open();
  }

  async begin(): Promise<void> {
    // Rows need no preparation.
  }

  async create(registration: RegistrationName, number: number, bytes: Uint8Array): Promise<"created" | "exists"> {
    const isCreated = await inStore(this.#table.create(registration, number, bytes, isTombstone(bytes)));
    return isCreated ? "created" : "exists";
  }

  async registrations(): Promise<readonly RegistrationName[]> {
    const all = await inStore(this.#table.registrations());
    return all.map(({ nodeId, nodeEpoch }) => ({ nodeId, nodeEpoch }));
  }

  async registrationsWithSegments(): Promise<readonly RegistrationName[]> {
    const all = await inStore(this.#table.registrations());
    return all.filter(({ hasSegments }) => hasSegments).map(({ nodeId, nodeEpoch }) => ({ nodeId, nodeEpoch }));
  }

  list(registration: RegistrationName, above: number): Promise<readonly number[]> {
    return inStore(this.#table.list(registration, above));
  }

  read(registration: RegistrationName, number: number): Promise<Uint8Array | null> {
    return inStore(this.#table.read(registration, number));
  }

  async persist(): Promise<void> {
    // A row that is seen is committed.
  }

  async trim(
    registration: RegistrationName,
    upTo: number,
    mayDelete = async () => true,
  ): Promise<readonly { readonly number: number; readonly reason: string }[]> {
    const key = formatRegistration(registration);
    // Behind the end all of it is looked at once more: a create that was given up may have taken effect late.
    if (upTo === ALL_NUMBERS) this.#trimmed.delete(key);
    let above = this.#trimmed.get(key) ?? 0;
    try {
      for (;;) {
        if (!(await mayDelete())) return [{ number: upTo, reason: HELD_BACK }];
        const last = await this.#table.trimSome(registration, above, upTo);
        if (last === null) return [];
        above = last;
        if (upTo !== ALL_NUMBERS) this.#trimmed.set(key, last);
      }
    } catch (error) {
      if (!isPicoError(error)) throw error;
      return [{ number: upTo, reason: messageOf(error) }];
    }
  }

  close(): Promise<void> {
    return this.#table.close();
  }
}

/** A database that holds a WAL is its store, and fails as one. */
async function inStore<Result>(call: Promise<Result>): Promise<Result> {
  try {
    return await call;
  } catch (error) {
    if (isPicoError(error, "database_failed")) throw new PicoError("storage_failed", error.message, error.facts, error);
    throw error;
  }
}
