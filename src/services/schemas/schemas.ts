/**
 * A node's cache of the schema registry. A schema never changes, so it is fetched once. That the registry lacks one is believed only
 * after retries, because a replica may lag, and is checked again for later records, because the id may have been assigned since.
 *
 * An id means something only together with a subject, because each context of a registry has its own ids. So the cache is keyed by both,
 * and by the stream's settings for decoding. Every reader of records gets its schemas here, and so follows those settings.
 *
 * Any writer can append records with made-up ids. Only the registry can tell them from real ones, so every new id is looked up. But each
 * stream has few lookups at a time, and one that finds nothing lasts as long as its retries, which bounds the rate of requests.
 */

import { AMPLE_BUDGETS, type MemoryBudgets } from "../../domain/memory/memory-budgets.ts";
import type { RegistryConnection } from "../../io/registry-connection.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { Semaphore } from "../../lib/async/semaphore.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { LruMap } from "../../lib/collections/lru-map.ts";
import { nodeStopping, PicoError, unavailable } from "../../lib/errors.ts";
import { subcode } from "../../wire/error-subcodes.ts";
import { optionOf, type StoredSections } from "../../wire/stream-settings.ts";
import { normalizeContext } from "./context-names.ts";
import { findSchema, type SchemaQuery } from "./find-schema.ts";
import { type FoundSchema, type LookUpSchemas, lengthOf, type RecordPart, type SchemaId, type SchemaSource } from "./schema.ts";

/** A shorter schema counts as this many characters, because it is also held in its compiled form. */
const SCHEMA_CHARACTERS_MIN = 4000;
const REMEMBERED_MAX = 10_000;
const CONCURRENT_REQUESTS_MAX = 8;
const RETRY_DELAYS_MS = [500, 2500];
const CONCURRENT_LOOKUPS_MAX = 50;
const RECHECKS_PER_MINUTE = 100;

/** A stream or topic. */
export interface SchemaScope {
  readonly name: string;
  readonly settings: Partial<StoredSections>;
}

export interface SchemasDeps {
  readonly clock: Clock;
  /** Absent if the node has none. */
  readonly schemaRegistry?: RegistryConnection | undefined;
  /** Returns null if it no longer exists. */
  readonly scopeOf: (scopeId: number) => SchemaScope | null;
  /** @default AMPLE_BUDGETS */
  readonly budgets?: MemoryBudgets | undefined;
  readonly stopping: AbortSignal;
}

interface Query extends SchemaQuery {
  readonly avroBytes: NonNullable<SchemaSource["avroBytes"]> | null;
  /** All of these, for the maps. */
  readonly key: string;
}

/** What one stream or topic may ask of the registry. */
interface Allowance {
  readonly lookups: Semaphore;
  readonly endMs: number;
  /** How many more times before `endMs` an id that was unknown is looked up again. */
  rechecks: number;
}

export class Schemas {
  /** By the hash of the source, so that the topics that share a schema hold and compile it once. */
  readonly #sources: LruMap<string, FoundSchema>;
  /** By a query's key. */
  readonly #hashes = new LruMap<string, string>(REMEMBERED_MAX);
  readonly #unknownKeys = new LruMap<string, true>(REMEMBERED_MAX);
  readonly #allowances = new LruMap<number, Allowance>(REMEMBERED_MAX);
  readonly #lookups = new Map<string, Promise<FoundSchema | null>>();
  readonly #requests = new Semaphore(CONCURRENT_REQUESTS_MAX);

  constructor(private readonly deps: SchemasDeps) {
    this.#sources = new LruMap((deps.budgets ?? AMPLE_BUDGETS).schemaCacheBytes);
  }

  /** For the records of one stream or topic. It rejects with `unavailable` while the registry is down, and `conflict` if there is none. */
  lookUpFor(scopeId: number): LookUpSchemas {
    const scope = this.deps.scopeOf(scopeId);
    return async (ids, part) => {
      if (scope === null) throw unavailable("the stream was deleted while its records were decoded");
      const found = new Map<SchemaId, FoundSchema>();
      await mapConcurrently(ids, CONCURRENT_LOOKUPS_MAX, async (id) => {
        const query = queryOf(id, scope, part);
        const source = this.#cached(query.key) ?? (await (this.#lookups.get(query.key) ?? this.#lookUp(query, this.#allowanceOf(scopeId))));
        if (source !== null) found.set(id, source);
      });
      return found;
    };
  }

  #cached(key: string): FoundSchema | undefined {
    const hash = this.#hashes.get(key);
    return hash === undefined ? undefined : this.#sources.get(hash);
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

  async #lookUp(query: Query, allowance: Allowance): Promise<FoundSchema | null> {
    const { key } = query;
    const isNew = this.#unknownKeys.get(key) === undefined;
    if (!isNew && allowance.rechecks <= 0) return null;
    const lookup = this.#withPermit(allowance.lookups, () => this.#fetch(query, isNew ? RETRY_DELAYS_MS : []));
    this.#lookups.set(key, lookup);
    const source = await lookup.finally(() => this.#lookups.delete(key));
    if (source !== null) return this.#remember(key, source);
    if (!isNew) allowance.rechecks -= 1;
    this.#unknownKeys.set(key, true);
    return null;
  }

  async #withPermit<Result>(permits: Semaphore, run: () => Promise<Result>): Promise<Result> {
    if (!(await permits.acquire(this.deps.stopping))) throw nodeStopping();
    return run().finally(() => permits.release());
  }

  async #fetch(query: Query, [delayMs, ...laterDelaysMs]: readonly number[]): Promise<FoundSchema | null> {
    const { clock, schemaRegistry, stopping } = this.deps;
    if (schemaRegistry === undefined) {
      throw new PicoError(
        "conflict",
        "the records need a schema registry, and this node has none; start it with --schema-registry URL",
        subcode("schema_registry"),
      );
    }
    const source = await this.#withPermit(this.#requests, () => findSchema(schemaRegistry, query));
    if (source !== null && query.avroBytes !== null) return { ...source, avroBytes: query.avroBytes };
    if (source !== null || delayMs === undefined) return source;
    await sleep(clock, delayMs, stopping);
    return this.#fetch(query, laterDelaysMs);
  }

  /** Returns the equal source that is cached already, if there is one. */
  #remember(key: string, fetched: FoundSchema): FoundSchema {
    const hash = Bun.CryptoHasher.hash("sha256", JSON.stringify(fetched), "base64");
    const source = this.#sources.get(hash) ?? fetched;
    this.#unknownKeys.delete(key);
    this.#hashes.set(key, hash);
    // Even the largest schema is cached, or it would be fetched again for each page of records.
    this.#sources.set(hash, source, Math.min(Math.max(SCHEMA_CHARACTERS_MIN, lengthOf(source)), this.#sources.capacity));
    return source;
  }
}

function queryOf(id: SchemaId, { name, settings }: SchemaScope, part: RecordPart): Query {
  const subject = subjectOf(name, part);
  const givenContext = optionOf(settings, "schemaContext");
  const context = givenContext === null ? null : normalizeContext(givenContext);
  const avroBytes = optionOf(settings, "avroBytes");
  return { id, subject, context, avroBytes, key: JSON.stringify([id, subject, context, avroBytes]) };
}

/** Returns the subject that Confluent's serializers use by default: `shop.orders-value` for the bodies of `/shop/orders`. */
function subjectOf(name: string, part: RecordPart): string {
  return `${name.slice(1).replaceAll("/", ".")}-${part === "key" ? "key" : "value"}`;
}
