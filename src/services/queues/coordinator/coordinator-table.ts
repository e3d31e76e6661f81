/** The coordinators that run on this node. Loads them on first use, and ends them when their streams leave. */
import { unavailable } from "../../../lib/errors.ts";
import { onOwnershipEvent } from "../../../metadata/log/ownership-events.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { changed } from "../../coordination/state-log.ts";
import { Coordinator, type CoordinatorDeps } from "./coordinator.ts";

export interface CoordinatorTableDeps extends Omit<CoordinatorDeps, "onEnded"> {
  /** Aborts when the node stops. */
  readonly stopping: AbortSignal;
}

export class CoordinatorTable {
  /** By stream id. */
  readonly #loads = new Map<number, Promise<Coordinator>>();
  readonly #running = new Map<number, Coordinator>();

  constructor(private readonly deps: CoordinatorTableDeps) {
    onOwnershipEvent(deps.metadata, (event) => {
      if (event.type === "stream_leaving" || event.type === "stream_lost") this.#running.get(event.entry.streamId)?.end();
    });
    const endAll = () => {
      for (const coordinator of this.#running.values()) coordinator.end();
    };
    deps.stopping.addEventListener("abort", endAll, { once: true });
  }

  /** Throws as a request for the stream does. */
  get({ streamId, name }: StreamEntry): Promise<Coordinator> {
    const known = this.#loads.get(streamId);
    if (known !== undefined) return known;
    const load = this.#load(streamId, name);
    this.#loads.set(streamId, load);
    load.catch(() => this.#loads.delete(streamId));
    return load;
  }

  async #load(streamId: number, name: string): Promise<Coordinator> {
    const onEnded = () => {
      this.#loads.delete(streamId);
      this.#running.delete(streamId);
    };
    const coordinator = await Coordinator.load({ ...this.deps, onEnded }, name);
    if (this.deps.stopping.aborted) throw unavailable("this node is stopping");
    // The queue has been deleted and created again, perhaps with a source that the caller may not read.
    if (coordinator.log.streamId !== streamId) throw changed(name);
    this.#running.set(streamId, coordinator);
    coordinator.react();
    return coordinator;
  }
}
