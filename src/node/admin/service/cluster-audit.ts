/** Connects a node's audit log to its cluster: it counts the records that an act concerns, and collects the recent acts of all nodes. */

import { sameRegistration } from "../../../domain/identity/registration.ts";
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { recordCountBelow } from "../../../metadata/state/thinned-base.ts";
import { AuditLog, type TargetSize, UNMEASURED } from "../../../services/audit/audit-log.ts";
import type { RecentAct } from "../../../services/audit/recent-acts.ts";
import { streamsOf } from "../../../services/cluster/units.ts";
import { listenerOf } from "../../../services/ownership/owner-listener.ts";
import type { PeerSender } from "../../../services/ownership/peer-channel.ts";
import { sourceOfQueue } from "../../../services/queues/definitions/directory.ts";
import { queueStreamName } from "../../../services/queues/definitions/queue-service.ts";
import { defaultSource } from "../../../wire/queue-settings.ts";
import type { NodeCore } from "../../core/node-core.ts";

/** An owner that is down, or a slow store, delays an act by no more than this. */
const MEASURE_MS_MAX = 1000;

export interface ClusterActs {
  /** Newest first. */
  readonly acts: readonly (RecentAct & { readonly nodeId: number })[];
  /** False if a node did not respond. */
  readonly complete: boolean;
}

interface ActsRequest {
  /** A node of 0.10.0 does not send it. That node would show a user's name even to a token from which it hides the caller. */
  readonly withUsers?: boolean;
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
    });
  }

  /** Call it for each core that the node opens. */
  attach(core: NodeCore): void {
    // The acts travel as text, because a member named `records` has a meaning between nodes.
    const respond = async ({ withUsers = false }: ActsRequest) => {
      const acts = this.log.recentActs;
      return { json: JSON.stringify(withUsers ? acts : acts.map(({ user: _user, ...act }) => act)) };
    };
    this.#cluster = { core, ask: core.peers.define("recentActs", respond) };
  }

  async recentActs(): Promise<ClusterActs> {
    if (this.#cluster === null) return { acts: [], complete: false };
    const { core, ask } = this.#cluster;
    const asked = Array.from(core.metadata.view.unendedRegistrations(), async ({ name: node, addresses }) => {
      const ofNode = (acts: readonly RecentAct[]): ClusterActs["acts"] => acts.map((act) => ({ ...act, nodeId: node.nodeId }));
      if (sameRegistration(node, core.metadata.registration)) return ofNode(this.log.recentActs);
      const address = addresses.pico ?? addresses.durableStreams;
      if (address === null || core.router.isLost(node)) return null;
      const reply = await ask({ kind: "elsewhere", address, node }, { withUsers: true }).catch(() => null);
      return reply === null ? null : ofNode(JSON.parse(reply.json));
    });
    const parts = await Promise.all(asked);
    const acts = parts.flatMap((part) => part ?? []).sort((left, right) => right.atMs - left.atMs);
    return { acts, complete: !parts.includes(null) };
  }

  #sourceOf(queue: string): string | null {
    const entry = this.#cluster?.core.metadata.view.streamByName(queueStreamName(queue)) ?? null;
    return entry === null ? null : sourceOfQueue(entry);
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
    return { records: counts.reduce((sum, count) => sum + count, 0), ...known };
  }
}
