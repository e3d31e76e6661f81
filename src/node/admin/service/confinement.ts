/** Hides the names of other streams in admin responses from a token that is limited to some streams. */

import { matches } from "../../../domain/auth/matcher.ts";
import { ACT_TARGETS } from "../../../services/audit/acts.ts";
import type { AuditEntry } from "../../../services/audit/entry.ts";
import { type Grant, mayViewConsumers, mayViewConsumersUnder } from "../../../services/auth/grant.ts";
import type { GroupFilter } from "../../../services/groups/core/group-service.ts";
import { mayListGroup } from "../../../services/groups/group-access.ts";
import { sourceOfQueue } from "../../../services/queues/definitions/directory.ts";
import { QueueAccess } from "../../../services/queues/definitions/queue-access.ts";
import { queueOfStream, queueStreamName } from "../../../services/queues/definitions/queue-service.ts";
import type { NodeCore } from "../../core/node-core.ts";
import type { Activity } from "../schemas/activity.ts";
import type { AuditedAct } from "../schemas/audit.ts";
import type { ClusterResponse, StreamResponse } from "../schemas/cluster.ts";
import type { Warnings } from "../schemas/warnings.ts";
import type { ClusterActs } from "./cluster-audit.ts";

type Act = typeof AuditedAct.static;
type Cluster = typeof ClusterResponse.static;
type Stream = typeof StreamResponse.static;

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
    const filter: GroupFilter = { prefix: "", accepts: (group, streams) => mayListGroup(grant, group, streams) };
    return (await node.groups.list(filter, null, Number.POSITIVE_INFINITY)).groups;
  }
  const access = new QueueAccess(grant);
  const entries = node.metadata.view.listStreams(queueStreamName(""), null, Number.POSITIVE_INFINITY);
  return entries.filter((entry) => access.isListed(queueOfStream(entry.name), sourceOfQueue(entry))).map(({ name }) => queueOfStream(name));
}

export function confineCluster(grant: Grant | null, cluster: Cluster): Cluster {
  if (grant?.isConfined !== true) return cluster;
  return { ...cluster, busiestStreams: cluster.busiestStreams.filter(({ name, topic }) => grant.covers(topic?.name ?? name)) };
}

/** Log messages and subscriptions may name any stream. */
export function confineActivity(grant: Grant | null, activity: Activity): Activity {
  if (grant?.isConfined !== true) return activity;
  return {
    ...activity,
    errors: [],
    subscriptions: confineSubscriptions(grant, activity.subscriptions),
    loops: activity.loops.map(hideLastError),
  };
}

export function confineWarnings(grant: Grant | null, warnings: Omit<Warnings, "isLimited">): Warnings {
  if (grant?.isConfined !== true) return { ...warnings, isLimited: false };
  const nodes = warnings.nodes.map((node) => ({
    ...node,
    errors: [],
    subscriptions: confineSubscriptions(grant, node.subscriptions),
    failingLoops: node.failingLoops.map(hideLastError),
  }));
  return { ...warnings, nodes, isLimited: true };
}

function confineSubscriptions(grant: Grant, subscriptions: Activity["subscriptions"]): Activity["subscriptions"] {
  return { ...subscriptions, failing: subscriptions.failing.filter(({ root }) => mayViewConsumersUnder(grant, `${root}/`)) };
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
    if (target === "group") return act.groupStreams !== undefined && mayListGroup(grant, act.name, act.groupStreams);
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

export function confineStream(grant: Grant | null, stream: Stream): Stream {
  if (grant?.isConfined !== true) return stream;
  const { fork, forks } = stream;
  return {
    ...stream,
    fork: fork?.name == null || grant.covers(fork.name) ? fork : { ...fork, name: null },
    forks: { ...forks, items: forks.items.filter(({ name }) => grant.covers(name)) },
  };
}
