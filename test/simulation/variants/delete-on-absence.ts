/** Removal by a list: what the store holds and the metadata does not name as live is taken for garbage. */

import type { NodeCore } from "../../../src/core/node-core.ts";
import type { NodeDeps } from "../../../src/core/options.ts";
import { GarbageCollector } from "../../../src/engine/gc/collector.ts";

type Parts = Pick<NodeDeps, "store"> & { readonly clusterId: string };

/** Of the node that lives; runs have one at a time. */
let parts: (Parts & { readonly core: NodeCore }) | null = null;

export function watchParts(core: NodeCore, components: NodeDeps): void {
  parts = { store: components.store, clusterId: components.settings.clusterId, core };
}

export function deleteOnAbsence(): () => void {
  const { round } = GarbageCollector.prototype;
  GarbageCollector.prototype.round = async function (this: GarbageCollector): Promise<void> {
    await round.call(this);
    if (parts === null) return;
    const { store, clusterId, core } = parts;
    const live = new Set<number>();
    for (const { objectId, state } of core.metadata.view.objects()) if (state === "live") live.add(objectId);
    const page = await store.list(`${clusterId}/data/`, { after: null, limit: 1000 });
    const garbage = page.objects.map(({ key }) => key).filter((key) => !live.has(Number(key.split("/")[3])));
    if (garbage.length > 0) await store.delete(garbage);
  };
  return () => {
    GarbageCollector.prototype.round = round;
    parts = null;
  };
}
