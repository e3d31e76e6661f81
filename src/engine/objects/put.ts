/**
 * Puts finished data objects into the object store for the caller to commit. Each object is prepared by a command, created
 * under a key with 64 random bits, and read back if the outcome of the create is unknown.
 *
 * Invariants:
 * - No create starts unless it will finish before the prepared object expires. After that the object may be destroyed, and
 *   a late write would leave an orphan in the store.
 * - Abandoned objects are destroyed by a command, and only while they are prepared. A live object is never abandoned, even
 *   if the commit's result was lost.
 */

import { OBJECT_CREATE_MS_MAX } from "../../domain/limits.ts";
import { AMPLE_BUDGETS, type MemoryBudgets } from "../../domain/memory/memory-budgets.ts";
import type { DiskSpace } from "../../io/disk/disk-space.ts";
import type { ObjectStore } from "../../io/storage/object-store.ts";
import { assert } from "../../lib/assert.ts";
import { backoffMs } from "../../lib/async/backoff.ts";
import { equalBytes } from "../../lib/bytes.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { type Random, randomHex } from "../../lib/random.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { MIB } from "../../lib/units.ts";
import type { ObjectSummary } from "../../metadata/commands/command.ts";
import type { Metadata, Proposal } from "../../metadata/log/metadata.ts";
import { objectKey } from "../../metadata/state/entries.ts";
import { comparePositions } from "../../metadata/tables/object-index.ts";
import { PREPARED_OBJECT_TTL_MS, UPLOAD_RETRY_MS_MAX, UPLOAD_RETRY_MS_MIN } from "./limits.ts";
import type { DataObjectDraft } from "./object-builder.ts";
import { SpareBuffers } from "./spare-buffers.ts";

/** Attempts to create one object before the whole upload or merge starts over. */
const OBJECT_CREATE_ATTEMPTS_MAX = 5;
/** The caller builds its next object while fewer objects than this are being stored, and they are within their budget. */
const STORING_OBJECTS_MAX = 8;
/** A store is slow if one request moves less than this. The time of a small object says nothing about that. */
const SLOW_BYTES_PER_MS = (8 * MIB) / 1000;
const TIMED_OBJECT_BYTES_MIN = 3 * MIB;
/** How long a failed attempt waits for the commands that destroy its objects. */
export const OBJECT_ABANDON_TIMEOUT_MS = 10_000;

export interface ObjectStorerDeps {
  readonly clusterId: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly store: ObjectStore;
  /** If given, each object must fit into the space for rewrites. */
  readonly space?: DiskSpace | undefined;
  /** @default AMPLE_BUDGETS */
  readonly budgets?: MemoryBudgets | undefined;
}

export class ObjectStorer {
  /** Objects that the store has confirmed since the start, and their bytes. */
  objectCount = 0;
  objectBytes = 0;
  /** Whether the last large object was stored slowly. */
  isSlow = false;

  readonly budgets: MemoryBudgets;
  readonly spares: SpareBuffers;

  constructor(readonly deps: ObjectStorerDeps) {
    this.budgets = deps.budgets ?? AMPLE_BUDGETS;
    this.spares = new SpareBuffers(this.budgets.objectBytes);
  }

  /** Starts a batch of objects that one command will commit. Each object expires `ttlMs` after it is prepared. */
  begin(signal: AbortSignal, ttlMs = PREPARED_OBJECT_TTL_MS): ObjectBatch {
    return new ObjectBatch(this, signal, ttlMs);
  }
}

export class ObjectBatch {
  /** The objects stored so far. */
  readonly summaries: ObjectSummary[] = [];
  /** Database time until which the whole batch can be committed. */
  expiresAtMs = Number.POSITIVE_INFINITY;
  readonly #preparedIds: number[] = [];
  /** The objects that are being stored, each as a promise that never rejects. */
  readonly #storing = new Set<Promise<void>>();
  #storingBytes = 0;
  #failure: { readonly error: unknown } | null = null;
  #isInCommit = false;

  constructor(
    private readonly storer: ObjectStorer,
    private readonly signal: AbortSignal,
    private readonly ttlMs: number,
  ) {}

  /** True once a command naming the objects was proposed. Its outcome decides whether they may be abandoned. */
  get isInCommit(): boolean {
    return this.#isInCommit;
  }

  /** Returns the objects for the command that makes them live. */
  forCommit(): readonly ObjectSummary[] {
    assert(this.#storing.size === 0 && this.#failure === null, "the store has confirmed every object of a commit");
    this.#isInCommit = true;
    return this.summaries.toSorted((left, right) => comparePositions(left.first, right.first));
  }

  /**
   * Starts storing one object, after which the draft must not be used. Resolves once the caller may build the next one: a large
   * object is stored by then, and small ones are stored concurrently. Throws as `whenStored` does.
   */
  async add(draft: DataObjectDraft): Promise<void> {
    if (this.#failure !== null) throw this.#failure.error;
    const { byteLength } = draft;
    const store = () => this.#store(draft);
    const stored = this.storer.deps.space?.write({ content: "objects", purpose: "rewrite", bytes: byteLength }, store) ?? store();
    const storing = stored
      .catch((error: unknown) => {
        this.#failure ??= { error };
      })
      .then(() => {
        this.#storing.delete(storing);
        this.#storingBytes -= byteLength;
      });
    this.#storing.add(storing);
    this.#storingBytes += byteLength;
    await this.#until(() => this.#storing.size < STORING_OBJECTS_MAX && this.#storingBytes < this.storer.budgets.storingBytes);
  }

  /**
   * Resolves once the store has confirmed all objects. Throws a retryable error such as `storage_failed` if the attempt can be
   * repeated, and `fenced_node` if not.
   */
  whenStored(): Promise<void> {
    return this.#until(() => this.#storing.size === 0);
  }

  async #until(isReached: () => boolean): Promise<void> {
    while (this.#failure === null && !isReached()) await Promise.race(this.#storing);
    if (this.#failure !== null) throw this.#failure.error;
  }

  async #store(draft: DataObjectDraft): Promise<void> {
    const { storer } = this;
    const { clock, metadata, random, clusterId } = storer.deps;
    const objectRandom = randomHex(random, 8);
    const expiresAtMs = metadata.databaseNowMs() + this.ttlMs;
    const outcome = await metadata.propose({ type: "prepare_objects", randoms: [objectRandom], expiresAtMs }).outcome;
    if (!outcome.applied) throw lostRegistration(`failed to prepare a data object (${outcome.code})`);
    const objectId = outcome.details.firstObjectId;
    assert(objectId !== undefined, "a prepared object has an id");
    this.#preparedIds.push(objectId);
    this.expiresAtMs = Math.min(this.expiresAtMs, expiresAtMs);
    const { bytes, summary } = draft.seal(objectId);
    const startedMs = clock.monotonicMs();
    const attempts = await this.#create(objectKey(clusterId, { random: objectRandom, objectId }), bytes, expiresAtMs);
    if (bytes.length >= TIMED_OBJECT_BYTES_MIN) storer.isSlow = clock.monotonicMs() - startedMs > bytes.length / SLOW_BYTES_PER_MS;
    // An attempt that timed out may still be reading the bytes.
    if (attempts === 1) storer.spares.keep(draft.buffer);
    storer.objectCount += 1;
    storer.objectBytes += bytes.length;
    this.summaries.push(summary);
  }

  /**
   * Destroys the batch's objects that are still prepared. The caller must know that none of its commands can still make
   * them live. Best effort: after a timeout, maintenance destroys the rest once they expire.
   */
  async abandon(): Promise<void> {
    const { metadata, clock, log } = this.storer.deps;
    // A create that is in flight must not outlast the deletion of its object.
    await Promise.all(this.#storing);
    const proposals: Proposal[] = [];
    for (const objectId of this.#preparedIds) {
      // One command per object, so that an already destroyed object cannot fail the command for the others.
      if (metadata.view.object(objectId)?.state !== "prepared") continue;
      proposals.push(metadata.propose({ type: "destroy_objects", objectIds: [objectId] }));
    }
    if (proposals.length === 0 || this.signal.aborted) return;
    const waited = new AbortController();
    const isLate = Promise.race([
      Promise.allSettled(proposals.map(({ outcome }) => outcome)).then(() => false),
      sleep(clock, OBJECT_ABANDON_TIMEOUT_MS, AbortSignal.any([waited.signal, this.signal])).then(() => true),
    ]);
    if (await isLate) {
      for (const proposal of proposals) proposal.withdraw();
      log.info("timed out destroying the objects of a failed attempt; leaving them to expire", { objects: proposals.length });
    }
    waited.abort();
  }

  /** An existing object under this key can only come from an earlier attempt of this call. Returns the number of attempts. */
  async #create(key: string, bytes: Uint8Array, expiresAtMs: number): Promise<number> {
    const { clock, random, metadata, store } = this.storer.deps;
    for (let attempt = 1; ; attempt++) {
      if (metadata.databaseNowMs() + OBJECT_CREATE_MS_MAX > expiresAtMs) {
        throw new PicoError("storage_failed", `data object ${key} could not be stored before its preparation expired`, { path: key });
      }
      try {
        if ((await store.create(key, bytes)) === "created") return attempt;
        const stored = await store.read(key);
        if (stored === null) throw new PicoError("storage_failed", `data object ${key} exists but reads as absent`, { path: key });
        if (equalBytes(stored, bytes)) return attempt;
        throw new PicoError("corrupt", `data object ${key} reads back differently from what was written`, { where: key });
      } catch (error) {
        if (!isRetryable(error) || attempt >= OBJECT_CREATE_ATTEMPTS_MAX || this.signal.aborted) throw error;
      }
      await sleep(clock, backoffMs(random, attempt, UPLOAD_RETRY_MS_MIN, UPLOAD_RETRY_MS_MAX), this.signal);
      if (this.signal.aborted) throw stopping();
    }
  }
}

/** Whether the failed operation may succeed if it is retried. */
export function isRetryable(error: unknown): boolean {
  return (
    isPicoError(error, "storage_failed") ||
    isPicoError(error, "storage_full") ||
    isPicoError(error, "unknown_outcome") ||
    isPicoError(error, "unavailable")
  );
}

export function stopping(cause?: unknown): PicoError {
  return new PicoError("unavailable", "the node is stopping", { retryAfterSeconds: 1 }, cause);
}

export function lostRegistration(problem: string): PicoError {
  return new PicoError(
    "fenced_node",
    `${problem}: another process has fenced this registration. Restart this node, unless another node uses the same --node-id`,
    {},
  );
}
