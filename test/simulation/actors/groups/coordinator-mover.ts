/** Requests transfers of a hidden stream, and so of the group or subscription that it stores. */
import type { ClusterWatch } from "../../checkers/cluster-watch.ts";
import type { Operator } from "../../clients/operator.ts";
import { Actor, type Stage } from "../../clients/stage.ts";

export class CoordinatorMover extends Actor {
  constructor(
    stage: Stage,
    thinkMs: number,
    private readonly streamName: string,
    private readonly operator: Operator,
    private readonly nodeCount: number,
    private readonly watch: ClusterWatch,
    /** The kind under which a move is counted. */
    private readonly kind = "move of a coordinator",
  ) {
    super(stage, `mover of ${streamName}`, thinkMs);
  }

  protected async act(): Promise<void> {
    const { streamName } = this;
    const toNodeId = this.prng.between(1, this.nodeCount);
    this.watch.noteTransferRequest(streamName, toNodeId);
    if (await this.operator.request(`move ${streamName} to node ${toNodeId}`, (admin) => admin.transfer(streamName, toNodeId)))
      this.stage.world.trace.count(this.kind);
  }
}
