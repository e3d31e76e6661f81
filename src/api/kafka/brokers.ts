/**
 * The cluster as Kafka clients see it. A broker is a live node with a Kafka listener, and a stream's leader is its owner. Nodes
 * learn each other's Kafka address from heartbeats.
 *
 * Leader epochs are always `NO_LEADER_EPOCH`. They let a client detect a truncated log, and ours never loses a visible record.
 */

import { type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { OWNER_SILENCE_MS } from "../../domain/limits.ts";
import { MEMORY_LEVELS } from "../../domain/memory/memory-level.ts";
import type { Clock } from "../../lib/clock.ts";
import { isTransferPending } from "../../metadata/apply/ownership.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { KafkaAddress } from "../../metadata/membership/heartbeat-payload.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { OwnerLiveness } from "../../services/ownership/owner-liveness.ts";
import type { Router } from "../../services/ownership/router.ts";
import type { Notices } from "./notices.ts";

export const NO_LEADER_EPOCH = -1;
export const NO_BROKER = -1;

/** Node -1 is broker 1,000,000,001. */
const NEGATIVE_IDS_BASE = 1_000_000_000;
/** A node may replace a dead one with another id at the same address. This long after its start, it has noticed that one's silence. */
const PREDECESSOR_SILENT_MS = 5 * OWNER_SILENCE_MS;

export interface Broker extends KafkaAddress {
  /** The id that Kafka clients see. */
  readonly nodeId: number;
  /** The node's zone. */
  readonly rack: string | null;
  readonly registration: RegistrationName;
}

export interface BrokersDeps {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly metadata: Pick<Metadata, "view" | "registration" | "databaseNowMs">;
  readonly router: Pick<Router, "isLost">;
  readonly liveness: Pick<OwnerLiveness, "takesStreams" | "isServing" | "zoneOf" | "memoryShortageOf">;
  readonly notices: Notices;
  /** Null if the node has no Kafka listener, or has not reported it yet. */
  readonly addressOf: (node: RegistrationName) => KafkaAddress | null;
}

/** Kafka reserves negative ids. */
export function brokerIdOf(nodeId: number): number {
  return nodeId >= 0 ? nodeId : (NEGATIVE_IDS_BASE - nodeId) & 0x7fffffff;
}

export class Brokers {
  readonly #startedMs: number;

  constructor(private readonly deps: BrokersDeps) {
    this.#startedMs = deps.clock.monotonicMs();
  }

  /** The responsive brokers, by ascending id. Leaves out a node with this node's address, as when each host has the loopback default. */
  list(): Broker[] {
    const { metadata, router, liveness, addressOf } = this.deps;
    const brokers: Broker[] = [];
    for (const { name } of metadata.view.unendedRegistrations()) {
      const address = router.isLost(name) ? null : addressOf(name);
      if (address === null || this.#isTakenBySelf(name, address)) continue;
      brokers.push({
        nodeId: brokerIdOf(name.nodeId),
        host: address.host,
        port: address.port,
        rack: liveness.zoneOf(name),
        registration: name,
      });
    }
    return brokers.sort((left, right) => left.nodeId - right.nodeId);
  }

  /** This node, or null unless it is registered. */
  self(brokers: readonly Broker[] = this.list()): Broker | null {
    return brokers.find(({ registration }) => sameRegistration(registration, this.deps.metadata.registration)) ?? null;
  }

  /** The broker that serves the stream, or null if none does now. A stream in transfer is served by the target. */
  leaderOf(entry: StreamEntry, brokers: readonly Broker[] = this.list()): Broker | null {
    const { metadata, liveness } = this.deps;
    const { view } = metadata;
    const brokerOf = (node: RegistrationName | undefined) =>
      brokers.find(({ registration }) => sameRegistration(registration, node ?? null));
    const owner = view.ownerOf(entry)?.owner.name;
    if (entry.transfer !== null && isTransferPending(view, entry, metadata.databaseNowMs())) {
      const target = brokerOf(view.currentRegistration(entry.transfer.toNodeId)?.name);
      if (target !== undefined && liveness.takesStreams(target.registration)) return target;
    }
    if (owner === undefined) return this.placeOf(entry.name, brokers);
    const leader = brokerOf(owner) ?? null;
    if (leader === null && this.#lacksOwnAddress(owner)) {
      const message = "a stream has no Kafka leader, because its owner has no Kafka address of its own; set --kafka-listen on that node";
      this.deps.notices.warn(message, { stream: entry.name, nodeId: owner.nodeId });
    }
    return leader;
  }

  /** The broker for a hidden stream, which need not exist yet. */
  coordinatorOf(name: string, brokers: readonly Broker[] = this.list()): Broker | null {
    const entry = this.deps.metadata.view.streamByName(name);
    return entry === null || entry.isDeleted ? this.placeOf(name, brokers) : this.leaderOf(entry, brokers);
  }

  /** False for a node that is only failing over. Its last heartbeat still says that it serves, even after it has been fenced. */
  #lacksOwnAddress(node: RegistrationName): boolean {
    const { clock, router, liveness, addressOf } = this.deps;
    if (router.isLost(node) || !liveness.isServing(node)) return false;
    const address = addressOf(node);
    if (address === null) return true;
    return this.#isTakenBySelf(node, address) && clock.monotonicMs() - this.#startedMs >= PREDECESSOR_SILENT_MS;
  }

  #isTakenBySelf(node: RegistrationName, { host, port }: KafkaAddress): boolean {
    const { metadata, addressOf } = this.deps;
    const own = metadata.registration === null ? null : addressOf(metadata.registration);
    return host === own?.host && port === own.port && !sameRegistration(node, metadata.registration);
  }

  /**
   * Where a stream goes that is unowned or does not exist yet. Rendezvous hashing gives every node the same answer. If their lists
   * differ for a moment, the first broker to get a request acquires the stream, and the other sends its clients there.
   */
  placeOf(name: string, brokers: readonly Broker[] = this.list()): Broker | null {
    if (brokers.length <= 1) return brokers[0] ?? null;
    const { metadata, liveness } = this.deps;
    let best: Broker | null = null;
    let bestScore = Number.NEGATIVE_INFINITY;
    for (const broker of brokers) {
      const hasSlots = (metadata.view.node(broker.registration.nodeId)?.slots ?? 0) > 0;
      const fitness = (liveness.takesStreams(broker.registration) ? 2 : 0) + (hasSlots ? 1 : 0);
      // Memory decides only among brokers that are equally fit.
      const rank = fitness * MEMORY_LEVELS.length - liveness.memoryShortageOf(broker.registration);
      const score = rank * 2 ** 32 + Bun.hash.xxHash32(name, broker.nodeId);
      if (score <= bestScore) continue;
      best = broker;
      bestScore = score;
    }
    return best;
  }
}
