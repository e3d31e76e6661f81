/** Connects a node's audit log to its cluster: it counts the records that an act concerns, and collects the recent acts of all nodes. */

import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { recordCountBelow } from "../../../metadata/state/thinned-base.ts";
import { AuditLog, type TargetSize, UNMEASURED } from "../../../services/audit/audit-log.ts";
import type { RecentAct } from "../../../services/audit/recent-acts.ts";
import { streamsOf } from "../../../services/cluster/units.ts";
import type { KnownStreams } from "../../../services/groups/core/group-service.ts";
import { fitStreams } from "../../../services/groups/core/mark-format.ts";
import { listenerOf } from "../../../services/ownership/owner-listener.ts";
import type { PeerSender } from "../../../services/ownership/peer-channel.ts";
import { sourceOfQueue } from "../../../services/queues/definitions/directory.ts";
import { queueStreamName } from "../../../services/queues/definitions/queue-service.ts";
import { hasUncountedGaps } from "../../../services/streams/service/peek.ts";
import { defaultSource } from "../../../wire/queue-settings.ts";
import type { NodeCore } from "../../core/node-core.ts";
import { askEveryNode } from "../metrics/every-node.ts";

/** An owner that is down, or a slow store, delays an act by no more than this. */
const MEASURE_MS_MAX = 1000;

export interface ClusterActs {
  /** Newest first. */
  readonly acts: readonly (RecentAct & { readonly nodeId: number })[];
  /** False if a node did not respond. */
  readonly complete: boolean;
}

interface ActsRequest {
  /** A node of 0.11.0 leaves out the names of users and the streams of groups without it. */
  readonly withUsers: true;
}

export class ClusterAudit {
  readonly log: AuditLog;
  #cluster: { readonly core: NodeCore; readonly ask: PeerSender<ActsRequest, { readonly json: string }> } | null = null;

  constructor(
    private readonly clock: Clock,
    log: Logger,
  ) {
    this.log = new AuditLog({
      clock,
      log,
      measure: (target, name) => this.#measure(target, name),
      sourceOf: (queue) => this.#sourceOf(queue),
      streamsOfGroup: (group) => this.#streamsOfGroup(group),
    });
  }

  /** Call it for each core that the node opens. */
  attach(core: NodeCore): void {
    // The acts travel as text, because a member named `records` has a meaning between nodes.
    const respond = async (_request: ActsRequest) => ({ json: JSON.stringify(this.log.recentActs) });
    this.#cluster = { core, ask: core.peers.define("recentActs", respond) };
  }

  async recentActs(): Promise<ClusterActs> {
    if (this.#cluster === null) return { acts: [], complete: false };
    const { core, ask } = this.#cluster;
    const replies = await askEveryNode<readonly RecentAct[]>(this.clock, core, {
      here: () => this.log.recentActs,
      elsewhere: async (to, signal) => JSON.parse((await ask(to, { withUsers: true }, signal)).json),
    });
    const acts = replies.flatMap(({ nodeId, part }) => (part ?? []).map((act) => ({ ...act, nodeId })));
    return { acts: acts.sort((left, right) => right.atMs - left.atMs), complete: replies.every(({ part }) => part !== null) };
  }

  #sourceOf(queue: string): string | null {
    const entry = this.#cluster?.core.metadata.view.streamByName(queueStreamName(queue)) ?? null;
    return entry === null ? null : sourceOfQueue(entry);
  }

  /** A group may have thousands of streams, so only as many are kept as its mark has. */
  #streamsOfGroup(group: string): KnownStreams | null {
    const streams = this.#cluster?.core.groups.directory.streamsOf(group) ?? null;
    return streams?.othersPrefix === null ? fitStreams(streams.names) : streams;
  }

  async #measure(target: "stream" | "queue", name: string): Promise<TargetSize> {
    if (this.#cluster === null) return UNMEASURED;
    const { metadata, topics } = this.#cluster.core;
    const { view } = metadata;
    const source = target === "queue" ? this.#sourceOf(name) : null;
    const streamName = source ?? name;
    const entries = streamsOf(view, streamName);
    const [first] = entries;
    if (first === undefined) return UNMEASURED;
    const streamIds = entries.map(({ streamId }) => streamId);
    // The act goes ahead without the count, and reports the failure itself if it has the same cause.
    const peeking = topics.peekTails(streamIds, listenerOf(view, first.streamId)).catch(() => null);
    const tails = (await settlesWithin(this.clock, peeking, MEASURE_MS_MAX)) ? await peeking : null;
    const hasOtherName = source !== null && source !== defaultSource(name);
    const known = { isTopic: first.segment !== undefined, ...(hasOtherName && { source: streamName }) };
    if (tails === null || tails.size < entries.length) return { records: null, ...known };
    const counts = entries.map((entry) => recordCountBelow(entry, tails.get(entry.streamId)?.nextOffset ?? 0));
    const mayHaveGaps = entries.some((entry) => hasUncountedGaps(entry, tails.get(entry.streamId)));
    return { records: counts.reduce((sum, count) => sum + count, 0), ...(mayHaveGaps && { mayHaveGaps }), ...known };
  }
}
