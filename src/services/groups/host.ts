/** Hosts this node's groups, and tells each when the partitions or segments that it subscribes to have changed. */
import { GROUPS_IN_MEMORY_MAX } from "../../domain/limits.ts";
import { onOwnershipEvent } from "../../metadata/log/ownership-events.ts";
import { CoordinatorHost, type HostDeps } from "../coordination/coordinator-host.ts";
import { WatchIndex } from "../coordination/watch-index.ts";
import { GroupReaders, type GroupReadersDeps } from "./catalog/group-readers.ts";
import { Coordinator, type CoordinatorDeps } from "./coordinator/coordinator.ts";

export type GroupHostDeps = HostDeps & GroupReadersDeps & Omit<CoordinatorDeps, "view" | "watch">;

export interface HostedGroups {
  readonly host: CoordinatorHost<Coordinator>;
  readonly readers: GroupReaders;
}

export function hostGroups(deps: GroupHostDeps): HostedGroups {
  const { clock, metadata } = deps;
  const index = new WatchIndex<Coordinator>();
  const outdated = new Set<Coordinator>();
  onOwnershipEvent(metadata, (event) => {
    if (event.type !== "layout_changed") return;
    for (const coordinator of index.watchersOf(event.name)) {
      if (outdated.has(coordinator)) continue;
      outdated.add(coordinator);
      // Later, because a coordinator writes, and other listeners may not have seen this row yet.
      clock.soon(() => outdated.delete(coordinator) && coordinator.refreshUnits());
    }
  });
  const coordinatorDeps: CoordinatorDeps = { ...deps, view: metadata.view, watch: (coordinator, names) => index.set(coordinator, names) };
  const host: CoordinatorHost<Coordinator> = new CoordinatorHost(deps, {
    load: (name) => Coordinator.load(coordinatorDeps, name),
    limit: { max: GROUPS_IN_MEMORY_MAX, noun: "groups" },
    onAdded: (coordinator) => readers.follow(coordinator),
    onRemoved: (coordinator) => index.set(coordinator, []),
  });
  const readers = new GroupReaders(deps, host);
  return { host, readers };
}
