/** Describes the cluster's nodes for the admin API. */
import type { Static } from "@sinclair/typebox";
import { type RegistrationName, sameRegistration } from "../../../domain/identity/registration.ts";
import { ADMIN_ITEMS_MAX } from "../../../domain/limits.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { KafkaAddress } from "../../../metadata/membership/heartbeat-payload.ts";
import { type TrafficReport, withoutHidden } from "../../../metadata/membership/heartbeat-traffic.ts";
import type { NodeEntry, RegistrationEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { isAutomaticNodeId } from "../../config/node-id.ts";
import { formatListenAddress } from "../../config/settings.ts";
import type { NodeCore } from "../../core/node-core.ts";
import type { NodeResponse, NodesResponse } from "../schemas/cluster.ts";

/** A node's status according to its last heartbeat. Each field is null or empty if it is unknown. */
export interface NodeStatus {
  /** The time since its last heartbeat. */
  readonly ageMs: number | null;
  readonly appliedIndex: number | null;
  readonly openStreams: number | null;
  readonly backlogBytes: number | null;
  readonly traffic: TrafficReport | null;
  readonly kafka: KafkaAddress | null;
  readonly zone: string | null;
  readonly unreachableFrom: readonly number[];
  /** The registration that it is recovering. */
  readonly recovering: RegistrationName | null;
}

const UNKNOWN_STATUS: NodeStatus = {
  ageMs: null,
  appliedIndex: null,
  openStreams: null,
  backlogBytes: null,
  traffic: null,
  kafka: null,
  zone: null,
  unreachableFrom: [],
  recovering: null,
};

export type StatusLookup = (name: RegistrationName) => NodeStatus;

const NO_STATUS: StatusLookup = () => UNKNOWN_STATUS;

/** Returns a lookup that reads a peer's status from its heartbeats, and this node's status directly. */
export function statusLookupOf(core: NodeCore, clock: Clock): StatusLookup {
  const ageOf = (seenMs: number) => Math.round(clock.monotonicMs() - seenMs);
  return (name) => {
    const { registration, lastHeartbeat, heartbeatMonitor, view } = core.metadata;
    const unreachableFrom = core.reachability.unreachableFrom(name);
    if (sameRegistration(name, registration)) {
      return {
        ageMs: lastHeartbeat === null ? null : ageOf(lastHeartbeat.monotonicMs),
        appliedIndex: view.appliedIndex,
        ...core.load,
        traffic: core.traffic,
        kafka: core.kafkaAddress,
        zone: core.liveness.zoneOf(name),
        unreachableFrom,
        recovering: core.failover.recovering[0] ?? null,
      };
    }
    const seen = heartbeatMonitor?.node(name) ?? null;
    if (seen === null || seen.counter === 0) return UNKNOWN_STATUS;
    const { openStreams, backlogBytes, kafka, zone } = seen.reported;
    const traffic = core.trafficOf(name);
    return {
      ageMs: ageOf(seen.changedMs),
      appliedIndex: seen.appliedIndex,
      openStreams,
      backlogBytes,
      traffic,
      kafka,
      zone,
      unreachableFrom,
      recovering: seen.recovering,
    };
  };
}

type NodesSource = Pick<Metadata, "view">;

export function describeNodes(metadata: NodesSource, localId: number, statusOf = NO_STATUS): Static<typeof NodesResponse> {
  const { view } = metadata;
  const counts = countStreams(view);
  const isEnded = ({ nodeId }: NodeEntry) => stateOf(view.currentRegistration(nodeId)) === "ended";
  // An automatic node that has ended never comes back. Its entry is only a free id.
  const nodes = [...view.nodes()].filter((node) => !(isAutomaticNodeId(node.nodeId) && isEnded(node))).sort(byId);
  // Other ended nodes stay listed until they are removed, and must not push live nodes out of a truncated list.
  const listed = [...nodes.filter((node) => !isEnded(node)), ...nodes.filter(isEnded)].slice(0, ADMIN_ITEMS_MAX).sort(byId);
  return { nodes: listed.map((node) => describe(view, node, localId, counts, statusOf)), nodeCount: nodes.length };
}

function byId(left: NodeEntry, right: NodeEntry): number {
  return left.nodeId - right.nodeId;
}

function stateOf(registration: RegistrationEntry | null): RegistrationEntry["state"] {
  return registration?.state ?? "ended";
}

export function describeNode({ view }: NodesSource, node: NodeEntry, localId: number, statusOf = NO_STATUS): Static<typeof NodeResponse> {
  return describe(view, node, localId, countStreams(view), statusOf);
}

interface StreamCounts {
  readonly owned: ReadonlyMap<number, number>;
  readonly incoming: ReadonlyMap<number, number>;
}

function countStreams(view: View): StreamCounts {
  const owned = new Map<number, number>();
  const incoming = new Map<number, number>();
  for (const [{ name }, count] of view.ownedCounts()) owned.set(name.nodeId, (owned.get(name.nodeId) ?? 0) + count);
  for (const { transfer } of view.transferringStreams()) {
    if (transfer !== null) incoming.set(transfer.toNodeId, (incoming.get(transfer.toNodeId) ?? 0) + 1);
  }
  return { owned, incoming };
}

function describe(
  view: View,
  { nodeId, lastEpoch, slots }: NodeEntry,
  localId: number,
  { owned, incoming }: StreamCounts,
  statusOf: StatusLookup,
): Static<typeof NodeResponse> {
  const registration = view.currentRegistration(nodeId);
  const addresses = registration?.addresses;
  const status = registration?.state === "live" ? statusOf(registration.name) : UNKNOWN_STATUS;
  const rates = status.traffic === null ? null : withoutHidden(status.traffic);
  return {
    nodeId,
    nodeEpoch: lastEpoch,
    advertisedAddress: addresses?.pico ?? addresses?.durableStreams ?? null,
    slots,
    local: nodeId === localId,
    openingCount: owned.get(nodeId) ?? 0,
    placedCount: incoming.get(nodeId) ?? 0,
    state: stateOf(registration),
    heartbeatAgeMs: status.ageMs,
    failoverTimeoutMs: registration?.failoverTimeoutMs ?? null,
    appliedIndex: status.appliedIndex,
    openStreams: status.openStreams,
    backlogBytes: status.backlogBytes,
    recoveringNode: status.recovering?.nodeId ?? null,
    appendRecordsPerSec: rates?.recordsPerSec ?? null,
    appendBytesPerSec: rates?.bytesPerSec ?? null,
    kafkaAddress: status.kafka === null ? null : formatListenAddress(status.kafka),
    zone: status.zone,
    unreachableFrom: [...status.unreachableFrom],
  };
}
