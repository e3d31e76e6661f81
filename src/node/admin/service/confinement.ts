/** Hides the names of other streams in admin responses from a token that is limited to some streams. */
import type { Grant } from "../../../services/auth/grant.ts";
import type { Activity } from "../schemas/activity.ts";
import type { ClusterResponse, StreamResponse } from "../schemas/cluster.ts";

type Cluster = typeof ClusterResponse.static;
type Stream = typeof StreamResponse.static;

export const HIDDEN = "hidden from a token that is limited to some streams";

/** Throws `permission_denied` if the token is limited to other streams. */
export function checkConfinement(grant: Grant | null, name: string): void {
  if (grant?.isConfined === true && !grant.covers(name)) throw grant.notCovered(JSON.stringify(name));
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
    subscriptions: { ...activity.subscriptions, failing: [] },
    loops: activity.loops.map((loop) => (loop.lastError === null ? loop : { ...loop, lastError: HIDDEN })),
  };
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
