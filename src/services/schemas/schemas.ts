/**
 * A node's cache of the schema registry. A schema never changes, so it is fetched once. That the registry lacks one is believed only
 * after retries, because a replica may lag, and is checked again for later records, because the id may have been assigned since.
 *
 * Any writer can append records with made-up ids. So each stream has an allowance of lookups that find nothing, beyond which an id
 * counts as unknown without a request. Registries assign ids in order, so one that is close to a known id still gets its first lookup.
 */
import type { RegistryConnection } from "../../io/registry-connection.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { Semaphore } from "../../lib/async/semaphore.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { LruMap } from "../../lib/collections/lru-map.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import { MIB } from "../../lib/limits.ts";
import { fetchSchema } from "./registry.ts";
import { type LookUpSchemas, lengthOf, type SchemaId, type SchemaSource } from "./schema.ts";

const CACHED_SCHEMAS_MAX = 2000;
const CACHED_CHARACTERS_MAX = 8 * MIB;
const REMEMBERED_MAX = 10_000;
const CONCURRENT_REQUESTS_MAX = 8;
const RETRY_DELAYS_MS = [500, 2500];
const MISSES_MAX = 100;
const ALLOWANCE_MS = 60_000;
const NEAR_IDS = 1000;

export interface SchemasDeps {
  readonly clock: Clock;
  /** Absent if the node has none. */
  readonly schemaRegistry?: RegistryConnection | undefined;
  readonly stopping: AbortSignal;
}

interface Allowance {
  readonly endMs: number;
  /** Counted apart, so that one unknown id in many records does not use up the lookups of new ids. */
  newIds: number;
  rechecks: number;
}

export class Schemas {
  readonly #cache = new LruMap<SchemaId, SchemaSource>(Number.POSITIVE_INFINITY);
  #cachedCharacters = 0;
  #highestId = 0;
  readonly #unknownIds = new LruMap<SchemaId, true>(REMEMBERED_MAX);
  readonly #allowances = new LruMap<number, Allowance>(REMEMBERED_MAX);
  readonly #lookups = new Map<SchemaId, Promise<SchemaSource | null>>();
  readonly #requests = new Semaphore(CONCURRENT_REQUESTS_MAX);

  constructor(private readonly deps: SchemasDeps) {}

  /** For the records of one stream or topic. It rejects with `unavailable` while the registry is down, and `conflict` if there is none. */
  lookUpFor(scopeId: number): LookUpSchemas {
    return async (ids) => {
      const found = new Map<SchemaId, SchemaSource>();
      // Made-up ids are mostly large, so they come last.
      const sorted = ids.toSorted((left, right) => Number(left) - Number(right) || 0);
      await mapConcurrently(sorted, MISSES_MAX / 2, async (id) => {
        const source = this.#cache.get(id) ?? (await (this.#lookups.get(id) ?? this.#lookUp(id, this.#allowanceOf(scopeId))));
        if (source !== null) found.set(id, source);
      });
      return found;
    };
  }

  #allowanceOf(scopeId: number): Allowance {
    const nowMs = this.deps.clock.monotonicMs();
    const current = this.#allowances.get(scopeId);
    if (current !== undefined && nowMs < current.endMs) return current;
    const renewed = { endMs: nowMs + ALLOWANCE_MS, newIds: MISSES_MAX, rechecks: MISSES_MAX };
    this.#allowances.set(scopeId, renewed);
    return renewed;
  }

  async #lookUp(id: SchemaId, allowance: Allowance): Promise<SchemaSource | null> {
    const isNew = this.#unknownIds.get(id) === undefined;
    const counter = isNew ? "newIds" : "rechecks";
    const isAllowed = allowance[counter] > 0;
    if (!isAllowed && !(isNew && Math.abs(Number(id) - this.#highestId) <= NEAR_IDS)) return null;
    const lookup = this.#fetch(id, isNew && isAllowed ? RETRY_DELAYS_MS : []);
    this.#lookups.set(id, lookup);
    try {
      const source = await lookup;
      if (source === null) {
        allowance[counter] -= 1;
        this.#unknownIds.set(id, true);
      } else this.#remember(id, source);
      return source;
    } finally {
      this.#lookups.delete(id);
    }
  }

  async #fetch(id: SchemaId, [delayMs, ...laterDelaysMs]: readonly number[]): Promise<SchemaSource | null> {
    const { clock, schemaRegistry, stopping } = this.deps;
    if (schemaRegistry === undefined) {
      throw new PicoError("conflict", "the records need a schema registry, and this node has none; start it with --schema-registry URL");
    }
    if (!(await this.#requests.acquire(stopping))) throw unavailable("the node is stopping");
    const source = await fetchSchema(schemaRegistry, id).finally(() => this.#requests.release());
    if (source !== null || delayMs === undefined) return source;
    await sleep(clock, delayMs, stopping);
    return this.#fetch(id, laterDelaysMs);
  }

  #remember(id: SchemaId, source: SchemaSource): void {
    if (typeof id === "number") this.#highestId = Math.max(this.#highestId, id);
    this.#unknownIds.delete(id);
    this.#cache.set(id, source);
    this.#cachedCharacters += lengthOf(source);
    while (this.#cache.size > CACHED_SCHEMAS_MAX || this.#cachedCharacters > CACHED_CHARACTERS_MAX) {
      const oldest = this.#cache.oldestKey ?? id;
      this.#cachedCharacters -= lengthOf(this.#cache.get(oldest) ?? source);
      this.#cache.delete(oldest);
    }
  }
}
