/** The coordinators that run on this node. Loads them on first use, and tells them of the commands that concern them. */
import { unavailable } from "../../lib/errors.ts";
import { GROUPS_IN_MEMORY_MAX } from "../../lib/limits.ts";
import type { Command } from "../../metadata/commands/command.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { streamIdsOf } from "../../metadata/state/changed-streams.ts";
import { sourceName } from "../topics/live-entry.ts";
import { Coordinator, type CoordinatorDeps } from "./coordinator.ts";

/** The commands after which a group's stream is no longer, or will soon no longer be, served here. */
const ENDS_COORDINATOR: ReadonlySet<Command["type"]> = new Set(["start_transfer", "release_stream", "delete_stream"]);
/** The commands that can add, finish or remove a unit. */
const CHANGES_UNITS: ReadonlySet<Command["type"]> = new Set([
  "create_stream",
  "delete_stream",
  "expire_stream",
  "trim_stream",
  "trim_for_retention",
  "create_topic",
  "grow_topic",
  "mark_topic",
  "reshape",
]);

/** A subscribed name, or the stream id of a unit. A deleted stream is known only by its id. */
type WatchKey = string | number;

export interface CoordinatorTableDeps extends Pick<CoordinatorDeps, "clock" | "log" | "streams" | "topics"> {
  readonly metadata: CoordinatorDeps["metadata"] & Pick<Metadata, "onApplied">;
  /** Aborts when the node stops. */
  readonly stopping: AbortSignal;
}

export class CoordinatorTable {
  /** By stream name. */
  readonly #loads = new Map<string, Promise<Coordinator>>();
  readonly #byStreamId = new Map<number, Coordinator>();
  readonly #watchers = new Map<WatchKey, Set<Coordinator>>();
  readonly #watchedKeys = new Map<Coordinator, readonly WatchKey[]>();
  readonly #coordinatorDeps: CoordinatorDeps;

  constructor(private readonly deps: CoordinatorTableDeps) {
    const { metadata, stopping } = deps;
    const watch = (coordinator: Coordinator, keys: readonly WatchKey[]) => this.#watch(coordinator, keys);
    this.#coordinatorDeps = { ...deps, view: metadata.view, watch, onEnded: (coordinator) => this.#forget(coordinator) };
    metadata.onApplied((commands, outcomes) => {
      // An acquire that is rejected as expired deletes its stream.
      if (this.#byStreamId.size > 0)
        this.#noteApplied(commands.filter((_, at) => outcomes[at]?.applied === true || outcomes[at]?.code === "expired"));
    });
    stopping.addEventListener("abort", () => this.#endAll(), { once: true });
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

  #watch(coordinator: Coordinator, keys: readonly WatchKey[]): void {
    for (const key of this.#watchedKeys.get(coordinator) ?? []) {
      const watchers = this.#watchers.get(key);
      watchers?.delete(coordinator);
      if (watchers?.size === 0) this.#watchers.delete(key);
    }
    for (const key of keys) this.#watchers.set(key, (this.#watchers.get(key) ?? new Set<Coordinator>()).add(coordinator));
    this.#watchedKeys.set(coordinator, keys);
  }

  #noteApplied(commands: readonly Command[]): void {
    const affected = new Set<Coordinator>();
    for (const command of commands) {
      if (ENDS_COORDINATOR.has(command.type) && "streamId" in command) this.#byStreamId.get(command.streamId)?.end();
      for (const key of this.#keysOf(command)) for (const coordinator of this.#watchers.get(key) ?? []) affected.add(coordinator);
    }
    // Later, because a coordinator writes, and other listeners may not have seen this row yet.
    for (const coordinator of affected) this.deps.clock.soon(() => coordinator.refreshUnits());
  }

  #keysOf(command: Command): WatchKey[] {
    const { view } = this.deps.metadata;
    if (command.type === "mark_topic") return [view.topics.byId(command.topicId)?.name ?? command.topicId];
    if (!CHANGES_UNITS.has(command.type) && command.type !== "acquire_stream") return [];
    const [streamId = 0] = streamIdsOf(command, view);
    const entry = view.streamById(streamId);
    if (entry === null || entry.isDeleted) return [streamId];
    const isTrim = command.type === "trim_stream" || command.type === "trim_for_retention";
    const isHarmless = command.type === "acquire_stream" || (isTrim && entry.startOffset !== entry.segment?.seal?.finalOffset);
    return isHarmless ? [] : [sourceName(view, entry)];
  }
}
