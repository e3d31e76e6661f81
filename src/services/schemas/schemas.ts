/**
 * A node's cache of the schema registry. A schema never changes, so it is fetched once. That the registry lacks one is believed only
 * after retries, because a replica may lag, and is checked again for later records, because the id may have been assigned since.
 *
 * Any writer can append records with made-up ids. Only the registry can tell them from real ones, so every new id is looked up. But each
 * stream has few lookups at a time, and one that finds nothing lasts as long as its retries, which bounds the rate of requests.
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
const CONCURRENT_LOOKUPS_MAX = 50;
const RECHECKS_PER_MINUTE = 100;

export interface SchemasDeps {
  readonly clock: Clock;
  /** Absent if the node has none. */
  readonly schemaRegistry?: RegistryConnection | undefined;
  readonly stopping: AbortSignal;
}

/** What one stream or topic may ask of the registry. */
interface Allowance {
  readonly lookups: Semaphore;
  readonly endMs: number;
  /** How many more times before `endMs` an id that was unknown is looked up again. */
  rechecks: number;
}

export class Schemas {
  readonly #cache = new LruMap<SchemaId, SchemaSource>(Number.POSITIVE_INFINITY);
  #cachedCharacters = 0;
  readonly #unknownIds = new LruMap<SchemaId, true>(REMEMBERED_MAX);
  readonly #allowances = new LruMap<number, Allowance>(REMEMBERED_MAX);
  readonly #lookups = new Map<SchemaId, Promise<SchemaSource | null>>();
  readonly #requests = new Semaphore(CONCURRENT_REQUESTS_MAX);

  constructor(private readonly deps: SchemasDeps) {}

  /** For the records of one stream or topic. It rejects with `unavailable` while the registry is down, and `conflict` if there is none. */
  lookUpFor(scopeId: number): LookUpSchemas {
    return async (ids) => {
      const found = new Map<SchemaId, SchemaSource>();
      await mapConcurrently(ids, CONCURRENT_LOOKUPS_MAX, async (id) => {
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
    const lookups = current?.lookups ?? new Semaphore(CONCURRENT_LOOKUPS_MAX);
    const renewed = { lookups, endMs: nowMs + 60_000, rechecks: RECHECKS_PER_MINUTE };
    this.#allowances.set(scopeId, renewed);
    return renewed;
  }

  async #lookUp(id: SchemaId, allowance: Allowance): Promise<SchemaSource | null> {
    const isNew = this.#unknownIds.get(id) === undefined;
    if (!isNew && allowance.rechecks <= 0) return null;
    const lookup = this.#withPermit(allowance.lookups, () => this.#fetch(id, isNew ? RETRY_DELAYS_MS : []));
    this.#lookups.set(id, lookup);
    const source = await lookup.finally(() => this.#lookups.delete(id));
    if (source === null && !isNew) allowance.rechecks -= 1;
    if (source === null) this.#unknownIds.set(id, true);
    else this.#remember(id, source);
    return source;
  }

  async #withPermit<Result>(permits: Semaphore, run: () => Promise<Result>): Promise<Result> {
    if (!(await permits.acquire(this.deps.stopping))) throw unavailable("the node is stopping");
    return run().finally(() => permits.release());
  }

  async #fetch(id: SchemaId, [delayMs, ...laterDelaysMs]: readonly number[]): Promise<SchemaSource | null> {
    const { clock, schemaRegistry, stopping } = this.deps;
    if (schemaRegistry === undefined) {
      throw new PicoError("conflict", "the records need a schema registry, and this node has none; start it with --schema-registry URL");
    }
    const source = await this.#withPermit(this.#requests, () => fetchSchema(schemaRegistry, id));
    if (source !== null || delayMs === undefined) return source;
    await sleep(clock, delayMs, stopping);
    return this.#fetch(id, laterDelaysMs);
  }

  #remember(id: SchemaId, source: SchemaSource): void {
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
