/** Garbage collection by listing: deletes every data object that the metadata does not list as live. */

import { GarbageCollector } from "../../../src/engine/gc/collector.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import type { NodeDeps } from "../../../src/node/core/options.ts";

type CurrentNode = Pick<NodeDeps, "store"> & { readonly clusterId: string };

/** The current node. Runs of this variant have only one at a time. */
let current: (CurrentNode & { readonly core: NodeCore }) | null = null;

export function trackNode(core: NodeCore, components: NodeDeps): void {
  current = { store: components.store, clusterId: components.settings.clusterId, core };
}

export function deleteOnAbsence(): () => void {
  const { round } = GarbageCollector.prototype;
  GarbageCollector.prototype.round = async function (this: GarbageCollector): Promise<void> {
    await round.call(this);
    if (current === null) return;
    const { store, clusterId, core } = current;
    const live = new Set<number>();
    for (const { objectId, state } of core.metadata.view.objects()) if (state === "live") live.add(objectId);
    const page = await store.list(`${clusterId}/data/`, { after: null, limit: 1000 });
    const garbage = page.objects.map(({ key }) => key).filter((key) => !live.has(Number(key.split("/")[3])));
    if (garbage.length > 0) await store.delete(garbage);
  };
  return () => {
    GarbageCollector.prototype.round = round;
    current = null;
  };
}
