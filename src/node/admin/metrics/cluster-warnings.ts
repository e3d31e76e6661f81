/** Collects the recent warnings, and what is failing now, from all nodes. */
import type { Clock } from "../../../lib/clock.ts";
import type { PeerSender } from "../../../services/ownership/peer-channel.ts";
import type { NodeCore } from "../../core/node-core.ts";
import type { Activity } from "../schemas/activity.ts";
import type { NodeWarnings, Warnings } from "../schemas/warnings.ts";
import { askEveryNode } from "./every-node.ts";

type Part = Omit<NodeWarnings, "nodeId">;

export class ClusterWarnings {
  readonly #ask: PeerSender<object, { readonly json: string }>;

  constructor(
    private readonly clock: Clock,
    private readonly core: NodeCore,
    private readonly activity: () => Activity,
  ) {
    // The report travels as text, because a member named `error` has a meaning between nodes.
    this.#ask = core.peers.define("warnings", async () => ({ json: JSON.stringify(this.#readHere()) }));
  }

  async read(): Promise<Omit<Warnings, "isLimited">> {
    const replies = await askEveryNode<Part>(this.clock, this.core, {
      here: () => this.#readHere(),
      elsewhere: async (to, signal) => JSON.parse((await this.#ask(to, {}, signal)).json),
    });
    replies.sort((left, right) => left.nodeId - right.nodeId);
    return {
      nodes: replies.flatMap(({ nodeId, part }) => (part === null ? [] : [{ nodeId, ...part }])),
      silentNodes: replies.filter(({ part }) => part === null).map(({ nodeId }) => nodeId),
    };
  }

  #readHere(): Part {
    const { errors, subscriptions, loops, backlog } = this.activity();
    return { errors, subscriptions, failingLoops: loops.filter(isFailing), isStalled: backlog.isStalled };
  }
}

function isFailing({ lastSuccessAtMs, lastFailureAtMs }: Activity["loops"][number]): boolean {
  return lastFailureAtMs !== null && (lastSuccessAtMs === null || lastFailureAtMs > lastSuccessAtMs);
}
