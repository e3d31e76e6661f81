/** Gives the admin routes the node and the reports on it. A report is a point-in-time view, and takes ownership of no stream. */

import { ADMIN_ITEMS_MAX, PROPOSAL_WAIT_MS } from "../../../domain/limits.ts";
import { takeTurn, type WorkQueue } from "../../../lib/async/work-queue.ts";
import { type Clock, sleep } from "../../../lib/clock.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { isGcHeld } from "../../../metadata/log/gc-hold.ts";
import type { StreamEntry, TokenEntry } from "../../../metadata/state/entries.ts";
import type { ObjectStats, View } from "../../../metadata/state/view.ts";
import type { Accounts } from "../../../services/auth/accounts.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import type { DashboardSignIn } from "../../../services/auth/oidc/dashboard-sign-in.ts";
import type { FailoverEvent, MoveEvent } from "../../../services/ownership/cluster-history.ts";
import type { CatalogRequest } from "../../../services/streams/listing/catalog.ts";
import type { Settings } from "../../config/settings.ts";
import type { NodeCore } from "../../core/node-core.ts";
import { describeSubscriptions } from "../metrics/activity.ts";
import type { MetricsCollector } from "../metrics/collector.ts";
import type { ClusterResponse, ReadyResponse } from "../schemas/cluster.ts";
import type { GcRequest, GcResponse } from "../schemas/gc.ts";
import type { StartScrubRequest } from "../schemas/scrub.ts";
import type { TransferRequest } from "../schemas/transfer.ts";
import { LargestStreams, type SpaceRequest } from "../space/largest-streams.ts";
import type { SurveyDeps } from "../space/survey.ts";
import { describeBusiestStreams } from "./busiest-streams.ts";
import { describeCatalog } from "./catalog.ts";
import type { ClusterActs } from "./cluster-audit.ts";
import {
  confineActivity,
  confineCluster,
  confineNodes,
  confineWarnings,
  refuseConfined,
  seesOnlyOwnLoad,
  subscriptionRootsOf,
} from "./confinement.ts";
import { CoveredStreams, coversEntry } from "./covered-streams.ts";
import { describeKept, releaseKept } from "./kept-remains.ts";
import { describeMemory } from "./memory.ts";
import { describeNodes, statusLookupOf } from "./nodes.ts";
import { removeNode, requestTransfer, setNodeSlots } from "./operations.ts";
import { describeScrub, summarizeScrub, toScrubRequest } from "./scrub.ts";
import { describeStream } from "./stream.ts";
import { findStream } from "./topic-segments.ts";

export interface AdminServiceDeps {
  readonly settings: Settings;
  readonly clock: Clock;
  readonly log: Logger;
  /** Null while the metadata is being loaded. */
  readonly core: () => NodeCore | null;
  /** Null while the stores are not open. */
  readonly stores: () => Pick<SurveyDeps, "store" | "fileStore"> | null;
  readonly isServing: () => boolean;
  readonly collector: MetricsCollector;
  readonly recentActs: () => Promise<ClusterActs>;
  /** Null without auth. */
  readonly accounts?: () => Accounts | null;
  readonly signIn?: DashboardSignIn | undefined;
  readonly work: WorkQueue;
  readonly advertisedAddress: () => string;
  readonly picoUrl: () => string | null;
  readonly durableStreamsUrl: () => string | null;
}

const NO_OBJECTS: ObjectStats = { levels: [], prepared: 0, destroyed: 0, oldestDestroyedIndex: null };

export type AdminService = ReturnType<typeof createAdminService>;

export function createAdminService(deps: AdminServiceDeps) {
  const { settings, clock, core, advertisedAddress } = deps;
  const largestStreams = new LargestStreams();
  const coveredStreams = new CoveredStreams(clock, deps.work);
  const countCovered = (grant: Grant) => coveredStreams.count(core()?.metadata.view ?? null, grant);
  return {
    /** The node, for a route that reads it. Throws `unavailable` until the metadata is loaded. */
    loadedNode: () => requireLoaded(core()),
    /** Runs a change on the node. Rejects with `unavailable` unless it is serving, and with `unknown_outcome` if that takes too long. */
    change: async <Result>(run: (node: NodeCore) => Promise<Result>) => withTimeout(clock, run(requireReady(core()))),
    ready: (): typeof ReadyResponse.static => {
      // Anyone may ask, so it gets neither the location nor the error.
      const outage = deps.collector.outage();
      return { ...describeReadiness(deps), ...(outage !== null && { outage: outage.dependency }) };
    },
    cluster: async (grant: Grant | null) => {
      const cluster = describeCluster(deps, grant);
      return grant?.isConfined === true ? confineCluster(cluster, await countCovered(grant)) : cluster;
    },
    activity: async (sinceMs: number | null, grant: Grant | null) => {
      await takeTurn(deps.work, "admin");
      const activity = deps.collector.activity(sinceMs);
      if (grant?.isConfined !== true) return activity;
      return confineActivity(activity, {
        subscriptions: describeSubscriptions(core()?.subscriptions.countUnder(subscriptionRootsOf(grant))),
        appends: deps.collector.history?.appendRatesOf((name) => grant.covers(name)) ?? { recordsPerSec: 0, bytesPerSec: 0 },
      });
    },
    memory: (grant: Grant | null) =>
      takeTurn(deps.work, "admin").then(() => describeMemory(requireLoaded(core()), deps.collector.stats(), grant)),
    history: () => deps.collector.history,
    warnings: async (grant: Grant | null) => {
      const { warnings } = deps.collector;
      if (warnings === null || core()?.metadata.registration == null) throw starting();
      return confineWarnings(grant, await warnings.read(grant?.isConfined === true ? subscriptionRootsOf(grant) : undefined));
    },
    recentActs: deps.recentActs,
    metrics: () => deps.collector.metrics(),
    picoUrl: deps.picoUrl,
    durableStreamsUrl: deps.durableStreamsUrl,
    nodes: async (grant: Grant | null) => {
      const node = core();
      if (node === null) return { nodes: [], nodeCount: 0 };
      const nodes = describeNodes(node.metadata, settings.nodeId, statusLookupOf(node, clock));
      return seesOnlyOwnLoad(grant) ? confineNodes(nodes, await countCovered(grant), describeTransfers(node.metadata.view, grant)) : nodes;
    },
    transfer: async (request: typeof TransferRequest.static) => withTimeout(clock, requestTransfer(requireReady(core()), clock, request)),
    setSlots: async (nodeId: number, slots: number) => {
      const node = requireReady(core());
      return withTimeout(clock, setNodeSlots(node.metadata, nodeId, slots, settings.nodeId, statusLookupOf(node, clock)));
    },
    removeNode: async (nodeId: number) => withTimeout(clock, removeNode(requireReady(core()), nodeId)),
    signIn: async () => (await deps.signIn?.describe()) ?? null,
    hasProvider: settings.auth?.oidc !== undefined,
    tokenUsage: (token: TokenEntry) => deps.accounts?.()?.usageOf(token) ?? null,
    scrub: (grant: Grant | null) => {
      refuseConfined(grant, "a scrub");
      return describeScrub(core()?.maintenance.scrubber.run ?? null, settings.scrubIntervalSeconds);
    },
    /** Returns null if a scrub is already running. */
    startScrub: (request: typeof StartScrubRequest.static) => {
      const node = requireReady(core());
      const running = node.maintenance.scrubber.start(toScrubRequest(request));
      return running === null ? null : describeScrub(node.maintenance.scrubber.run, settings.scrubIntervalSeconds);
    },
    /** As an exception, this acquires a coordinator's stream that has no owner. */
    transactions: async () => requireReady(core()).transactions.listUnfinished(),
    outbox: async () => {
      const { outbox } = deps.collector;
      if (outbox === null || core()?.metadata.registration == null) throw starting();
      return outbox.read();
    },
    claimFilesRoot: async () => requireReady(core()).files.claimRoot(),
    gcHold: () => describeHold(core()),
    setGcHold: async (request: typeof GcRequest.static) => {
      const node = requireReady(core());
      const { metadata } = node;
      const untilMs = "holdSeconds" in request ? metadata.databaseNowMs() + request.holdSeconds * 1000 : null;
      const previousMs = describeHold(node).heldUntilMs;
      const hold = metadata.propose({ type: "hold_removal", untilMs: untilMs === null ? null : Math.ceil(untilMs) });
      const outcome = await withTimeout(clock, hold.outcome);
      if (!outcome.applied) throw unavailable(`the GC hold was rejected (${outcome.code})`);
      if (untilMs === null || previousMs === null || previousMs <= Math.ceil(untilMs)) return describeHold(node);
      const replaced = `this hold replaces a longer one, which lasted until ${new Date(previousMs).toISOString()}`;
      return { ...describeHold(node), warning: `${replaced}; if a backup relies on that one, set it again, and do not release it` };
    },
    releaseKept: async (name: string) => {
      // A node on a full disk may not get ready until its kept WAL is released.
      const node = requireLoaded(core());
      if (node.metadata.registration === null) throw starting();
      return withTimeout(clock, releaseKept(node, name));
    },
    catalog: async (request: CatalogRequest) => describeCatalog(requireLoaded(core()), clock, request),
    space: async (request: SpaceRequest) => {
      const node = requireLoaded(core());
      const stores = deps.stores();
      if (stores === null) throw starting();
      return largestStreams.list({ ...stores, node, clock, log: deps.log, clusterId: settings.clusterId }, request);
    },
    /** Returns null if no stream has the name. A topic needs `segmentId`. */
    stream: async (name: string, segmentId: number | null, grant: Grant | null) => {
      const node = requireLoaded(core());
      await node.queues.revealOutput(name, "read");
      const entry = findStream(node.metadata.view, name, segmentId);
      const isVisible = (other: string): boolean => grant?.isConfined !== true || grant.covers(other);
      return entry === null ? null : describeStream(entry, node, { nodeId: settings.nodeId, address: advertisedAddress() }, isVisible);
    },
  };
}

function requireLoaded(node: NodeCore | null): NodeCore {
  if (node === null) throw starting();
  return node;
}

function requireReady(node: NodeCore | null): NodeCore {
  if (node?.phase === "cut_off") throw unavailable("this node cannot reach the object store; send the request to another node");
  if (node?.isReady !== true) throw starting();
  return node;
}

/** Awaits `operation`, but rejects with `unknown_outcome` if the database does not respond in time. */
async function withTimeout<T>(clock: Clock, operation: Promise<T>): Promise<T> {
  const done = new AbortController();
  const timeout = sleep(clock, PROPOSAL_WAIT_MS, done.signal).then(() => {
    throw new PicoError("unknown_outcome", "the database is not responding; the request may still take effect when it does");
  });
  return Promise.race([operation, timeout]).finally(() => done.abort());
}

function starting(): PicoError {
  return unavailable("this node is starting");
}

export interface ReadinessDeps {
  readonly settings: Pick<Settings, "nodeId">;
  readonly core: () => NodeCore | null;
  readonly isServing: () => boolean;
}

export function describeReadiness({ settings, core, isServing }: ReadinessDeps): typeof ReadyResponse.static {
  const node = core();
  const serving = isServing();
  const registered = node?.isReady ?? false;
  const recovery = node?.recovery ?? null;
  return {
    ready: serving && registered,
    serving,
    registered,
    appliedIndex: node?.metadata.view.appliedIndex ?? 0,
    nodeId: settings.nodeId,
    phase: node?.phase ?? "opening",
    stalled: node?.engine.stats.isStalled ?? false,
    recovery: recovery === null ? null : { step: recovery.step, segments: recovery.segments, bytes: recovery.bytes },
  };
}

function describeCluster({ settings, core, advertisedAddress }: AdminServiceDeps, grant: Grant | null): typeof ClusterResponse.static {
  const node = core();
  const view = node?.metadata.view ?? null;
  const { levels, prepared, destroyed, oldestDestroyedIndex } = view?.objectStats() ?? NO_OBJECTS;
  const live = levels.reduce((sum, level) => sum + level.objects, 0);
  const uploaded = levels.find(({ level }) => level === 0)?.objects ?? 0;
  const kept = view === null ? [] : describeKept(view);
  return {
    clusterId: settings.clusterId,
    clusterIdentity: node?.metadata.clusterIdentity ?? null,
    nodeId: settings.nodeId,
    nodeEpoch: node?.metadata.registration?.nodeEpoch ?? 0,
    advertisedAddress: advertisedAddress(),
    registered: node?.isReady ?? false,
    appliedIndex: view?.appliedIndex ?? 0,
    streamCount: view?.streamCount ?? 0,
    plainStreamCount: view?.listedStreamCount ?? 0,
    jobOutputCount: view?.jobOutputCount ?? 0,
    topicCount: view?.topics.size ?? 0,
    segmentCount: view?.topics.segmentCount ?? 0,
    objectCount: live,
    streamSetObjectCount: uploaded,
    streamObjectCount: live - uploaded,
    preparedObjectCount: prepared,
    kvEntryCount: 0,
    kvBytes: 0,
    levels: [...levels],
    gc: {
      backlog: destroyed,
      oldestSeq: oldestDestroyedIndex,
      nextSeq: view?.appliedIndex ?? 0,
      ...describeHold(node),
      ...(kept.length > 0 && { kept }),
      ...describeGcRejections(node),
      refusedSegments: node?.engine.trimmer.failedCount ?? 0,
    },
    destroyedObjectBacklog: destroyed,
    snapshot: node?.metadata.snapshotStats ?? { lastAppliedIndex: 0, lastBytes: 0, lastDurationMs: 0, lastAtMs: 0, taken: 0, failed: 0 },
    mirror: node?.mirror?.isActive === true ? node.mirror.stats : null,
    scrub: summarizeScrub(node?.maintenance.scrubber.run ?? null),
    leaseHolder: node?.metadata.lease == null ? null : node.metadata.isLeaseHeld,
    pendingTransfers: view === null ? [] : describeTransfers(view, grant),
    failovers: (node?.history.failovers ?? []).map(describeFailover),
    moves: (node?.history.moves ?? []).map(describeMove),
    busiestStreams:
      node === null
        ? []
        : describeBusiestStreams(
            node.metadata.view,
            (name) => node.trafficOf(name),
            (entry) => isVisibleTo(grant, node.metadata.view, entry),
          ),
  };
}

function describeFailover(event: FailoverEvent): (typeof ClusterResponse.static)["failovers"][number] {
  const { victim, streamCount, fencedByNodeId, fencedAtMs, endedAtMs, successorNodeId } = event;
  return { ...victim, streamCount, fencedByNode: fencedByNodeId, fencedAtMs, recoveredAtMs: endedAtMs, heirNode: successorNodeId };
}

function describeMove({ fromNodeId, toNodeId, ...rest }: MoveEvent): (typeof ClusterResponse.static)["moves"][number] {
  return { fromNode: fromNodeId, toNode: toNodeId, ...rest };
}

/** An expired hold is reported as none. While the database clock is unreliable, no hold counts as expired. */
function describeHold(node: NodeCore | null): typeof GcResponse.static {
  if (node === null || !isGcHeld(node.metadata)) return { heldUntilMs: null };
  return { heldUntilMs: node.metadata.view.gcHeldUntilMs };
}

/** Only the lease holder runs GC, so the stats of a previous holder are stale and are not reported. */
function describeGcRejections(
  node: NodeCore | null,
): Pick<(typeof ClusterResponse.static)["gc"], "refused" | "refusedSinceMs" | "lastRefusal"> {
  if (node === null || !node.metadata.isLeaseHeld) return { refused: 0, refusedSinceMs: null, lastRefusal: null };
  const { refused, refusedSinceMs, lastRefusal } = node.maintenance.gc.stats;
  return { refused, refusedSinceMs, lastRefusal };
}

function isVisibleTo(grant: Grant | null, view: View, entry: StreamEntry): boolean {
  return grant?.isConfined !== true || coversEntry(view, grant, entry);
}

function describeTransfers(view: View, grant: Grant | null): (typeof ClusterResponse.static)["pendingTransfers"] {
  const transfers: (typeof ClusterResponse.static)["pendingTransfers"] = [];
  for (const entry of view.transferringStreams()) {
    const { streamId, transfer } = entry;
    if (transfer === null || !isVisibleTo(grant, view, entry)) continue;
    transfers.push({ streamId, fromNode: view.ownerOf(entry)?.owner.name.nodeId ?? null, toNode: transfer.toNodeId });
    if (transfers.length === ADMIN_ITEMS_MAX) break;
  }
  return transfers;
}
