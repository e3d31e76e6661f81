/**
 * Writes segments again that a replicated WAL store confirmed and then lost, as Postgres does if a lagging standby is promoted.
 * Their bytes are still in memory, because the log cache keeps every segment until it is uploaded.
 *
 * A failover shows only as a change of the connections, so each such change makes a check due.
 *
 * Invariants:
 * - Nothing is acknowledged while a check is due.
 * - Only numbers that are missing and not yet uploaded are created, with the bytes that they had.
 * - Nothing is created before the command log has been read. A node that was fenced, or whose commands are lost too, stops there.
 * - A tombstone at one of these numbers stops the writer.
 */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import { equalBytes } from "../../lib/bytes.ts";
import { isPicoError, messageOf, PicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { describeSegment } from "./segment-format.ts";
import type { WalReplicas, WalStore } from "./wal-store.ts";

export interface WalRepairDeps {
  readonly store: WalStore;
  readonly replicas: WalReplicas;
  readonly registration: RegistrationName;
  readonly log: Logger;
  /** Reads the command log to its end. Rejects if it was rolled back, or if this node is fenced. */
  readonly catchUp: () => Promise<void>;
  /** If not, an intact WAL must not wait for the command log, whose database may be down. */
  readonly isWalInMetadata: boolean;
}

export class WalRepair {
  readonly #deps: WalRepairDeps;
  /** The confirmed segments that are not uploaded yet, by number. */
  readonly #confirmed = new Map<number, Uint8Array>();
  #uploadedNumber = 0;
  /** The count of connection changes that the last check covers, or null if it must be repeated. */
  #checkedChanges: number | null;
  #checking: Promise<void> | null = null;

  constructor(deps: WalRepairDeps) {
    this.#deps = deps;
    this.#checkedChanges = deps.replicas.connectionChanges();
  }

  /** True if the store may have lost segments, and no check is running. */
  get isAtRisk(): boolean {
    return this.#confirmed.size > 0 && this.#checking === null && this.#isDue;
  }

  get #isDue(): boolean {
    return this.#checkedChanges !== this.#deps.replicas.connectionChanges();
  }

  /** Runs one attempt to store a segment. Returns `ours` only if the store has all other confirmed segments too. Rejects like `verify`. */
  async guard<Other>(number: number, bytes: Uint8Array, attempt: () => Promise<"ours" | Other>): Promise<"ours" | Other> {
    const { replicas } = this.#deps;
    await this.verify();
    const changesBefore = replicas.connectionChanges();
    const outcome = await attempt();
    if (outcome !== "ours") return outcome;
    this.#confirmed.set(number, bytes);
    // The old primary's confirmation may arrive after the new one has been checked.
    if (replicas.connectionChanges() !== changesBefore) this.#checkedChanges = null;
    await this.verify();
    return outcome;
  }

  /** Resolves once no check is due. Rejects with `fenced_node` if another node has ended the WAL, and with the store's errors. */
  async verify(): Promise<void> {
    while (this.#checking !== null || this.#isDue) {
      this.#checking ??= this.#check().finally(() => {
        this.#checking = null;
      });
      await this.#checking;
    }
  }

  /** Call before the segments up to `number` are trimmed or evicted. */
  noteUploaded(number: number): void {
    while (this.#uploadedNumber < number) this.#confirmed.delete(++this.#uploadedNumber);
  }

  async #check(): Promise<void> {
    const { replicas, registration, isWalInMetadata } = this.#deps;
    this.#checkedChanges = replicas.connectionChanges();
    try {
      const expected = [...this.#confirmed.keys()].sort((left, right) => left - right);
      const stored = new Set(await replicas.listSegments(registration, this.#uploadedNumber));
      const missing = expected.filter((number) => !stored.has(number) && this.#confirmed.has(number));
      if (isWalInMetadata || missing.length > 0) await this.#checkForRollback();
      if (missing.length > 0) await this.#restore(missing);
    } catch (error) {
      this.#checkedChanges = null;
      throw error;
    }
  }

  /** The metadata log stops the node by itself, so the writer only has to keep waiting. */
  async #checkForRollback(): Promise<void> {
    try {
      await this.#deps.catchUp();
    } catch (error) {
      if (!isPicoError(error, "unavailable")) throw error;
      throw new PicoError("storage_failed", `cannot check the WAL after reconnecting: ${messageOf(error)}`, {}, error);
    }
  }

  async #restore(missing: readonly number[]): Promise<void> {
    const { store, log } = this.#deps;
    const fields = { wal: store.description, segments: missing.length, firstNumber: missing[0], lastNumber: missing.at(-1) };
    log.error("the database has lost acknowledged WAL segments; writing them again. Use a synchronous standby", fields);
    for (const number of missing) {
      // A copy, because an upload that commits meanwhile lets the log cache free the buffer.
      const bytes = this.#confirmed.get(number)?.slice();
      if (bytes !== undefined) await this.#create(number, bytes);
    }
    log.info("restored the lost WAL segments", fields);
  }

  async #create(number: number, bytes: Uint8Array): Promise<void> {
    const { store, registration } = this.#deps;
    if ((await store.create(registration, number, bytes)) === "created") return;
    const stored = await store.read(registration, number);
    const where = describeSegment(registration, number);
    if (stored === null) throw new PicoError("unknown_outcome", `${where} exists and reads back absent`, { number });
    if (equalBytes(stored, bytes)) return;
    throw new PicoError(
      "fenced_node",
      `the database lost ${where}, and another node has taken over without it, so acknowledged appends from that segment on are lost. Restart this node, and use a synchronous standby`,
      { where, number },
    );
  }
}
