/** Hides the names and counts of other streams in admin responses from a token that is limited to some streams. */

import { matches, type TextMatcher } from "../../../domain/auth/matcher.ts";
import type { AppendRates } from "../../../metadata/membership/heartbeat-traffic.ts";
import { ACT_TARGETS } from "../../../services/audit/acts.ts";
import type { AuditEntry } from "../../../services/audit/entry.ts";
import { type Grant, mayViewConsumers, mayViewConsumersUnder } from "../../../services/auth/grant.ts";
import { LISTED_MISFITS_MAX } from "../../../services/export/notes/recent-misfits.ts";
import type { GroupFilter } from "../../../services/groups/core/group-service.ts";
import { mayViewWholeGroup } from "../../../services/groups/group-access.ts";
import { sourceOfQueue } from "../../../services/queues/definitions/directory.ts";
import { QueueAccess } from "../../../services/queues/definitions/queue-access.ts";
import { queueOfStream, queueStreamName } from "../../../services/queues/definitions/queue-service.ts";
import type { NodeCore } from "../../core/node-core.ts";
import { NO_CACHE } from "../metrics/activity.ts";
import type { Activity } from "../schemas/activity.ts";
import type { AuditedAct } from "../schemas/audit.ts";
import type { ClusterResponse, NodesResponse } from "../schemas/cluster.ts";
import type { Warnings } from "../schemas/warnings.ts";
import type { ClusterActs } from "./cluster-audit.ts";
import type { CoveredCounts } from "./covered-streams.ts";

type Act = typeof AuditedAct.static;
type Cluster = typeof ClusterResponse.static;
type Nodes = typeof NodesResponse.static;

export const HIDDEN = "hidden from a token that is limited to some streams";

/** Throws `permission_denied` if the token is limited to other streams. */
export function checkConfinement(grant: Grant | null, name: string): void {
  if (grant?.isConfined === true) grant.requireAll([], [{ exact: name }]);
}

/** Returns the names of the groups or queues that the token may view. It loads none. */
export async function listVisible(
  node: Pick<NodeCore, "metadata" | "groups">,
  grant: Grant,
  kind: "group" | "queue",
): Promise<readonly string[]> {
  if (kind === "group") {
    const filter: GroupFilter = { prefix: "", accepts: (group, streams) => mayViewWholeGroup(grant, group, streams) };
    return (await node.groups.list(filter, null, Number.POSITIVE_INFINITY)).groups;
  }
  const access = new QueueAccess(grant);
  const entries = node.metadata.view.listStreams(queueStreamName(""), null, Number.POSITIVE_INFINITY);
  return entries.filter((entry) => access.isListed(queueOfStream(entry.name), sourceOfQueue(entry))).map(({ name }) => queueOfStream(name));
}

/** Throws `permission_denied` if the token is limited to some streams, unless it manages the nodes, for which it needs `what`. */
export function refuseConfined(grant: Grant | null, what: string): void {
  if (!seesOnlyOwnLoad(grant)) return;
  throw grant.refusal(`is limited to some streams, but ${what} concerns all; use a token without streams`);
}

/** A token that manages nodes must see all that they hold. Otherwise it would take a node for drained that has other streams. */
export function seesOnlyOwnLoad(grant: Grant | null): grant is Grant {
  return grant?.isConfined === true && !grant.allowsSomewhere("update_node_slots");
}

/** Data objects are shared by many streams, and past moves are known only by their number, so neither can be counted for one token. */
export function confineCluster(cluster: Cluster, { plainStreamCount, jobOutputCount, topicCount, segmentCount }: CoveredCounts): Cluster {
  return {
    ...cluster,
    streamCount: plainStreamCount + segmentCount,
    plainStreamCount,
    jobOutputCount,
    topicCount,
    segmentCount,
    objectCount: 0,
    streamSetObjectCount: 0,
    streamObjectCount: 0,
    preparedObjectCount: 0,
    levels: [],
    failovers: cluster.failovers.map((failover) => ({ ...failover, streamCount: 0 })),
    moves: [],
    isLimited: true,
  };
}

/** `transfers` are those of the token's streams. */
export function confineNodes(all: Nodes, { owned }: CoveredCounts, transfers: Cluster["pendingTransfers"]): Nodes {
  const nodes = all.nodes.map((node) => ({
    ...node,
    openingCount: owned.get(node.nodeId) ?? 0,
    placedCount: transfers.filter(({ toNode }) => toNode === node.nodeId).length,
    openStreams: null,
    backlogBytes: null,
    appendRecordsPerSec: null,
    appendBytesPerSec: null,
  }));
  return { ...all, nodes, isLimited: true };
}

/** Log messages may name any stream. A node counts requests, readers, connections and buffered bytes only in total. */
export function confineActivity(activity: Activity, own: Pick<Activity, "subscriptions"> & { readonly appends: AppendRates }): Activity {
  return {
    ...activity,
    samples: [],
    backlog: { ...activity.backlog, walBytes: 0, unuploadedBytes: 0, undurableBytes: 0, segmentsInFlight: 0, oldestAgeMs: null },
    caches: { log: NO_CACHE, block: NO_CACHE },
    uploads: { count: 0, failures: activity.uploads.failures, objects: 0, bytes: 0 },
    loops: activity.loops.map(hideLastError),
    errors: [],
    readers: { longPoll: 0, sse: 0, parked: 0 },
    kafka: { connections: 0, requests: 0, errors: 0, receivedBytes: 0, sentBytes: 0 },
    subscriptions: own.subscriptions,
    streams: { count: 0, open: 0 },
    coveredAppends: own.appends,
    ...hideOutageDetails(activity),
  };
}

/** The nodes have already left out the subscriptions of others. */
export function confineWarnings(grant: Grant | null, warnings: Omit<Warnings, "isLimited">): Warnings {
  const misfits = warnings.misfits.filter(({ stream }) => grant?.isConfined !== true || grant.covers(stream)).slice(0, LISTED_MISFITS_MAX);
  if (grant?.isConfined !== true) return { ...warnings, misfits, isLimited: false };
  const nodes = warnings.nodes.map((node) => ({
    ...node,
    errors: [],
    failingLoops: node.failingLoops.map(hideLastError),
    ...hideOutageDetails(node),
  }));
  return { ...warnings, nodes, misfits, isLimited: true };
}

/** Returns the streams under which the token may view subscriptions, in a form that can be sent to another node. */
export function subscriptionRootsOf(grant: Grant): TextMatcher[] {
  return grant.streamsAllowing("view").filter((matcher) => "prefix" in matcher && mayViewConsumersUnder(grant, matcher.prefix));
}

function hideOutageDetails({ outage }: Pick<Activity, "outage">): Pick<Activity, "outage"> {
  return outage === undefined ? {} : { outage: { dependency: outage.dependency, location: null, error: HIDDEN } };
}

function hideLastError(loop: Activity["loops"][number]): Activity["loops"][number] {
  return loop.lastError === null ? loop : { ...loop, lastError: HIDDEN };
}

/** A token also learns of other tokens only if it may list them, and of the keys of jobs only if it may view jobs. */
export function confineActs(grant: Grant | null, acts: ClusterActs["acts"]): Act[] {
  if (grant === null) return acts.map(toListed);
  const mayList = (id: string | null): boolean => id === null || (grant.allowsSomewhere("list_tokens") && matches(grant.scope.tokens, id));
  const coversQueue = ({ name, queueSource }: AuditEntry): boolean =>
    queueSource === undefined ? grant.coversAllStreams : new QueueAccess(grant).covers(name, queueSource);
  const maySeeJobs = ({ queueSource }: AuditEntry): boolean =>
    queueSource === undefined ? mayViewConsumersUnder(grant, "/") : mayViewConsumers(grant, queueSource);
  const isVisible = (act: AuditEntry): boolean => {
    const target = ACT_TARGETS[act.act];
    if (target === "token") return mayList(act.name);
    if (!grant.isConfined) return true;
    if (target === "group") return act.groupStreams !== undefined && mayViewWholeGroup(grant, act.name, act.groupStreams);
    // The name is the subscription's path, which begins with its root.
    if (target === "subscription") return mayViewConsumersUnder(grant, act.name.slice(0, act.name.indexOf("/__ds/") + 1));
    return target === "stream" ? grant.covers(act.name) : coversQueue(act);
  };
  const maySeeDetail = (act: AuditEntry): boolean => {
    // A token without streams is not confined, but it may view no job.
    if (ACT_TARGETS[act.act] === "key") return coversQueue(act) && maySeeJobs(act);
    // An SQS move task names its destination.
    return !(grant.isConfined && act.act === "redrive_dead_letters");
  };
  return acts.filter(isVisible).map((entry) => {
    const { user, ...listed } = toListed(entry);
    return {
      ...listed,
      ...(user !== undefined && mayList(entry.token) && { user }),
      // The earlier acts of the row may concern other tenants.
      ...(grant.isConfined && entry.hasSeveralTargets === true && { count: 1 }),
      ...(!mayList(entry.token) && { token: null, subject: null, isCallerHidden: true }),
      ...(!maySeeDetail(entry) && { detail: null }),
    };
  });
}

function toListed({ queueSource: _source, groupStreams: _streams, hasSeveralTargets: _several, ...act }: ClusterActs["acts"][number]): Act {
  return act;
}
