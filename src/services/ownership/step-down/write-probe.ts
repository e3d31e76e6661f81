/**
 * Determines whether this node can write to its stores, by creating and deleting a small object under `<cluster>/probe/` in each.
 * Probes overlap: one that hangs does not hide the end of an outage, and a slow store still confirms one every second.
 *
 * Known limit: if the store creates an object but its response is lost, and the process exits before a later probe succeeds, the
 * object stays in the store.
 */

import { OBJECT_DELETE_KEYS_MAX } from "../../../domain/limits.ts";
import type { ObjectStore } from "../../../io/storage/object-store.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import { type Clock, POLL_TICK_MS } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { type Random, randomHex } from "../../../lib/random.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { CallCounts } from "./call-progress.ts";

const PROBE_INTERVAL_MS = 1000;
/** Enough for one probe per interval until the first times out, and half of the writes that an S3 store sends concurrently. */
const PROBES_IN_FLIGHT_MAX = 32;
/** The stores are failing if no probe has succeeded for this long, in addition to their recent latency. */
const FAILING_MS = 2000;
/** How long a probe's latency counts as recent. Without it, the nodes on a slow store would keep prompting each other to probe. */
const LATENCY_VALID_MS = 30_000;
/** A slower probe is not reported to peers, because it may have been written before their trouble began. */
const PROMPT_MS_MAX = 3000;

/** The content is for operators who come across the object; no program reads it. */
const PROBE_BYTES = utf8Encoder.encode("A PicoMQ node has tested that it can write. This object may be deleted.\n");

/** A WAL in a database. It has its own connections, so it can be lost while the heartbeats continue. */
export interface WatchedWal {
  readonly description: string;
  readonly writes: () => CallCounts;
  /** Rejects unless the database responds on one of those connections. */
  readonly probe: () => Promise<unknown>;
}

export interface WriteProbeDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly clusterId: string;
  readonly stores: readonly ObjectStore[];
  readonly wal?: WatchedWal | undefined;
}

export class WriteProbe {
  /** The number of probes that succeeded promptly. */
  promptCount = 0;
  /** The latest error since the last success, or null if there was none. */
  lastError: unknown = null;
  readonly #deps: WriteProbeDeps;
  #inFlightCount = 0;
  #sentMs = Number.NEGATIVE_INFINITY;
  /** When the first probe after the last success was sent, or null if there is none. */
  #unconfirmedSinceMs: number | null = null;
  /** The most recently sent probe that succeeded. */
  #newest = { sentMs: Number.NEGATIVE_INFINITY, latencyMs: 0 };
  /** The keys of failed probes that may exist in a store. */
  readonly #leftovers = new Set<string>();

  constructor(deps: WriteProbeDeps) {
    this.#deps = deps;
  }

  /** True if a probe has been sent and none has succeeded since. */
  get isUnconfirmed(): boolean {
    return this.#unconfirmedSinceMs !== null;
  }

  get isFailing(): boolean {
    const sinceMs = this.#unconfirmedSinceMs;
    if (sinceMs === null) return false;
    const { sentMs, latencyMs } = this.#newest;
    const recentMs = sinceMs - (sentMs + latencyMs) < LATENCY_VALID_MS ? latencyMs : 0;
    return this.#deps.clock.monotonicMs() - sinceMs >= FAILING_MS + recentMs;
  }

  /** Starts a probe, unless one was sent recently. */
  send(): void {
    const nowMs = this.#deps.clock.monotonicMs();
    // The caller's polls may come a little early, which must not postpone the probe to the next one.
    if (nowMs - this.#sentMs <= PROBE_INTERVAL_MS - POLL_TICK_MS || this.#inFlightCount >= PROBES_IN_FLIGHT_MAX) return;
    this.#sentMs = nowMs;
    this.#unconfirmedSinceMs ??= nowMs;
    void this.#probe(nowMs);
  }

  /** Forgets the failures so far. */
  reset(): void {
    this.#unconfirmedSinceMs = null;
    this.lastError = null;
  }

  /** Never rejects. */
  async #probe(sentMs: number): Promise<void> {
    const { clock, random, clusterId, stores, wal } = this.#deps;
    const key = `${clusterId}/probe/write-${randomHex(random, 16)}`;
    this.#inFlightCount += 1;
    const results = await Promise.allSettled([...stores.map(async (store) => store.create(key, PROBE_BYTES)), wal?.probe()]);
    this.#inFlightCount -= 1;
    const errors = results.flatMap((result) => (result.status === "rejected" ? [result.reason as unknown] : []));
    if (errors.length === 0) {
      const latencyMs = clock.monotonicMs() - sentMs;
      if (sentMs > this.#newest.sentMs) this.#newest = { sentMs, latencyMs };
      if (latencyMs <= PROMPT_MS_MAX) this.promptCount += 1;
      this.reset();
      const keys = [key, ...this.#leftovers];
      this.#leftovers.clear();
      await Promise.all(stores.map((store) => this.#delete(store, keys)));
      return;
    }
    this.lastError = errors[0];
    // A store that keeps working must not collect an object per probe while the other one fails.
    await Promise.all(stores.filter((_, at) => results[at]?.status === "fulfilled").map((store) => this.#delete(store, [key])));
    const mayExist = errors.some((error) => isPicoError(error, "unknown_outcome"));
    if (mayExist && this.#leftovers.size < OBJECT_DELETE_KEYS_MAX - 1) this.#leftovers.add(key);
  }

  async #delete(store: ObjectStore, keys: readonly string[]): Promise<void> {
    try {
      await store.delete(keys);
    } catch (error) {
      this.#deps.log.debug("failed to delete a probe object", { store: store.description, error });
    }
  }
}
