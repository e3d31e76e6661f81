/** The coordinators that run on this node. Loads them on first use, and tells them of the events that concern them. */
import { unavailable } from "../../lib/errors.ts";
import { GROUPS_IN_MEMORY_MAX } from "../../lib/limits.ts";
import { type EventSource, type OwnershipEvent, onOwnershipEvent } from "../../metadata/log/ownership-events.ts";
import { Coordinator, type CoordinatorDeps } from "./coordinator.ts";

export interface CoordinatorTableDeps extends Pick<CoordinatorDeps, "clock" | "log" | "streams" | "topics"> {
  readonly metadata: CoordinatorDeps["metadata"] & EventSource;
  /** Aborts when the node stops. */
  readonly stopping: AbortSignal;
}

export class CoordinatorTable {
  /** By stream name. */
  readonly #loads = new Map<string, Promise<Coordinator>>();
  readonly #byStreamId = new Map<number, Coordinator>();
  /** By subscribed name. */
  readonly #watchers = new Map<string, Set<Coordinator>>();
  readonly #watchedKeys = new Map<Coordinator, readonly string[]>();
  /** The coordinators that are about to refresh their units. */
  readonly #outdated = new Set<Coordinator>();
  readonly #coordinatorDeps: CoordinatorDeps;

  constructor(private readonly deps: CoordinatorTableDeps) {
    const { metadata, stopping } = deps;
    const watch = (coordinator: Coordinator, keys: readonly string[]) => this.#watch(coordinator, keys);
    this.#coordinatorDeps = { ...deps, view: metadata.view, watch, onEnded: (coordinator) => this.#forget(coordinator) };
    onOwnershipEvent(metadata, (event) => this.#noteEvent(event));
    stopping.addEventListener("abort", () => this.#endAll(), { once: true });
  }

  loaded(): Coordinator[] {
    return [...this.#byStreamId.values()];
  }

  /** Throws as a request for the stream does. */
  get(streamName: string): Promise<Coordinator> {
    const known = this.#loads.get(streamName);
    if (known !== undefined) return known;
    if (this.#loads.size >= GROUPS_IN_MEMORY_MAX) {
      return Promise.reject(unavailable(`this node has reached its limit of ${GROUPS_IN_MEMORY_MAX} groups in use`));
    }
    const load = this.#load(streamName);
    this.#loads.set(streamName, load);
    load.catch(() => this.#loads.delete(streamName));
    return load;
  }

  async #load(streamName: string): Promise<Coordinator> {
    const coordinator = await Coordinator.load(this.#coordinatorDeps, streamName);
    if (this.deps.stopping.aborted) throw unavailable("this node is stopping");
    this.#byStreamId.set(coordinator.log.streamId, coordinator);
    coordinator.refreshUnits();
    return coordinator;
  }

  #forget(coordinator: Coordinator): void {
    this.#loads.delete(coordinator.log.name);
    this.#byStreamId.delete(coordinator.log.streamId);
    this.#watch(coordinator, []);
    this.#watchedKeys.delete(coordinator);
  }

  #endAll(): void {
    for (const coordinator of this.#byStreamId.values()) coordinator.end();
  }

  #watch(coordinator: Coordinator, keys: readonly string[]): void {
    for (const key of this.#watchedKeys.get(coordinator) ?? []) {
      const watchers = this.#watchers.get(key);
      watchers?.delete(coordinator);
      if (watchers?.size === 0) this.#watchers.delete(key);
    }
    for (const key of keys) this.#watchers.set(key, (this.#watchers.get(key) ?? new Set<Coordinator>()).add(coordinator));
    this.#watchedKeys.set(coordinator, keys);
  }

  #noteEvent(event: OwnershipEvent): void {
    if (event.type === "stream_leaving" || event.type === "stream_lost") this.#byStreamId.get(event.entry.streamId)?.end();
    if (event.type !== "layout_changed") return;
    for (const coordinator of this.#watchers.get(event.name) ?? []) {
      if (this.#outdated.has(coordinator)) continue;
      this.#outdated.add(coordinator);
      // Later, because a coordinator writes, and other listeners may not have seen this row yet.
      this.deps.clock.soon(() => this.#outdated.delete(coordinator) && coordinator.refreshUnits());
    }
  }
}
