/**
 * The subscriptions that run on this node. A subscription must run even if no request names it, so a loop loads those whose streams
 * this node owns, and acquires the unowned ones. The table passes each runner the appends and events that concern it.
 */
import { BackgroundLoop } from "../../lib/async/background-loop.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { isPicoError, unavailable } from "../../lib/errors.ts";
import type { RegistrationName } from "../../lib/identity/registration.ts";
import { liveEntry, sourceName } from "../../metadata/live-entry.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { type OwnershipEvent, onOwnershipEvent } from "../../metadata/log/ownership-events.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { TailChanges } from "../streams/service/tail-feed.ts";
import { Runner, type RunnerDeps } from "./runner.ts";
import { RunnerIndex } from "./runner-index.ts";
import { SUBSCRIPTION_STREAM_PREFIX } from "./subscription-service.ts";
import { TailWatch, type TailWatchDeps } from "./tail-watch.ts";

const LOOP_INTERVAL_MS = 1000;
const CONCURRENT_LOADS_MAX = 16;

export interface RunnerTableDeps extends Omit<RunnerDeps, "onEnded" | "metadata">, Omit<TailWatchDeps, "onTails" | "onGap" | "metadata"> {
  readonly metadata: Metadata;
  readonly isOwn: (registration: RegistrationName) => boolean;
}

export class RunnerTable {
  readonly loop: BackgroundLoop;
  readonly watch: TailWatch;
  /** By stream name. */
  readonly #loads = new Map<string, Promise<Runner>>();
  readonly #byStreamId = new Map<number, Runner>();
  readonly #index = new RunnerIndex();
  #isSearchDue = true;

  constructor(private readonly deps: RunnerTableDeps) {
    const { clock, log, metadata, stopping, onFatal } = deps;
    this.watch = new TailWatch({ ...deps, onTails: (tails) => this.#noteTails(tails), onGap: () => this.#lookUpAll() });
    const round = () => this.#loadOwned();
    this.loop = new BackgroundLoop({
      name: "subscriptions",
      task: "loading subscriptions",
      intervalMs: LOOP_INTERVAL_MS,
      clock,
      logger: log,
      round,
      onFatal,
    });
    onOwnershipEvent(metadata, (event) => this.#noteEvent(event));
    stopping.addEventListener("abort", () => this.#endAll(), { once: true });
  }

  get size(): number {
    return this.#loads.size;
  }

  runners(): Runner[] {
    return [...this.#byStreamId.values()];
  }

  /** Throws as a request for the stream does. */
  get(streamName: string): Promise<Runner> {
    const known = this.#loads.get(streamName);
    if (known !== undefined) return known;
    const load = this.#load(streamName);
    this.#loads.set(streamName, load);
    load.catch(() => this.#loads.delete(streamName));
    return load;
  }

  /** Call it when a runner's explicit links have changed. */
  reindex(runner: Runner): void {
    if (this.#byStreamId.get(runner.log.streamId) === runner) this.#index.add(runner);
  }

  async #load(streamName: string): Promise<Runner> {
    const { view, stopping, streams } = this.deps;
    // This acquires the stream if necessary, so that its epoch is known before its records are read.
    const { streamId } = await streams.head(streamName);
    const streamEpoch = view.streamById(streamId)?.streamEpoch ?? 0;
    const runner = await Runner.load({ ...this.deps, onEnded: (ended) => this.#forget(ended) }, streamName);
    if (stopping.aborted) throw unavailable("this node is stopping");
    if (runner.log.streamId !== streamId || !this.#isCurrent(streamId, streamEpoch))
      throw unavailable(`${streamName} has just moved or been deleted`);
    this.#byStreamId.set(streamId, runner);
    this.#index.add(runner);
    this.watch.followLiveNodes();
    runner.start();
    return runner;
  }

  #forget(runner: Runner): void {
    this.#loads.delete(runner.log.name);
    this.#byStreamId.delete(runner.log.streamId);
    this.#index.remove(runner);
    this.#isSearchDue = true;
    if (this.#byStreamId.size === 0) this.watch.stop();
  }

  #endAll(): void {
    for (const runner of this.runners()) runner.end();
  }

  /** If the stream's epoch has changed, another node may have run the subscription in between. */
  #isCurrent(streamId: number, streamEpoch: number): boolean {
    const entry = this.deps.view.streamById(streamId);
    return entry !== null && entry.streamEpoch === streamEpoch && this.#isOurs(entry);
  }

  #isOurs(entry: StreamEntry): boolean {
    const ownership = this.deps.view.ownerOf(entry);
    return ownership !== null && this.deps.isOwn(ownership.owner.name);
  }

  /** Rejects if a subscription failed to load. The next round then searches again. */
  async #loadOwned(): Promise<void> {
    if (!this.#isSearchDue) return;
    this.#isSearchDue = false;
    const { view, router } = this.deps;
    const entries = view.listStreams(SUBSCRIPTION_STREAM_PREFIX, null, Number.POSITIVE_INFINITY);
    const candidates = entries.filter(
      (entry) => !this.#byStreamId.has(entry.streamId) && (view.ownerOf(entry) === null || this.#isOurs(entry)),
    );
    const failures: unknown[] = [];
    await mapConcurrently(candidates, CONCURRENT_LOADS_MAX, async (entry) => {
      try {
        // If an unowned stream is meant for another node, that node may yet fail to take it.
        if (this.#isOurs(entry) || (await router.route(entry.name, "durableStreams")).kind === "here") await this.get(entry.name);
        else this.#isSearchDue = true;
      } catch (error) {
        if (!isPicoError(error)) throw error;
        this.#isSearchDue = true;
        if (error.code !== "not_found" && error.details.ownedElsewhere === undefined) failures.push(error);
      }
    });
    // One unreadable subscription must not stop the node, as a `corrupt` error from a loop would.
    if (failures.length > 0) throw unavailable(`failed to load ${failures.length} of this node's subscriptions`, { cause: failures[0] });
  }

  #noteEvent(event: OwnershipEvent): void {
    switch (event.type) {
      case "nodes_changed":
        this.#searchNow();
        if (this.#byStreamId.size > 0) this.watch.followLiveNodes();
        // The node may have taken appends that it never reported.
        if (event.hasEnded) this.#lookUpAll();
        return;
      case "stream_lost":
        this.#byStreamId.get(event.entry.streamId)?.end();
        return;
      case "stream_gained":
      case "stream_released":
        if (event.entry.name.startsWith(SUBSCRIPTION_STREAM_PREFIX)) this.#searchNow();
        return;
      case "stream_created":
        if (event.entry.name.startsWith(SUBSCRIPTION_STREAM_PREFIX)) this.#isSearchDue = true;
        // A stream may be created with records, and appends to it may have been reported before it was in the view.
        for (const runner of this.#following(event.entry.streamId)) runner.lookup.request([event.entry.streamId]);
        return;
      case "stream_trimmed":
        // A trim can finish a segment, and so let its children be delivered.
        for (const runner of this.#following(event.entry.streamId)) runner.lookup.request([]);
    }
  }

  #searchNow(): void {
    this.#isSearchDue = true;
    this.loop.wake();
  }

  #following(streamId: number): Runner[] {
    const { view } = this.deps;
    const entry = this.#byStreamId.size === 0 ? null : liveEntry(view, streamId);
    return entry === null ? [] : this.#index.following(sourceName(view, entry));
  }

  #noteTails(tails: TailChanges["tails"]): void {
    const affected = new Set<Runner>();
    for (const [streamId, tail] of tails) {
      for (const runner of this.#following(streamId)) {
        runner.links.noteTail(streamId, tail);
        affected.add(runner);
      }
    }
    for (const runner of affected) runner.noteTails([]);
  }

  #lookUpAll(): void {
    for (const runner of this.runners()) runner.lookup.request("all");
  }
}
