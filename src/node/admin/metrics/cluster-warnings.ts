/** Collects the recent warnings, and what is failing now, from all nodes. */
import { matchesAllStartingWith, type TextMatcher } from "../../../domain/auth/matcher.ts";
import type { Clock } from "../../../lib/clock.ts";
import { findRecentMisfits } from "../../../services/export/notes/recent-misfits.ts";
import type { PeerSender } from "../../../services/ownership/peer-channel.ts";
import type { NodeCore } from "../../core/node-core.ts";
import type { Activity } from "../schemas/activity.ts";
import type { NodeWarnings, Warnings } from "../schemas/warnings.ts";
import { describeSubscriptions } from "./activity.ts";
import { askEveryNode } from "./every-node.ts";

type Part = Omit<NodeWarnings, "nodeId">;
/** With `roots`, a node counts and lists only the subscriptions under those. */
type PeerQuery = { readonly roots?: readonly TextMatcher[] };
/** `hasRoots` is absent from a node of 0.11.0, which ignores `roots`. */
type PeerReply = { readonly json: string; readonly hasRoots?: boolean };

export class ClusterWarnings {
  readonly #ask: PeerSender<PeerQuery, PeerReply>;

  constructor(
    private readonly clock: Clock,
    private readonly core: NodeCore,
    private readonly activity: () => Activity,
  ) {
    // The report travels as text, because a member named `error` has a meaning between nodes.
    const respond = async ({ roots }: PeerQuery): Promise<PeerReply> => ({ json: JSON.stringify(this.#readHere(roots)), hasRoots: true });
    this.#ask = core.peers.define("warnings", respond);
  }

  async read(roots?: readonly TextMatcher[]): Promise<Omit<Warnings, "isLimited">> {
    const replies = await askEveryNode<Part>(this.clock, this.core, {
      here: () => this.#readHere(roots),
      elsewhere: async (to, signal) => {
        const { json, hasRoots = false } = await this.#ask(to, roots === undefined ? {} : { roots }, signal);
        const part: Part = JSON.parse(json);
        return roots === undefined || hasRoots ? part : withListedUnder(roots, part);
      },
    });
    replies.sort((left, right) => left.nodeId - right.nodeId);
    return {
      nodes: replies.flatMap(({ nodeId, part }) => (part === null ? [] : [{ nodeId, ...part }])),
      silentNodes: replies.filter(({ part }) => part === null).map(({ nodeId }) => nodeId),
      misfits: findRecentMisfits(this.core.metadata.view, this.core.metadata.databaseNowMs()),
    };
  }

  #readHere(roots: readonly TextMatcher[] | undefined): Part {
    const { errors, subscriptions: all, loops, backlog, outage } = this.activity();
    const subscriptions = roots === undefined ? all : describeSubscriptions(this.core.subscriptions.countUnder(roots));
    return { errors, subscriptions, failingLoops: loops.filter(isFailing), isStalled: backlog.isStalled, ...(outage && { outage }) };
  }
}

/** Only the listed subscriptions can be told apart, so only those are counted. */
function withListedUnder(roots: readonly TextMatcher[], part: Part): Part {
  const failing = part.subscriptions.failing.filter(({ root }) => matchesAllStartingWith(roots, `${root}/`));
  return { ...part, subscriptions: { count: failing.length, failingCount: failing.length, failing } };
}

function isFailing({ lastSuccessAtMs, lastFailureAtMs }: Activity["loops"][number]): boolean {
  return lastFailureAtMs !== null && (lastSuccessAtMs === null || lastFailureAtMs > lastSuccessAtMs);
}
