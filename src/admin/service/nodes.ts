/** The nodes of the cluster, as an operator is told. */
import type { Static } from "@sinclair/typebox";
import type { NodeCore } from "../../core/node-core.ts";
import type { Clock } from "../../lib/clock.ts";
import { type RegistrationName, sameRegistration } from "../../lib/identity/registration.ts";
import { ADMIN_ITEMS_MAX } from "../../lib/limits.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { decodeLoad } from "../../metadata/membership/heartbeat-payload.ts";
import type { NodeEntry, RegistrationEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import type { NodeAnswer, NodesAnswer } from "../schemas/cluster.ts";

/** What a node is told to be by its last heartbeat; each is null where that is not known. */
export interface HeardNode {
  /** How long it has not been heard of. */
  readonly ageMs: number | null;
  readonly appliedIndex: number | null;
  readonly openStreams: number | null;
  readonly backlogBytes: number | null;
  /** Whom it recovers. */
  readonly recovering: RegistrationName | null;
}

const UNHEARD: HeardNode = { ageMs: null, appliedIndex: null, openStreams: null, backlogBytes: null, recovering: null };

export type Hearing = (name: RegistrationName) => HeardNode;

const DEAF: Hearing = () => UNHEARD;

/** What a node hears of others by their heartbeats, and of itself without them. */
export function hearingOf(core: NodeCore, clock: Clock): Hearing {
  const ageOf = (heardMs: number) => Math.round(clock.monotonicMs() - heardMs);
  return (name) => {
    const { registration, lastHeartbeat, heartbeatWatch, view } = core.metadata;
    if (sameRegistration(name, registration)) {
      return {
        ageMs: lastHeartbeat === null ? null : ageOf(lastHeartbeat.monotonicMs),
        appliedIndex: view.appliedIndex,
        ...core.load,
        recovering: core.failover.recovering[0] ?? null,
      };
    }
    const seen = heartbeatWatch?.node(name) ?? null;
    if (seen === null || seen.counter === 0) return UNHEARD;
    const { openStreams, backlogBytes } = decodeLoad(seen.load);
    return { ageMs: ageOf(seen.movedMs), appliedIndex: seen.appliedIndex, openStreams, backlogBytes, recovering: seen.recovering };
  };
}

type NodesSource = Pick<Metadata, "view">;

export function describeNodes(metadata: NodesSource, localId: number, hear = DEAF): Static<typeof NodesAnswer> {
  const { view } = metadata;
  const counts = countStreams(view);
  const nodes = [...view.nodes()].sort(byId);
  // Ended ones stay until they are removed, and must not hide those that serve.
  const isEnded = ({ nodeId }: NodeEntry) => stateOf(view.currentRegistration(nodeId)) === "ended";
  const told = [...nodes.filter((node) => !isEnded(node)), ...nodes.filter(isEnded)].slice(0, ADMIN_ITEMS_MAX).sort(byId);
  return { nodes: told.map((node) => describe(view, node, localId, counts, hear)), nodeCount: nodes.length };
}

function byId(left: NodeEntry, right: NodeEntry): number {
  return left.nodeId - right.nodeId;
}

function stateOf(registration: RegistrationEntry | null): RegistrationEntry["state"] {
  return registration?.state ?? "ended";
}

export function describeNode({ view }: NodesSource, node: NodeEntry, localId: number, hear = DEAF): Static<typeof NodeAnswer> {
  return describe(view, node, localId, countStreams(view), hear);
}

interface StreamCounts {
  readonly owned: ReadonlyMap<number, number>;
  readonly coming: ReadonlyMap<number, number>;
}

function countStreams(view: View): StreamCounts {
  const owned = new Map<number, number>();
  const coming = new Map<number, number>();
  for (const [{ name }, count] of view.ownedCounts()) owned.set(name.nodeId, (owned.get(name.nodeId) ?? 0) + count);
  for (const { transfer } of view.transferringStreams()) {
    if (transfer !== null) coming.set(transfer.toNodeId, (coming.get(transfer.toNodeId) ?? 0) + 1);
  }
  return { owned, coming };
}

function describe(
  view: View,
  { nodeId, lastEpoch, slots }: NodeEntry,
  localId: number,
  { owned, coming }: StreamCounts,
  hear: Hearing,
): Static<typeof NodeAnswer> {
  const registration = view.currentRegistration(nodeId);
  const addresses = registration?.addresses;
  const heard = registration?.state === "live" ? hear(registration.name) : UNHEARD;
  return {
    nodeId,
    nodeEpoch: lastEpoch,
    advertisedAddress: addresses?.pico ?? addresses?.durableStreams ?? null,
    slots,
    local: nodeId === localId,
    openingCount: owned.get(nodeId) ?? 0,
    placedCount: coming.get(nodeId) ?? 0,
    state: stateOf(registration),
    heartbeatAgeMs: heard.ageMs,
    failoverTimeoutMs: registration?.failoverTimeoutMs ?? null,
    appliedIndex: heard.appliedIndex,
    openStreams: heard.openStreams,
    backlogBytes: heard.backlogBytes,
    recoveringNode: heard.recovering?.nodeId ?? null,
  };
}
