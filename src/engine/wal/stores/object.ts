/**
 * A WAL in an object store. Each segment is one object at `<cluster>/wal/<node>/<epoch>/<number>`, written with
 * create-if-absent. Any node can take the WAL over by creating the next number itself.
 *
 * Invariants:
 * - The only write is a conditional create, and only a trim deletes.
 * - A trim never deletes a tombstone. It deletes an object only if its size rules out a tombstone or a read shows a
 *   segment. An object that cannot be classified, including one that reads as absent, is kept and reported.
 *
 * A bucket that is or was versioned keeps a delete marker for each trimmed segment, and a listing steps over the markers one by one.
 * There can be millions, so the listings of a start, a takeover and a regular trim begin after the keys that are known to be deleted.
 */

import type { RegistrationName } from "../../../domain/identity/registration.ts";
import { OBJECT_DELETE_KEYS_MAX, OBJECT_LIST_LIMIT_MAX, SEGMENTS_IN_FLIGHT_OBJECT } from "../../../domain/limits.ts";
import { type ListedObject, type ListOptions, listAll, type ObjectStore } from "../../../io/storage/object-store.ts";
import { isPicoError, messageOf } from "../../../lib/errors.ts";
import { decodeSegment, TOMBSTONE_BYTES } from "../segment-format.ts";
import { ALL_NUMBERS, type CopyMarks, copyMarkKey, DELETE_ON_HOLD, type WalStore } from "../wal-store.ts";
import { listingsBeyond } from "./object-listings.ts";

/** Digits of the largest number that a double holds exactly. */
const NUMBER_DIGITS = 16;
/** Matches segment keys. Other keys under the prefix are not part of the WAL. */
const NUMBERED = /\/-?\d+\/\d+\/\d{16}$/;

interface TrimFailure {
  readonly number: number;
  readonly reason: string;
}

interface StoredNumber {
  readonly number: number;
  readonly object: ListedObject;
}

export class ObjectWal implements WalStore {
  readonly kind = "object";
  readonly description: string;
  readonly inFlightMax: number;
  readonly objects: ObjectStore;
  readonly copyMarks: CopyMarks;
  readonly #clusterPrefix: string;
  /** By the prefix of a registration, the number up to which this process has deleted its segments. */
  readonly #trimmed = new Map<string, number>();

  /** `cluster` is the first path component of every key. The caller owns `store` and closes it. */
  constructor(store: ObjectStore, cluster: string, inFlightMax = SEGMENTS_IN_FLIGHT_OBJECT) {
    this.objects = store;
    this.copyMarks = {
      create: (registration, bytes) => store.create(copyMarkKey(cluster, registration), bytes),
      read: (registration) => store.read(copyMarkKey(cluster, registration)),
    };
    this.#clusterPrefix = `${cluster}/wal/`;
    this.inFlightMax = inFlightMax;
    this.description = `${store.description}, below ${this.#clusterPrefix}`;
  }

  async begin(): Promise<void> {
    // Keys need no preparation.
  }

  create(registration: RegistrationName, number: number, bytes: Uint8Array): Promise<"created" | "exists"> {
    return this.objects.create(this.#key(registration, number), bytes);
  }

  registrations(known: readonly RegistrationName[] = []): Promise<readonly RegistrationName[]> {
    return this.#registrationsWith(() => true, known);
  }

  registrationsWithSegments(): Promise<readonly RegistrationName[]> {
    return this.#registrationsWith(({ key, sizeBytes }) => sizeBytes !== TOMBSTONE_BYTES && NUMBERED.test(key), [], { isDurable: true });
  }

  async #registrationsWith(
    matches: (object: ListedObject) => boolean,
    known: readonly RegistrationName[],
    options: Pick<ListOptions, "isDurable"> = {},
  ): Promise<readonly RegistrationName[]> {
    const names = new Map<string, RegistrationName>();
    const listings = listingsBeyond(this.#clusterPrefix, known).map(async ({ prefix, after }) => {
      for await (const object of listAll(this.objects, prefix, OBJECT_LIST_LIMIT_MAX, after, options)) {
        if (!matches(object)) continue;
        const { key } = object;
        const match = /^(-?\d+)\/(\d+)\//.exec(key.slice(this.#clusterPrefix.length));
        if (match !== null) names.set(match[0], { nodeId: Number(match[1]), nodeEpoch: Number(match[2]) });
      }
    });
    await Promise.all(listings);
    return [...names.values()];
  }

  async list(registration: RegistrationName, above: number): Promise<readonly number[]> {
    const numbers: number[] = [];
    for await (const { number } of this.#stored(registration, above)) numbers.push(number);
    return numbers;
  }

  read(registration: RegistrationName, number: number): Promise<Uint8Array | null> {
    return this.objects.read(this.#key(registration, number));
  }

  async renew(registration: RegistrationName): Promise<void> {
    this.#trimmed.delete(this.#prefix(registration));
  }

  async trim(registration: RegistrationName, upTo: number, mayDelete = async () => true): Promise<readonly TrimFailure[]> {
    const failures: TrimFailure[] = [];
    const numbers: number[] = [];
    const prefix = this.#prefix(registration);
    const above = this.#trimmed.get(prefix) ?? 0;
    // A delayed create can land below the position. The search for leftovers finds it after the end, and its trim must begin at 0.
    if (upTo === ALL_NUMBERS) this.#trimmed.delete(prefix);
    for await (const { number, object } of this.#stored(registration, above)) {
      if (number > upTo) break;
      const kind = object.sizeBytes === TOMBSTONE_BYTES ? await this.#classify(registration, number) : "segment";
      if (kind === "segment") numbers.push(number);
      else if (kind !== "tombstone") failures.push(kind);
    }
    for (let from = 0; from < numbers.length; from += OBJECT_DELETE_KEYS_MAX) {
      if (!(await mayDelete())) return [...failures, ...numbers.slice(from).map((number) => ({ number, reason: DELETE_ON_HOLD }))];
      failures.push(...(await this.#delete(registration, numbers.slice(from, from + OBJECT_DELETE_KEYS_MAX))));
    }
    if (failures.length === 0 && upTo !== ALL_NUMBERS) this.#trimmed.set(prefix, numbers.at(-1) ?? above);
    return failures;
  }

  async persist(): Promise<void> {
    // A created object is already durable.
  }

  async close(): Promise<void> {
    // The object store is shared, and closed by its owner.
  }

  #prefix(registration: RegistrationName): string {
    return `${this.#clusterPrefix}${registration.nodeId}/${registration.nodeEpoch}/`;
  }

  #key(registration: RegistrationName, number: number): string {
    return `${this.#prefix(registration)}${String(number).padStart(NUMBER_DIGITS, "0")}`;
  }

  /**
   * Lists the segments above `above` in ascending order (keys sort like their numbers) and ignores unrelated keys. The
   * listing starts at `above`, because a GC hold can leave hours of segments below it.
   */
  async *#stored(registration: RegistrationName, above: number): AsyncGenerator<StoredNumber> {
    const prefix = this.#prefix(registration);
    for await (const object of listAll(this.objects, prefix, OBJECT_LIST_LIMIT_MAX, this.#key(registration, above))) {
      const number = Number(object.key.slice(prefix.length));
      if (Number.isSafeInteger(number) && number > 0 && this.#key(registration, number) === object.key) yield { number, object };
    }
  }

  /** Reads an object that has a tombstone's size to determine what it is. */
  async #classify(registration: RegistrationName, number: number): Promise<"segment" | "tombstone" | TrimFailure> {
    try {
      const bytes = await this.read(registration, number);
      if (bytes === null) return { number, reason: "it is listed but reads as absent" };
      return decodeSegment(bytes, registration, number).tombstoneBy === null ? "segment" : "tombstone";
    } catch (error) {
      if (!isPicoError(error)) throw error;
      return { number, reason: `cannot determine whether it is a tombstone: ${error.message}` };
    }
  }

  async #delete(registration: RegistrationName, numbers: readonly number[]): Promise<readonly TrimFailure[]> {
    const keys = numbers.map((number) => this.#key(registration, number));
    try {
      const outcomes = new Map((await this.objects.delete(keys)).map((outcome) => [outcome.key, outcome]));
      return numbers.flatMap((number, at) => {
        const outcome = outcomes.get(keys[at] ?? "");
        if (outcome?.deleted) return [];
        return {
          number,
          reason: outcome === undefined ? "the store returned no result for this key" : `${outcome.code}: ${outcome.message}`,
        };
      });
    } catch (error) {
      if (!isPicoError(error)) throw error;
      return numbers.map((number) => ({ number, reason: messageOf(error) }));
    }
  }
}
