/**
 * Says whether the queue's state may take more records. The state may use the last space of a disk and of the upload backlog, which
 * acknowledgements and deletes need. Users' values must be refused before that.
 */
import type { Engine } from "../../../engine/engine.ts";
import { unavailable } from "../../../lib/errors.ts";
import type { InlineBudget } from "./inline-budget.ts";
import type { InlineUpkeep } from "./inline-upkeep.ts";

/** What the queues of one node share. */
export interface InlineRoomDeps {
  readonly inlineBudget: InlineBudget;
  readonly engine: Pick<Engine, "space" | "isBusy">;
}

export class InlineRoom {
  constructor(
    private readonly deps: InlineRoomDeps,
    private readonly upkeep: InlineUpkeep,
  ) {}

  /** The disk must also have room for the snapshots that repeat the records. */
  has(addedBytes: number): boolean {
    const { engine, inlineBudget } = this.deps;
    if (engine.isBusy || !this.upkeep.hasRoom(addedBytes)) return false;
    return addedBytes + 2 * inlineBudget.usedBytes < engine.space.allowedBytes("wal", "progress");
  }

  /** Throws if no stream would take these bytes either. */
  requireStorage(addedBytes: number): void {
    const { engine } = this.deps;
    if (engine.isBusy) throw unavailable("the upload backlog is full", { details: { subcode: "overloaded" } });
    engine.space.checkAppend("progress", addedBytes);
  }
}
